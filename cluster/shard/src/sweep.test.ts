/** A split's sweep deletes exactly the keys of other shards, and reads a store that is larger than memory in order. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { loadCounts } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { slotOf } from '@orbitkv/routing'
import { type MemoryShare, realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { EngineStore, storeConfig } from '@orbitkv/store'
import type { Shard } from './service.ts'
import { sweepKeys } from './sweep.ts'

const keys = Array.from({ length: 3000 }, (_, i) => encodeText((Math.imul(i, 0x9e3779b1) >>> 0).toString(16)))
const owns = (slot: number): boolean => slot < 8192

for (const [order, shareBytes] of [
  ['file', 64 * KiB],
  ['key', 64 * MiB],
] as const) {
  test(`a sweep in ${order} order`, async () => {
    const [disk, clock, memory] = [new SimulatedDisk(), realClock, { bytes: shareBytes } as MemoryShare]
    const config = { segmentBytes: 256 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, imageBytesMax: 0 }
    const engine = await openLogEngine('/data', { disk, clock, config, memory })
    const store = new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({ durability: 'none' }) })
    await Promise.all(keys.map((key) => store.put(key, new Uint8Array(1 * KiB))))
    disk.readsAreResident = false
    const missesBefore = loadCounts.misses
    for (const loaded of sweepKeys({ store, owns } as unknown as Shard, 0, () => [])) await loaded
    const misses = loadCounts.misses - missesBefore
    assert.equal(misses > 0 && misses <= 2 * engine.stats().segments, order === 'file', `${misses} misses`)
    for (const key of keys) {
      assert.equal(store.owner.get(0, key, 0, key.length) !== undefined, owns(slotOf(key, 0, key.length)))
    }
    await store.close()
  })
}
