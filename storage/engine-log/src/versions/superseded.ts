/**
 * Tracks which log records are no longer the newest of their key, with one bit (mark) per 64 bytes of a segment. A
 * clear bit means that all records starting there are the newest; a set bit means that one of them may not be. The
 * bitmap is 512 times smaller than the log, so it stays in cache where reading the record would miss.
 */

/** Converts an offset in 8-byte units to a bit index. */
const unitShift = 3
/** A record smaller than this may share its bit with the next one. */
const unitBytes = 8 << unitShift

export class Superseded {
  /** Bitmaps by segment number, allocated when the segment's first record is superseded. */
  readonly #bits: (Uint32Array | undefined)[] = []
  /** By segment number: bytes of superseded records, including those still visible to retained states. */
  readonly #deadBytes: number[] = []
  /** By segment number: whether a set bit may also cover a record that is still the newest. */
  readonly #isInexact: boolean[] = []
  /**
   * By segment number: bytes of puts that are the newest of their key. This is an estimate, used to decide when to
   * release a segment's in-memory copy.
   */
  readonly #liveBytes: number[] = []
  #bytes = 0

  get bytes(): number {
    return this.#bytes
  }

  has(segment: number, offset8: number): boolean {
    const bits = this.#bits[segment]
    if (bits === undefined) return false
    const bit = offset8 >>> unitShift
    return ((bits[bit >>> 5] >>> (bit & 31)) & 1) === 1
  }

  /** Prefetches a record's bit. */
  touch(segment: number, offset8: number): number {
    const bits = this.#bits[segment]
    return bits === undefined ? 0 : bits[offset8 >>> (unitShift + 5)]
  }

  /** Whether a set bit proves that a record of this size in this segment is superseded. */
  isExact(segment: number, recordBytes: number): boolean {
    return recordBytes >= unitBytes && this.#isInexact[segment] !== true
  }

  /**
   * Notes that a set bit may cover a newest record: a rollback has made a marked record the newest of its key again, or
   * the size of a marked record is unknown.
   */
  markInexact(segment: number): void {
    this.#isInexact[segment] = true
  }

  liveBytes(segment: number): number {
    return this.#liveBytes[segment] ?? 0
  }

  addLive(segment: number, bytes: number): void {
    this.#liveBytes[segment] = this.liveBytes(segment) + bytes
  }

  deadBytes(segment: number): number {
    return this.#deadBytes[segment] ?? 0
  }

  /**
   * Marks a record as superseded. `capacityBytes` is the segment's capacity, which may have grown since the last call.
   */
  add(segment: number, offset8: number, recordBytes: number, capacityBytes: number): void {
    this.#deadBytes[segment] = this.deadBytes(segment) + recordBytes
    if (recordBytes < unitBytes) this.#isInexact[segment] = true
    const bit = offset8 >>> unitShift
    let bits = this.#bits[segment]
    if (bits === undefined || bit >>> 5 >= bits.length) bits = this.#enlarge(segment, capacityBytes)
    bits[bit >>> 5] = bits[bit >>> 5] | (1 << (bit & 31))
  }

  /** Counts a delete record as garbage. No newer record superseded it, but only recovery still needs it. */
  countDelete(segment: { readonly number: number; deletesBytes: number }, recordBytes: number): void {
    this.#deadBytes[segment.number] = this.deadBytes(segment.number) + recordBytes
    segment.deletesBytes += recordBytes
  }

  /** Returns a segment's bitmap, or undefined if none of its records is superseded. */
  marksOf(segment: number): Readonly<Uint32Array> | undefined {
    return this.#bits[segment]
  }

  /** Restores a segment's dead byte count from a checkpoint. */
  restoreDeadBytes(segment: number, deadBytes: number): void {
    this.#deadBytes[segment] = deadBytes
  }

  /**
   * Restores part of a segment's bitmap from a checkpoint. The bitmap has `count` words, and `marks` is copied to word
   * `from`. A restored bit does not prove that a record is superseded, because the write that set it may have been
   * lost.
   */
  restoreMarks(segment: number, count: number, from: number, marks: Uint32Array): void {
    this.#isInexact[segment] = true
    const bits = this.#bits[segment] ?? this.#enlarge(segment, (count - 1) << 11)
    bits.set(marks, from)
  }

  /** Stops tracking a removed segment. */
  forget(segment: number): void {
    this.#bytes -= this.#bits[segment]?.byteLength ?? 0
    this.#bits[segment] = undefined
    this.#deadBytes[segment] = 0
    this.#isInexact[segment] = false
  }

  #enlarge(segment: number, capacityBytes: number): Uint32Array {
    const before = this.#bits[segment]
    const bits = new Uint32Array((capacityBytes >>> 11) + 1)
    if (before !== undefined) bits.set(before)
    this.#bytes += bits.byteLength - (before?.byteLength ?? 0)
    this.#bits[segment] = bits
    return bits
  }
}
