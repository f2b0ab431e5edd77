/** Two-phase commit over real stores: every cut of their histories, and the stored format. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random } from '@orbitkv/base'
import { type Change, coldMiss, putChange } from '@orbitkv/engine'
import { logConfig, openLogEngine } from '@orbitkv/engine-log'
import { Router, SlotMap } from '@orbitkv/routing'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type Shard, ShardHost } from '@orbitkv/shard'
import { EngineStore, type Store, storeConfig } from '@orbitkv/store'
import { abortUndecided, coordinate, transactionService } from './index.ts'
import {
  decisionChange,
  dependenciesOf,
  dependencyChanges,
  preparedChanges,
  readDecisions,
  readPrepared,
} from './records.ts'

const slots = SlotMap.even(3)

/** Called on each shard around the write of its part. */
type Hook = (shard: number, moment: 'before' | 'after') => void

/** Each part writes the name of its transaction as a key. The number that the name starts with selects the slots. */
function marks(shard: Shard, hook: Hook) {
  const apply = (name: string, records: readonly Change[]): void => {
    hook(shard.id, 'before')
    shard.store.owner.write([putChange(0, Buffer.from(name), Buffer.from('x')), ...records])
    hook(shard.id, 'after')
  }
  const call = (work: string) =>
    coordinate(shard, {
      service: 'marks',
      parts: new Map(
        slots.shards.map((id) => [id, { slots: [slots.lastSlotOf(id) - Number.parseInt(work, 10)], work }]),
      ),
      acknowledgement: 'quorum',
      decide: (_, records) => ({ isCommitted: true, value: apply(work, records!) }),
    })
  return { vote: () => ({ canCommit: true, value: 0 }), apply, call }
}

async function openStores(context: TestContext, clock: SimulatedClock): Promise<Map<number, Store>> {
  const stores = new Map<number, Store>()
  for (const id of slots.shards) {
    const disk = new SimulatedDisk({ seed: id })
    const config = logConfig.parse({ segmentBytes: 65_536, zeroAheadBytes: 8192, reserveBytes: 0 })
    const engine = await openLogEngine('/data', { disk, clock, config })
    stores.set(id, new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({}) }))
  }
  context.after(() => Promise.all([...stores.values()].map((store) => store.close())))
  return stores
}

function serve(
  stores: Map<number, Store>,
  clock: SimulatedClock,
  random: Random,
  hook: Hook = () => {},
  onError: (error: unknown) => void = assert.ifError,
): ShardHost {
  const router = new Router({ slots, locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError })
  host.register(transactionService({ randomUint32: () => random.uint32(), valueBytesMax: 64 }))
  host.register({ name: 'marks', start: (shard) => marks(shard, hook) })
  for (const [id, store] of stores) host.attach(id, store)
  return host
}

async function restore(
  context: TestContext,
  clock: SimulatedClock,
  from: Map<number, Store>,
  cut: Map<number, number>,
) {
  const stores = await openStores(context, clock)
  for (const [id, { owner }] of stores) {
    for (const { revision, records } of from.get(id)!.owner.changes(0)) {
      if (revision > cut.get(id)!) break
      owner.endBatch()
      owner.write(
        Array.from(records, ({ keyspace, kind, bytes, keyStart, keyBytes, valueStart, valueBytes }) => {
          const [key, value] = [
            bytes.slice(keyStart, keyStart + keyBytes),
            bytes.slice(valueStart, valueStart + valueBytes),
          ]
          return Object.assign(putChange(keyspace, key, value), { kind })
        }),
      )
    }
  }
  return stores
}

/** The highest revisions at or below `wanted` that meet the dependencies which each store records there. */
function consistentCut(stores: Map<number, Store>, wanted: Map<number, number>): Map<number, number> {
  const cut = new Map(wanted)
  const isAhead = ([id, store]: [number, Store]) =>
    [...dependenciesOf(store, cut.get(id))].some(([other, needed]) => needed > cut.get(other)!)
  for (;;) {
    const [id] = [...stores].find(isAhead) ?? []
    if (id === undefined) return cut
    cut.set(id, cut.get(id)! - 1)
  }
}

