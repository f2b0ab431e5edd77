/**
 * A cache of key ranges that scans found to hold only tombstones.
 *
 * A queue deletes at its head and then scans from there. Without this cache, each scan would step over every earlier delete
 * until compaction removed them.
 *
 * Invariant: no cached range contains a live key, so every put must be reported here.
 */

import { countWhile } from '@orbitkv/base'
import { compareBytes, compareKeys, keyAfter } from '@orbitkv/bytes'
import type { TableBatch, TableRange } from './table.ts'

const rangesMax = 1024

/** From `start` up to but excluding `end`. */
export interface KeyRange {
  readonly start: Uint8Array
  readonly end: Uint8Array
}

export class EmptyRanges {
  /** Disjoint and in key order. */
  readonly #ranges: KeyRange[] = []
  #evictions = 0

  containing(key: Uint8Array, start: number, end: number): KeyRange | undefined {
    const range = this.#ranges[this.#firstEndingAfter(key, start, end)]
    if (range === undefined || compareBytes(range.start, 0, range.start.length, key, start, end) > 0) return undefined
    return range
  }

  /**
   * Returns the first part of a scan's range, in scan order, that is not known to be empty. The result is an empty
   * range if there is no such part.
   */
  firstPart({ start, end, reverse }: TableRange): TableRange {
    const ranges = this.#ranges
    if (reverse) {
      let index = this.#firstEndingAfter(end, 0, end.length)
      if (index === ranges.length || compareKeys(ranges[index]!.start, end) >= 0) index--
      for (; index >= 0 && compareKeys(ranges[index]!.end, end) >= 0; index--) end = ranges[index]!.start
      const before = ranges[index]?.end
      return { start: before !== undefined && compareKeys(before, start) > 0 ? before : start, end, reverse }
    }
    let index = this.#firstEndingAfter(start, 0, start.length)
    for (; index < ranges.length && compareKeys(ranges[index]!.start, start) <= 0; index++) start = ranges[index]!.end
    const after = ranges[index]?.start
    return { start, end: after !== undefined && compareKeys(after, end) < 0 ? after : end, reverse }
  }

  add({ start, end }: KeyRange): void {
    const ranges = this.#ranges
    const first = this.#firstEndingAfter(start, 0, start.length)
    let after = first
    for (; after < ranges.length && compareKeys(ranges[after]!.start, end) <= 0; after++) {
      const other = ranges[after]!
      if (compareKeys(other.start, start) < 0) start = other.start
      if (compareKeys(other.end, end) > 0) end = other.end
    }
    ranges.splice(first, after - first, { start, end })
    // Evict a range if the cache is full. A stride coprime to `rangesMax` spreads evictions over the whole list.
    if (ranges.length > rangesMax) ranges.splice((389 * this.#evictions++) % rangesMax, 1)
  }

  noteWritten({ bytes, spans, count }: TableBatch): void {
    if (this.#ranges.length === 0) return
    for (let span = 0; span < 3 * count; span += 3) {
      if (spans[span + 2]! >= 0) this.notePut(bytes, spans[span]!, spans[span + 1]!)
    }
  }

  /** Splits the range around a key that is now live. */
  notePut(bytes: Uint8Array, start: number, end: number): void {
    const range = this.containing(bytes, start, end)
    if (range === undefined) return
    this.#ranges.splice(this.#firstEndingAfter(bytes, start, end), 1)
    const key = new Uint8Array(bytes.subarray(start, end))
    const next = keyAfter(key)
    if (compareKeys(range.start, key) < 0) this.add({ start: range.start, end: key })
    if (compareKeys(next, range.end) < 0) this.add({ start: next, end: range.end })
  }

  #firstEndingAfter(key: Uint8Array, start: number, end: number): number {
    return countWhile(this.#ranges.length, (index) => {
      const bound = this.#ranges[index]!.end
      return compareBytes(bound, 0, bound.length, key, start, end) <= 0
    })
  }
}
