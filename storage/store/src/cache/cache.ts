/**
 * Cache accounting: tracks the size of each key and whether it is evictable, and chooses the next key to evict (the
 * victim). It does no I/O: the store reports every read and write, and evictor.ts deletes the victims.
 *
 * Clearing one of several keyspaces increments that keyspace's generation number (`#generations`), which makes all of
 * its entries stale at once. `sweep` then removes them incrementally.
 *
 * Invariants, once the existing keys have been counted:
 * 1. Every key in a counted keyspace whose newest record is a put has an entry, and `bytes` is their total size.
 * 2. The policy holds exactly the evictable entries. Keys with a lease are never evictable, because a client keeps them
 *    alive. Neither are keys with a type tag (Redis collections), unless `composites` describes them.
 */

import { assert } from '@orbitkv/base'
import { Change, type Keyspace, type RecordView } from '@orbitkv/engine'
import { type Clock, type RandomUint32, realRandomUint32 } from '@orbitkv/runtime'
import type { StoreConfig } from '../config.ts'
import { storeErrors } from '../errors.ts'
import { defaultKeyspace } from '../keyspaces.ts'
import { hashOf } from '../transactions/read-write-set.ts'
import { Entries, type EntryNumber, markAt, none } from './entries.ts'
import { LeastFrequentlyUsed } from './lfu.ts'
import { LeastRecentlyUsed } from './lru.ts'
import type { Policy } from './policy.ts'
import { SoonestExpiring } from './soonest.ts'
import { WindowTinyLfu } from './tiny-lfu.ts'
import {
  type CacheKeys,
  type CachePolicy,
  type CacheSettings,
  type CacheStats,
  type CacheTotals,
  type Composites,
  cachedBytes,
  evictedTag,
} from './types.ts'

export interface CacheOptions {
  readonly bytesMax: number
  readonly policy: CachePolicy
  readonly keys: CacheKeys
  readonly keyspaces: readonly Keyspace[]
  readonly composites?: Composites | undefined
  readonly randomUint32: RandomUint32
  /** The current time, in Unix milliseconds. */
  readonly now: number
  /** The hit, miss and eviction counters, which may come from an earlier cache. They are updated in place. */
  readonly totals: CacheTotals
}

/** Caps the size that `Composites.extraBytes` adds to an entry, because an entry's size is stored in 32 bits. */
const extraBytesMax = 4_000_000_000

/** Reads are reported to the policy in batches of this size. */
const pendingReadsMax = 64

/** The maximum number of stale entries that one search for a victim removes. */
const sweptPerSearchMax = 1000
/**
 * Generation numbers wrap around at this count. Twice in each cycle, a clear first finishes any sweep that is still under
 * way, so no stale entry is left when its number is used again.
 */
const generationCount = 128

/** The fields that decide whether a key is evictable. */
type EvictionFields = Pick<RecordView, 'expiresAt' | 'lease' | 'tag'>

interface CachedStore {
  readonly clock: Pick<Clock, 'now'>
  readonly config: StoreConfig
  readonly randomUint32?: RandomUint32
}

/** Creates the cache that the settings describe, or undefined if cache mode is off. `totals` carries over earlier counters. */
export function newCache(
  { clock, config, randomUint32 = realRandomUint32 }: CachedStore,
  totals: CacheTotals = { hits: 0, misses: 0, evictions: 0, refusals: 0 },
  keyspaces: readonly Keyspace[] = [defaultKeyspace],
  composites?: Composites,
): Cache | undefined {
  const { cacheBytesMax: bytesMax, cachePolicy, cacheKeys } = config
  if (bytesMax === 0) return undefined
  const policy = cachePolicy
  const keys = cacheKeys
  return new Cache({ bytesMax, policy, keys, keyspaces, composites, randomUint32, now: clock.now(), totals })
}

