/** The order of two-phase commit's steps: what is durable before the next step, and which shard is locked first. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type Change, putChange } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { Router, SlotMap } from '@orbitkv/routing'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type Shard, ShardHost } from '@orbitkv/shard'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { coordinate, transactionService } from './index.ts'
import { dependenciesOf } from './records.ts'

const slots = SlotMap.even(2)
const config = { segmentBytes: 65_536, zeroAheadBytes: 8192, reserveBytes: 0 }

/** Two shards that sync only when they are asked to. `applied` lists the shards that have written their part. */
async function twoShards(context: TestContext) {
  const clock = new SimulatedClock()
  const router = new Router({ slots, locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  const applied: number[] = []
  const start = (shard: Shard) => {
    const apply = (key: string, records: readonly Change[]): void => {
      shard.store.owner.write([putChange(0, Buffer.from(key), Buffer.from('x')), ...records])
      applied.push(shard.id)
    }
    const call = (order: number[]) =>
      coordinate(shard, {
        service: 'parts',
        parts: new Map(order.map((id) => [id, { slots: [slots.lastSlotOf(id)], work: 'key' }])),
        acknowledgement: 'quorum',
        decide: (_, records) => ({ isCommitted: true, value: apply('key', records!) }),
      })
    return { vote: () => ({ canCommit: true, value: 0 }), apply, call }
  }
  let ids = 0
  host.register(transactionService({ randomUint32: () => ++ids }))
  host.register({ name: 'parts', start })
  context.after(() => host.stop())
  const disks = slots.shards.map(() => new SimulatedDisk())
  for (const [id, disk] of disks.entries()) {
    const engine = await openLogEngine('/data', { disk, clock, config })
    const store = new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({ durability: 'none' }) })
    context.after(() => store.close())
    host.attach(id, store)
  }
  return { host, clock, disks, applied, transact: (...order: number[]) => router.call(order[0], 'parts', order) }
}

for (const [title, slowShard, appliedMeanwhile] of [
  ['a participant applies its part only once the decision is durable', 0, [0]],
  ['the coordinator decides only once every prepared part is durable', 1, []],
] as const) {
  test(title, async (context) => {
    const { clock, disks, applied, transact } = await twoShards(context)
    const hold = disks[slowShard].holdSyncs()
    const committed = transact(0, 1)
    await clock.advanceAwaiting(200)
    const meanwhile = [...applied]
    hold.release()
    await Promise.all([committed, clock.advanceAwaiting(200)])
    assert.deepEqual([meanwhile, applied], [appliedMeanwhile, [0, 1]])
  })
}

test('transactions that name their shards in opposite orders do not deadlock', async (context) => {
  const { clock, applied, transact } = await twoShards(context)
  await Promise.all([transact(0, 1), transact(1, 0), clock.advanceAwaiting(10_000)])
  assert.equal(applied.length, 4)
})

test('a decision depends on the revision at which another shard was only checked', async (context) => {
  const { host, clock } = await twoShards(context)
  const [coordinator, checked] = [host.shard(0)!, host.shard(1)!]
  await checked.store.put('released', 'value')
  const partOn = (id: number) => new Map([[id, { slots: [slots.lastSlotOf(id)], work: 'key' }]])
  const committed = coordinate(coordinator, {
    service: 'parts',
    parts: partOn(0),
    checks: partOn(1),
    acknowledgement: 'quorum',
    decide: (_, records) => ({ isCommitted: true, value: coordinator.store.owner.write(records!) }),
  })
  await Promise.all([committed, clock.advanceAwaiting(200)])
  assert.deepEqual([...dependenciesOf(coordinator.store)], [[1, checked.store.owner.revision]])
})
