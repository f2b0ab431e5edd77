/** What idle shards and further workers cost the peers and the coordinator, and the limit on shards. */

import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { Random } from '@orbitkv/base'
import { requestSplit } from '@orbitkv/cluster'
import { Metadata } from '@orbitkv/coordination'
import { Loads } from '@orbitkv/engine'
import { SlotMap } from '@orbitkv/routing'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { SimulatedCluster } from './cluster.ts'
import { SimulatedCoordinator } from './coordinator.ts'
import './dormant-suite.ts'
import type { Machine } from './machine.ts'
import { put, scenario, scenarios, until } from './scenario-suite.ts'

scenario('a leader loads old log for a lagging follower without blocking', async (cluster, leader, behind) => {
  behind.crash('keep-all')
  for (let batch = 0; batch < 20; batch++) await put(leader, [`${batch}`.padEnd(4000, '.')])
  const { log } = leader.running!.node.replica(0).store
  const read = log.read.bind(log)
  let [misses, isLoaded] = [0, false]
  mock.method(log, 'read', (after: number, bytesMax: number) => {
    isLoaded = !isLoaded
    if (!isLoaded) return read(after, Math.min(bytesMax, 10_000))
    misses++
    Loads.throwMiss(cluster.clock.sleep(5))
  })
  behind.start()
  await cluster.verify()
  assert.ok(misses > 5)
  assert.ok(!cluster.trace.some((line) => /engine\.cold|sending a snapshot/.test(line)))
})

/** Whether a change that another node makes reaches all these workers of a machine in time. */
async function seesChange(cluster: SimulatedCluster, workers: Machine['workers']): Promise<boolean> {
  const text = String(cluster.clock.monotonic())
  await cluster.admin.metadata.update('shared', 'note', (old) => ({ text, sequence: (old?.sequence ?? 0) + 1 }))
  await cluster.clock.sleep(50)
  return workers.every(({ node }) => node.shared.read('note')?.text === text)
}

test('a node keeps one watch and lists no record twice, except while its first worker is stuck', async () => {
  const cluster = new SimulatedCluster({ seed: 1, services: [], nodes: 0, shards: 3, workers: [3] })
  const { clock, coordinator } = cluster
  coordinator.hasSlowMessages = false
  const watches = new Set<unknown>()
  let listedEntries = 0
  const connect = coordinator.connect.bind(coordinator)
  coordinator.connect = (...parameters) => {
    const client = connect(...parameters)
    return {
      ...client,
      async list(after) {
        const listing = await client.list(after)
        listedEntries += listing.entries.length
        return listing
      },
      watch(...parameters) {
        const cancel = client.watch(...parameters)
        watches.add(cancel)
        return () => {
          watches.delete(cancel)
          cancel()
        }
      },
    }
  }
  const initial = { ...cluster.initial, size: 3 }
  const [machine] = [1, 2, 3].map(() => cluster.addMachine({ initial, replaceAfterMs: 60_000 }))
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await clock.sleep(4000)
    listedEntries = 0
    await clock.sleep(13_000)
    assert.deepEqual([watches.size, listedEntries], [3, 0])
    assert.ok(await seesChange(cluster, machine.workers))

    machine.workers[0].process.pause()
    await clock.sleep(6000)
    assert.ok(await seesChange(cluster, machine.workers.slice(1)))
    machine.workers[0].process.resume()
    await until(cluster, () => watches.size === 3)
    await clock.sleep(2000)
    assert.ok(await seesChange(cluster, machine.workers))
  })
})

scenario(
  'every worker of a node without the coordinator reads and writes through a peer, and then returns',
  async (cluster, machine) => {
    cluster.coordinator.hasSlowMessages = false
    machine.blocked.add('coordinator')
    await cluster.clock.sleep(12_000)
    assert.ok(await seesChange(cluster, machine.workers))
    assert.ok(await machine.workers[1].node.shared.swap('other', 'text', 0))
    cluster.heal()
    await until(cluster, () => machine.workers.every(({ node }) => node.describe().hasCoordinator))
  },
  { workers: [2] },
)

test('a split passes 1,024 shards, and never 4,096', async () => {
  const cluster = new SimulatedCluster({ seed: 1, services: [], nodes: 0 })
  const { admin } = cluster
  const split = async (shards: number): Promise<void> => {
    const record = { id: 'id', size: 3, replicas: 3, slots: SlotMap.even(shards).toJSON() }
    await admin.metadata.update('cluster', 'config', () => record)
    await requestSplit(admin, { parent: 0, first: 1 })
  }
  await cluster.run(async () => {
    await split(1024)
    await assert.rejects(split(4096), { code: 'cluster.cannot_split' })
  })
})

for (const seed of [1, 2, 3]) {
  test(`a refresh finds every change and deletion, however late the watch is, seed ${seed}`, async () => {
    const [clock, random] = [new SimulatedClock(), new Random(seed)]
    const coordinator = new SimulatedCoordinator(clock, random)
    const [client, writer] = [coordinator.connect(clock), new Metadata(coordinator.connect(clock))]
    const held: (() => void)[] = []
    const copy = new Metadata({
      ...client,
      watch(revision, onEntries, onBreak) {
        held.length = 0
        return client.watch(revision, (entries) => held.push(() => onEntries(entries)), onBreak)
      },
    })
    const run = async (): Promise<void> => {
      await copy.watch()
      for (let step = 0; step < 300; step++) {
        const name = random.between(1, 4)
        if (random.chance(3)) coordinator.remove(`live/${name}`)
        else await writer.update('live', name, () => ({ directory: String(step), address: '' }))
        if (random.chance(2)) continue
        const refreshed = random.chance(4) ? copy.watch() : copy.refresh()
        for (const deliver of held.splice(0, random.between(0, 6))) deliver()
        await refreshed
        for (const deliver of held.splice(0, random.between(0, 2))) deliver()
        const texts = (entries: Iterable<{ key: string; value?: unknown }>): string[] =>
          Array.from(entries, ({ key, value }) => `${key}=${value}`).sort()
        assert.deepEqual(texts(copy.listing().entries), texts((await client.list()).entries), `step ${step}`)
      }
      assert.ok(copy.generation < 75, 'most refreshes read only the changes')
    }
    let isDone = false
    const running = run().finally(() => {
      isDone = true
    })
    running.catch(() => {})
    while (!isDone) await clock.advanceSettling(100)
    await running
  })
}

for (const [name, run] of scenarios) test(name, run)
