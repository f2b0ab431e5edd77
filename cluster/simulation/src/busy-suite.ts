/** Work that holds a node's event loop for longer than the election timeout. */

import assert from 'node:assert/strict'
import type { SimulatedCluster } from './cluster.ts'
import { type Machine, openLogStore } from './machine.ts'
import { put, scenario, until } from './scenario-suite.ts'

/** No node logs anything, and the coordinator's records stay as they are. */
async function assertUnnoticed(
  cluster: SimulatedCluster,
  busy: readonly Machine[],
  hold = (machine: Machine) => machine.runScript(4900),
): Promise<void> {
  const { trace, coordinator, clock } = cluster
  await clock.sleep(3000)
  const [logged, { revision }] = [trace.length, coordinator]
  for (let count = 0; count < 2; count++) await Promise.all(busy.map(hold))
  await clock.sleep(3000)
  assert.deepEqual(trace.slice(logged), [])
  assert.equal(coordinator.revision, revision)
}

scenario('a leader that runs long scripts keeps its shard and its membership', (cluster, leader) =>
  assertUnnoticed(cluster, [leader]),
)

scenario('a leader stays while both followers run long scripts', (cluster, _leader, ...followers) =>
  assertUnnoticed(cluster, followers),
)

scenario('a leader stays while it or its followers run a large command', async (cluster, leader, ...followers) => {
  for (const busy of [[leader], followers])
    await assertUnnoticed(cluster, busy, (machine) => machine.runCommand(12_000))
})

scenario('a leader whose command overruns the limit is replaced', async (cluster, leader, a) => {
  void leader.runCommand(60_000, 10_000)
  await cluster.clock.sleep(14_000)
  assert.notEqual(cluster.leaderOf(0), leader)
  await put(a, ['key'])
})

scenario('a leader that gets stuck in a script is replaced within 5 s', async (cluster, leader, a) => {
  await leader.runScript(Number.POSITIVE_INFINITY, 1000)
  await cluster.clock.sleep(4000)
  assert.notEqual(cluster.leaderOf(0), leader)
  await put(a, ['key'])
})

scenario('a leader that loses power in a script is replaced within 5 s', async (cluster, leader, a) => {
  void leader.runScript(4900)
  await cluster.clock.sleep(500)
  leader.crash('drop-all')
  await cluster.clock.sleep(4000)
  assert.notEqual(cluster.leaderOf(0), undefined)
  await put(a, ['key'])
})

scenario('a write through a follower succeeds within 4 s of its leader freezing', async (cluster, leader, a) => {
  const { clock, machines } = cluster
  for (const machine of machines) {
    machine.crash('keep-all')
    machine.clockRate = 1
  }
  cluster.heal()
  await until(cluster, () => cluster.leaderOf(0) === leader)
  await clock.sleep(3000)
  const startedMs = clock.monotonic()
  leader.running!.process.pause()
  await assert.rejects(put(a, ['key']), { code: 'routing.outcome_unknown' })
  await put(a, ['key'])
  assert.ok(clock.monotonic() - startedMs < 4000)
})

/** Adds a scenario in which a follower restarts, and opens its replicas only once `run` has ended. `replace_after` is 3 s. */
function slowStart(
  name: string,
  isReplaced: boolean,
  run: (work: (ms: number) => Promise<void>, slow: Machine) => Promise<void>,
): void {
  let gate: PromiseWithResolvers<void> | undefined
  const openStore: typeof openLogStore = async (...parameters) => {
    await gate?.promise
    return openLogStore(...parameters)
  }
  const restart = async (cluster: SimulatedCluster, _leader: Machine, slow: Machine): Promise<void> => {
    const work = async (ms: number): Promise<void> => {
      for (let left = ms; left > 0; left -= 100) {
        slow.workers.at(-1)?.node.reportProgress(0)
        await cluster.clock.sleep(100)
      }
    }
    gate = Promise.withResolvers()
    slow.crash('keep-all')
    slow.start()
    await run(work, slow)
    assert.equal(
      cluster.trace.some((line) => line.includes('node is lost')),
      isReplaced,
    )
    gate.resolve()
    await cluster.untilHealthy()
    assert.equal(cluster.admin.metadata.get('nodes', slow.name)?.opening, undefined)
  }
  scenario(name, restart, { openStore, workers: [2] })
}

slowStart(
  'a node that takes long to open its replicas is not replaced, even if it starts again',
  false,
  async (work, slow) => {
    await work(10_000)
    slow.crash('keep-all')
    slow.start()
    await work(10_000)
  },
)

slowStart('a node that hangs while it opens its replicas is replaced', true, async (work, slow) => {
  await work(2000)
  await slow.running?.process.sleep(10_000)
})

slowStart('a node that always crashes while it opens its replicas is replaced', true, async (work, slow) => {
  for (let starts = 0; starts < 8; starts++) {
    await work(2000)
    slow.crash('keep-all')
    slow.start()
  }
})
