/**
 * Computes `expires` and `avg_ttl` for INFO, which clients request on every connection. For a large database they are
 * estimates. So they are beside damage, which must not keep clients from connecting.
 */

import { MiB, Random, second } from '@orbitkv/base'
import { load, unlessCorrupt } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { redisKeyspace } from '../collections/keyspaces.ts'
import type { Databases } from '../core/databases.ts'

const samplesMax = 100
const countedKeysMax = 1000
/**
 * The limits for a store whose keys may be on disk. Each sample costs a read or several, so samples are kept between
 * calls. INFO does not wait for a sample that has to be loaded, which counts from the next call on.
 */
const table = { countedKeysMax: 128, countedBytesMax: 1 * MiB, newSamples: 8, resampleMs: 1 * second }

interface Samples {
  takenMs: number
  /** The time to live of each key when it was sampled, or 0 if it had none. The oldest sample is first. */
  readonly ttlsMs: number[]
}

const keptSamples = new WeakMap<object, Samples>()

export function expiriesOf(
  databases: Databases,
  database: number,
  keys: number,
  random: Random,
): { expires: number; meanTtlMs: number } {
  const ttlsMs = ttlsOf(databases, database, keys, random)
  const expiring = ttlsMs.filter((ttlMs) => ttlMs > 0)
  if (expiring.length === 0) return { expires: 0, meanTtlMs: 0 }
  const meanTtlMs = Math.round(expiring.reduce((sum, ttlMs) => sum + ttlMs) / expiring.length)
  return { expires: Math.round((expiring.length / ttlsMs.length) * keys), meanTtlMs }
}

function ttlsOf(databases: Databases, database: number, keys: number, random: Random): readonly number[] {
  const owner = databases.ownerOf(database)
  if (!databases.scansToCount && !databases.mayMiss) {
    return keys <= countedKeysMax
      ? ttlsOfAll(owner)
      : Array.from({ length: samplesMax }, () => sampleTtl(owner, random))
  }
  const identity = databases.collectionsOf(database)
  if (keys <= table.countedKeysMax) {
    keptSamples.delete(identity)
    return ttlsOfAll(owner, table.countedBytesMax)
  }
  const kept = keptSamples.get(identity) ?? { takenMs: 0, ttlsMs: [] }
  keptSamples.set(identity, kept)
  if (owner.now() < kept.takenMs + table.resampleMs) return kept.ttlsMs
  kept.takenMs = owner.now()
  for (let i = 0; i < table.newSamples; i++) {
    const seed = random.uint32()
    void load(1, () => {
      if (kept.ttlsMs.push(sampleTtl(databases.ownerOf(database), new Random(seed))) > samplesMax) kept.ttlsMs.shift()
    })
  }
  return kept.ttlsMs
}

function ttlsOfAll(owner: Owner, bytesMax = Number.POSITIVE_INFINITY): number[] {
  const ttlsMs: number[] = []
  let bytes = 0
  unlessCorrupt(() => {
    for (const { expiresAt, valueBytes } of owner.range(redisKeyspace, {})) {
      ttlsMs.push(Math.max(0, expiresAt - owner.now()))
      bytes += valueBytes
      if (bytes > bytesMax) break
    }
  })
  return ttlsMs
}

function sampleTtl(owner: Owner, random: Random): number {
  return Math.max(0, (unlessCorrupt(() => owner.random(redisKeyspace, random))?.expiresAt ?? 0) - owner.now())
}
