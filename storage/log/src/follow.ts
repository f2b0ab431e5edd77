/**
 * Iterates over the published (committed and visible) batches after a position, in order. After reaching the end, it
 * can be called again and continues with newly published batches. Implements `Engine.changes`, on which every change
 * feed is built.
 *
 * The iterator holds an offset rather than a view of the bytes, because between two calls a segment may be sealed,
 * compacted, or truncated after the published position.
 */

import { type CommittedBatch, engineErrors } from '@orbitkv/engine'
import type { Log } from './log.ts'
import type { BatchDirectory } from './segments/batch-directory.ts'
import { batchHeaderBytes, segmentHeaderBytes } from './segments/format.ts'
import { LogRecord } from './segments/record.ts'
import { type BatchHead, findBatch, newBatchHead } from './segments/scan.ts'
import type { Segment } from './segments/segment.ts'
import { loadKnownHead } from './segments/walk.ts'

export interface FollowOptions {
  readonly log: Log
  readonly directory: BatchDirectory
  /** Whether recovery skipped damaged bytes. If so, each batch must be validated. */
  readonly isDamaged: boolean
  readonly publishedPosition: () => number
}

export class LogFollower implements IterableIterator<CommittedBatch> {
  readonly #options: FollowOptions
  /** Position of the last batch returned. */
  #position: number
  /** Where reading resumes. Segment 0 means that it has not been located yet. */
  #segment = 0
  #offset = 0
  readonly #head = newBatchHead()
  /** The records of the last batch returned, reused for the next one. */
  readonly #records: LogRecord[] = []

  constructor(position: number, options: FollowOptions) {
    this.#options = options
    this.#position = position
    this.#assertRetained()
  }

  [Symbol.iterator](): this {
    return this
  }

  next(): IteratorResult<CommittedBatch, undefined> {
    const { log } = this.#options
    log.assertReadable()
    const published = this.#options.publishedPosition()
    while (this.#position < published) {
      let segment = log.segments[this.#segment]
      if (segment?.kind !== 'log') {
        if (!this.#locate()) break
        segment = log.segment(this.#segment)
      }
      if (!this.#readHead(segment)) {
        if (segment === log.newestLog) break
        this.#segment = log.logAfter(segment.number).number
        this.#offset = segmentHeaderBytes
        continue
      }
      const head = this.#head
      if (head.position > published) break
      if (head.position > this.#position + 1) {
        const problem = `positions ${this.#position + 1} to ${head.position - 1} are missing`
        throw engineErrors.corrupt({ file: segment.file.path, offset: this.#offset, problem })
      }
      this.#offset = head.offset + head.batchBytes
      if (head.position <= this.#position) continue
      this.#position = head.position
      return { done: false, value: new FollowedBatch(head, segment, this.#records) }
    }
    return { done: true, value: undefined }
  }

  #readHead(segment: Segment): boolean {
    const { bytes, words, seed, end } = segment
    if (this.#offset >= end) return false
    if (this.#options.isDamaged) return findBatch(bytes, words, seed, this.#offset, end, this.#head)
    loadKnownHead(segment, this.#offset, this.#head)
    return true
  }

  /** Locates the next batch, initially and whenever compaction has removed the current segment. */
  #locate(): boolean {
    this.#assertRetained()
    const { directory } = this.#options
    const from = directory.before('position', this.#position + 1) ?? directory.first()
    if (from === undefined) return false
    this.#segment = from.segment
    this.#offset = from.offset
    return true
  }

  #assertRetained(): void {
    const { base } = this.#options.log.contents
    if (this.#position < base.position) {
      throw engineErrors.compacted({ what: 'position', asked: this.#position, oldest: base.position })
    }
  }
}

class FollowedBatch implements CommittedBatch {
  readonly position: number
  readonly revision: number
  readonly time: number
  readonly epoch: number
  readonly #segment: Segment
  readonly #offset: number
  readonly #count: number
  readonly #pool: LogRecord[]

  constructor(
    { position, revision, time, epoch, offset, recordCount }: BatchHead,
    segment: Segment,
    pool: LogRecord[],
  ) {
    this.position = position
    this.revision = revision
    this.time = time
    this.epoch = epoch
    this.#segment = segment
    this.#offset = offset
    this.#count = recordCount
    this.#pool = pool
  }

  get records(): readonly LogRecord[] {
    const { bytes, words } = this.#segment
    const pool = this.#pool
    const count = this.#count
    // Shrink the pool, so that one large batch does not keep it large.
    if (pool.length > count) pool.length = count
    let at = this.#offset + batchHeaderBytes
    for (let i = 0; i < count; i++) {
      if (i === pool.length) pool.push(new LogRecord())
      at += pool[i].moveTo(bytes, words, at).recordBytes
    }
    return pool
  }
}
