/**
 * Access to the record at an index location. The indexes store no keys and read them through this class.
 *
 * Reads verify a record before they depend on it. Updates of the indexes check only its key (key-trust.ts).
 */

import { compareBytes } from '@orbitkv/bytes'
import type { Keyspace } from '@orbitkv/engine'
import {
  bytesBeforeKey,
  isIntact,
  knownFlags,
  type LiveCopy,
  type Log,
  LogRecord,
  type Segment,
  verifyRecord,
} from '@orbitkv/log'
import type { KeySource } from '../ordered/key-source.ts'
import type { LearnedIndex } from '../ordered/learned-index.ts'
import type { PointKeys } from '../point/point-index.ts'
import type { KeyCopies } from '../recovery/key-copies.ts'
import type { Aliases } from './aliases.ts'
import type { KeyTrust } from './key-trust.ts'
import { segmentMask, type VersionLink } from './versions.ts'

export class Records implements KeySource, PointKeys {
  readonly trust: KeyTrust
  readonly #segments: readonly (Segment | undefined)[]
  readonly #bytesOf: readonly Uint8Array[]
  readonly #wordsOf: readonly Uint32Array[]
  readonly #copyOf: readonly (LiveCopy | undefined)[]
  readonly #aliases: Aliases
  readonly #keyRecord = new LogRecord()
  readonly #copyRecord = new LogRecord()
  /** A location known to hold the key being searched for; segment 0 for none. */
  #expectedSegment = 0
  #expectedOffset8 = 0

  /**
   * Called before a record is read. It may throw to avoid a page fault that would block the event loop (record-guard.ts).
   */
  guard: ((segment: number, offset8: number, needsValue?: boolean) => void) | undefined
  /** While the store opens: copies of keys, which are used instead of their records. */
  copies: KeyCopies | undefined
  /** Whether key comparisons verify the record. */
  verifiesKeys = false
  /**
   * Set when a key comparison may have found a difference. The stored key could be damaged, so a lookup that misses is
   * then repeated with verification.
   */
  mismatched = false
  /**
   * Keeps the compiler from eliminating a prefetch. `equalsAt` loads a record's "already verified" bit early and stores
   * it here, so that this cache miss overlaps with the miss on the record itself.
   */
  touched = false

  constructor(log: Log, aliases: Aliases, trust: KeyTrust) {
    this.trust = trust
    this.#segments = log.segments
    this.#bytesOf = log.bytesOf
    this.#wordsOf = log.wordsOf
    this.#copyOf = log.copyOf
    this.#aliases = aliases
  }

  /** Throws `engine.corrupt` if the record is damaged. `number` is a segment number without the delete flag. */
  verify(number: number, offset8: number): void {
    if (this.guard !== undefined) this.guard(number, offset8)
    const segment = this.#segments[number] as Segment
    if (!segment.isStillVerified(offset8)) verifyRecord(segment, offset8)
  }

  isIntact(number: number, offset8: number): boolean {
    if (this.guard !== undefined) this.guard(number, offset8)
    const segment = this.#segments[number] as Segment
    return segment.isStillVerified(offset8) || isIntact(segment, offset8)
  }

  /** Verifies the record at a location and returns `into`, pointed at that record. */
  read(segment: number, offset8: number, into: LogRecord = this.#keyRecord): LogRecord {
    this.verify(segment, offset8)
    return into.moveTo(this.#bytesOf[segment], this.#wordsOf[segment], offset8 << 3)
  }

  /** Like `read`, if the record has a copy in memory. Its `start` is then not an offset in the segment. */
  readCopy(segment: number, offset8: number, into: LogRecord = this.#copyRecord): LogRecord | undefined {
    const copy = this.#copyOf[segment]
    if (copy === undefined) return undefined
    const copyOffset8 = copy.find(offset8)
    return copyOffset8 === 0 ? undefined : into.moveTo(copy.bytes, copy.words, copyOffset8 << 3)
  }

  /**
   * Given the history entry of a write, verifies and returns a record that contains its key. A range delete does not
   * store the keys that it covers, so in that case the deleted record is returned.
   */
  readDeleted(link: VersionLink): LogRecord {
    return link.alias === 0 ? this.read(link.segment, link.offset8) : this.read(link.olderSegment, link.olderOffset8)
  }

  /**
   * Runs `ordered.find` and verifies each record that it compares, so that a damaged key throws instead of misdirecting
   * the search.
   */
  seek(ordered: LearnedIndex, key: Uint8Array): boolean {
    this.verifiesKeys = true
    try {
      return ordered.find(key, 0, key.length)
    } finally {
      this.verifiesKeys = false
    }
  }

  /**
   * Whether the key of an index entry sorts strictly between the keys before and after it. If so, the key can be
   * trusted even if the rest of the record is damaged. Leaves the index at that entry.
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

  /**
   * Runs `ordered.find` for a key that is known to be stored at (segment, offset8). If the key's entry points there,
   * the record need not be read.
   */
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
    if (this.trust.mode !== 'unchecked') this.trust.check(entrySegment, offset8, 'order')
    this.mismatched = true
    const copy = this.copies?.at(segment, offset8)
    if (copy !== undefined) return compareBytes(copy.bytes, copy.keyStart, copy.valueStart, key, start, end)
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
    let copy = this.readCopy(segment, offset8)
    if (copy === undefined) {
      this.#beforeKey(segment, offset8)
      copy = this.copies?.at(segment, offset8)
    }
    if (copy !== undefined) {
      return (
        copy.keyspace === keyspace && compareBytes(copy.bytes, copy.keyStart, copy.valueStart, key, start, end) === 0
      )
    }
    this.touched = this.#segments[segment]?.isVerified(offset8) === true
    const words = this.#wordsOf[segment]
    const lengths = words[(offset8 << 1) + 2]
    if ((lengths & 0xffff) !== end - start || words[(offset8 << 1) + 3] !== keyspace)
      return this.#mismatch(entrySegment, entryOffset8)
    const bytes = this.#bytesOf[segment]
    let at = (offset8 << 3) + bytesBeforeKey[(lengths >>> 16) & knownFlags]
    for (let i = start; i < end; i++, at++) if (bytes[at] !== key[i]) return this.#mismatch(entrySegment, entryOffset8)
    return true
  }

  /**
   * Returns a record that contains the key of an index entry, checked as `trust` says. If the entry stands for one key of
   * a range delete (aliases.ts), returns the record that was deleted.
   */
  keyAt(entrySegment: number, entryOffset8: number, into: LogRecord = this.#keyRecord): LogRecord {
    let segment = entrySegment & segmentMask
    let offset8 = entryOffset8
    if (segment === 0) {
      segment = this.#aliases.olderSegment(entryOffset8)
      offset8 = this.#aliases.olderOffset8(entryOffset8)
    }
    this.#beforeKey(segment, offset8)
    if (this.trust.mode !== 'unchecked') this.trust.check(entrySegment, entryOffset8, 'order')
    const copy = this.copies?.at(segment, offset8)
    if (copy !== undefined) return into.moveTo(copy.bytes, copy.words, copy.start)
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

  #mismatch(entrySegment: number, entryOffset8: number): false {
    if (this.trust.mode !== 'unchecked') this.trust.check(entrySegment, entryOffset8, 'lookups')
    this.mismatched = true
    return false
  }
}
