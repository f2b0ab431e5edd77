/**
 * Keeps a store within its cache limit. It counts the existing keys after the store opens. Whenever the limit is
 * exceeded, it deletes the keys that `Cache` chooses. If the engine allows, the deletes join the batch of the write
 * that exceeded the limit.
 *
 * Invariants:
 * 1. One call deletes a bounded number of keys. The rest are deleted in later event loop turns, while writers wait.
 * 2. Expired keys are deleted before any live key is evicted.
 * 3. An eviction is an ordinary write with the same durability. Whether an overwritten key can be evicted depends on
 *    its current state.
 */

import { OrbitError } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import { type Change, copyKey, deleteChange, type Engine, type Keyspace, latest } from '@orbitkv/engine'
import type { Clock, Timer } from '@orbitkv/runtime'
import { type Cache, coversKeyspace } from './cache.ts'
import type { CacheStats } from './types.ts'

/** The maximum number of keys that one call deletes, so that other work can run. */
const evictionsPerCall = 64
/** The retry delay after a delete is refused for lack of space, which happens only once the disk reserve is used up. */
const retryMs = 1000
/** A keyspace with at most this many keys is cleared key by key, which is cheaper than sweeping the whole cache. */
const fewKeysMax = 1000
/**
 * The number of hash buckets that one background step sweeps for stale entries. A step takes less than a millisecond.
 */
const bucketsPerSweep = 1000
/** The pause between background steps of eviction or sweeping, while no writer is waiting. */
const sliceGapMs = 1

export interface EvictorOptions {
  readonly cache: Cache
  readonly engine: Engine
  readonly clock: Clock
  readonly now: () => number
  /** Deletes up to `limit` expired keys. Returns whether more remain. */
  readonly expire: (now: number, limit: number) => boolean
  /** Returns `changes` plus the updates that they require in the expiry index and in secondary indexes. */
  readonly complete: (changes: readonly Change[], now: number) => readonly Change[]
  /** Called after changes are appended. */
  readonly appended: (changes: readonly Change[]) => void
  /** Commits everything appended so far, and calls `done` when that succeeds or fails. */
  readonly settle: (done: () => void) => void
}

export class Evictor {
  readonly #options: EvictorOptions
  readonly #cache: Cache
  #timer: Timer | undefined
  #sweepTimer: Timer | undefined
  #isCounted = false
  #isStopped = false
  /** Set after a permanent error that prevents deletes. */
  #hasFailedPermanently = false
  /** Whether expired keys remained after the last call. */
  #hasMoreExpired = false
  #waiting: Promise<void> | undefined
  /** Whether the limit was lowered, or found exceeded after opening, and eviction has not caught up since. */
  #isShrinking = false
  #isSettling = false
  #mustSettle = false
  #failure: OrbitError | undefined
  #countFailure: OrbitError | undefined

  constructor(options: EvictorOptions) {
    this.#options = options
    this.#cache = options.cache
    void this.#count()
  }

  stats(): CacheStats {
    const failure = this.#failure ?? this.#countFailure
    return { ...this.#cache.stats(), isCounted: this.#isCounted, failure: failure?.message ?? '' }
  }

  /** Whether writers must wait for more keys to be evicted. */
  get mustWait(): boolean {
    if (!this.#cache.isOver || this.#failure !== undefined || this.#isStopped) return false
    return this.#cache.hasEvictable || this.#hasMoreExpired
  }

  /** A server's wait holds up all of its clients, so it waits only for what writes have added. */
  get mustServerWait(): boolean {
    return this.#isCounted && !this.#isShrinking && this.mustWait
  }

  /**
   * Resolves once eviction has caught up. All writers share one promise, so the work per turn does not grow with their
   * number.
   */
  wait(): Promise<void> {
    this.#waiting ??= this.#runUntilDone().finally(() => {
      this.#waiting = undefined
    })
    return this.#waiting
  }

