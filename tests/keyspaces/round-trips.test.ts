/** How many requests each call of the client takes, and what the shard records for it. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { collect, openShards, serve } from '@orbitkv/http/suite'
import { asDatabase, connect, json, structured, u64, u64Big, utf8, withEntries } from 'orbitkv/client'
import * as v from 'valibot'
import { interceptRequests } from './places.ts'

interface User {
  readonly email: string
  readonly visits?: number
}

const receiptKeyspace = 288
const indexes = { byEmail: { by: (user: User) => user.email, unique: true } }

async function start(t: TestContext, shardCount = 1) {
  const shards = await openShards(t, shardCount)
  const server = await serve(t, shards)
  const db = asDatabase(await connect(server.url, { strict: true, timeout: 60_000 }))
  t.after(() => db.close())
  const users = db.keyspace('users', { key: utf8, value: structured<User>(), indexes })
  const counts = db.keyspace('counts', { key: utf8, value: u64 })
  await Promise.all([users.put('ann', { email: 'ann@' }), counts.put('a', 1), counts.put('b', 2)])
  await users.index('byEmail').ready()
  async function requestsOf(call: () => Promise<unknown>): Promise<string[]> {
    server.replies.length = 0
    await call()
    return server.replies.filter((name) => name !== 'cluster' && name !== 'keyspace')
  }
  return { ...shards, server, db, users, counts, requestsOf }
}

const [read, write, span, scan] = ['packedRead', 'packedWrite', 'packedSpan', 'packedScan']
const visit = (user: User | undefined): User => ({ ...user!, visits: (user!.visits ?? 0) + 1 })

test('each call takes as few requests as it can, and none leaves a receipt', async (t) => {
  const { db, users, counts, requestsOf, stores } = await start(t)
  const byEmail = users.index('byEmail')
  const transfer = () =>
    db.transact(async (tx) => {
      const [own, named] = [counts.in(tx), users.in(tx)]
      own.put('a', (await own.get('a'))! + (await own.get('b'))!)
      named.put('ann', visit(await named.get('ann')))
    })
  const total = () =>
    db.transact(async (tx) => {
      const entries = await collect(counts.in(tx).range())
      counts.in(tx).put('total', entries.length + (await counts.in(tx).get('a'))!)
    })
  const calls: [string, () => Promise<unknown>, string[]][] = [
    ['look-up', () => byEmail.get('ann@'), [scan]],
    ['page', () => byEmail.page({ limit: 20 }), [scan]],
    ['insert', () => users.put('bob', { email: 'bob@' }), [write]],
    ['overwrite after an insert', () => users.put('bob', { email: 'robert@' }), [write, write]],
    ['overwrite', () => users.put('bob', { email: 'rob@' }), [read, write]],
    ['insert with ifAbsent', () => users.put('cat', { email: 'cat@' }, { ifAbsent: true }), [write]],
    ['insert after an overwrite', () => users.put('dan', { email: 'dan@' }), [read, write]],
    ['the next insert', () => users.put('eve', { email: 'eve@' }), [write]],
    ['increment', () => counts.increment('a'), [write]],
    ['merge with indexes', () => users.merge('ann', visit), [read, write]],
    ['batch', () => counts.batch().put('c', 1).delete('d').commit(), [write]],
    ['transaction with three reads', transfer, [read, read, read, write]],
    ['transaction with a look-up', () => db.transact((tx) => users.in(tx).index('byEmail').get('ann@')), [scan]],
  ]
  for (const [name, call, expected] of calls) assert.deepEqual(await requestsOf(call), expected, name)
  assert.equal(stores[0].owner.count(receiptKeyspace), 0)
  // A commit that validates a range goes alone, and has a receipt.
  assert.deepEqual(await requestsOf(total), [scan, read, 'transaction'])
})

test("a transaction's range takes the snapshots that it lacks, and keeps those that it has", async (t) => {
  const { db, counts, requestsOf } = await start(t, 2)
  const seen: unknown[] = []
  const run = () =>
    db.transact(async (tx) => {
      await counts.in(tx).get('a')
      if (seen.length === 0) await counts.batch().put('a', 10).put('b', 20).commit()
      seen.push((await collect(counts.in(tx).range())).map(({ value }) => value))
    })
  assert.deepEqual((await requestsOf(run)).slice(0, 3), [read, span, scan])
  assert.deepEqual(seen, [
    [1, 20],
    [10, 20],
  ])
})

test('the calls of one turn share a request, whatever their keyspaces and transactions are', async (t) => {
  const { db, users, counts, requestsOf } = await start(t)
  const several = (call: (key: string) => Promise<unknown>[]) => () => Promise.all(['x', 'y', 'z'].flatMap(call))
  const writes = several((key) => [
    db.put(key, ''),
    counts.increment(key),
    users.put(key, { email: key }),
    counts.batch().put(`${key}2`, 1).commit(),
  ])
  assert.deepEqual(await requestsOf(writes), [write])
  assert.deepEqual(await requestsOf(several((key) => [db.get(key), counts.get(key), users.get(key)])), [read])
  assert.deepEqual(await requestsOf(several((key) => [users.index('byEmail').get(key), counts.page({ gte: key })])), [
    scan,
  ])
  const transactions = several((key) => [
    db.transact(async (tx) => tx.put(key, `${await tx.get(key)}${await tx.get(`${key}2`)}`)),
  ])
  assert.deepEqual(await requestsOf(transactions), [read, read, write])
})

test('the writes of one turn share a request for all shards of a server, and keep their order', async (t) => {
  const { db, counts, requestsOf, stores } = await start(t, 4)
  const keys = Array.from({ length: 16 }, (_, at) => `k${at}`)
  await Promise.all(keys.map((key) => counts.put(key, 0)))
  const before = stores.map(({ owner }) => owner.revision)
  const writes = (key: string) => [db.put(key, 'a'), db.batch().put(key, 'b').commit(), counts.increment(key)]
  assert.deepEqual(await requestsOf(() => Promise.all(keys.flatMap(writes))), [write])
  assert.ok(stores.every(({ owner }, at) => owner.revision > before[at]))
  for (const key of keys)
    assert.deepEqual([Buffer.from((await db.get(key))!).toString(), await counts.get(key)], ['b', 1])
})

test('a write across shards waits for a busy worker for its whole timeout, and holds back no other call', async (t) => {
  const { server, counts } = await start(t, 2)
  const intake = server.api.routes.find(({ name }) => name === span)!.intake!
  const [arrived, room] = [Promise.withResolvers<number | undefined>(), Promise.withResolvers<void>()]
  t.mock.method(intake, 'enter', async (arrival: { timeoutMs(): number | undefined }) => {
    arrived.resolve(arrival.timeoutMs())
    await room.promise
    return { leave() {} }
  })
  const written = counts.batch().put('a', 10).put('b', 20).commit()
  assert.ok((await arrived.promise)! > 30_000)
  await counts.put('c', 3)
  assert.deepEqual([await counts.get('a'), await counts.get('c')], [1, 3])
  room.resolve()
  await written
  assert.deepEqual([await counts.get('a'), await counts.get('b')], [10, 20])
})

test('the shards of a cluster have requests of their own, also without discovery', async (t) => {
  const info = { cluster: () => ({ id: 'cluster', self: 'node', shards: [] }) }
  const { url, replies } = await serve(t, await openShards(t, 2), { info })
  for (const discover of [true, false]) {
    const db = await connect(url, { discover, timeout: 60_000 })
    t.after(() => db.close())
    replies.length = 0
    await Promise.all(['a', 'b'].map((key) => db.put(key, '')))
    await Promise.all(['a', 'b'].map((key) => db.get(key)))
    assert.deepEqual(
      replies.filter((name) => name !== 'cluster'),
      [write, write, read, read],
    )
  }
})

test("a transaction's first get takes one call of its shard", async (t) => {
  const { db, counts, router } = await start(t, 2)
  await counts.get('a')
  const call = t.mock.method(router, 'call')
  assert.equal(await db.transact((tx) => counts.in(tx).get('a')), 1)
  assert.equal(call.mock.callCount(), 1)
})

test('queued merges share one read and one request, and each has its own result and revision', async (t) => {
  const { users, requestsOf } = await start(t)
  const watch = users.watch()
  await watch.ready
  const change = t.mock.fn(visit)
  const numbers = Array.from({ length: 32 }, (_, at) => at + 1)
  let results: unknown[] = []
  const merges = async (): Promise<void> => {
    results = await Promise.all(numbers.map(async () => (await users.merge('ann', change))?.visits))
  }
  assert.deepEqual(await requestsOf(merges), [read, write])
  assert.deepEqual([results, change.mock.callCount()], [numbers, numbers.length])
  assert.equal(new Set((await collect(watch, numbers.length)).map(({ revision }) => revision)).size, numbers.length)
})

test('queued merges stay together, however many other calls begin and end beside them', async (t) => {
  const { db, counts } = await start(t, 2)
  for (const key of ['{a}n', '{b}n']) {
    await counts.put(key, 0)
    const others: Promise<unknown>[] = []
    function addOne(count = 0): number {
      if (others.length > 0) return count + 1
      const controller = new AbortController()
      for (let at = 0; at < 265; at++)
        others.push(db.get(`${at}`, at < 20 ? { signal: controller.signal } : {}).catch(() => {}))
      others.push(counts.delete(`${key}absent`))
      controller.abort()
      return count + 1
    }
    await Promise.all([
      counts.merge(key, (count) => count),
      ...Array.from({ length: 20 }, () => counts.merge(key, addOne)),
    ])
    await Promise.all(others)
    assert.equal(await counts.get(key), 20)
  }
})

test('queued merges start again after a conflict, and keep their order', async (t) => {
  const { db, server } = await start(t)
  const rival = await connect(server.url)
  t.after(() => rival.close())
  const [texts, other] = [db, asDatabase(rival)].map((one) => one.keyspace('texts', { key: utf8, value: utf8 }))
  await texts.put('a', '')
  let requests = 0
  interceptRequests(t, db, async (send) => {
    if (++requests === 2) await other.put('a', '>')
    return send()
  })
  assert.deepEqual(await Promise.all([...'123'].map((digit) => texts.merge('a', (text) => text + digit))), [
    '>1',
    '>12',
    '>123',
  ])
})

test('a queued merge that needs a request of its own runs its function once', async (t) => {
  const { db, users } = await start(t, 2)
  const texts = db.keyspace('texts', { key: utf8, value: utf8 })
  const grow = t.mock.fn((text: string | undefined = '') => text + 'x'.repeat(text === '' ? 1 : 300_000))
  const grown = await Promise.all([1, 2, 3].map(() => texts.merge('a', grow)))
  assert.deepEqual([grown.map((text) => text?.length), grow.mock.callCount()], [[1, 300_001, 600_001], 3])
  const rename = t.mock.fn((user: User | undefined) => ({ ...user!, email: `${user!.email}2` }))
  const [, renamed] = await Promise.all([users.merge('ann', visit), users.merge('ann', rename)])
  assert.deepEqual([renamed, rename.mock.callCount()], [{ email: 'ann@2', visits: 1 }, 1])
})

test('a range that has begun reads its first page although its snapshot is closed', async (t) => {
  const { db, counts } = await start(t)
  const snapshot = await db.snapshot()
  const first = counts.at(snapshot).range()[Symbol.asyncIterator]().next()
  snapshot.close()
  assert.equal((await first).value.key, 'a')
  await assert.rejects(snapshot.range()[Symbol.asyncIterator]().next(), { code: 'client.closed' })
})

test('an increment on the shard keeps the expiry and the lease, and has the errors of a merge', async (t) => {
  const { db, counts, requestsOf } = await start(t)
  const lease = await db.leases.grant(600_000)
  await counts.put('kept', 1, { ttl: 500_000, lease })
  const { expiresAt } = (await withEntries(counts).getEntry('kept'))!
  assert.equal(await counts.increment('kept', 2), 3)
  assert.equal((await withEntries(counts).getEntry('kept'))?.expiresAt, expiresAt)
  await db.leases.revoke(lease)
  assert.equal(await counts.get('kept'), undefined)
  assert.equal(await db.keyspace('large', { key: utf8, value: u64Big }).increment('a'), 1n)
  const notes = db.keyspace('notes', { key: utf8, value: json })
  await notes.put('text', 'x'.repeat(1000))
  for (const [call, code] of [
    [() => counts.increment('a', -2), 'store.invalid_value'],
    [() => counts.increment('a', Number.MAX_SAFE_INTEGER), 'store.counter_too_large'],
    [() => notes.increment('text'), 'store.not_a_number'],
    [() => counts.increment('a', 1, { lease }), 'store.no_such_lease'],
  ] as const)
    assert.deepEqual(await requestsOf(() => assert.rejects(call, { code })), [write], code)
})

test("a program's own codec, a schema or an index makes an increment a merge", async (t) => {
  const { db, requestsOf } = await start(t)
  const schema = {
    '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value: value as number }) },
  } as const
  const definitions = [{ value: { ...u64 } }, { value: u64, schema }, { value: u64, indexes: { all: { by: Number } } }]
  for (const [at, definition] of definitions.entries()) {
    const counts = db.keyspace(`counts ${at}`, { key: utf8, ...definition })
    await counts.put('a', 1)
    assert.equal(
      (await requestsOf(() => counts.increment('a'))).filter((name) => name !== scan).join(),
      [read, write].join(),
    )
  }
})

test('a put reads its record only if the schema has dropped a field', async (t) => {
  const { db, requestsOf } = await start(t)
  const notes = db.keyspace<object>('notes', { schema: v.object({ text: v.pipe(v.string(), v.trim()) }) })
  await notes.put('a', { text: '' })
  assert.equal((await requestsOf(() => notes.put('a', { text: ' x ' }))).join(), write)
  assert.equal((await requestsOf(() => notes.put('new', { text: '', more: 1 }))).join(), write)
  assert.ok((await requestsOf(() => notes.put('a', { text: '', more: 1 }))).length > 1)
})

test('on several shards, an overwrite that keeps its unique value needs no other shard', async (t) => {
  const { users, host, router } = await start(t, 2)
  host.detach(1 - router.slots.shardOfKey(Buffer.from('ann')))
  await users.put('ann', { email: 'ann@', visits: 1 })
  assert.equal((await users.get('ann'))?.visits, 1)
})
