/** A client compares its value codec with the stored one, whatever its rights are and whichever shards are down. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { bytes, type Codec, float64, type OrbitDatabase, openDatabase, tuple, u64 } from 'orbitkv'
import { all } from '../database/places.ts'

const refusal = { code: 'store.value_codec' }
const keyspace = { name: 'n', keyCodec: 'utf8' }
const keys = ['own:a', 'own:b', 'own:c', 'own:d', 'own:e', 'own:f']
const numbersOf = (db: OrbitDatabase, value: Codec<number>) => db.keyspace('n', { value })

async function openServer(t: TestContext) {
  const shards = await openShards(t, 3)
  const server = await serve(t, shards)
  await server.access.update((users) => users.set('part', ['on', '>secret', '+@all', '~keyspace:n:own:*']))
  const { router } = shards
  const { slots, locate } = router.locator
  const down = new Set<number>()
  router.locator = { slots, locate: (shard, replica) => (down.has(shard) ? undefined : locate(shard, replica)) }
  async function using<Result>(user: string, use: (db: OrbitDatabase) => Promise<Result>): Promise<Result> {
    const db = await openDatabase(server.url.replace('//', `//${user}`), { timeout: 60_000, attemptTimeout: 30_000 })
    return use(db).finally(() => db.close())
  }
  /** Stores a record and its codec on one shard alone, as a restart leaves a small keyspace. Returns that shard. */
  async function storeOnOneShard(): Promise<number> {
    const shard = slots.shardOfKey(Buffer.from(keys[0]))
    await router.call(shard, 'kv', { kind: 'keyspace', keyspace, action: 'describe', valueCodec: u64.name })
    const mutations = [{ op: 'put', keyspace, key: Buffer.from(keys[0]), value: u64.encode(5) }]
    await router.call(shard, 'kv', { kind: 'write', conditions: [], mutations })
    return shard
  }
  return {
    server,
    down,
    storeOnOneShard,
    asOwner: <Result>(use: (db: OrbitDatabase) => Promise<Result>) => using('', use),
    asPart: <Result>(use: (db: OrbitDatabase) => Promise<Result>) => using('part:secret@', use),
  }
}

const wrongCalls: ((db: OrbitDatabase) => Promise<unknown>)[] = [
  (db) => numbersOf(db, float64).get(keys[0]),
  (db) => numbersOf(db, float64).page({ prefix: 'own:' }),
  (db) => all(numbersOf(db, float64).range({ prefix: 'own:' })),
  (db) => numbersOf(db, float64).put(keys[0], 1.5),
  (db) => numbersOf(db, float64).increment(keys[0]),
  (db) => numbersOf(db, float64).batch().put(keys[0], 1.5).commit(),
  (db) => db.transact((tx) => numbersOf(db, float64).in(tx).put(keys[0], 1.5)),
]

test('a user with a part of a keyspace is refused another value codec', async (t) => {
  const { asOwner, asPart } = await openServer(t)
  await asOwner((db) => numbersOf(db, u64).put(keys[0], 5))
  for (const call of wrongCalls) await assert.rejects(asPart(call), refusal, String(call))
  await asPart(async (db) => {
    const wrong = numbersOf(db, float64)
    const codes = await Promise.all(['other', keys[0]].map((key) => wrong.put(key, 1.5).catch(({ code }) => code)))
    assert.deepEqual(codes, ['http.forbidden', refusal.code])
  })
  assert.equal(await asPart((db) => numbersOf(db, u64).increment(keys[0])), 6)
})

test('the first write of such a user fixes the codec, and its other keyspaces stay hidden', async (t) => {
  const { asOwner, asPart, server } = await openServer(t)
  await asPart((db) => numbersOf(db, u64).put(keys[0], 5))
  await assert.rejects(asOwner(wrongCalls[0]), refusal)
  await asOwner((db) => db.keyspace('hidden', { value: u64 }).put(keys[0], 5))
  const reply = await fetch(`${server.url}/v1/keyspace`, {
    method: 'POST',
    headers: { authorization: `Basic ${btoa('part:secret')}`, 'content-type': 'application/json' },
    body: JSON.stringify({ action: 'describe', keyspace: { ...keyspace, name: 'hidden' }, key: keys[0] }),
  })
  assert.deepEqual(await reply.json(), { mayChange: false, shards: [], isPartial: true })
})

test('while another shard is down, a wrong codec is refused and the right one goes on', async (t) => {
  const { asOwner, down, storeOnOneShard } = await openServer(t)
  down.add(((await storeOnOneShard()) + 1) % 3)
  await Promise.all([0, 3].map((at) => assert.rejects(asOwner(wrongCalls[at]), refusal)))
  assert.equal(await asOwner((db) => numbersOf(db, u64).increment(keys[0])), 6)
})

test('a write waits for the only shard that knows the codec', async (t) => {
  const { asOwner, down, storeOnOneShard } = await openServer(t)
  down.add(await storeOnOneShard())
  await asOwner(async (db) => {
    const wrong = numbersOf(db, float64)
    const results = await Promise.allSettled(keys.map((key) => wrong.put(key, 1.5, { timeout: 500 } as object)))
    assert.deepEqual(new Set(results.map(({ status }) => status)), new Set(['rejected']))
    down.clear()
    await assert.rejects(wrong.put(keys[1], 1.5), refusal)
    assert.equal(await numbersOf(db, u64).count(), 1)
  })
})

test('another definition leaves no trace on the shards that lack the keyspace', async (t) => {
  const { asOwner, storeOnOneShard } = await openServer(t)
  await storeOnOneShard()
  for (const key of keys) {
    const put = (db: OrbitDatabase) => db.keyspace('n', { key: tuple(), value: u64 }).put([key], 1)
    await assert.rejects(asOwner(put), { code: 'store.keyspace_codec' })
  }
  await assert.rejects(asOwner(wrongCalls[3]), refusal)
  await asOwner((db) => db.keyspace('n', { value: bytes }).put(keys[0], u64.encode(7) as Uint8Array))
  assert.equal(await asOwner((db) => numbersOf(db, u64).increment(keys[0])), 8)
})

test('a watch and a merge behind that of another handle are refused a wrong codec', async (t) => {
  const { asOwner, asPart } = await openServer(t)
  await asOwner(async (db) => {
    const right = numbersOf(db, u64)
    await asPart(async (watcher) => {
      const watch = numbersOf(watcher, float64).watch({ prefix: 'own:' })
      await watch.ready
      await right.put(keys[0], 5)
      await assert.rejects(watch.next(), refusal)
    })
    const merged = right.merge(keys[0], () => 6)
    await assert.rejects(
      numbersOf(db, float64).merge(keys[0], () => 1.5),
      refusal,
    )
    await merged
    assert.equal(await right.get(keys[0]), 6)
  })
})
