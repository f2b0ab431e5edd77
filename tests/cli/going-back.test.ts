/** The commands that meet a wrong clock, an old copy, a conversion or a bad byte in a single store. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { test } from 'node:test'
import { hour } from '@orbitkv/base'
import { keyspaceTable } from '@orbitkv/engine'
import { schemas } from '@orbitkv/node'
import { realClock } from '@orbitkv/runtime'
import { Redis } from 'ioredis'
import { type OpenOptions, open, repairStore, type Store } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbitJson, orbitOk, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

const backends = ['mmap', 'lsm_tree', 'btree', 'rocksdb'] as const
const fastClock = { ...realClock, now: () => realClock.now() + 2 * hour }

async function withStore<Result>(
  path: string,
  options: OpenOptions,
  use: (store: Store) => Result,
): Promise<Awaited<Result>> {
  const store = await open(path, options)
  try {
    return await use(store)
  } finally {
    await store.close()
  }
}

for (const backend of backends) {
  test(`reset-time ends the lead of a store on ${backend}, and brings no key back`, async (t) => {
    const path = `${temporaryFolder(t).path}/data`
    await withStore(path, { backend }, (store) => store.put('expired', 'value', { ttl: hour }))
    await withStore(path, { backend, clock: fastClock }, (store) => store.put('early', 'value'))
    await withStore(path, { backend }, (store) => store.put('later', 'value'))
    const reset = () => orbitJson<{ aheadMs: number }>(['reset-time', '--data', path], schemas.resetTime.fields)
    assert.ok((await reset()).aheadMs > hour)
    await withStore(path, { backend }, async (store) => {
      await store.put('login', 'Ada', { ttl: hour })
      assert.ok(store.owner.now() <= Date.now())
      assert.deepEqual(
        ['expired', 'early', 'login'].map((key) => store.has(key)),
        [false, true, true],
      )
      assert.deepEqual([store.stats().clockSkewMs, (await store.verify()).faults], [0, []])
    })
    if (backend === 'mmap') assert.equal((await reset()).aheadMs, 0)
  })
}

for (const isInterrupted of [false, true]) {
  test(`after ${isInterrupted ? 'an interrupted' : 'a'} reset-time, each key has the time to live that it was given`, async (t) => {
    const path = `${temporaryFolder(t).path}/data`
    const serve = async (use: (redis: Redis) => Promise<void>): Promise<void> => {
      const server = await startServer(['--data', path])
      const redis = new Redis(server.url, { retryStrategy: null })
      await use(redis)
        .finally(() => redis.disconnect())
        .finally(() => server.stop())
    }
    const isNear = (ms: number, wanted: number): void => assert.ok(ms <= wanted && ms > wanted - 120_000, `${ms}`)
    const date = Date.now() + hour
    await withStore(path, {}, (store) => store.put('before', 'value', { ttl: 10_000 * hour }))
    await withStore(path, { clock: fastClock }, (store) => store.put('early', 'value'))
    await withStore(path, {}, (store) =>
      Promise.all(Array.from({ length: 1200 }, (_, i) => store.put(`session:${i}`, 'Ada', { ttl: hour }))),
    )
    await serve(async (redis) => {
      await redis.set('login', 'Ada', 'PXAT', date)
      assert.deepEqual([await redis.get('login'), await redis.pexpiretime('login')], ['Ada', date])
      await redis.select(3)
      await redis.multi().hset('cart', 'tea', 1).pexpireat('cart', date).exec()
      isNear(await redis.pttl('cart'), hour)
    })
    if (isInterrupted) await withStore(path, {}, async ({ owner }) => assert.equal(owner.resetTime(), false))
    else await orbitOk(['reset-time', '--data', path])
    await serve(async (redis) => {
      await eventually(async () => (await redis.pttl('login')) <= hour && (await redis.pttl('session:999')) <= hour)
      for (const key of ['login', 'session:0', 'session:999']) isNear(await redis.pttl(key), hour)
      isNear(await redis.pttl('before'), 10_000 * hour)
      await redis.select(3)
      await eventually(async () => (await redis.pttl('cart')) <= hour)
      assert.deepEqual([await redis.persist('cart'), await redis.hget('cart', 'tea')], [1, '1'])
    })
    // PERSIST finds the collection's marker only if that has moved too.
    const markers = keyspaceTable.redis.otherMarkers.first + 2
    assert.equal(await withStore(path, {}, async ({ owner }) => owner.count(markers)), 0)
  })
}

test('a server warns of a time that is ahead, and answers INFO beside a bad byte', async (t) => {
  const path = `${temporaryFolder(t).path}/data`
  await withStore(path, { clock: fastClock }, async (store) => {
    for (let i = 0; i < 30; i++) await store.put(`user:${i}`, `value ${i} `.padEnd(200, '.'))
  })
  const [log] = fs.globSync(`${path}/log-00/*.log`)
  const bytes = fs.readFileSync(log)
  bytes[bytes.indexOf('value 15 ') + 50] ^= 0xff
  fs.writeFileSync(log, bytes)
  const server = await startServer(['--data', path])
  t.after(() => server.stop())
  const redis = new Redis(server.url, { retryStrategy: null })
  t.after(() => redis.disconnect())
  assert.match(await redis.info(), /orbitkv_keys_uncounted:1/)
  await assert.rejects(redis.info('keyspace'), /is damaged/)
  assert.match((await redis.get('user:29'))!, /^value 29/)
  await server.run.says(/run orbit reset-time/, 'output')
})

test('a repair names the newer file that an old copy has made unused', async (t) => {
  const folder = temporaryFolder(t).path
  const path = `${folder}/data`
  const fill = async (store: Store, value: string): Promise<void> => {
    await Promise.all(Array.from({ length: 100 }, (_, i) => store.put(`price:${i}`, value)))
    await store.compact()
  }
  await withStore(path, {}, (store) => fill(store, 'old'))
  fs.cpSync(path, `${folder}/copy`, { recursive: true })
  await withStore(path, {}, (store) => fill(store, 'new').then(() => store.put('visits', '1')))
  const [newer] = fs.globSync(`${path}/shard-000/*.sorted`)
  fs.cpSync(`${folder}/copy`, path, { recursive: true })
  assert.deepEqual((await repairStore(path, { target: `${folder}/none`, dryRun: true })).unused, [newer])
  assert.ok((await orbitOk(['repair', '--data', path])).stdout.includes(`not used: ${newer}`))
})

test('a restore verifies with the backend of the backup', async (t) => {
  const folder = temporaryFolder(t).path
  await withStore(`${folder}/data`, {}, (store) =>
    store.put('key', 'value').then(() => store.backup(`${folder}/backups`)),
  )
  const env = { ORBIT_PERSISTENCE_BACKEND: 'lsm_tree' }
  const { stdout } = await orbitOk(['restore', '--from', `${folder}/backups`, '--data', `${folder}/restored`], { env })
  assert.match(stdout, /1 key/)
})

test("the listed time of a sharded directory's backup restores it, although one shard's time was ahead", async (t) => {
  const folder = temporaryFolder(t).path
  const [path, target] = [`${folder}/data`, `${folder}/backups`]
  await (await startServer(['--data', path, '--workers', '2'])).stop()
  await withStore(`${path}/shard-001`, { clock: fastClock }, (store) => store.put('a', 'ahead'))
  const times: string[] = []
  for (const value of ['first', 'second']) {
    for (const key of ['a', 'b']) await orbitOk(['put', key, value, '--data', path])
    times.push(JSON.parse((await orbitOk(['backup', '--data', path, '--to', target, '--json'])).stdout).finishedAt)
  }
  await orbitOk(['restore', '--from', target, '--at', times[0], '--data', `${folder}/restored`])
  assert.equal((await orbitOk(['scan', '--data', `${folder}/restored`])).stdout, 'a\tfirst\nb\tfirst\n')
})
