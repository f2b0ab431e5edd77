/** The settings and statistics of cache mode. cache.ts implements it. */

import type { Change, Keyspace, RecordView } from '@orbitkv/engine'

/**
 * Eviction policies. `lru`: least recently used. `lfu`: least frequently used, with decay. `ttl`: nearest expiry.
 * `w-tinylfu`: a recency window with frequency-based admission. `none`: nothing is evicted, and a write that does not fit is
 * refused.
 */
export const cachePolicies = ['lru', 'lfu', 'ttl', 'w-tinylfu', 'none'] as const
export type CachePolicy = (typeof cachePolicies)[number]

/** Which keys can be evicted: all, or only those with an expiry. */
export const cacheKeys = ['all', 'expiring'] as const
export type CacheKeys = (typeof cacheKeys)[number]

/** Cache settings that can change while the store is open. */
export interface CacheSettings {
  /** The size limit of the cache, in bytes. 0 turns cache mode off. */
  readonly bytesMax: number
  readonly policy: CachePolicy
  readonly keys: CacheKeys
  /** The keyspaces, numbered below 256, whose keys are counted and evicted. Default: the default keyspace. */
  readonly keyspaces?: readonly Keyspace[]
  /**
   * Tells the cache how to size and evict records with a type tag, such as Redis collections. If omitted, such a record
   * counts only its own bytes and is never evicted.
   */
  readonly composites?: Composites
}

/**
 * Describes records with a type tag that own more data elsewhere in the store. For example, the header of a Redis
 * collection owns the collection's elements.
 */
export interface Composites {
  /** The size of the additional data that a record with this value owns. */
  extraBytes(keyspace: Keyspace, bytes: Uint8Array, valueStart: number, valueBytes: number): number
  /** The changes to write in the batch that evicts this record. */
  evictWith(record: RecordView): readonly Change[]
}

/** Cache counters, accumulated since the store was opened. */
export interface CacheTotals {
  hits: number
  misses: number
  evictions: number
  refusals: number
}

export interface CacheStats {
  readonly policy: CachePolicy
  readonly keys: CacheKeys
  readonly bytesMax: number
  /** Current size, as `cachedBytes` computes it. */
  readonly bytes: number
  /** The part of `bytes` that can be evicted. */
  readonly evictableBytes: number
  readonly entries: number
  /** The number of reads of the current state that found their key. `misses` counts those that did not. */
  readonly hits: number
  readonly misses: number
  /** From 0 to 1; 0 before the first read. */
  readonly hitRate: number
  readonly evictions: number
  /** Writes refused with `store.cache_full`. */
  readonly refusals: number
  /** Whether the keys that existed when the store was opened have all been counted. */
  readonly isCounted: boolean
  /** The error that blocks counting or eviction, or empty. */
  readonly failure: string
}

/** Memory per entry besides key and value: the record header, index slots and eviction metadata. */
const overheadBytes = 128

/** How much an entry counts towards `cacheBytesMax`. */
export function cachedBytes(keyBytes: number, valueBytes: number): number {
  return keyBytes + valueBytes + overheadBytes
}

/** The record tag that marks a delete as an eviction. */
export const evictedTag = 255
