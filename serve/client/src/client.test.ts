/** The client against a healthy server. */

import assert from 'node:assert/strict'
import { Agent } from 'node:https'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { MiB, Random, seedsFor } from '@orbitkv/base'
import { u64, utf8 } from '@orbitkv/codecs'
import { collect, openShards, type Shards, serve, textOf } from '@orbitkv/http/suite'
import { clientOf, testBoth } from './client-suite.ts'
import { type Client, type ConnectOptions, connect, type Entry, type RangeOptions } from './index.ts'
import { scenarios } from './portable-suite.ts'

async function start(t: TestContext, shardCount: number): Promise<Shards & { db: Client }> {
  const shards = await openShards(t, shardCount)
  return { ...shards, db: await clientOf(t, (await serve(t, shards)).url) }
}

function pairs(entries: Iterable<Pick<Entry, 'key' | 'value'>>): string[] {
  return Array.from(entries, ({ key, value }) => `${key}=${value}`)
}

for (const [name, run] of Object.entries(scenarios)) testBoth(name, async (t) => run((await start(t, 2)).db))

for (const seed of seedsFor('http-client', { kept: [1], fresh: 0 })) {
  testBoth(`ranges over three shards and in transactions agree with an embedded store, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const { db } = await start(t, 3)
    const single = await start(t, 1)
    const model = single.stores[0]!
    const bytes = (): Uint8Array =>
      Uint8Array.from({ length: random.below(6) }, () => random.pick([0, 97, 123, 125, 255]))
    for (let round = 0; round < 15; round++) {
      const writes = Array.from({ length: 60 }, () => ({ key: bytes(), value: random.below(2) ? bytes() : undefined }))
      const bounds = [
        {},
        { prefix: bytes() },
        { prefix: '{a}' },
        { gt: bytes(), lte: bytes() },
        { gte: bytes(), lt: bytes() },
      ]
      const range: RangeOptions = { ...random.pick(bounds), reverse: random.below(2) === 0 }
      const limit = random.below(80)
      await Promise.all(writes.map(({ key, value }) => (value ? db.put(key, value) : db.delete(key))))
      const inside = await single.db.transact((tx) => {
        for (const { key, value } of writes) value ? tx.put(key, value) : tx.delete(key)
        return collect(tx.range({ ...range, limit }))
      })
      assert.deepEqual(pairs(inside), pairs(model.range({ ...range, limit })))
      const paged: Entry[] = []
      let cursor: string | undefined
      do {
        const page = await db.page({ ...range, cursor, limit: 1 + random.below(40) })
        paged.push(...page.entries)
        cursor = page.cursor
      } while (cursor !== undefined)
      assert.deepEqual(pairs(paged), pairs(model.range(range)))
    }
  })
}

testBoth('calls of one turn share a request and fail separately', async (t) => {
  const { db, router } = await start(t, 1)
  const calls = t.mock.method(router, 'call')
  const results = await Promise.allSettled([
    db.put('a', '1'),
    db.put('a', '2', { ifAbsent: true }),
    db.put('b', '3', { ttl: -1 }),
    db.put('k'.repeat(9000), ''),
    db.put(7 as never, ''),
    db.delete('a', { ifRevision: 1 }),
  ])
  assert.deepEqual(
    results.map((result) => (result.status === 'fulfilled' ? result.value : result.reason.code)),
    [1, 'store.conflict', 'client.bad_argument', 'engine.key_too_large', 'client.bad_argument', true],
  )
  assert.equal(calls.mock.callCount(), 1)
  assert.equal(await db.get('k'.repeat(90_000)), undefined)
})

testBoth('snapshots, history and watches read the past until it is compacted', async (t) => {
  const { db, stores } = await start(t, 2)
  await db.put('a', 'old')
  const snapshot = await db.snapshot()
  const values = Array.from({ length: 150 }, (_, i) => String(i))
  await Promise.all(values.map((value) => db.put('a', value)))
  await db.put('b', 'new')
  assert.deepEqual((await snapshot.getMany(['a', 'b'])).map(textOf), ['old', undefined])
  assert.equal((await collect(snapshot.range())).length, 1)
  const textsOf = (items: { value: Uint8Array | undefined }[]): unknown[] => items.map(({ value }) => textOf(value))
  assert.deepEqual(textsOf(await collect(db.history('a'))).reverse(), ['old', ...values])
  assert.deepEqual(textsOf(await collect(db.watch({ key: 'a', from: snapshot.token }), 150)), values)
  for (const store of stores) await store.compactTo(store.publishedRevision)
  await assert.rejects(snapshot.get('a'), { code: 'engine.compacted', status: 410 })
  await assert.rejects(db.watch({ from: snapshot.token }).next(), { code: 'engine.compacted' })
  assert.deepEqual(textsOf(await collect(db.history('a'))), ['149'])
  while (stores.some((store) => store.stats().watchesOpen > 0)) await sleep(10)
})

testBoth('connect names a bad URL, a wrong password and a stopped server', async (t) => {
  const { url, api } = await serve(t, await openShards(t), { access: { password: 'secret' } })
  await assert.rejects(connect(url.replace('http', 'redis')), { code: 'client.bad_argument' })
  await assert.rejects(connect(url, { password: 'wrong' }), { code: 'http.unauthorized' })
  await api.close()
  await assert.rejects(connect(url), { code: 'client.unreachable' })
})

testBoth('a full store refuses new keys at once, and still takes deletes', async (t) => {
  const shards = await openShards(t, 1, { cacheBytesMax: MiB, cachePolicy: 'none' })
  const db = await clientOf(t, (await serve(t, shards)).url)
  const fill = async (): Promise<void> => {
    for (let i = 0; i < 100; i++) await db.put(String(i), 'x'.repeat(50_000))
  }
  await assert.rejects(fill, { code: 'store.cache_full', status: 507 })
  assert.equal(await db.delete('0'), true)
  await db.put('0', 'fits')
})

testBoth('key patterns cover keys, ranges, cursors, conditions, leases and open watches', async (t) => {
  const { url, access, send } = await serve(t, await openShards(t))
  await access.update((users) => users.set('app', ['on', '>p@ss', '~app:*', '%W~in:*', '+@read', '+@write']))
  const admin = await clientOf(t, url)
  const app = await clientOf(t, url.replace('//', '//app:p%40ss@'))
  const lease = await admin.leases.grant(600_000)
  await Promise.all([admin.put('aa', '', { lease }), admin.put('ab', ''), app.put('app:1', ''), app.put('in:1', '')])
  const forbidden = { code: 'http.forbidden', status: 403 }
  await assert.rejects(app.get('in:1'), forbidden)
  await assert.rejects(app.batch().put('app:2', '').delete('aa').commit(), forbidden)
  await assert.rejects(collect(app.history('aa')), forbidden)
  await assert.rejects(app.leases.revoke(lease), forbidden)
  await assert.rejects(app.watch().next(), forbidden)
  for (const range of [{}, { prefix: 'app' }, { gte: 'app:' }, { gte: 'app:', lte: 'app;' }]) {
    await assert.rejects(app.page(range), forbidden)
  }
  const guess = { conditions: [{ key: 'in:1', value: '' }], operations: [] }
  assert.equal((await send('POST /v1/txn', guess, { authorization: `Basic ${btoa('app:p@ss')}` })).status, 403)
  const { cursor } = await admin.page({ limit: 1 })
  assert.equal((await app.page({ prefix: 'app:', cursor })).entries.length, 1)
  for (const cursor of [null, '']) assert.deepEqual(await admin.page({ cursor }), await admin.page())
  assert.equal(access.denials.entries(1)[0]?.user, 'app')

  const watch = app.watch({ prefix: 'app:' })
  await watch.ready
  await access.update((users) => users.remove('app'))
  await admin.put('app:1', 'private')
  await assert.rejects(watch.next(), { code: 'http.unauthorized', status: 401 })
})

testBoth('a merge refuses an idempotency key before it writes', async (t) => {
  const db = await clientOf(t, (await serve(t, await openShards(t))).url)
  const visits = db.keyspace('visits', { key: utf8, value: u64 })
  await assert.rejects(visits.increment('a', 1, { idempotencyKey: 'i' } as never), { code: 'client.bad_argument' })
  assert.equal(await visits.get('a'), undefined)
})

testBoth('options of the wrong type are refused, also beside other calls', async (t) => {
  const db = await clientOf(t, (await serve(t, await openShards(t))).url)
  const refused = { code: 'client.bad_argument' }
  await Promise.all([db.put('a', ''), assert.rejects(db.put('b', '', 5000 as never), refused)])
  await assert.rejects(db.get('a', { signal: new AbortController() as never }), refused)
  assert.equal(await db.get('b'), undefined)
})

/** Never run: only its types are checked. */
export async function tlsTypes(authorities: readonly Uint8Array[]): Promise<Agent> {
  const options: ConnectOptions = { tls: { ca: authorities, cert: '', key: Buffer.of() } }
  await connect('', options)
  // @ts-expect-error: not a certificate
  await connect('', { tls: { ca: 1 } })
  return new Agent({ ...options.tls })
}

testBoth('a typed keyspace is watched from before its first write, on every shard, and resumed', async (t) => {
  const db = await clientOf(t, (await serve(t, await openShards(t, 2))).url)
  const visits = db.keyspace('visits', { key: utf8, value: u64 })
  const [all, one] = [visits.watch(), visits.watch({ key: 'b' })]
  await all.ready
  const from = all.resumeFrom
  await db.put('a', 'a raw key')
  await db.keyspace('other', { key: utf8, value: utf8 }).put('a', 'another keyspace')
  await visits.put('a', 1)
  await visits.put('b', 2)
  await visits.delete('b')
  const read = async (watch: typeof all, count: number) =>
    (await collect(watch, count)).map(({ kind, key, value }) => `${key} ${kind} ${value}`).sort()
  assert.deepEqual(await read(all, 3), ['a put 1', 'b delete undefined', 'b put 2'])
  assert.deepEqual(await read(one, 2), ['b delete undefined', 'b put 2'])
  assert.deepEqual(await read(visits.watch({ prefix: 'a', from }), 1), ['a put 1'])
  await assert.rejects(db.keyspace('visits', { key: u64, value: u64 }).watch().ready, { code: 'store.keyspace_codec' })
})
