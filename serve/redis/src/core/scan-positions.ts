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
 *
 * In a cluster, a leader that hands over sends its cursors to the other servers, so that scans continue at the next
 * leader. The epoch is part of a cursor's number, so two leaders do not issue the same one.
 */

import { MiB } from '@orbitkv/base'
import { latin1 } from '../protocol/text.ts'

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
/** Each epoch shifts the start time by this much, which is 2^26 cursors in a cluster. The shift repeats after `epochsMax`. */
const msPerEpoch = 2 ** 28
const epochsMax = 4096
/** The most that a leader sends when it hands over: about 6,000 cursors with typical keys. */
const handoverBytesMax = 1 * MiB

export type ScanPosition = readonly [cursor: number, key: Uint8Array]

/** The start time for the cursors of a cluster's leader. */
export function cursorTimeOf(nowMs: number, epoch: number): number {
  return nowMs + (epoch % epochsMax) * msPerEpoch
}

export class ScanPositions {
  /** In insertion order, which is also the eviction order. */
  readonly #keys = new Map<number, Uint8Array>()
  /** The cursors that no client has continued from yet. Each stands for a scan that may be in progress. */
  readonly #unused = new Set<number>()
  /** The cursors that `rememberOnce` has issued, by key. */
  readonly #repeatable = new Map<string, number>()
  #bytes = 0
  readonly #shard: number
  /** The difference between consecutive cursors. A cursor modulo this step is the number of its shard. */
  readonly #step: number
  readonly #shardCount: () => number
  readonly #inherited: ScanPositions | undefined
  #next: number

  /**
   * If shards can split, pass the maximum possible number of shards as `step`, so that cursors stay valid after a
   * split. `inherited` holds the cursors that earlier leaders have sent to this server.
   */
  constructor(nowMs: number, shard = 0, step = 1, shardCount = (): number => step, inherited?: ScanPositions) {
    this.#inherited = inherited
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
    this.add([cursor, key])
    return cursor
  }

  /** Like `remember`, but a key keeps its cursor. A script across shards runs repeatedly, and must get the same replies. */
  rememberOnce(key: Uint8Array): number {
    const name = latin1(key, 0, key.length)
    const known = this.#repeatable.get(name)
    if (known !== undefined) {
      // It becomes the newest entry.
      this.#forget(known, key)
      this.add([known, key])
    }
    const cursor = known ?? this.remember(key)
    this.#repeatable.set(name, cursor)
    return cursor
  }

  add([cursor, key]: ScanPosition): void {
    if (this.#keys.has(cursor)) return
    this.#keys.set(cursor, key)
    this.#unused.add(cursor)
    this.#bytes += key.length + entryOverheadBytes
    for (const [oldest, oldKey] of this.#keys) {
      if (this.#bytes <= tableBytesMax) break
      this.#forget(oldest, oldKey)
    }
  }

  #forget(cursor: number, key: Uint8Array): void {
    this.#keys.delete(cursor)
    this.#unused.delete(cursor)
    this.#bytes -= key.length + entryOverheadBytes
    if (this.#repeatable.size > 0) this.#repeatable.delete(latin1(key, 0, key.length))
  }

  /** Returns the key to resume after, or undefined to start from the first. A cursor stays valid, because a client may retry. */
  find(cursor: number): Uint8Array | undefined {
    this.#unused.delete(cursor)
    return this.#keys.get(cursor) ?? this.#inherited?.find(cursor)
  }

  /**
   * The positions to send to the next leader, the least important first. Unused cursors count most, then the newest of
   * the others, which a client may retry.
   */
  toHandOver(): ScanPosition[] {
    const tables = this.#inherited === undefined ? [this] : [this, this.#inherited]
    const lists = [...tables.map((table) => table.#unused), ...tables.map((table) => table.#keys.keys())]
    const chosen = new Map<number, Uint8Array>()
    let bytes = 0
    for (const cursor of lists.flatMap((list) => [...list].reverse())) {
      if (cursor % this.#step !== this.#shard || chosen.has(cursor)) continue
      const key = this.#keys.get(cursor) ?? this.#inherited!.#keys.get(cursor)!
      bytes += key.length + entryOverheadBytes
      if (bytes > handoverBytesMax && chosen.size > 0) break
      chosen.set(cursor, key)
    }
    return [...chosen].reverse()
  }

  get count(): number {
    return this.#keys.size
  }
}