export class Cache {
  readonly #options: CacheOptions
  readonly totals: CacheTotals
  #bytesMax: number
  #entries = new Entries()
  #policy: Policy
  /** Hashes of read keys that have not been reported to the policy yet. They are looked up as a batch. */
  readonly #pendingReads = new Uint32Array(pendingReadsMax)
  #pendingReadCount = 0
  readonly #found = new Uint32Array(pendingReadsMax)
  #bytes = 0
  #evictableBytes = 0
  /** Per keyspace: 1 if its keys are counted. */
  readonly #counted = new Uint8Array(256)
  /** Per keyspace: the number of entries, their size, and the evictable part of that size. */
  readonly #counts = new Uint32Array(256)
  readonly #bytesOf = new Float64Array(256)
  readonly #evictableOf = new Float64Array(256)
  /** Per keyspace: its generation, incremented when it is cleared. */
  readonly #generations = new Uint8Array(256)
  /** The number of stale entries left by cleared keyspaces. */
  #staleCount = 0
  /** The bucket where the next sweep starts. */
  #sweepBucket = 0

  constructor(options: CacheOptions) {
    this.#options = options
    for (const keyspace of options.keyspaces) {
      assert(keyspace < this.#counted.length, 'cached keyspaces have ids below 256')
      this.#counted[keyspace] = 1
    }
    this.totals = options.totals
    this.#bytesMax = options.bytesMax
    this.#policy = this.#newPolicy()
  }

  #newPolicy(): Policy {
    const { policy, randomUint32, now } = this.#options
    if (policy === 'lfu') return new LeastFrequentlyUsed(this.#entries)
    if (policy === 'ttl') return new SoonestExpiring(this.#entries, now)
    if (policy === 'w-tinylfu')
      return new WindowTinyLfu({ entries: this.#entries, bytesMax: () => this.#bytesMax, randomUint32 })
    return new LeastRecentlyUsed(this.#entries)
  }

  get keyspaces(): readonly Keyspace[] {
    return this.#options.keyspaces
  }

  get composites(): Composites | undefined {
    return this.#options.composites
  }

  /** Whether a keyspace's keys count towards the limit. */
  counts(keyspace: Keyspace): boolean {
    return this.#counted[keyspace] === 1
  }

  get isOver(): boolean {
    return this.#bytes > this.#bytesMax
  }

  /** Whether even an empty key would not fit after evicting everything evictable. */
  get isFull(): boolean {
    return this.#bytes - this.#evictableBytes + cachedBytes(0, 0) > this.#bytesMax
  }

  /** Changes the size limit. Returns false if other settings differ, which requires a new cache. */
  resize({ bytesMax, policy, keys, keyspaces = [defaultKeyspace], composites }: CacheSettings): boolean {
    if (bytesMax === 0 || policy !== this.#options.policy || keys !== this.#options.keys) return false
    if (keyspaces.join() !== this.keyspaces.join() || composites !== this.composites) return false
    this.#bytesMax = bytesMax
    return true
  }

  get hasEvictable(): boolean {
    return this.#evictableBytes > 0
  }

  stats(): Omit<CacheStats, 'isCounted' | 'failure'> {
    const { policy, keys } = this.#options
    const { hits, misses } = this.totals
    const reads = hits + misses
    return {
      policy,
      keys,
      bytesMax: this.#bytesMax,
      bytes: this.#bytes,
      evictableBytes: this.#evictableBytes,
      entries: this.#entries.count - this.#staleCount,
      ...this.totals,
      hitRate: reads === 0 ? 0 : hits / reads,
    }
  }

  /** Records a read of `key[start, end)` in the current state. */
  recordRead(keyspace: Keyspace, key: Uint8Array, start: number, end: number, isHit: boolean): void {
    if (!this.counts(keyspace)) return
    if (!isHit) {
      this.totals.misses++
      return
    }
    this.totals.hits++
    if (this.#options.policy === 'none') return
    this.#pendingReads[this.#pendingReadCount++] = hashOf(keyspace, key, start, end)
    if (this.#pendingReadCount === pendingReadsMax) this.#flushReads()
  }

  /** Reports buffered reads to the policy, in order. Call it before any other use of the policy. */
  #flushReads(): void {
    const count = this.#pendingReadCount
    if (count === 0) return
    this.#pendingReadCount = 0
    this.#entries.findMany(this.#pendingReads, count, this.#found)
    for (let i = 0; i < count; i++) {
      const entry = this.#found[i]
      if (entry !== none && this.#isEvictable(entry)) this.#policy.used(entry)
    }
  }

  /** Throws `store.cache_full` if a batch would not fit even after evicting everything evictable. */
  assertCapacityFor(changes: readonly Change[]): void {
    if (this.hasCapacityFor(changes)) return
    this.totals.refusals++
    const heldBytes = this.#bytes - this.#evictableBytes
    throw storeErrors.cache_full({ needBytes: this.#putBytesOf(changes), heldBytes, bytesMax: this.#bytesMax })
  }

  /**
   * Whether a batch would fit after evicting all other evictable keys. Ignores any space that the batch's range deletes
   * would free.
   */
  hasCapacityFor(changes: readonly Change[]): boolean {
    const putBytes = this.#putBytesOf(changes)
    if (putBytes === 0 || this.#bytes + putBytes <= this.#bytesMax) return true
    return this.#hasCapacityForDistinct(changes.length === 1 ? changes : this.#lastOfEach(changes))
  }

  /** Like `hasCapacityFor`, for changes with distinct keys. */
  #hasCapacityForDistinct(changes: readonly Change[]): boolean {
    const putBytes = this.#putBytesOf(changes)
    let heldBytes = this.#bytes - this.#evictableBytes
    let growthBytes = putBytes
    for (const { kind, keyspace, key, keyStart, keyEnd } of changes) {
      if (kind === 'delete-range' || !this.counts(keyspace)) continue
      const entry = this.#find(keyspace, key, keyStart, keyEnd)
      if (entry === none) continue
      const bytes = this.#entries.bytes(entry)
      growthBytes -= bytes
      if (!this.#isEvictable(entry)) heldBytes -= bytes
    }
    return growthBytes <= 0 || heldBytes + putBytes <= this.#bytesMax
  }

  /** Records appended changes, in order. Partial range deletes must first be expanded by `Evictor.expandRangeDeletes`. */
  recordWrite(changes: readonly Change[]): void {
    this.#flushReads()
    for (let i = 0; i < changes.length; i++) {
      const change = changes[i]
      if (!this.counts(change.keyspace)) continue
      const { kind, keyspace, key, keyStart, keyEnd } = change
      if (kind === 'delete-range') {
        assert(coversKeyspace(change), 'partial range deletes are expanded into single deletes')
        this.#clear(keyspace)
      } else if (kind === 'put') {
        const hash = hashOf(keyspace, key, keyStart, keyEnd)
        const entry = this.#entries.find(hash, key, keyStart, keyEnd, this.#taggedKeyspace(keyspace))
        const bytes = this.#sizeOfPut(change)
        if (entry === none) {
          this.#counts[keyspace] = this.#counts[keyspace] + 1
          this.#add(this.#entries.add(hash, key, keyStart, keyEnd, bytes, this.#taggedKeyspace(keyspace)), change)
        } else this.#rewrite(entry, bytes, change)
      } else {
        const entry = this.#find(keyspace, key, keyStart, keyEnd)
        if (entry !== none) this.#remove(entry)
      }
    }
  }

  /** Counts a key that existed when the store was opened. */
  recordExisting(keyspace: Keyspace, record: RecordView): void {
    this.#flushReads()
    const { bytes, keyStart, keyBytes, valueStart, valueBytes, tag, lease, expiresAt } = record
    const keyEnd = keyStart + keyBytes
    const hash = hashOf(keyspace, bytes, keyStart, keyEnd)
    const number = this.#taggedKeyspace(keyspace)
    if (this.#entries.find(hash, bytes, keyStart, keyEnd, number) !== none) return
    this.#counts[keyspace] = this.#counts[keyspace] + 1
    const size = cachedBytes(keyBytes, valueBytes) + this.#extraBytes(keyspace, tag, bytes, valueStart, valueBytes)
    this.#add(this.#entries.add(hash, bytes, keyStart, keyEnd, size, number), { tag, lease, expiresAt })
  }

  /**
   * Chooses the next key to evict and returns a delete for it, which the caller must pass to `recordWrite`. Returns
   * undefined if nothing is evictable, or if the search stopped after removing `sweptPerSearchMax` stale entries.
   */
  nextEviction(): Change | undefined {
    this.#flushReads()
    let entry = this.#policy.victim()
    for (let swept = 0; entry !== none && this.#isStale(entry); entry = this.#policy.victim()) {
      if (swept++ === sweptPerSearchMax) return undefined
      this.#removeStale(entry)
    }
    if (entry === none) return undefined
    const change = new Change()
    change.kind = 'delete'
    change.keyspace = this.#keyspaceOf(entry)
    change.key = this.#entries.key(entry)
    change.keyEnd = change.key.length
    change.tag = evictedTag
    return change
  }

  recordEviction(): void {
    this.totals.evictions++
  }

  #find(keyspace: Keyspace, key: Uint8Array, start: number, end: number): EntryNumber {
    return this.#entries.find(hashOf(keyspace, key, start, end), key, start, end, this.#taggedKeyspace(keyspace))
  }

  /** The keyspace id combined with its generation, as stored in entries. */
  #taggedKeyspace(keyspace: Keyspace): number {
    return (this.#generations[keyspace] << 8) | keyspace
  }

  #keyspaceOf(entry: EntryNumber): Keyspace {
    return this.#entries.keyspace(entry) & 0xff
  }

  #isStale(entry: EntryNumber): boolean {
    return this.#entries.keyspace(entry) !== this.#taggedKeyspace(this.#keyspaceOf(entry))
  }

  /** Adjusts the total and evictable sizes by signed amounts. */
  #adjustSizes(entry: EntryNumber, bytes: number, evictableBytes: number): void {
    const keyspace = this.#keyspaceOf(entry)
    this.#bytes += bytes
    this.#evictableBytes += evictableBytes
    this.#bytesOf[keyspace] = this.#bytesOf[keyspace] + bytes
    this.#evictableOf[keyspace] = this.#evictableOf[keyspace] + evictableBytes
  }

  #isEvictable(entry: EntryNumber): boolean {
    return this.#entries.word(entry, markAt) !== 0
  }

  #qualifiesForEviction({ expiresAt, lease, tag }: EvictionFields): boolean {
    const { policy, keys } = this.#options
    return (
      policy !== 'none' &&
      lease === 0 &&
      (tag === 0 || this.composites !== undefined) &&
      (keys === 'all' || expiresAt > 0)
    )
  }

  #add(entry: EntryNumber, fields: EvictionFields): void {
    const bytes = this.#entries.bytes(entry)
    const isEvictable = this.#qualifiesForEviction(fields)
    this.#adjustSizes(entry, bytes, isEvictable ? bytes : 0)
    if (isEvictable) this.#policy.add(entry, fields.expiresAt)
  }

  #rewrite(entry: EntryNumber, bytes: number, fields: EvictionFields): void {
    const bytesBefore = this.#entries.bytes(entry)
    if (this.#isEvictable(entry) && this.#qualifiesForEviction(fields)) {
      this.#adjustSizes(entry, bytes - bytesBefore, bytes - bytesBefore)
      this.#policy.rewritten(entry, bytes, fields.expiresAt)
      return
    }
    this.#removeFromPolicy(entry)
    this.#adjustSizes(entry, -bytesBefore, 0)
    this.#entries.setBytes(entry, bytes)
    this.#add(entry, fields)
  }

  #remove(entry: EntryNumber): void {
    this.#removeFromPolicy(entry)
    this.#adjustSizes(entry, -this.#entries.bytes(entry), 0)
    const keyspace = this.#keyspaceOf(entry)
    this.#counts[keyspace] = this.#counts[keyspace] - 1
    this.#entries.remove(entry)
    assert(this.#bytes >= this.#evictableBytes, 'the evictable size is at most the total size')
  }

  /** Removes an entry from the policy, because it is no longer evictable or is about to change. */
  #removeFromPolicy(entry: EntryNumber): void {
    if (!this.#isEvictable(entry)) return
    this.#policy.remove(entry)
    this.#adjustSizes(entry, 0, -this.#entries.bytes(entry))
  }

  /** Removes stale entries from up to `bucketsMax` buckets. Returns whether any remain. */
  sweep(bucketsMax: number): boolean {
    for (let visited = 0; this.#staleCount > 0 && visited < bucketsMax; visited++) {
      if (this.#sweepBucket >= this.#entries.bucketCount) this.#sweepBucket = 0
      for (const entry of this.#entries.inBucket(this.#sweepBucket++))
        if (this.#isStale(entry)) this.#removeStale(entry)
    }
    return this.#staleCount > 0
  }

  #removeStale(entry: EntryNumber): void {
    if (this.#isEvictable(entry)) this.#policy.remove(entry)
    this.#entries.remove(entry)
    this.#staleCount--
  }

  #sizeOfPut({ keyspace, keyStart, keyEnd, value, valueStart, valueEnd, tag }: Change): number {
    const valueBytes = valueEnd - valueStart
    return cachedBytes(keyEnd - keyStart, valueBytes) + this.#extraBytes(keyspace, tag, value, valueStart, valueBytes)
  }

  #extraBytes(keyspace: Keyspace, tag: number, bytes: Uint8Array, valueStart: number, valueBytes: number): number {
    if (tag === 0 || this.composites === undefined) return 0
    return Math.min(extraBytesMax, this.composites.extraBytes(keyspace, bytes, valueStart, valueBytes))
  }

  #putBytesOf(changes: readonly Change[]): number {
    let bytes = 0
    for (let i = 0; i < changes.length; i++) {
      const change = changes[i]
      if (change.kind === 'put' && this.counts(change.keyspace)) bytes += this.#sizeOfPut(change)
    }
    return bytes
  }

  /** The last put or delete of each key in a batch. */
  #lastOfEach(changes: readonly Change[]): Change[] {
    const last = new Map<string, Change>()
    for (const change of changes) {
      if (change.kind === 'delete-range' || !this.counts(change.keyspace)) continue
      const { buffer, byteOffset } = change.key
      const key = Buffer.from(buffer, byteOffset + change.keyStart, change.keyEnd - change.keyStart)
      last.set(`${change.keyspace} ${key.toString('latin1')}`, change)
    }
    return [...last.values()]
  }

  /**
   * Forgets all keys of a keyspace. If no other keyspace has entries, the whole hash table is replaced. Otherwise the
   * keyspace's entries become stale, and `sweep` removes them later.
   */
  #clear(keyspace: Keyspace): void {
    const count = this.#counts[keyspace]
    if (count === 0) return
    const isAlone = count === this.#entries.count - this.#staleCount
    this.#counts[keyspace] = 0
    if (!isAlone) {
      const generation = (this.#generations[keyspace] + 1) % generationCount
      if (generation % (generationCount / 2) === 0) this.sweep(this.#entries.bucketCount)
      this.#staleCount += count
      this.#bytes -= this.#bytesOf[keyspace]
      this.#evictableBytes -= this.#evictableOf[keyspace]
      this.#bytesOf[keyspace] = this.#evictableOf[keyspace] = 0
      this.#generations[keyspace] = generation
      return
    }
    this.#bytesOf[keyspace] = this.#evictableOf[keyspace] = 0
    this.#staleCount = 0
    this.#entries = new Entries()
    this.#policy = this.#newPolicy()
    this.#bytes = this.#evictableBytes = 0
  }
}

/** Whether a range delete covers its whole keyspace. */
export function coversKeyspace({ keyStart, keyEnd, valueStart, valueEnd }: Change): boolean {
  return keyStart === keyEnd && valueStart === valueEnd
}
