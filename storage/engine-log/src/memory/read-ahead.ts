/**
 * Read-ahead for range scans. Mappings are advised as random access to suit point lookups, so a scan over key-ordered
 * records, as compaction leaves them, would fault in one page at a time (60 MiB/s instead of 390).
 *
 * A scan reports its upcoming locations in groups. If they ascend within one segment, the following bytes are requested
 * ahead of the scan. The request is skipped if their first pages are resident, because it costs as much as reading a
 * hundred records. Only the most recent scan is tracked.
 */

import { KiB } from '@orbitkv/base'
import type { Log } from '@orbitkv/log'
import { type Mapping, mapAlignmentBytes } from '@orbitkv/runtime'
import { segmentMask } from '../versions/versions.ts'

const windowBytes = 512 * KiB
/** Maximum distance, within a group of locations and between consecutive groups, that still counts as sequential. */
const strideBytesMax = 256 * KiB
/** Consecutive sequential groups required before read-ahead starts. */
const runMin = 3

export class ReadAhead {
  readonly #log: Pick<Log, 'segments'>
  #segment = 0
  #lastBytes = 0
  #run = 0
  /** End of the range already requested in the segment. */
  #requestedEnd = 0

  constructor(log: Pick<Log, 'segments'>) {
    this.#log = log
  }

  /**
   * Notes the records that a scan will read next, as (segment, offset8) pairs, and reads ahead if the scan is
   * sequential. Returns whether these records closely follow those of the previous call.
   */
  observe(locations: Uint32Array, count: number): boolean {
    if (count === 0) return false
    const segment = locations[2 * count - 2] & segmentMask
    const firstBytes = locations[1] * 8
    const lastBytes = locations[2 * count - 1] * 8
    const isRun =
      segment === this.#segment &&
      (locations[0] & segmentMask) === segment &&
      isAhead(this.#lastBytes, firstBytes) &&
      isAhead(firstBytes, lastBytes)
    this.#lastBytes = lastBytes
    if (!isRun) {
      this.#segment = segment
      this.#run = 0
      this.#requestedEnd = 0
    } else if (++this.#run >= runMin && lastBytes + windowBytes > this.#requestedEnd) this.#request()
    return isRun
  }

  #request(): void {
    const mapping = this.#log.segments[this.#segment]?.mapping
    if (mapping === undefined) return
    const start = Math.max(this.#requestedEnd, this.#lastBytes)
    const length = Math.min(2 * windowBytes, mapping.bytes.length - start)
    if (length > 0 && !isResident(mapping, start)) mapping.advise('will-need', start, length)
    // Nothing is left to request past the end of the segment.
    this.#requestedEnd = length > 0 ? start + length : Number.POSITIVE_INFINITY
  }
}

/** Whether the first pages after an offset are resident, in which case the rest probably are too. */
export function isResident(mapping: Mapping, offset: number): boolean {
  const start = Math.ceil(offset / mapAlignmentBytes) * mapAlignmentBytes
  const length = Math.min(mapAlignmentBytes, mapping.bytes.length - start)
  return length > 0 && mapping.residentBytes(start, length) >= length
}

function isAhead(fromBytes: number, toBytes: number): boolean {
  return toBytes >= fromBytes && toBytes - fromBytes <= strideBytesMax
}
