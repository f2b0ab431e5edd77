/** Unit tests of `Cache`: clearing one of several keyspaces, and the deprecated names of its methods. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encodeText } from '@orbitkv/bytes'
import { deleteRangeChange, putChange } from '@orbitkv/engine'
import { Cache } from './cache.ts'
import { Entries } from './entries.ts'
import { type CachePolicy, cachedBytes } from './types.ts'

const keyCount = 5000
const nothing = new Uint8Array(0)
const policies: readonly CachePolicy[] = ['lru', 'lfu', 'ttl', 'w-tinylfu']

for (const policy of policies) {
  test(`${policy}: a cleared keyspace is swept in slices and no longer counts towards the limit`, () => {
    const totals = { hits: 0, misses: 0, evictions: 0, refusals: 0 }
    const options = { policy, keys: 'all', keyspaces: [0, 64], randomUint32: () => 1, now: 0, totals } as const
    const cache = new Cache({ ...options, bytesMax: 1_000_000_000 })
    const put = (keyspace: number, name: string): void =>
      cache.recordWrite([putChange(keyspace, encodeText(name), nothing)])
    // Enough rounds for the keyspace's generation to wrap around twice.
    for (let round = 0; round < 256; round++) {
      const count = round === 0 ? keyCount : 3
      for (let i = 0; i < count; i++) put(0, `k${1000 + i}`)
      put(64, 'other')
      assert.equal(cache.stats().entries, count + 1)
      cache.recordWrite([deleteRangeChange(0, nothing)])
      const { bytes, entries, evictableBytes } = cache.stats()
      assert.deepEqual([bytes, entries, evictableBytes], [cachedBytes(5, 0), 1, cachedBytes(5, 0)])
      if (round === 0) assert.equal(cache.sweep(10), true, 'a slice leaves the rest for the next')
    }
    put(0, 'k1000')
    assert.equal(cache.stats().bytes, 2 * cachedBytes(5, 0))
    const evicted: string[] = []
    for (let tries = 0; tries < 20 && cache.hasEvictable; tries++) {
      const change = cache.nextEviction()
      if (change === undefined) continue
      evicted.push(`${change.keyspace} ${Buffer.from(change.key).toString()}`)
      cache.recordWrite([change])
    }
    assert.deepEqual(evicted.sort(), ['0 k1000', '64 other'])
    while (cache.sweep(100));
    assert.deepEqual([cache.stats().bytes, cache.stats().entries], [0, 0])
  })
}

test('clearing a keyspace reads no entry once the earlier ones are swept, also when its generation wraps', (t) => {
  const totals = { hits: 0, misses: 0, evictions: 0, refusals: 0 }
  const options = { policy: 'lru', keys: 'all', keyspaces: [0, 64], randomUint32: () => 1, now: 0, totals } as const
  const cache = new Cache({ ...options, bytesMax: 1_000_000 })
  for (let round = 0; round < 300; round++) {
    cache.recordWrite([0, 64].map((keyspace) => putChange(keyspace, encodeText('key'), nothing)))
    const { mock } = t.mock.method(Entries.prototype, 'word')
    cache.recordWrite([deleteRangeChange(0, nothing)])
    assert.equal(mock.callCount(), 0)
    mock.restore()
    while (cache.sweep(100));
    assert.equal(cache.stats().entries, 1)
  }
})
