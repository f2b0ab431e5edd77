/**
 * Finds the version of a key that a read sees. A read is at a given revision, at `published` (all committed writes) or
 * at `latest` (uncommitted writes too). Every record that a result depends on is verified first.
 *
 * The indexes point to each key's newest record. Older ones are reached through the version history (versions.ts), in
 * which each entry, called a link, points from a record to the one that it replaced.
 */

import { type At, type Keyspace, Loads, latest, published } from '@orbitkv/engine'
import { checkRecord, type Log, LogRecord, throwMissingVersion } from '@orbitkv/log'
import type { Accesses } from '../memory/accesses.ts'
import type { PointIndex } from '../point/point-index.ts'
import type { LostKeys } from '../recovery/lost-keys.ts'
import type { Aliases } from './aliases.ts'
import type { IndexParts, KeyspaceIndex } from './index-parts.ts'
import type { LinkSamples } from './link-samples.ts'
import type { Records } from './records.ts'
import type { Superseded } from './superseded.ts'
import { deadBit, segmentMask, type Versions } from './versions.ts'

/** A read steps back through this many versions of a key, one at a time, before it tries a shortcut (`LinkSamples`). */
const linksBeforeSkip = 4

export class VersionReader {
  readonly #log: Log
  readonly #wordsOf: readonly Uint32Array[]
  readonly #records: Records
  readonly #point: PointIndex
  readonly #versions: Versions
  readonly #samples: LinkSamples
  readonly #aliases: Aliases
  readonly #superseded: Superseded
  readonly #accesses: Accesses
  readonly #record = new LogRecord()
  #lostKeys: LostKeys | undefined
  /**
   * Whether reads need `#finishRead`: for compressed records, for `checksums: 'always'`, or for keys lost to damage.
   */
  #hasSlowPath = false

  /**
   * Whether every record in the log is visible to readers. If not, the first invisible record is at
   * (`publishedSegment`, `publishedOffset8`).
   */
  allPublished = true
  publishedSegment = 0
  publishedOffset8 = 0
  /** Whether a record is verified on every read instead of the first. */
  checksReads = false

  /** The location that the last call of `newest` found. */
  newestSegment = 0
  newestOffset8 = 0
  #seenSegment = 0
  #seenOffset8 = 0
  /** Sink for the load in `#touchValue`, so that the compiler does not eliminate it. */
  touched = 0

  constructor(log: Log, parts: IndexParts, accesses: Accesses) {
    this.#log = log
    this.#wordsOf = log.wordsOf
    this.#records = parts.records
    this.#point = parts.point
    this.#versions = parts.versions
    this.#samples = parts.samples
    this.#aliases = parts.aliases
    this.#superseded = parts.superseded
    this.#accesses = accesses
  }

  checkEveryRead(): void {
    this.checksReads = this.#hasSlowPath = true
  }

  /** Makes reads of keys that were lost to damage fail instead of returning an older version. */
  refuse(lostKeys: LostKeys): void {
    this.#lostKeys = lostKeys
    this.#hasSlowPath = true
  }

  /** Returns the version of a key that a read at `at` sees, or undefined if the key does not exist there. */
  get(
    keyspace: Keyspace,
    key: Uint8Array,
    start: number,
    end: number,
    at: At,
    into: LogRecord = this.#record,
  ): LogRecord | undefined {
    const point = this.#point
    if (point.find(keyspace, key, start, end)) {
      this.#touchValue(point.segment, point.offset8)
      const record = this.resolve(point.segment, point.offset8, at, into)
      if (record !== undefined) return record
    } else if (this.#records.mismatched) this.#verifyMiss(keyspace, key, start, end)
    this.#lostKeys?.assertNotLost(keyspace, key.subarray(start, end), { at, foundRevision: 0 })
    return undefined
  }

  /** Repeats a failed lookup with verification: a damaged key must not read as absent. */
  #verifyMiss(keyspace: Keyspace, key: Uint8Array, start: number, end: number): void {
    const records = this.#records
    records.verifiesKeys = true
    try {
      this.#point.find(keyspace, key, start, end)
    } finally {
      records.verifiesKeys = records.mismatched = false
    }
  }

  /** Loads a word two cache lines into the record, so that the cache misses of header and value overlap. */
  #touchValue(segment: number, offset8: number): void {
    if (segment >= deadBit || this.#records.guard !== undefined || this.#log.copyOf[segment] !== undefined) return
    const words = this.#wordsOf[segment]
    const word = (offset8 << 1) + 32
    if (word < words.length) this.touched = words[word] | 0
  }

