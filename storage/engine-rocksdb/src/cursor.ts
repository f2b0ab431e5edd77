/**
 * A cursor over RocksDB's iterators that jumps over the ranges which earlier scans found to hold only tombstones.
 *
 * Without that, reading the head of a queue or a leaderboard would cost as much as all deletes since the last compaction.
 * The binding does not tell how many tombstones it passed, so the time that it took stands for that. It also moves one
 * entry ahead of the one that it returns, so each iterator must end where the next known range begins.
 */

import { compareKeys, keyAfter, ownBytes } from '@orbitkv/bytes'
import type { EmptyRanges, KeyRange, TableCursor, TableRange } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'

/** A move that takes longer costs more than a new iterator. */
const moveMsMax = 0.05

export type Entries = Iterator<{ readonly key: Uint8Array; readonly value: Uint8Array }>

export interface CursorSource {
  readonly emptyRanges: EmptyRanges
  readonly clock: Clock
  /** The range is not empty. */
  iterate(range: TableRange): Entries
}

export class SkippingCursor implements TableCursor {
  key: Uint8Array = new Uint8Array(0)
  value: Uint8Array = this.key
  readonly #source: CursorSource
  /** The keys that are still to come. */
  #rest: TableRange
  /** Over the first part of the rest. */
  #open: { readonly part: TableRange; readonly entries: Entries } | undefined
  /** Whether the iterator was slow to reach the entry that it returns next. */
  #wasSlow = false

  constructor(source: CursorSource, range: TableRange) {
    this.#source = source
    this.#rest = range
  }

  next(): boolean {
    while (this.#open === undefined || !this.#step()) {
      const part = this.#source.emptyRanges.firstPart(this.#rest)
      if (compareKeys(part.start, part.end) >= 0) return false
      this.#open = { part, entries: this.#timed(() => this.#source.iterate(part)) }
    }
    return true
  }

  close(): void {
    try {
      // The next scan would pass the same tombstones, unless this one learns where they end.
      if (this.#open !== undefined && this.#wasSlow) this.#step()
    } finally {
      this.#open?.entries.return?.()
      this.#open = undefined
    }
  }

  /** False at the end of the open part. */
  #step(): boolean {
    const { part, entries } = this.#open!
    const { start, end, reverse } = this.#rest
    const isGapLong = this.#wasSlow
    const step = this.#timed(() => entries.next())
    const key = step.done === true ? undefined : ownBytes(step.value.key)
    const gap = reverse ? { start: key ? keyAfter(key) : part.start, end } : { start, end: key ?? part.end }
    if (isGapLong) this.#rememberIfSlow(gap)
    this.#rest = reverse
      ? { start, end: key ?? part.start, reverse }
      : { start: key ? keyAfter(key) : part.end, end, reverse }
    if (key === undefined) {
      entries.return?.()
      this.#open = undefined
      return false
    }
    this.key = key
    this.value = step.value.value
    return true
  }

  /** Passes the gap once more, since a cache miss or a pause of the thread makes a move slow too. */
  #rememberIfSlow({ start, end }: KeyRange): void {
    const { clock, emptyRanges } = this.#source
    // The gap includes the known range before it, so that the two merge. Only the rest is timed.
    const unknown = emptyRanges.firstPart({ start, end, reverse: false })
    if (compareKeys(unknown.start, unknown.end) >= 0) return
    const startedMs = clock.monotonic()
    this.#source.iterate(unknown).return?.()
    if (clock.monotonic() - startedMs > moveMsMax) emptyRanges.add({ start: ownBytes(start), end: ownBytes(end) })
  }

  #timed<Result>(move: () => Result): Result {
    const { clock } = this.#source
    const startedMs = clock.monotonic()
    // An iterator that has failed must not be moved again by `close`.
    this.#wasSlow = false
    const result = move()
    this.#wasSlow = clock.monotonic() - startedMs > moveMsMax
    return result
  }
}
