/** A range reads each shard at one revision, or fails. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { minute } from '@orbitkv/base'
import { openShards, serve } from '@orbitkv/http/suite'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type AwaitIterable, asDatabase, type Database, type OpenOptions, open, u32 } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { interceptScans } from '../keyspaces/places.ts'
import { entriesOf, openPlace, placeNames, quick } from './places.ts'

const definition = { key: u32, value: u32, indexes: { byRank: { by: (rank: number) => rank } } }
/** More than one page of the client. */
const recordCount = 1100
const ids = Array.from({ length: recordCount }, (_, id) => id)

async function fill(db: Database) {
  const ranks = db.keyspace('ranks', definition)
  const batch = db.batch()
  for (const id of ids) ranks.batch(batch.put(u32.encode(id), u32.encode(id))).put(id, id)
  await batch.commit()
  await ranks.index('byRank').ready()
  return ranks
}

/** Collects a range, and writes after its first entry. */
async function around<Entry>(range: AwaitIterable<Entry>, write: () => Promise<unknown>): Promise<Entry[]> {
  const entries: Entry[] = []
  for await (const entry of range) if (entries.push(entry) === 1) await write()
  return entries
}

for (const place of placeNames) {
  test(`${place}: every kind of range ignores the writes that follow its first step`, async (t) => {
    const db = await openPlace(t, place)
    const ranks = await fill(db)
    const last = recordCount - 1
    const setLast = (rank: number) =>
      ranks
        .batch(db.batch().put(u32.encode(last), u32.encode(rank)))
        .put(last, rank)
        .commit()
    for (const reader of [db, ranks, ranks.index('byRank')]) {
      for (const method of place === 'embedded' ? (['range', 'rangeAsync'] as const) : (['range'] as const)) {
        const range: AwaitIterable<{ value: number | Uint8Array }> = reader[method]()
        await setLast(last)
        const entries = await around(range, async () => {
          await setLast(0)
          if ('compact' in db) await (db.compact as () => Promise<number>)()
        })
        assert.deepEqual(
          entries.map(({ value }) => (typeof value === 'number' ? value : u32.decode(value, 0, 4))),
          ids,
        )
      }
    }
  })
}

async function openSimulated(t: TestContext, options: OpenOptions = {}) {
  const clock = new SimulatedClock()
  const store = asDatabase(await open('/data', { ...quick, historyMs: 0, disk: new MemoryDisk(), clock, ...options }))
  t.after(() => store.close())
  await store.batch().put('a', '1').put('b', '1').put('c', '1').commit()
  return { store, clock }
}

test('a range holds history while it takes steps, and gives it up ten minutes after its last', async (t) => {
  const { store, clock } = await openSimulated(t)
  const revision = store.publishedRevision
  const range = store.range()[Symbol.iterator]()
  range.next()
  for (let count = 0; count < 1000; count++) store.range()[Symbol.iterator]().next()
  await store.put('b', '2')
  clock.advance(9 * minute)
  assert.deepEqual(
    store.stats().pins.map((pin) => [pin.name, pin.revision]),
    [['range', revision]],
  )
  assert.equal(range.next().value.revision, revision)
  clock.advance(9 * minute)
  assert.equal(store.stats().oldestRevision, revision)
  clock.advance(2 * minute)
  assert.deepEqual([store.stats().pins, store.stats().oldestRevision], [[], revision + 1])
  assert.throws(() => range.next(), { code: 'engine.compacted' })
})

test('a range that has ended, failed or never started holds nothing', async (t) => {
  const { store, clock } = await openSimulated(t)
  const ranks = store.keyspace('ranks', definition)
  await ranks.batch().put(1, 1).put(2, 2).commit()
  for (const reader of [store, ranks, ranks.index('byRank')]) {
    for (const method of ['range', 'rangeAsync'] as const) {
      reader[method]()
      for await (const _ of reader[method]()) break
      for await (const _ of reader[method]({ limit: 1 })) await store.put('a', '2')
      await assert.rejects(around<unknown>(reader[method](), () => Promise.reject(new Error('the loop failed'))))
    }
  }
  clock.advance(2000)
  assert.deepEqual([store.stats().pins, store.stats().oldestRevision], [[], store.publishedRevision])
})

test('a range that exceeds the limits on pins fails', async (t) => {
  const { store, clock } = await openSimulated(t, { pinMsMax: 5000 })
  await assert.rejects(
    around(store.range(), async () => clock.advance(10_000)),
    { code: 'store.pin_broken' },
  )
})

test('a range judges expiry by the time of its first step, so it does not miss a record that is renewed', async (t) => {
  const { store, clock } = await openSimulated(t)
  await store.put('c', '1', { ttl: 1000 })
  const entries = await around(store.range(), () =>
    store.put('c', '2', { ttl: minute }).then(() => clock.advance(2000)),
  )
  assert.equal(entries.length, 3)
})

async function startServer(t: TestContext) {
  const shards = await openShards(t, 2)
  const db = asDatabase(await connect((await serve(t, shards)).url))
  t.after(() => db.close())
  return { ...shards, db, ranks: await fill(db) }
}

test("a client's range is fixed after a page's cursor", async (t) => {
  const { db } = await startServer(t)
  const { cursor } = await db.page({ limit: 10 })
  assert.equal(
    (await around(db.range({ cursor }), () => db.delete(u32.encode(recordCount - 1)))).length,
    recordCount - 10,
  )
})

test("a client's short range takes one request and no hold, and a long one fails if it loses its revision", async (t) => {
  const { db, ranks } = await startServer(t)
  const cursors: unknown[] = []
  interceptScans(t, db, async (cursor) => {
    cursors.push(cursor)
    // A new leader may not have the revision that its predecessor has served.
    return cursor?.replace(/(?<=~.*)\.\d+/, '.999999')
  })
  await entriesOf(db.range({ limit: 10 }))
  await ranks.page()
  await ranks.index('byRank').page()
  await ranks.index('byRank').get(7)
  assert.deepEqual(cursors, [undefined, undefined, undefined, undefined])
  assert.equal(await ranks.count(), recordCount)
  for (const scan of [() => entriesOf(ranks.range()), () => ranks.index('byRank').count()])
    await assert.rejects(scan, { code: /not_yet$/ })
})