  /**
   * Finds the newest record of the key whose ordered index entry was just loaded, and stores its location in
   * `newestSegment` and `newestOffset8`. If the entry pointed to an older record, it is updated.
   */
  newest(space: KeyspaceIndex, leaf: number, slot: number): void {
    const { segment, offset8 } = space.index
    this.newestSegment = segment
    this.newestOffset8 = offset8
    if (!this.#superseded.has(segment, offset8)) return
    const point = this.#point
    const records = this.#records
    // The old record is needed only for its key, so damage to its value does not fail the read.
    const isOwnKey = records.isIntact(segment, offset8) || records.isInOrder(space.index, leaf, slot)
    const { bytes, keyStart, valueStart } = records.keyAt(segment, offset8)
    if (!isOwnKey || !point.find(space.id, bytes, keyStart, valueStart) || point.segment >= deadBit) {
      this.#verifyMiss(space.id, bytes, keyStart, valueStart)
      throwMissingVersion(this.#log.segment(segment), offset8)
    }
    this.newestSegment = point.segment
    this.newestOffset8 = point.offset8
    space.index.storeAt(leaf, slot, point.segment, point.offset8)
  }

  /** Returns the revision at which a key was deleted, or undefined if its newest record as of `at` is not a delete. */
  deletedAt(keyspace: Keyspace, key: Uint8Array, at: At): number | undefined {
    const point = this.#point
    if (!point.find(keyspace, key, 0, key.length) || !this.#walk(point.segment, point.offset8, at, this.#record))
      return undefined
    if ((this.#seenSegment & deadBit) === 0) return undefined
    const [segment, offset8] = [this.#seenSegment & segmentMask, this.#seenOffset8]
    const record =
      segment === 0
        ? this.#records.read(this.#aliases.segment(offset8), this.#aliases.offset8(offset8), this.#record)
        : this.#records.read(segment, offset8, this.#record)
    return record.revision
  }

  /** Finds the put or delete that a read at `at` sees, and stores its location in `#seenSegment` and `#seenOffset8`. */
  #walk(segment: number, offset8: number, at: At, scratch: LogRecord): boolean {
    for (let links = 0; at !== latest && !this.#sees(segment & segmentMask, offset8, at); links++) {
      if (links === linksBeforeSkip && this.#skipVersions(segment, offset8, at, scratch)) {
        segment = this.#versions.olderSegment
        offset8 = this.#versions.olderOffset8
        if (segment === 0 && offset8 === 0) return false
      } else if ((segment & segmentMask) === 0) {
        const alias = offset8
        segment = this.#aliases.olderSegment(alias)
        offset8 = this.#aliases.olderOffset8(alias)
      } else {
        if (!this.#versions.find(segment & segmentMask, offset8)) return false
        segment = this.#versions.olderSegment
        offset8 = this.#versions.olderOffset8
      }
    }
    this.#seenSegment = segment
    this.#seenOffset8 = offset8
    return true
  }

  /**
   * Walks back from a key's newest record to the version that a read at `at` sees, and returns `into` pointed at it.
   * Returns undefined if there is no such version or it is a delete.
   */
  resolve(entrySegment: number, entryOffset8: number, at: At, into: LogRecord): LogRecord | undefined {
    let segment = entrySegment
    let offset8 = entryOffset8
    if (at !== latest && (at !== published || !this.allPublished)) {
      if (!this.#walk(segment, offset8, at, into)) return undefined
      segment = this.#seenSegment
      offset8 = this.#seenOffset8
    }
    if (segment & deadBit) return undefined
    if (!this.#hasSlowPath && this.#records.readCopy(segment, offset8, into) !== undefined) return into
    this.#records.read(segment, offset8, into)
    // The disk may have damaged a record since it was verified and evicted.
    if (this.#records.guard !== undefined && Loads.isRepeat) this.#checkLoaded(segment, offset8, into)
    this.#accesses.read(segment)
    if (this.#hasSlowPath || this.#log.mayHaveBlocks) this.#finishRead(segment, offset8, at, into)
    return into
  }

  /**
   * Takes a shortcut through a long chain of versions, as in a skip list. `LinkSamples` indexes a fraction of each
   * key's updates. Among those, this finds the oldest one after `at` and loads the location of the record that it
   * replaced into `#versions`. Returns false if there is no such update.
   */
  #skipVersions(segment: number, offset8: number, at: At, record: LogRecord): boolean {
    const isAlias = (segment & segmentMask) === 0
    const { keyspace, bytes, keyStart, valueStart } = isAlias
      ? this.#records.read(this.#aliases.olderSegment(offset8), this.#aliases.olderOffset8(offset8), record)
      : this.#records.read(segment & segmentMask, offset8, record)
    const number = this.#samples.firstFrom(this.firstUnseenLink(at), keyspace, bytes.subarray(keyStart, valueStart))
    if (number !== -1) this.#versions.loadOlder(number)
    return number !== -1
  }

  #checkLoaded(number: number, offset8: number, record: LogRecord): void {
    const segment = this.#log.segment(number)
    if (segment.mapping !== undefined) checkRecord(this.#log, segment, offset8 << 3, record)
  }

  #finishRead(number: number, offset8: number, at: At, record: LogRecord): void {
    const segment = this.#log.segment(number)
    if (record.isPacked) this.#log.blocks.unpack(record, segment, this.#records.guard)
    if (this.checksReads) checkRecord(this.#log, segment, offset8 << 3, record)
    if (this.#lostKeys === undefined) return
    const key = record.bytes.subarray(record.keyStart, record.valueStart)
    this.#lostKeys.assertNotLost(record.keyspace, key, { at, foundRevision: record.revision })
  }

  isPublished(segment: number, offset8: number): boolean {
    return (
      this.allPublished ||
      segment < this.publishedSegment ||
      (segment === this.publishedSegment && offset8 < this.publishedOffset8) ||
      // A sorted segment may have a higher number, but it holds only records that readers can already see.
      this.#log.segment(segment).kind === 'sorted'
    )
  }

  /**
   * Returns the number of the first entry in the version history that is too new for a read at `at`, or
   * `versions.nextNumber` if the read sees them all.
   */
  firstUnseenLink(at: At): number {
    const versions = this.#versions
    if (at >= 0) return versions.firstAfterRevision(at)
    if (at === latest || this.allPublished) return versions.nextNumber
    return versions.firstFrom(this.publishedSegment, this.publishedOffset8)
  }

  #sees(entrySegment: number, entryOffset8: number, at: At): boolean {
    const segment = entrySegment === 0 ? this.#aliases.segment(entryOffset8) : entrySegment
    const offset8 = entrySegment === 0 ? this.#aliases.offset8(entryOffset8) : entryOffset8
    if (at === published) return this.isPublished(segment, offset8)
    this.#records.verify(segment, offset8)
    const word = (offset8 << 1) + 4
    const words = this.#wordsOf[segment]
    return words[word] + words[word + 1] * 2 ** 32 <= at
  }
}
