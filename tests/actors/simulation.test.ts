/** Actors on a simulated cluster: random faults, fencing of an isolated leader, and balancing of leaders. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ActorGateway, Registry } from '@orbitkv/actors'
import { requestSplit } from '@orbitkv/cluster'
import { slotOf } from '@orbitkv/routing'
import type { Machine } from '@orbitkv/simulation'
import * as bank from './bank.ts'
import { outcomeOf } from './harness.ts'
import { checkSagas, runSeed, simulatedActors } from './simulated.ts'
import { Workload } from './workload.ts'

const { Ledger, Tally } = bank
const on = ({ running }: Machine) => new ActorGateway(running!.host.router, Registry.fromExports(bank))

function idInShard({ running }: Machine, shard: number): string {
  const shardOf = (id: string) => running!.host.router.slots.shardOfSlot(slotOf(Buffer.from(id), 0, id.length))
  return Array.from({ length: 200 }, (_, index) => `${index}`).find((id) => shardOf(id) === shard)!
}

for (const seed of process.env.ORBIT_SEED ? [Number(process.env.ORBIT_SEED)] : [2, 3]) {
  test(`every effect happens once under random faults, seed ${seed}`, async () => assert.ok((await runSeed(seed)) > 10))
}

test('a leader that cannot commit lets out no reply, message or nested call, and the lease moves on', async () => {
  const { cluster } = simulatedActors({ seed: 1, shards: 2 })
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await cluster.clock.sleep(8000)
    const old = cluster.leaderOf(0)!
    const id = `{${idInShard(old, 0)}}`
    await on(old).get(Tally, id).bump('kept', 0)
    await cluster.clock.sleep(500)
    const before = (await on(old).inspect(Tally, id)).lease!
    cluster.isolate(old)
    old.blocked.add('coordinator')
    const lost = outcomeOf(on(old).get(Tally, id, { timeout: 5000 }).bump('lost', 0))
    const other = cluster.machines.find((machine) => machine !== old)!
    await cluster.clock.sleep(6000)
    assert.equal(await on(other).get(Tally, id).bump('next', 0), 2)
    assert.ok((await on(other).inspect(Tally, id)).lease!.epoch > before.epoch)
    assert.match(String(await lost), /^routing\.(timeout|outcome_unknown)$/)
    cluster.heal()
    await cluster.verify()
    assert.deepEqual((await on(old).inspect(Ledger, `of-${id}`)).state, { messages: [1, 2], audits: 2 })
  })
})

test('every effect happens once while the shard splits', async () => {
  const world = simulatedActors({ seed: 1 })
  const { cluster } = world
  const workload = new Workload(world)
  const split = async () => {
    await cluster.clock.sleep(1000)
    await requestSplit(cluster.admin, { parent: 0, first: 8192 })
    while (cluster.leaderOf(1) === undefined) await cluster.clock.sleep(100)
    await cluster.clock.sleep(1000)
  }
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await workload.open()
    const splitting = split()
    await Promise.all([workload.runDuring(splitting, 400), checkSagas(world, splitting)])
    await workload.check()
    await cluster.verify()
    for (const shard of [0, 1]) {
      // The new shard may be moving to its preferred leader.
      while (cluster.leaderOf(shard) === undefined) await cluster.clock.sleep(100)
      const { owner } = cluster.leaderOf(shard)!.running!.host.shard(shard)!.store
      const [states, directory, due] = [352, 360, 361].map((keyspace) => owner.count(keyspace))
      assert.ok(states > 0)
      assert.deepEqual([directory, due], [states, 0])
    }
  })
})

test('two busy shards do not stay on one leader', async () => {
  const { cluster } = simulatedActors({ seed: 1, shards: 4 })
  await cluster.run(async () => {
    await cluster.untilHealthy()
    const { plan } = cluster.admin
    const busy = [...plan.keys()].filter((a, _, all) => all.some((b) => a !== b && plan.get(a)![0] === plan.get(b)![0]))
    const leaders = () => new Set(busy.map((shard) => cluster.leaderOf(shard)?.name))
    const [machine] = cluster.machines
    const ids = busy.map((shard) => idInShard(machine, shard))
    const round = async () => {
      const calls = ids.flatMap((id) => Array.from({ length: 70 }, () => on(machine).inspect(Ledger, id)))
      await Promise.all([cluster.clock.sleep(1000), ...calls])
    }
    for (let second = 0; second < 15; second++) await round()
    assert.equal(leaders().size, 1)
    for (let second = 0; second < 60 && (leaders().size === 1 || leaders().has(undefined)); second++) await round()
    assert.equal(leaders().size, 2)
    assert.ok(cluster.trace.some((line) => line.includes('moving a leader off a busy node')))
  })
})
