/**
 * Compares the indexes with each record that `verify` reads. It goes by locations and hashes where it can, so that a store
 * that is larger than its memory is still read in order.
 */

import { crc32c } from '@orbitkv/bytes'
import { type Fault, unlessCorrupt } from '@orbitkv/engine'
import type { Log, LogRecord, Segment } from '@orbitkv/log'
import type { IndexParts } from './index-parts.ts'
import { deadBit } from './versions.ts'

/** Of the keys that are now in the range of a range delete, this many are checked. */
const keysPerRangeMax = 256
/** These take about 170 MB, and suffice for 130 million keys. Beyond them, the keys themselves are read. */
const fingerprintsMax = 2 ** 22

export class IndexAudit {
  /** The first disagreement. It means nothing if the log itself is damaged. */
  fault: Fault | undefined
  readonly #log: Log
  readonly #parts: IndexParts
  readonly #checkpoint: string
  readonly #cutsBefore: number
  /**
   * For each segment that has been reached, by offset: a second hash of each key that shares its first with another. Among
   * 100 million keys, comparing such keys themselves would take a million random reads.
   */
  readonly #fingerprints: (Map<number, number> | undefined)[] = []
  #fingerprintCount = 0

  constructor(log: Log, parts: IndexParts, checkpoint: string) {
    this.#log = log
    this.#parts = parts
    this.#checkpoint = checkpoint
    this.#cutsBefore = log.cuts
  }

  readonly visit = (record: LogRecord, segment: Segment, offset: number): void => {
    if (this.#parts.records.trust.fault !== undefined) return
    // A truncation may have removed the record since it was read.
    if (this.fault !== undefined || this.#log.cuts !== this.#cutsBefore) return
    this.#fingerprints[segment.number] ??= new Map()
    const agrees = (): boolean => this.#agrees(record, segment, offset >>> 3)
    if (unlessCorrupt(() => this.#parts.records.trust.run('refuse', agrees)) !== false) return
    const place = `byte ${offset} of ${segment.file.path}`
    const problem = `the index disagrees with the record at ${place}; close the store and delete this file to rebuild it`
    this.fault = { file: this.#checkpoint, offset: 0, problem }
  }

  #agrees(record: LogRecord, segment: Segment, offset8: number): boolean {
    const { index, point, superseded } = this.#parts
    const { keyspace, bytes, keyStart, valueStart } = record
    if (record.kind === 'delete-range') return this.#hasNoOlderKey(record, segment, offset8)
    if (record.isPut && point.findAt(keyspace, bytes, keyStart, valueStart, segment.number, offset8)) {
      const ordered = index.space(keyspace).index
      const isOrdered =
        ordered.findAt(bytes, keyStart, valueStart, segment.number, offset8) ||
        ordered.findSole(bytes, keyStart, valueStart) ||
        ordered.find(bytes, keyStart, valueStart)
      if (!isOrdered) return false
      if (!point.isSparse) return !this.#hasSecondEntry(record, segment.number, offset8)
    } else if (record.isPut && !superseded.has(segment.number, offset8)) return false
    // Only their revisions order two sorted records, and reading those for every replaced put would be random reads.
    else if (record.isPut && segment.kind === 'sorted') return true
    return !this.#hasOlderEntry(record, segment, offset8)
  }

  /** Whether the point index has another put of this indexed record's key. Each pair is compared at its later record. */
  #hasSecondEntry(record: LogRecord, segment: number, offset8: number): boolean {
    const { keyspace, bytes, keyStart, valueStart } = record
    return this.#parts.point.someWithHash(record, (number, at) => {
      if (number >= deadBit || (number === segment && at === offset8)) return false
      if (this.#fingerprintCount++ < fingerprintsMax) this.#fingerprints[segment]?.set(offset8, fingerprintOf(record))
      const isPassed = number === segment ? at < offset8 : this.#fingerprints[number] !== undefined
      return (
        isPassed &&
        this.#mayHaveKeyOf(number, at, record) &&
        this.#parts.records.equalsAt(number, at, keyspace, bytes, keyStart, valueStart)
      )
    })
  }

  #mayHaveKeyOf(segment: number, offset8: number, record: LogRecord): boolean {
    const fingerprint = this.#fingerprints[segment]?.get(offset8)
    return fingerprint === undefined || fingerprint === fingerprintOf(record)
  }

  /** Whether the point index takes an older put for the newest record of this record's key. */
  #hasOlderEntry(record: LogRecord, segment: Segment, offset8: number): boolean {
    const { point, records } = this.#parts
    const { keyspace, bytes, keyStart, valueStart } = record
    const isOlder = (number: number, at: number): boolean =>
      this.#precedes(number, at, record, segment, offset8) &&
      this.#mayHaveKeyOf(number, at, record) &&
      records.equalsAt(number, at, keyspace, bytes, keyStart, valueStart)
    if (!point.isSparse) return point.someWithHash(record, isOlder)
    return point.find(keyspace, bytes, keyStart, valueStart) && isOlder(point.segment, point.offset8)
  }

  #hasNoOlderKey(range: LogRecord, segment: Segment, offset8: number): boolean {
    const { index, superseded } = this.#parts
    const { keyspace, bytes, keyStart, valueStart, valueBytes } = range
    const ordered = index.space(keyspace).index
    const from = ordered.rank(bytes, keyStart, valueStart)
    const to = valueBytes === 0 ? ordered.size : ordered.rank(bytes, valueStart, valueStart + valueBytes)
    if (from < to) ordered.select(from)
    for (let left = Math.min(to - from, keysPerRangeMax); left > 0; left--, ordered.toNext()) {
      if (superseded.has(ordered.segment, ordered.offset8)) continue
      if (this.#precedes(ordered.segment, ordered.offset8, range, segment, offset8)) return false
    }
    return true
  }

  /** Whether the entry (`number`, `at`) is a put that was written before the record at `offset8` of `segment`. */
  #precedes(number: number, at: number, record: LogRecord, segment: Segment, offset8: number): boolean {
    if (number >= deadBit || (number === segment.number && at === offset8)) return false
    const isSorted = this.#log.segment(number).kind === 'sorted'
    if (segment.kind === 'sorted') return isSorted && this.#parts.records.read(number, at).revision < record.revision
    return isSorted || number < segment.number || (number === segment.number && at < offset8)
  }
}

function fingerprintOf({ keyspace, bytes, keyStart, valueStart }: LogRecord): number {
  return crc32c(keyspace, bytes, keyStart, valueStart) | 0
}
