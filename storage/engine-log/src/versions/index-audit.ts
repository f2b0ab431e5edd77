/**
 * Compares the indexes with each record that `verify` reads. It goes by locations and hashes where it can, so that a store
 * that is larger than its memory is still read in order.
 */

import { type Fault, unlessCorrupt } from '@orbitkv/engine'
import type { Log, LogRecord, Segment } from '@orbitkv/log'
import type { IndexParts } from './index-parts.ts'
import { deadBit } from './versions.ts'

/** Of the keys that are now in the range of a range delete, this many are checked. */
const keysPerRangeMax = 256

export class IndexAudit {
  /** The first disagreement. It means nothing if the log itself is damaged. */
  fault: Fault | undefined
  readonly #log: Log
  readonly #parts: IndexParts
  readonly #checkpoint: string
  readonly #cutsBefore: number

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
    } else if (record.isPut && !superseded.has(segment.number, offset8)) return false
    // Only their revisions order two sorted records, and reading those for every replaced put would be random reads.
    else if (record.isPut && segment.kind === 'sorted') return true
    return !this.#hasOlderEntry(record, segment, offset8)
  }

  /** Whether the point index takes an older put for the newest record of this record's key. */
  #hasOlderEntry(record: LogRecord, segment: Segment, offset8: number): boolean {
    const { point, records } = this.#parts
    const { keyspace, bytes, keyStart, valueStart } = record
    const isOlder = (number: number, at: number): boolean =>
      this.#precedes(number, at, record, segment, offset8) &&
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
