/**
 * Indexes the records of sorted segments when a store is opened: first all puts, in any segment order, then all
 * deletes. Precedence follows revision and segment number, never file order (sorted-segment.ts in @orbitkv/log), so a
 * retained delete overrides an older put wherever the two are stored.
 */

import { keyAfter } from '@orbitkv/bytes'
import { LogRecord } from '@orbitkv/log'
import type { PointIndex } from '../point/point-index.ts'
import type { KeyspaceIndex, VersionIndex } from '../versions/version-index.ts'
import { segmentMask } from '../versions/versions.ts'

interface SortedReplayParts {
  readonly index: VersionIndex
  readonly point: PointIndex
  readonly supersede: (segment: number, offset8: number) => void
}

export class SortedReplay {
  readonly #index: VersionIndex
  readonly #point: PointIndex
  readonly #supersede: (segment: number, offset8: number) => void
  readonly #record = new LogRecord()

  constructor({ index, point, supersede }: SortedReplayParts) {
    this.#index = index
    this.#point = point
    this.#supersede = supersede
  }

  /** Prepares the indexes for a segment's records. */
  begin(segment: number, bytes: number): void {
    this.#point.admit(segment, bytes)
  }

  /** Takes each record in file order. A delete is applied later, by `delete`. */
  add(record: LogRecord, segment: number): void {
    if (record.kind !== 'delete-range') this.#index.records.copies?.add(record, segment)
    if (record.isPut) this.#put(record, segment)
  }

  #put(record: LogRecord, segment: number): void {
    const point = this.#point
    const space = this.#index.space(record.keyspace)
    const { bytes, keyStart, start } = record
    const keyEnd = keyStart + record.keyBytes
    const offset8 = start >>> 3
    if (!point.find(space.id, bytes, keyStart, keyEnd)) {
      const { newKeys } = this.#index
      if (newKeys === undefined) {
        space.index.find(bytes, keyStart, keyEnd)
        space.index.insert(bytes, keyStart, keyEnd, segment, offset8)
      }
      point.insert(segment, offset8)
      newKeys?.add(space.id, record.words, keyStart, keyEnd, segment, offset8)
    } else if (this.#isFoundBefore(record.revision, segment + 1)) {
      this.#supersede(point.segment, point.offset8)
      point.replace(segment, offset8)
    } else {
      this.#supersede(segment, offset8)
    }
  }

  /** Call it after the last `add`. */
  endPuts(): void {
    this.#index.newKeys?.flush()
  }

  /** Applies the delete or range delete at a location. */
  delete(segment: number, offset8: number): void {
    const record = this.#index.records.keyAt(segment, offset8, this.#record)
    const space = this.#index.space(record.keyspace)
    const first = record.bytes.slice(record.keyStart, record.keyStart + record.keyBytes)
    if (record.kind === 'delete') {
      if (space.index.find(first, 0, first.length)) this.#deleteOlder(space, first, record.revision, segment)
      return
    }
    const end = record.bytes.slice(record.valueStart, record.valueStart + record.valueBytes)
    for (let from: Uint8Array = first; ; ) {
      const key = this.#keyFrom(space, from, end)
      if (key === undefined) return
      // Pass segment 0, so that a put with the same revision is not removed. Such a put is in the same batch as the
      // range delete, and puts that follow the delete there must be kept.
      this.#deleteOlder(space, key, record.revision, 0)
      from = keyAfter(key)
    }
  }

  /** The first key of the index at or above `from` and below `end` (empty: no end). */
  #keyFrom({ index }: KeyspaceIndex, from: Uint8Array, end: Uint8Array): Uint8Array | undefined {
    index.find(from, 0, from.length)
    if (!index.toEntry(index.placeLeaf, index.placeSlot)) return undefined
    const { segment, offset8 } = index
    if (end.length > 0 && this.#index.records.compareKeyAt(segment, offset8, end, 0, end.length) >= 0) return undefined
    return this.#index.records.keyCopy(segment, offset8)
  }

  /**
   * Removes the key if its newest record precedes the delete: a lower revision, or the same one in an earlier segment.
   */
  #deleteOlder(space: KeyspaceIndex, key: Uint8Array, revision: number, segment: number): void {
    const point = this.#point
    point.find(space.id, key, 0, key.length)
    if (!this.#isFoundBefore(revision, segment)) return
    this.#supersede(point.segment, point.offset8)
    space.index.find(key, 0, key.length)
    space.index.remove()
    point.remove()
  }

  /** Whether the record just found has a lower revision, or the same revision in a segment numbered below `segment`. */
  #isFoundBefore(revision: number, segment: number): boolean {
    const { segment: foundSegment, offset8 } = this.#point
    const found = this.#index.records.keyAt(foundSegment, offset8).revision
    return found < revision || (found === revision && (foundSegment & segmentMask) < segment)
  }
}
