/**
 * Access to the record at an index location. The indexes store no keys and read them through this class.
 *
 * Reads verify a record before they depend on it. Writes and recovery do not, because they cannot fail halfway through a
 * batch; they tolerate a damaged key instead, and the next read of it reports the damage.
 */

import { compareBytes } from '@orbitkv/bytes'
import type { Keyspace } from '@orbitkv/engine'
import { bytesBeforeKey, isIntact, knownFlags, type Log, LogRecord, type Segment, verifyRecord } from '@orbitkv/log'
import type { KeySource } from '../ordered/key-source.ts'
import type { LearnedIndex } from '../ordered/learned-index.ts'
import type { PointKeys } from '../point/point-index.ts'
import type { Aliases } from './aliases.ts'
import { segmentMask, type VersionLink } from './versions.ts'

export class Records implements KeySource, PointKeys {
  readonly #segments: readonly (Segment | undefined)[]
  readonly #bytesOf: readonly Uint8Array[]
  readonly #wordsOf: readonly Uint32Array[]
  readonly #aliases: Aliases
  readonly #keyRecord = new LogRecord()
  /** A location known to hold the key being searched for; segment 0 for none. */
  #expectedSegment = 0
  #expectedOffset8 = 0

  /** Called before a record is touched. May throw, to keep a cold page from blocking the event loop (cold-reads.ts). */
  guard: ((segment: number, offset8: number) => void) | undefined
  /** Whether key comparisons verify the record. */
  verifiesKeys = false
  /** Set by a comparison that may have failed because the stored key is damaged. */
  mismatched = false
  /** `equalsAt` loads the verified bit early, so that its cache miss overlaps with the record's. */
  touched = false

  constructor(log: Log, aliases: Aliases) {
    this.#segments = log.segments
    this.#bytesOf = log.bytesOf
    this.#wordsOf = log.wordsOf
    this.#aliases = aliases
  }

  /** Throws `engine.corrupt` if the record is damaged. `number` is a plain segment number. */
  verify(number: number, offset8: number): void {
    if (this.guard !== undefined) this.guard(number, offset8)
    const segment = this.#segments[number] as Segment
    if (!segment.isVerified(offset8)) verifyRecord(segment, offset8)
  }

  isIntact(number: number, offset8: number): boolean {
    if (this.guard !== undefined) this.guard(number, offset8)
    const segment = this.#segments[number] as Segment
    return segment.isVerified(offset8) || isIntact(segment, offset8)
  }

  /** Moves `into` to a verified record. */
  read(segment: number, offset8: number, into: LogRecord = this.#keyRecord): LogRecord {
    this.verify(segment, offset8)
    return into.moveTo(this.#bytesOf[segment], this.#wordsOf[segment], offset8 << 3)
  }

  /** A verified record with the key that a version link deleted. */
  readDeleted(link: VersionLink): LogRecord {
    return link.alias === 0 ? this.read(link.segment, link.offset8) : this.read(link.olderSegment, link.olderOffset8)
  }

  /** `ordered.find` for a read. A damaged key on the search path throws instead of misdirecting the search. */
  seek(ordered: LearnedIndex, key: Uint8Array): boolean {
    this.verifiesKeys = true
    try {
      return ordered.find(key, 0, key.length)
    } finally {
      this.verifiesKeys = false
    }
  }

  /**
   * Whether an entry's key sorts strictly between its neighbours' keys. If a live key does, it can be trusted even if
   * the rest of the record is damaged. Leaves the index at that entry.
   */
  isInOrder(ordered: LearnedIndex, leaf: number, slot: number): boolean {
    ordered.load(leaf, slot)
    const key = this.keyCopy(ordered.segment, ordered.offset8)
    const order = (): number => this.compareKeyAt(ordered.segment, ordered.offset8, key, 0, key.length)
    const isAfterPrevious = !ordered.toEntryBefore(leaf, slot) || order() < 0
    const isBeforeNext = !ordered.toEntry(leaf, slot + 1) || order() > 0
    ordered.toEntry(leaf, slot)
    return isAfterPrevious && isBeforeNext
  }

  /** `ordered.find` for a key whose entry probably has the given location, which saves reading that record. */
  findExpected(
    ordered: LearnedIndex,
    key: Uint8Array,
    start: number,
    end: number,
    segment: number,
    offset8: number,
  ): boolean {
    this.#expectedSegment = segment
    this.#expectedOffset8 = offset8
    const found = ordered.find(key, start, end)
    this.#expectedSegment = 0
    return found
  }

  compareKeyAt(entrySegment: number, offset8: number, key: Uint8Array, start: number, end: number): number {
    if (entrySegment === this.#expectedSegment && offset8 === this.#expectedOffset8) return 0
    const segment = entrySegment & segmentMask
    this.#beforeKey(segment, offset8)
    this.mismatched = true
    const lengths = this.#wordsOf[segment][(offset8 << 1) + 2]
    const keyStart = (offset8 << 3) + bytesBeforeKey[(lengths >>> 16) & knownFlags]
    return compareBytes(this.#bytesOf[segment], keyStart, keyStart + (lengths & 0xffff), key, start, end)
  }

  equalsAt(
    entrySegment: number,
    entryOffset8: number,
    keyspace: Keyspace,
    key: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    let segment = entrySegment & segmentMask
    let offset8 = entryOffset8
    if (segment === 0) {
      segment = this.#aliases.olderSegment(entryOffset8)
      offset8 = this.#aliases.olderOffset8(entryOffset8)
    }
    this.#beforeKey(segment, offset8)
    this.touched = this.#segments[segment]?.isVerified(offset8) === true
    const words = this.#wordsOf[segment]
    const lengths = words[(offset8 << 1) + 2]
    if ((lengths & 0xffff) !== end - start || words[(offset8 << 1) + 3] !== keyspace) return this.#mismatch()
    const bytes = this.#bytesOf[segment]
    let at = (offset8 << 3) + bytesBeforeKey[(lengths >>> 16) & knownFlags]
    for (let i = start; i < end; i++, at++) if (bytes[at] !== key[i]) return this.#mismatch()
    return true
  }

  /** A record that holds the key of a location. The location may stand for a key in a range delete (aliases.ts). */
  keyAt(entrySegment: number, entryOffset8: number, into: LogRecord = this.#keyRecord): LogRecord {
    let segment = entrySegment & segmentMask
    let offset8 = entryOffset8
    if (segment === 0) {
      segment = this.#aliases.olderSegment(entryOffset8)
      offset8 = this.#aliases.olderOffset8(entryOffset8)
    }
    this.#beforeKey(segment, offset8)
    return into.moveTo(this.#bytesOf[segment], this.#wordsOf[segment], offset8 << 3)
  }

  keyCopy(segment: number, offset8: number): Uint8Array {
    const { bytes, keyStart, keyBytes } = this.keyAt(segment, offset8)
    return bytes.slice(keyStart, keyStart + keyBytes)
  }

  #beforeKey(segment: number, offset8: number): void {
    if (this.verifiesKeys) this.verify(segment, offset8)
    else if (this.guard !== undefined) this.guard(segment, offset8)
  }

  #mismatch(): false {
    this.mismatched = true
    return false
  }
}
