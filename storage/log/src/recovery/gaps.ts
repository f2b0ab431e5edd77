/**
 * A gap is a range of stored records that recovery could not read. A read must fail if its result may have been in a
 * gap.
 */

import type { Fault } from '@orbitkv/engine'
import type { LogAddress } from '../log.ts'
import type { LogBase } from '../segment-manifest.ts'
import type { BatchHead } from '../segments/scan.ts'

export interface Gap {
  /** The file and offset at which the gap starts. */
  readonly fault: Fault
  /** The gap's end offset in that file. Infinite if the gap continues past the file. */
  readonly end: number
  /** The range of revisions that the unreadable records may have. */
  readonly revisionMin: number
  readonly revisionMax: number
  /** The positions of the unreadable batches. Known only if a valid batch follows the gap in the log. */
  readonly positions?: { readonly first: number; readonly last: number }
}

/** A gap of unknown extent, which may affect any key at any revision. */
export function unboundedGap(fault: Fault): Gap {
  return { fault, end: Number.POSITIVE_INFINITY, revisionMin: 0, revisionMax: Number.POSITIVE_INFINITY }
}

/** Collects the faults of a log as it is read in order, and the gaps between its valid batches. */
export class LogFaults {
  readonly #faults: Fault[] = []
  readonly #gaps: Gap[] = []
  #position: number
  #revision: number
  /** The first fault since the last valid batch. */
  #open: { readonly fault: Fault; readonly segment: number } | undefined

  constructor({ position, revision }: Pick<LogBase, 'position' | 'revision'>) {
    this.#position = position
    this.#revision = revision
  }

  add(segment: number, fault: Fault): void {
    this.#faults.push(fault)
    this.#open ??= { fault, segment }
  }

  noteBatch(segment: number, { position, revision, offset }: BatchHead): void {
    if (this.#open !== undefined && position > this.#position + 1) {
      const positions = { first: this.#position + 1, last: position - 1 }
      this.#gaps.push({ ...this.#gapUpTo({ segment, bytes: offset }), revisionMax: revision, positions })
    }
    this.#open = undefined
    this.#position = position
    this.#revision = revision
  }

  /**
   * Returns the faults and gaps found. A gap that no valid batch follows ends at the durable watermark, because nothing
   * beyond that was acknowledged.
   */
  finish(durable: LogAddress): { faults: Fault[]; gaps: Gap[] } {
    if (this.#open !== undefined) this.#gaps.push(this.#gapUpTo(durable))
    return { faults: this.#faults, gaps: this.#gaps }
  }

  #gapUpTo({ segment, bytes }: LogAddress): Gap {
    const { fault, segment: first } = this.#open!
    return { ...unboundedGap(fault), revisionMin: this.#revision, ...(segment === first && { end: bytes }) }
  }
}
