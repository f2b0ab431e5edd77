/**
 * A sparse index of the log's batches, with one entry per 64 KiB. A position or revision is found by a binary search
 * followed by a short scan of batch headers.
 */

import type { BatchHead } from './scan.ts'

// Bytes of log between entries, which bounds the scan after a search.
const intervalBytes = 64 * 1024

export interface BatchLocation {
  readonly position: number
  readonly revision: number
  readonly segment: number
  readonly offset: number
}

export class BatchDirectory {
  readonly #entries: BatchLocation[] = []

  /** Registers an appended or recovered batch. Batches must be added in order. */
  add(segment: number, batch: BatchHead): void {
    const last = this.#entries.at(-1)
    if (last !== undefined && last.segment === segment && batch.offset - last.offset < intervalBytes) return
    this.#entries.push({ position: batch.position, revision: batch.revision, segment, offset: batch.offset })
  }

  get count(): number {
    return this.#entries.length
  }

  /** The entry at a zero-based index. */
  at(index: number): BatchLocation {
    return this.#entries[index]
  }

  /** Appends an entry loaded from a checkpoint. */
  restore(entry: BatchLocation): void {
    this.#entries.push(entry)
  }

  /** Forgets the batches after a position. */
  truncateAfter(position: number): void {
    while (this.#entries.length > 0 && (this.#entries.at(-1) as BatchLocation).position > position) this.#entries.pop()
  }

  /** Forgets batches in segments numbered below `segment`. */
  forgetBefore(segment: number): void {
    const kept = this.#entries.findIndex((entry) => entry.segment >= segment)
    this.#entries.splice(0, kept === -1 ? this.#entries.length : kept)
  }

  /** The last entry at or before a position or revision, or undefined if there is none. */
  before(by: 'position' | 'revision', value: number): BatchLocation | undefined {
    let from = 0
    let to = this.#entries.length
    while (from < to) {
      const middle = (from + to) >>> 1
      if (this.#entries[middle][by] <= value) from = middle + 1
      else to = middle
    }
    return this.#entries[from - 1]
  }

  first(): BatchLocation | undefined {
    return this.#entries[0]
  }

  get bytes(): number {
    return this.#entries.length * 72
  }
}
