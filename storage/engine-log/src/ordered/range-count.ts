/**
 * Counts the keys in a range, and skips a range's offset, by rank in the ordered index. Both take O(log n) at the
 * latest revision.
 *
 * At an older revision, the count is the latest count plus the keys deleted since, minus the keys created since.
 * Creating a key leaves no entry in the version history (versions/versions.ts), so those changes are read from the log,
 * unless scanning the range is cheaper.
 */

import { type At, published, type Range } from '@orbitkv/engine'
import { type BatchHead, batchHeaderBytes, LogRecord, type Segment } from '@orbitkv/log'
import type { KeyspaceIndex } from '../versions/index-parts.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { endsLiveKey, newLink, replacesLiveKey } from '../versions/versions.ts'
import { contains } from './bounds.ts'
import { RangeCursor } from './range-cursor.ts'

/** Returns the batches that a read at `at` does not see, in log order, or undefined if it sees them all. */
export type UnseenBatches = (at: At) => Iterable<{ segment: Segment; head: BatchHead }> | undefined

/** Stepping over this many records is cheaper than computing ranks. */
const steppedMax = 16

export class RangeCount {
  readonly #index: VersionIndex
  readonly #unseen: UnseenBatches
  readonly #link = newLink()
  readonly #record = new LogRecord()

  constructor(index: VersionIndex, unseen: UnseenBatches) {
    this.#index = index
    this.#unseen = unseen
  }

  /** The number of records that a scan of the range would return. */
  count(space: KeyspaceIndex, range: Range): number {
    const { at = published, offset = 0, limit = Number.POSITIVE_INFINITY } = range
    const live = Math.max(0, this.#endRank(space, range) - this.#startRank(space, range))
    const growth = this.#growthSince(space, range, at, Math.min(live, offset + limit))
    if (growth !== undefined) return Math.min(Math.max(0, live - growth - offset), limit)
    let count = 0
    for (const cursor = new RangeCursor(this.#index, space, range); cursor.nextOrLoad().done !== true; ) count++
    return count
  }

  /**
   * Skips most of a large `offset` without scanning, by moving the range's starting bound. The range that it returns
   * yields the same records, and its offset is at most the number of changes since the revision being read.
   */
  skipOffset(space: KeyspaceIndex, range: Range): Range {
    const { at = published, offset = 0, reverse = false } = range
    const { reader, records, parts } = this.#index
    // Each change after the revision being read may have deleted a key that counts towards the offset.
    const certain = offset - (parts.versions.nextNumber - reader.firstUnseenLink(at))
    if (certain <= steppedMax) return range
    const start = this.#startRank(space, range)
    const end = this.#endRank(space, range)
    const jump = Math.min(certain, end - start)
    if (jump <= 0) return range
    space.index.select(reverse ? end - jump : start + jump - 1)
    const { bytes, keyStart, valueStart } = records.read(space.index.segment, space.index.offset8)
    const last = bytes.slice(keyStart, valueStart)
    const { gt: _gt, ...withoutGt } = range
    const { lt: _lt, ...withoutLt } = range
    const growth = this.#growthSince(
      space,
      reverse ? { ...withoutGt, gte: last } : { ...withoutLt, lte: last },
      at,
      jump,
    )
    if (growth === undefined) return range
    const left = offset - (jump - growth)
    return reverse ? { ...range, lt: last, offset: left } : { ...range, gt: last, offset: left }
  }

  #startRank(space: KeyspaceIndex, { gt, gte }: Range): number {
    const low = gt ?? gte
    return low === undefined ? 0 : this.#rank(space, low, gt !== undefined)
  }

  #endRank(space: KeyspaceIndex, { lt, lte }: Range): number {
    const high = lt ?? lte
    return high === undefined ? space.index.size : this.#rank(space, high, lt === undefined)
  }

  #rank({ index }: KeyspaceIndex, key: Uint8Array, isPast: boolean): number {
    const found = this.#index.records.seek(index, key)
    return index.placeRank + (found && isPast ? 1 : 0)
  }

  /**
   * Returns the number of keys created minus the number deleted in a range since `at`. Returns undefined if that would
   * take reading more than `stepsMax` records, or if `stepsMax` is so small that a scan is cheaper.
   */
  #growthSince(space: KeyspaceIndex, range: Range, at: At, stepsMax: number): number | undefined {
    const batches = this.#unseen(at)
    if (batches === undefined) return 0
    const { reader, records, parts } = this.#index
    const { versions } = parts
    const link = this.#link
    const record = this.#record
    let number = reader.firstUnseenLink(at)
    if (stepsMax <= steppedMax || versions.nextNumber - number > stepsMax) return undefined
    let steps = 0
    let growth = 0
    for (const { segment, head } of batches) {
      steps += head.recordCount
      if (steps > stepsMax) return undefined
      const end = head.offset + head.batchBytes
      for (let offset = head.offset + batchHeaderBytes; offset < end; offset += record.recordBytes) {
        records.read(segment.number, offset >>> 3, record)
        let creates = record.isPut && record.keyspace === space.id
        // The history of overwrites and deletes is in log order too, so the entries for this record come next.
        for (; number < versions.nextNumber; number++) {
          versions.load(number, link)
          if (link.segment !== segment.number || link.offset8 !== offset >>> 3) break
          if (replacesLiveKey(link)) creates = false
          if (link.keyspace === space.id && endsLiveKey(link) && isWithin(records.readDeleted(link), range)) growth--
        }
        if (creates && isWithin(record, range)) growth++
      }
    }
    return growth
  }
}

function isWithin({ bytes, keyStart, valueStart }: LogRecord, range: Range): boolean {
  return contains(range, bytes, keyStart, valueStart)
}
