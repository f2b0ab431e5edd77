/**
 * SCAN cursors: numbers that stand for positions in the key order.
 *
 * Redis guarantees that a scan returns every key that exists for its whole duration. Keys here are ordered, so a scan
 * resumes after the last key it returned, regardless of concurrent writes. But a cursor must be a number (many clients parse
 * it) and a key does not fit in one, so this table maps cursors to keys.
 *
 * Invariant: a cursor never resolves to a position later than the one it was issued for. The table is bounded, drops its
 * oldest entries, and is lost on restart. An unknown cursor restarts from the first key, so the scan returns duplicates,
 * which Redis allows, but misses nothing. Cursor numbers are derived from the start time, so they are never reused, even
 * across restarts. They stay below 2^53.
 */

import { MiB } from '@orbitkv/base'

/**
 * The table's memory limit. It fits at least 2,000 concurrent scans with maximum-length keys, and many more with typical
 * keys.
 */
const tableBytesMax = 16 * MiB
/** The approximate size of an entry, excluding its key. */
const entryOverheadBytes = 128
/**
 * The cursor numbers reserved for each millisecond of uptime. Cursors are reused after a restart only if the server
 * issued them faster than this.
 */
const cursorsPerMs = 1000

export class ScanPositions {
  /** In insertion order, which is also the eviction order. */
  readonly #keys = new Map<number, Uint8Array>()
  #bytes = 0
  readonly #shard: number
  /** The difference between consecutive cursors. A cursor modulo this step is the number of its shard. */
  readonly #step: number
  readonly #shardCount: () => number
  #next: number

  /**
   * If shards can split, pass the maximum possible number of shards as `step`, so that cursors stay valid after a
   * split.
   */
  constructor(nowMs: number, shard = 0, step = 1, shardCount = (): number => step) {
    this.#shard = shard
    this.#step = step
    this.#shardCount = shardCount
    this.#next = Math.ceil((nowMs * cursorsPerMs + 1) / step) * step + shard
  }

  /** The cursor to return when this shard has no more keys: the next shard's number, or 0 after the last shard. */
  get ended(): number {
    return (this.#shard + 1) % this.#shardCount()
  }

  /** Returns a new cursor for the last key returned. Retains `key` without copying it. */
  remember(key: Uint8Array): number {
    const cursor = this.#next
    this.#next += this.#step
    this.#keys.set(cursor, key)
    this.#bytes += key.length + entryOverheadBytes
    for (const [oldest, oldKey] of this.#keys) {
      if (this.#bytes <= tableBytesMax) break
      this.#keys.delete(oldest)
      this.#bytes -= oldKey.length + entryOverheadBytes
    }
    return cursor
  }

  /** Returns the key to resume after, or undefined to start from the first. A cursor stays valid, because a client may retry. */
  find(cursor: number): Uint8Array | undefined {
    return this.#keys.get(cursor)
  }

  get count(): number {
    return this.#keys.size
  }
}