  async #runUntilDone(): Promise<void> {
    while (this.mustWait) {
      await this.#options.clock.turn()
      this.#runAndCommit()
    }
  }

  /** Called after the size limit has changed. */
  resized(): void {
    this.#isShrinking = this.#cache.isOver
    this.#runAndCommit()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#sweepTimer?.cancel()
  }

  /** Deletes a bounded number of keys if the cache is over its limit. The caller commits the deletes. */
  run(): void {
    if (!this.#cache.isOver && !this.#hasFailedPermanently) this.#failure = undefined
    if (!this.#cache.isOver || this.#isStopped || this.#hasFailedPermanently) return
    const now = this.#options.now()
    try {
      this.#hasMoreExpired = this.#options.expire(now, evictionsPerCall)
      if (!this.#hasMoreExpired) this.#evict(now)
      this.#failure = undefined
      const isBehind = this.#cache.isOver && (this.#hasMoreExpired || this.#cache.hasEvictable)
      this.#isShrinking &&= isBehind
      if (isBehind && this.#waiting === undefined) this.#schedule(sliceGapMs)
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      // The write that exceeded the limit stays valid. The excess is evicted as soon as possible.
      this.#failure = error
      this.#hasFailedPermanently = error.retry === 'no'
      if (!this.#hasFailedPermanently) this.#schedule(retryMs)
    }
  }

  /** Throws `store.cache_full` if a batch would not fit even after expiry and eviction. */
  assertCapacityFor(changes: readonly Change[]): void {
    if (this.#cache.hasCapacityFor(changes)) return
    this.#options.expire(this.#options.now(), evictionsPerCall)
    if (!this.#isCounted) {
      // Overwriting a key frees its space, so count the batch's keys now if the startup scan has not reached them.
      for (const { kind, keyspace, key, keyStart, keyEnd } of changes) {
        if (kind !== 'delete-range' && this.#cache.counts(keyspace)) this.#countKey(keyspace, key, keyStart, keyEnd)
      }
    }
    this.#cache.assertCapacityFor(changes)
  }

  /**
   * Translates a batch for `Cache.recordWrite`, before it is appended. A partial range delete becomes one delete per key, so
   * that its cost depends on the size of the range and not of the cache.
   */
  expandRangeDeletes(changes: readonly Change[]): readonly Change[] {
    if (changes.some(({ kind, keyspace }) => kind === 'delete-range' && this.#cache.counts(keyspace)))
      this.#sweepLater()
    if (!changes.some((change) => this.#mustExpand(change))) return changes
    const expanded: Change[] = []
    for (const change of changes) {
      if (!this.#mustExpand(change)) expanded.push(change)
      else {
        const { keyspace: rangeKeyspace, key, keyStart, keyEnd, value, valueStart, valueEnd } = change
        const gte = key.subarray(keyStart, keyEnd)
        const lt = valueStart === valueEnd ? undefined : value.subarray(valueStart, valueEnd)
        // The range may cover keys that were put earlier in this batch. The engine does not have those yet, so check
        // them here. There are few of them.
        for (const { kind, keyspace, key, keyStart, keyEnd } of expanded.slice()) {
          const own = key.subarray(keyStart, keyEnd)
          const isIn = compareKeys(own, gte) >= 0
          if (kind !== 'put' || keyspace !== rangeKeyspace || !isIn) continue
          if (lt === undefined || compareKeys(own, lt) < 0) expanded.push(deleteChange(keyspace, own))
        }
        const range = { gte, ...(lt === undefined ? {} : { lt }), at: latest }
        for (const record of this.#options.engine.range(rangeKeyspace, range))
          expanded.push(deleteChange(rangeKeyspace, copyKey(record)))
      }
    }
    return expanded
  }

  /** Removes the entries of cleared keyspaces from the cache, in background slices. */
  #sweepLater(): void {
    this.#sweepTimer?.cancel()
    this.#sweepTimer = this.#options.clock.after(sliceGapMs, () => {
      if (this.#cache.sweep(bucketsPerSweep)) this.#sweepLater()
    })
  }

  #mustExpand(change: Change): boolean {
    if (change.kind !== 'delete-range' || !this.#cache.counts(change.keyspace)) return false
    return !coversKeyspace(change) || this.#hasFewKeys(change.keyspace)
  }

  #hasFewKeys(keyspace: Keyspace): boolean {
    return this.#options.engine.count(keyspace, { at: latest }) <= fewKeysMax
  }

  #evict(now: number): void {
    for (let evicted = 0; this.#cache.isOver && evicted < evictionsPerCall; evicted++) {
      const change = this.#cache.nextEviction()
      if (change === undefined) return
      const { engine, complete, appended } = this.#options
      const companions = this.#companionsOf(change)
      const changes = complete([change, ...companions], now)
      if (companions.length === 0) this.#append(changes, now)
      else {
        // Evicting a collection takes further changes (`Composites.evictWith`). Write them and the delete as one new
        // batch, so that a crash cannot separate them.
        engine.append({ changes, revision: engine.appendedRevision + 1, time: now })
        appended(changes)
      }
      this.#cache.recordEviction()
    }
  }

  #companionsOf({ keyspace, key }: Change): readonly Change[] {
    const { composites } = this.#cache
    if (composites === undefined) return []
    const record = this.#options.engine.get(keyspace, key, 0, key.length, latest)
    return record === undefined || record.tag === 0 ? [] : composites.evictWith(record)
  }

  #runAndCommit(): void {
    if (!this.#cache.isOver || this.#isStopped) return
    this.run()
    this.#settle()
  }

  /**
   * Commits the appended deletes. Only one commit runs at a time, and deletes that arrive meanwhile share the next one.
   */
  #settle(): void {
    this.#mustSettle = this.#isSettling
    if (this.#isSettling) return
    this.#isSettling = true
    this.#options.settle(() => {
      this.#isSettling = false
      if (this.#mustSettle && !this.#isStopped) this.#settle()
    })
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel()
    this.#timer = this.#options.clock.after(delayMs, () => this.#runAndCommit())
  }

  /**
   * Appends the changes of one eviction, adding them to the newest batch if possible. The key's delete goes before the
   * index updates, in case a crash separates them: a live key must never lose its expiry index entry, whereas an
   * orphaned entry is dropped when it comes due.
   */
  #append(completed: readonly Change[], now: number): void {
    const { engine, appended } = this.#options
    const changes = completed.toReversed()
    let extended = 0
    while (extended < changes.length && engine.extend(changes[extended], now)) extended++
    // If the key's delete joined the newest batch, only index updates remain. Users cannot see those, so they get no
    // revision or timestamp of their own.
    const isHousekeeping = extended > 0
    const revision = engine.appendedRevision + (isHousekeeping ? 0 : 1)
    const time = isHousekeeping ? engine.appendedTime : now
    if (extended < changes.length) engine.append({ changes: changes.slice(extended), revision, time })
    appended(changes)
  }

  /** Counts the existing keys in the background. */
  async #count(): Promise<void> {
    const { engine, clock } = this.#options
    try {
      await clock.turn()
      if (this.#isStopped) return
      for (const keyspace of this.#cache.keyspaces) {
        for await (const { bytes, keyStart, keyBytes } of engine.rangeAsync(keyspace, { at: latest })) {
          if (this.#isStopped) return
          // The key may have been rewritten since the scan read it.
          this.#countKey(keyspace, bytes, keyStart, keyStart + keyBytes)
          this.#runAndCommit()
        }
      }
      this.#isCounted = true
      this.#isShrinking = this.#cache.isOver
    } catch (error) {
      // A record is corrupt or the store was closed. The limit still applies to the keys counted so far.
      if (!(error instanceof OrbitError)) throw error
      this.#countFailure = error
    }
  }

  /** Counts a key in its current state, unless it is deleted or already counted. */
  #countKey(keyspace: Keyspace, key: Uint8Array, start: number, end: number): void {
    const record = this.#options.engine.get(keyspace, key, start, end, latest)
    if (record !== undefined) this.#cache.recordExisting(keyspace, record)
  }
}
