/**
 * Tracks which log records the ordered index may point to: those that created a key, and those that a range scan or
 * compaction repointed an entry to. Overwrites do not update the entry, so under frequent overwrites most records are
 * never referenced, and compaction can drop them without looking up their keys.
 *
 * Invariant: `mayContain` has no false negatives. It has false positives, because one bit covers 64 bytes and bits are
 * not cleared until the segment is removed.
 */

import { segmentMask } from '../versions/versions.ts'

/** Converts an offset in 8-byte units to a bit index. */
const unitShift = 3

export class IndexReferences {
  /**
   * Bitmaps by segment number. A segment that `begin` was not called for has none, and any of its records may be
   * referenced.
   */
  readonly #bits: (Uint32Array | undefined)[] = []
  #bytes = 0

  get bytes(): number {
    return this.#bytes
  }

  /** Starts tracking a new segment, which no entry references yet. */
  begin(segment: number, capacityBytes: number): void {
    const bits = new Uint32Array((capacityBytes >>> 11) + 1)
    this.#bits[segment] = bits
    this.#bytes += bits.byteLength
  }

  /** Marks a record as referenced by an entry. */
  mark(entrySegment: number, offset8: number): void {
    const bits = this.#bits[entrySegment & segmentMask]
    if (bits === undefined) return
    const bit = offset8 >>> unitShift
    bits[bit >>> 5] = bits[bit >>> 5] | (1 << (bit & 31))
  }

  /** Prefetches a record's bit. */
  touch(segment: number, offset8: number): number {
    const bits = this.#bits[segment]
    return bits === undefined ? 0 : bits[offset8 >>> (unitShift + 5)]
  }

  mayContain(segment: number, offset8: number): boolean {
    const bits = this.#bits[segment]
    if (bits === undefined) return true
    const bit = offset8 >>> unitShift
    return ((bits[bit >>> 5] >>> (bit & 31)) & 1) === 1
  }

  /** Stops tracking a removed segment. */
  forget(segment: number): void {
    this.#bytes -= this.#bits[segment]?.byteLength ?? 0
    this.#bits[segment] = undefined
  }
}
