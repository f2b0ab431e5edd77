/**
 * Computes `expires` and `avg_ttl` for INFO, which clients request on every connection. For a large database they are
 * estimates.
 */

import { MiB, second } from '@orbitkv/base'
import type { Owner } from '@orbitkv/store'
import { redisKeyspace } from '../collections/keyspaces.ts'
import type { Databases } from '../core/databases.ts'

const samplesMax = 100
const countedKeysMax = 1000
/**
 * The limits for backends that keep their keys on disk. These read values along with keys, and each sample costs
 * several seeks, so samples are cached between calls.
 */
const table = { countedKeysMax: 128, countedBytesMax: 1 * MiB, newSamples: 8, resampleMs: 1 * second }

interface Samples {
  readonly takenMs: number
  /** The time to live of each key when it was sampled, or 0 if it had none. The oldest sample is first. */
  readonly ttlsMs: readonly number[]
}

const keptSamples = new WeakMap<object, Samples>()

export function expiriesOf(
  databases: Databases,
  database: number,
  keys: number,
): { expires: number; meanTtlMs: number } {
  const ttlsMs = ttlsOf(databases, database, keys)
  const expiring = ttlsMs.filter((ttlMs) => ttlMs > 0)
  if (expiring.length === 0) return { expires: 0, meanTtlMs: 0 }
  const meanTtlMs = Math.round(expiring.reduce((sum, ttlMs) => sum + ttlMs) / expiring.length)
  return { expires: Math.round((expiring.length / ttlsMs.length) * keys), meanTtlMs }
}

function ttlsOf(databases: Databases, database: number, keys: number): readonly number[] {
  const owner = databases.ownerOf(database)
  if (!databases.scansToCount) return keys <= countedKeysMax ? ttlsOfAll(owner) : sampleTtls(owner, samplesMax)
  const identity = databases.collectionsOf(database)
  if (keys <= table.countedKeysMax) {
    keptSamples.delete(identity)
    return ttlsOfAll(owner, table.countedBytesMax)
  }
  const kept = keptSamples.get(identity)
  if (kept !== undefined && owner.now() < kept.takenMs + table.resampleMs) return kept.ttlsMs
  const ttlsMs = [...(kept?.ttlsMs ?? []), ...sampleTtls(owner, table.newSamples)].slice(-samplesMax)
  keptSamples.set(identity, { takenMs: owner.now(), ttlsMs })
  return ttlsMs
}

function ttlsOfAll(owner: Owner, bytesMax = Number.POSITIVE_INFINITY): number[] {
  const ttlsMs: number[] = []
  let bytes = 0
  for (const { expiresAt, valueBytes } of owner.range(redisKeyspace, {})) {
    ttlsMs.push(Math.max(0, expiresAt - owner.now()))
    bytes += valueBytes
    if (bytes > bytesMax) break
  }
  return ttlsMs
}

function sampleTtls(owner: Owner, count: number): number[] {
  return Array.from({ length: count }, () => Math.max(0, (owner.random(redisKeyspace)?.expiresAt ?? 0) - owner.now()))
}
