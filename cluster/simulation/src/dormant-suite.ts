/** What an idle cluster costs in timers, messages and system calls, and that its dormant shards answer and fail over in time. */

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { Call } from '@orbitkv/routing'
import type { SimulatedCluster } from './cluster.ts'
import type { Machine } from './machine.ts'
import { present, put, scenario, until } from './scenario-suite.ts'

const untilDormant = (cluster: SimulatedCluster): Promise<void> => cluster.clock.sleep(5000)
const elections = ({ trace }: SimulatedCluster): number => trace.filter((line) => line.includes('electing')).length
const replicaOn = (machine: Machine) => machine.running!.node.replica(0)

scenario(
  'a dormant shard works twice a second, and shares two heartbeats a second with the others',
  async (cluster, leader) => {
    await untilDormant(cluster)
    const { node, process } = leader.running!
    const ticks = [...node.replicas.values()].map((replica) => mock.method(replica, 'tick').mock)
    const calls = mock.method(node.client.peers, 'call').mock
    const timers = mock.method(process, 'after').mock
    const listings = mock.method(leader.disk, 'list').mock
    const endMs = process.monotonic() + 10_000
    await until(cluster, () => process.monotonic() >= endMs, 10)
    const heartbeats = calls.calls.filter(({ arguments: [, method] }) => method === 'heartbeat')
    assert.ok(heartbeats.length <= 2 * 21, `${heartbeats.length} heartbeats to two followers`)
    for (const { arguments: body } of heartbeats) assert.deepEqual((body[2] as unknown[]).slice(1), [undefined, true])
    for (const tick of ticks) assert.ok(tick.callCount() <= 21, `${tick.callCount()} ticks`)
    // Each store looks for readers every 600 ms.
    assert.ok(listings.callCount() > 0 && listings.callCount() <= 18 * ticks.length, `${listings.callCount()} listings`)
    // A simulated turn of the event loop is a short timer too.
    const waits = timers.calls.filter(({ arguments: [delayMs] }) => delayMs >= 1)
    assert.ok(waits.length <= 250, `${waits.length} timers`)
  },
  { shards: 24 },
)

scenario(
  'the first strong read of a dormant shard takes at most one round, and the next ones none',
  async (cluster, leader) => {
    await put(leader, ['key'])
    const appends = mock.method(leader.running!.node.client.peers, 'append').mock
    const counts = new Set<number>()
    // The pauses end at every point between two heartbeats.
    for (let pauseMs = 3000; pauseMs < 3500; pauseMs += 50) {
      await until(cluster, () => replicaOn(leader).leader!.isDormant, 10)
      await cluster.clock.sleep(pauseMs)
      appends.resetCalls()
      for (let reads = 0; reads < 40; reads++) {
        assert.deepEqual(await present(leader, ['key']), ['key'])
        await cluster.clock.sleep(100)
      }
      counts.add(appends.callCount())
    }
    assert.deepEqual([...counts].sort(), [0, 2])
  },
)

scenario(
  'a write wakes a shard briefly, and its lease is reported until its followers are lost',
  async (cluster, leader, a, b) => {
    await untilDormant(cluster)
    const state = replicaOn(leader).leader!
    await put(leader, ['key'])
    assert.ok(!state.isDormant)
    await cluster.clock.sleep(1000)
    for (let samples = 0; samples < 50; samples++) {
      assert.ok(state.isDormant && state.isRenewingLease)
      await cluster.clock.sleep(30)
    }
    for (const follower of [a, b]) assert.equal(replicaOn(follower).store.log.committed, state.log.head)
    for (const follower of [a, b]) follower.running!.process.pause()
    await cluster.clock.sleep(1300)
    assert.ok(!state.isRenewingLease)
    for (const follower of [a, b]) follower.running!.process.resume()
  },
)

scenario('a dormant leader may pause for almost an election timeout', async (cluster, leader) => {
  const before = elections(cluster)
  for (let phaseMs = 0; phaseMs < 500; phaseMs += 100) {
    await cluster.clock.sleep(5000 + phaseMs)
    assert.ok(replicaOn(leader).leader!.isDormant)
    leader.running!.process.pause()
    // The clocks of its followers may run a quarter fast.
    await cluster.clock.sleep(1500)
    leader.running!.process.resume()
  }
  assert.equal(elections(cluster), before)
})

scenario('a dormant leader that freezes is missed and replaced as soon as a busy one', async (cluster, leader, a) => {
  await untilDormant(cluster)
  const before = elections(cluster)
  const followers = cluster.machines.filter((machine) => machine !== leader).map(replicaOn)
  leader.running!.process.pause()
  let silentTicks = 0
  while (elections(cluster) === before) {
    silentTicks = Math.max(silentTicks, Math.min(...followers.map((replica) => replica.silentTicks)))
    await cluster.clock.sleep(10)
  }
  // An election timeout and the interval of the heartbeats. The wait for an overdue heartbeat adds nothing.
  assert.ok(silentTicks <= 20 + 5, `after ${silentTicks} ticks`)
  await put(a, ['key'])
  leader.running!.process.resume()
})

scenario('a shard is dormant although a follower is down, and takes it back', async (cluster, leader, a) => {
  a.crash('keep-all')
  await put(leader, ['key'])
  await untilDormant(cluster)
  const ticks = mock.method(replicaOn(leader), 'tick').mock
  await cluster.clock.sleep(2000)
  assert.ok(ticks.callCount() <= 6, `${ticks.callCount()} ticks`)
  a.start()
  await cluster.verify()
})

for (const [isRepeatable, code] of [
  [true, 'routing.outcome_unknown'],
  [false, 'routing.disconnected'],
] as const) {
  scenario(
    `a call on an unused connection ends with ${code} once its frozen leader is replaced`,
    async (cluster, leader) => {
      const { admin, clock } = cluster
      await admin.metadata.watch()
      await admin.call(leader.name, 'ping')
      await untilDormant(cluster)
      const before = elections(cluster)
      leader.running!.process.pause()
      await clock.sleep(1500)
      let outcome: unknown
      admin
        .endpoint(leader.name, 0)
        .call({ shard: 0 } as Call, isRepeatable)
        .catch((error) => {
          outcome = error.code
        })
      await until(cluster, () => elections(cluster) > before, 10)
      await clock.sleep(400)
      assert.equal(outcome, code)
      leader.running!.process.resume()
    },
  )
}
