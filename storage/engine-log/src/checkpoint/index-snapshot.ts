/**
 * A point-in-time view of the indexes, which a checkpoint reads incrementally while writes continue.
 *
 * The snapshot is taken at the end of a batch. If a key is written later, the version history (versions/versions.ts)
 * leads back from the new record to the one that was newest in the snapshot. A key with no such record did not exist.
 *
 * Invariants, until the checkpoint has read everything: no history is dropped (`retain` waits), so deleted keys stay in
 * the point index and every version chain is complete; no record is relocated (compaction waits); and no record is
 * rolled back (the checkpoint stops if the log is truncated).
 */

import type { Log } from '@orbitkv/log'
import { windowsMax } from '../point/point-windows.ts'
import type { IndexParts } from '../versions/index-parts.ts'
import { deadBit, segmentMask } from '../versions/versions.ts'

interface Location {
  segment: number
  offset8: number
}

export class IndexSnapshot {
  readonly tailSegment: number
  readonly tailBytes: number
  /** Indexed by segment number: 1 if all of the segment is in the snapshot, so that `locate` would change no location in it. */
  readonly isSegmentSettled: Uint8Array
  /** The same for each window of the point index. */
  readonly isWindowSettled: Uint8Array = new Uint8Array(windowsMax)
  readonly #tailOffset8: number
  readonly #parts: IndexParts
  readonly #found: Location = { segment: 0, offset8: 0 }

  /** Takes the snapshot. The newest batch must be closed to further changes. */
  constructor(log: Log, parts: IndexParts) {
    const { number, end } = log.active
    this.tailSegment = number
    this.tailBytes = end
    this.#tailOffset8 = end >>> 3
    this.isSegmentSettled = new Uint8Array(log.segments.length)
    for (const segment of log.inOrder()) if (segment.number !== number) this.isSegmentSettled[segment.number] = 1
    let window = 0
    parts.point.windows.forEach((segment) => {
      this.isWindowSettled[window++] = this.isSegmentSettled[segment]
    })
    this.#parts = parts
  }

  /**
   * Given the location of a key's record, returns the location of the record that was the key's newest when the
   * snapshot was taken. Returns undefined if the key had no record then.
   */
  readonly locate = (segmentWord: number, offset8: number): Readonly<Location> | undefined => {
    const { versions, aliases } = this.#parts
    const found = this.#found
    found.segment = segmentWord
    found.offset8 = offset8
    for (;;) {
      const segment = found.segment & segmentMask
      const at = found.offset8
      if (segment === 0) {
        if (!this.isAfter(aliases.segment(at), aliases.offset8(at))) break
        found.segment = aliases.olderSegment(at)
        found.offset8 = aliases.olderOffset8(at)
      } else {
        if (!this.isAfter(segment, at)) break
        if (!versions.find(segment, at)) return undefined
        found.segment = versions.olderSegment
        found.offset8 = versions.olderOffset8
      }
    }
    return found
  }

  /** Like `locate`, but also returns undefined if the key's newest record in the snapshot is a delete. */
  readonly locateLive = (segmentWord: number, offset8: number): Readonly<Location> | undefined => {
    const found = this.locate(segmentWord, offset8)
    return found !== undefined && found.segment < deadBit ? found : undefined
  }

  isAfter(segment: number, offset8: number): boolean {
    return segment === this.tailSegment ? offset8 >= this.#tailOffset8 : this.isSegmentSettled[segment] !== 1
  }
}