test('from a consistent cut, recovery leaves every transaction on all shards or on none', async (context) => {
  const clock = new SimulatedClock()
  const random = new Random(1)
  const original = await openStores(context, clock)
  const host = serve(original, clock, random)
  const calls = Array.from({ length: 15 }, (_, i) =>
    clock.sleep(10 * i - 10 * (i % 5)).then(() => host.router.call(i % 3, 'marks', `${i % 3}-${i}`)),
  )
  await Promise.all([...calls, clock.advanceAwaiting(1000)])
  host.stop()
  const totals = { committed: 0, aborted: 0, lowered: 0 }
  for (let round = 0; round < 12; round++) {
    const wanted = new Map(Array.from(original, ([id, { owner }]) => [id, random.between(1, owner.revision)]))
    const cut = consistentCut(original, wanted)
    if (slots.shards.some((id) => cut.get(id) !== wanted.get(id))) totals.lowered++
    const stores = await restore(context, clock, original, cut)
    // A promoted replica recovers without it.
    if (round % 2 === 0) {
      const idsOf = (read: typeof readPrepared | typeof readDecisions) =>
        new Set([...stores.values()].flatMap(({ owner }) => read(owner).map(({ id }) => id)))
      const [prepared, decided] = [idsOf(readPrepared), idsOf(readDecisions)]
      for (const store of stores.values()) await abortUndecided(store, decided)
      const committed = [...prepared].filter((id) => decided.has(id))
      assert.deepEqual([...idsOf(readPrepared)], committed, 'only decided transactions keep their prepared parts')
      totals.committed += committed.length
      totals.aborted += prepared.size - committed.length
    }
    const recovering = serve(stores, clock, random)
    await clock.advanceAwaiting(1000)
    const [first, ...others] = Array.from(stores.values(), (store) =>
      Array.from(store.range(), ({ key }) => String(key)),
    )
    for (const keys of others) assert.deepEqual(keys, first)
    for (const { store, locks } of recovering.shards) {
      assert.deepEqual([readPrepared(store.owner), readDecisions(store.owner), locks.isEmpty], [[], [], true])
    }
    recovering.stop()
  }
  assert.ok(Object.values(totals).every(Boolean), JSON.stringify(totals))
})

for (const [who, shard, moment, outcome, writes] of [
  ['the coordinator', 0, 'before', 'failure', 0],
  ['the coordinator', 0, 'after', 'routing.outcome_unknown', 1],
  ['a participant', 1, 'before', 'routing.outcome_unknown', 1],
  ['a participant', 1, 'after', 'committed', 1],
] as const) {
  test(`if ${who} throws ${moment} its write, every shard applies its part ${writes} times`, async (context) => {
    const failure = Object.assign(new Error('a defect'), { code: 'failure' })
    // A cold miss must not repeat a step that has written.
    for (const error of moment === 'after' ? [failure, coldMiss(Promise.resolve())] : [failure]) {
      const clock = new SimulatedClock()
      const stores = await openStores(context, clock)
      const written = [0, 0, 0]
      const [toThrow, reported]: unknown[][] = [[error], []]
      const hook: Hook = (id, now) => {
        if (now === 'after') written[id]++
        if (id === shard && now === moment && toThrow.length > 0) throw toThrow.pop()
      }
      const host = serve(stores, clock, new Random(1), hook, (one) => reported.push(one))
      const call = host.router.call(0, 'marks', '1').then(
        () => 'committed',
        ({ code }) => code,
      )
      await clock.advanceAwaiting(2000)
      assert.deepEqual([await call, written], [outcome, [writes, writes, writes]])
      assert.deepEqual(reported, moment === 'after' ? [error] : [])
      for (const { store, locks } of host.shards)
        assert.deepEqual([readPrepared(store.owner), readDecisions(store.owner), locks.isEmpty], [[], [], true])
      host.stop()
    }
  })
}

test('a burst of transactions is spread over turns of the event loop', async (context) => {
  const clock = new SimulatedClock()
  const stores = await openStores(context, clock)
  let [written, writtenMax] = [0, 0]
  const turn = clock.turn.bind(clock)
  clock.turn = async () => {
    await turn()
    written = 0
  }
  const host = serve(stores, clock, new Random(1), (shard, moment) => {
    if (shard === 0 && moment === 'after') writtenMax = Math.max(writtenMax, ++written)
  })
  const calls = Array.from({ length: 1000 }, (_, i) => host.router.call(0, 'marks', `${i}`))
  await Promise.all([...calls, clock.advanceAwaiting(1000)])
  host.stop()
  assert.ok(writtenMax <= 512, `${writtenMax} decisions in one turn`)
  for (const { owner } of stores.values()) assert.equal(owner.count(0), 1000)
})

test('transactions that wait for a lock do not keep others from starting', async (context) => {
  const clock = new SimulatedClock()
  const host = serve(await openStores(context, clock), clock, new Random(1))
  host.shard(0)!.locks.take([slots.lastSlotOf(0)])
  const stuck = Array.from({ length: 600 }, (_, i) => host.router.call(0, 'marks', `0-${i}`))
  const endedAtMs = host.router.call(0, 'marks', '1').then(() => clock.monotonic())
  const settled = Promise.allSettled(stuck)
  await clock.advanceAwaiting(2000)
  host.stop()
  assert.ok((await endedAtMs) <= 2000)
  await settled
})

test('the records have the bytes of version 1', async (context) => {
  const { owner } = (await openStores(context, new SimulatedClock())).get(0)!
  const changes = [
    ...preparedChanges({ kind: 'prepare', id: 'a.1', coordinator: 1, service: 's', slots: 'all', work: null }, 1024),
    decisionChange('a.1', [2]),
    ...dependencyChanges(owner, [[2, 7]]),
  ]
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')
  assert.deepEqual(
    changes.map(({ keyspace, key, value }) => `${keyspace} ${hex(key)} ${hex(value)}`),
    [
      '289 612e3100000000 010a04000000070b000000636f6f7264696e61746f7205000000000000f03f0707000000736572766963650701000000730705000000736c6f74730703000000616c6c0704000000776f726b02',
      '290 612e31 010901000000050000000000000040',
      '291 0002 0000000000000007',
    ],
  )
})
