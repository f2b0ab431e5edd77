/** Counts beside writers and without history, and what a count costs a client whose index function has been minified. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import { asDatabase, type Codec, type Database, open, u64, utf8 } from 'orbitkv'
import { type ConnectOptions, connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { interceptScans } from './places.ts'

const recordCount = 2500
const definition = { key: u64, value: u64, indexes: { byRank: { by: (rank: number) => rank } } }

async function start(t: TestContext, shardCount: number, historyMs = 0) {
  const shards = await openShards(t, shardCount, { historyMs })
  const server = await serve(t, shards, { access: { password: 'secret' } })
  async function client(options: ConnectOptions = { password: 'secret' }) {
    const db = asDatabase(await connect(server.url, options))
    t.after(() => db.close())
    return db
  }
  return { ...shards, server, client, db: await client() }
}

async function fill(db: Database) {
  const ranks = db.keyspace('ranks', definition)
  const batch = ranks.batch()
  for (let id = 0; id < recordCount; id++) batch.put(id, id)
  await batch.commit()
  await ranks.index('byRank').ready()
  return ranks
}

/** Runs `between` before each later page of the client's ranges. */
function betweenPages(t: TestContext, client: object, between: () => Promise<unknown>): void {
  interceptScans(t, client, async (cursor) => {
    if (cursor?.startsWith('k.')) await between()
    return cursor
  })
}

test('an embedded count meets each record once while records move, and leaves no pin', async (t) => {
  const store = await open(temporaryFolder(t).path, { durability: 'none', reserveBytes: 0, historyMs: 0 })
  t.after(() => store.close())
  const ranks = await fill(asDatabase(store))
  const index = ranks.index('byRank')
  const counts = Promise.all([ranks.count(), index.count(), index.count({ reverse: true })])
  for (let id = 0; id < 500; id++)
    await ranks
      .batch()
      .delete(id)
      .put(recordCount + id, recordCount + id)
      .commit()
  await store.compact()
  assert.deepEqual(await counts, [recordCount, recordCount, recordCount])
  assert.equal(store.stats().snapshotsOpen, 0)
})

for (const shardCount of [1, 3]) {
  test(`a count on ${shardCount} shards needs neither history nor the right to read it`, async (t) => {
    const { db, client, stores } = await start(t, shardCount)
    const ranks = await fill(db)
    const reader = await client({ token: await db.tokens.issue(['~*', '+orbit.range']) })
    let moved = 0
    betweenPages(t, reader, async () => {
      const id = recordCount + moved
      await ranks.batch().delete(moved++).put(id, id).commit()
      await Promise.all(stores.map((store) => store.compact()))
    })
    const read = reader.keyspace('ranks', definition)
    assert.equal(await read.index('byRank').count({ prefix: 7 }), 1)
    assert.equal(stores[0].stats().snapshotsOpen, 0, 'a count of one page holds nothing')
    assert.equal(await read.count(), recordCount)
    assert.equal(moved, 0, 'the shards have counted the keys')
    for (const options of [{}, { reverse: true }, { consistency: 'eventual' }] as const)
      assert.equal(await read.index('byRank').count(options), recordCount)
    assert.equal(moved, 6, 'no count started again')
  })
}

test('a count starts again if its revision is discarded, and fails if that always happens', async (t) => {
  const { db, stores } = await start(t, 1)
  const ranks = await fill(db)
  let discardsLeft = 1
  betweenPages(t, db, async () => {
    if (discardsLeft-- > 0) await stores[0].compactTo(await ranks.put(0, recordCount))
  })
  assert.equal(await ranks.index('byRank').count(), recordCount)
  discardsLeft = Infinity
  await assert.rejects(ranks.index('byRank').count(), { code: 'engine.compacted' })
})

test('the later pages of a count leave out what has expired since its revision', async (t) => {
  const { db } = await start(t, 1)
  const ranks = await fill(db)
  await ranks.put(recordCount, recordCount, { ttl: 200 })
  betweenPages(t, db, () => realClock.sleep(210))
  assert.equal(await ranks.index('byRank').count(), recordCount)
})

test('a count leaves out a record that has expired but has not been deleted', async (t) => {
  const { db, stores } = await start(t, 1)
  const indexes = { byRank: { fields: ['rank'] } } as const
  const [served, embedded] = [db, asDatabase(stores[0] as never)].map((one: Database) =>
    one.keyspace<{ rank: number }>('ranks', { indexes }),
  )
  const counts = () =>
    Promise.all([served, served.index('byRank'), embedded, embedded.index('byRank')].map((one) => one.count()))
  await served.put('a', { rank: 1 })
  await served.put('b', { rank: 2 }, { ttl: 60_000 })
  assert.deepEqual(await counts(), [2, 2, 2, 2])
  const now = realClock.now()
  t.mock.method(realClock, 'now', () => now + 61_000)
  assert.deepEqual(await counts(), [1, 1, 1, 1])
})

test('a cursor shows the past only to a user who may read it', async (t) => {
  const { db, client } = await start(t, 1, 60_000)
  const cursor = `k.~0-16383.${await db.put('a', 'old')}`
  await db.delete('a')
  assert.equal((await db.page({ cursor })).entries.length, 1)
  const reader = await client({ token: await db.tokens.issue(['~*', '+orbit.range']) })
  await assert.rejects(reader.page({ cursor }), { code: 'engine.compacted' })
  const restricted = await client({ token: await db.tokens.issue(['~a*', '+orbit.range', '+orbit.at']) })
  assert.equal((await restricted.page({ prefix: 'a', cursor })).entries.length, 1)
  for (const bad of ['k.~', 'k.~x', `${cursor}~`])
    await assert.rejects(db.page({ cursor: bad }), { code: 'kv.bad_token' })
})

test('a minified function downloads each record once, and one that disagrees anywhere is refused', async (t) => {
  const { db, client } = await start(t, 1)
  let decoded = 0
  const decode: Codec<string>['decode'] = (bytes, offset, length) => {
    decoded++
    return utf8.decode(bytes, offset, length)
  }
  const ticketsOf = (db: Database, by: (ticket: string, id: number) => string | undefined) =>
    db.keyspace('tickets', { key: u64, value: { ...utf8, decode }, indexes: { byStatus: { by } } })
  const tickets = ticketsOf(db, (ticket) => ticket.slice(0, 4))
  const batch = tickets.batch()
  for (let id = 0; id < 300; id++) batch.put(id, 'open'.padEnd(10_000))
  await batch.commit()
  await tickets.index('byStatus').ready()

  const minified = ticketsOf(await client(), (x) => x.slice(0, 4)).index('byStatus')
  assert.equal(await minified.count(), 300)
  decoded = 0
  for (let round = 0; round < 10; round++) assert.equal(await minified.count(), 300)
  assert.ok(decoded < 200, `${decoded} values were decoded`)

  for (const leavesOut of [(id: number) => id % 100 === 5, (id: number) => id === 299]) {
    const changed = ticketsOf(await client(), (_, id) => (leavesOut(id) ? undefined : 'open')).index('byStatus')
    for (let round = 0; round < 2; round++) await assert.rejects(changed.count(), { code: 'store.index_changed' })
  }
})
