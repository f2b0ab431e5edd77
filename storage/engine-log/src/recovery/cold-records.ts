/**
 * Prefetches records during replay after a checkpoint. The records that the log overwrites are mostly not resident, and
 * touching them one by one would take a page fault each, so their pages are requested together. Affects only the page
 * cache.
 */

import type { Log } from '@orbitkv/log'
import { isResident, ReadAhead } from '../memory/read-ahead.ts'
import { segmentMask } from '../versions/versions.ts'

const pageBytes = 4096

export class ColdRecords {
  readonly #log: Pick<Log, 'segments'>
  readonly #readAhead: ReadAhead
  /** Locations of the existing records. A new key has none. */
  #found = new Uint32Array(0)

  constructor(log: Pick<Log, 'segments'>) {
    this.#log = log
    this.#readAhead = new ReadAhead(log)
  }

  /** Requests the pages of the records at `locations`, (segment, offset8) pairs, if they appear not to be resident. */
  request(locations: Uint32Array, count: number): void {
    if (this.#found.length < 2 * count) this.#found = new Uint32Array(2 * count)
    const found = this.#found
    let length = 0
    for (let i = 0; i < 2 * count; i += 2) {
      if ((locations[i] & segmentMask) === 0) continue
      found[length++] = locations[i]
      found[length++] = locations[i + 1]
    }
    if (this.#readAhead.observe(found, length >>> 1)) return
    let lastPage = -1
    for (let i = 0; i < length; i += 2) {
      const mapping = this.#log.segments[found[i] & segmentMask]?.mapping
      const start = found[i + 1] * 8
      const page = Math.floor(start / pageBytes)
      if (mapping === undefined || page === lastPage) continue
      // If the first page is resident, assume that all are.
      if (lastPage === -1 && isResident(mapping, start)) return
      lastPage = page
      mapping.advise('will-need', start, Math.min(pageBytes, mapping.bytes.length - start))
    }
  }
}
