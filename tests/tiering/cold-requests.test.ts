/** Requests for more cold values than the smallest cache holds: they succeed, and wait for few rounds of fetches. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { MiB } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { startRedis } from '@orbitkv/redis'
import { realClock, realNetwork } from '@orbitkv/runtime'
import { Redis } from 'ioredis'
import { tiersOf } from 'orbitkv'
import { backends, directories, openTiered, text } from './stores.ts'

const keys = Array.from({ length: 40 }, (_, i) => `key${i}`)
const values = keys.map((key) => key.repeat(100))
/** Stored after each value, so that no two share a chunk. */
const padding = Buffer.alloc(1 * MiB)
const items = ['a', 'b', 'c', 'd', 'e', 'f'].map((letter) => letter.repeat(1 * MiB))

for (const backend of backends) {
  test(`requests for values in 40 chunks succeed with a cache of 32 on ${backend}`, async (t) => {
    const { data, coldTarget } = directories(t)
    const store = await openTiered(data, { coldTarget, coldCacheBytes: 32 * MiB }, { backend, segmentBytes: 8 * MiB })
    const info = () => ({ version: '0.0.0', store: store.stats() })
    const server = await startRedis({ owner: store.owner, network: realNetwork, clock: realClock, port: 0, info })
    const redis = new Redis({ host: '127.0.0.1', port: server.address.port })
    t.after(() => redis.disconnect())
    for (const [i, key] of keys.entries()) await Promise.all([store.put(key, values[i]), store.put(`${key}+`, padding)])
    await redis.rpush('list', ...items)
    await store.compact()
    await tiersOf(store).move('cold')

    const { mock: waits } = t.mock.method(Loads.prototype, 'wait')
    const script = 'local all = {} for i, key in ipairs(KEYS) do all[i] = #redis.call("GET", key) end return all'
    const requests: [string, () => Promise<unknown>, unknown][] = [
      ['MGET', () => redis.mget(keys), values],
      ['MULTI', () => redis.multi(keys.map((key) => ['get', key])).exec(), values.map((value) => [null, value])],
      ['LPOP', () => redis.lpop('list', items.length), items],
      ['EVAL', () => redis.eval(script, keys.length, ...keys), values.map(({ length }) => length)],
    ]
    for (const [name, request, expected] of requests) {
      waits.resetCalls()
      assert.ok(isDeepStrictEqual(await request(), expected), name)
      assert.ok(waits.callCount() >= 1 && waits.callCount() <= 3, `${name} waited ${waits.callCount()} times`)
    }
    const read = await store.transact((tx) => keys.map((key) => text(tx.get(key))))
    assert.ok(isDeepStrictEqual(read, values))
    assert.equal(await redis.exists('list'), 0)
    await server.close()
    await store.close()
  })
}
