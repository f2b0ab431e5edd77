/**
 * Tails a log that another process writes, applying each batch that the writer has published (made visible to readers).
 *
 * A batch is applied only if it is complete and valid, and its position (its sequence number in the log) is the next
 * one. Any concurrent change, such as a segment removed by compaction or truncated and rewritten, therefore shows up as
 * a missing batch, and the caller reloads the store.
 */

import { unlessCode } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import {
  type BatchHead,
  decodeHeader,
  type Log,
  newBatchHead,
  readBatchHead,
  Segment,
  segmentFileName,
  segmentHeaderBytes,
  segmentNumberOf,
} from '@orbitkv/log'
import { type Disk, type DiskFile, readOrZeros } from '@orbitkv/runtime'

export interface LogTailOptions {
  readonly disk: Disk
  /** The log with its recovered segments open. */
  readonly log: Log
  readonly storeId: string
  /** Position of the last batch applied. */
  readonly position: number
  readonly take: (segment: Segment, head: BatchHead) => void
}

/** The point in the log up to which batches are applied. */
export interface TailEnd {
  readonly position: number
  readonly segment: number
  /** How many bytes of that segment the writer has made visible to readers. */
  readonly bytes: number
  /** Maximum length of that segment. */
  readonly capacity: number
}

export class LogTail {
  readonly #options: LogTailOptions
  readonly #head = newBatchHead()
  position: number
  /** How much of the newest segment has been read. The writer has committed these bytes, so they cannot change. */
  #read = { segment: 0, bytes: 0 }

  constructor(options: LogTailOptions) {
    this.#options = options
    this.position = options.position
  }

  /** Applies every batch up to `end`. Returns false if the next batch cannot be found. */
  follow(end: TailEnd): boolean {
    while (this.position < end.position) {
      const segment = this.#options.log.newestLog
      if (segment !== undefined && !this.#applyFrom(segment, end)) return false
      if (this.position < end.position && !this.#next(segment, end.segment, end.capacity)) return false
    }
    return true
  }

  /**
   * Applies the complete but unpublished batches left by a dead writer, which the next writer will recover too. Calls
   * `isWriterGone` after reading the bytes, because a new writer may have written them meanwhile. Returns false if the
   * store must be reloaded.
   */
  finish(isWriterGone: () => boolean): boolean {
    for (;;) {
      const segment = this.#options.log.newestLog
      if (segment !== undefined && segment.mapping === undefined) {
        const bytes = segment.file.size()
        if (bytes > segment.capacity || !this.#fill(segment, segment.end, bytes)) return false
        if (!isWriterGone()) return true
        this.#apply(segment, bytes, Number.POSITIVE_INFINITY)
      }
      if (!this.#next(segment, Number.POSITIVE_INFINITY, 0)) return true
    }
  }

  /** Reads a segment's new bytes and applies its batches up to `end`. Returns false if those bytes cannot be read. */
  #applyFrom(segment: Segment, end: TailEnd): boolean {
    if (segment.number > end.segment) return false
    const isLast = segment.number === end.segment
    if (segment.mapping !== undefined) return !isLast || end.bytes <= segment.end
    const bytes = isLast ? end.bytes : segment.file.size()
    const from = this.#read.segment === segment.number ? Math.max(this.#read.bytes, segment.end) : segment.end
    if (bytes > segment.capacity || !this.#fill(segment, from, bytes)) return false
    this.#read = { segment: segment.number, bytes }
    this.#apply(segment, bytes, end.position)
    return true
  }

  #fill({ file, bytes }: Segment, from: number, to: number): boolean {
    return to <= from || readOrZeros(file, bytes, from, to - from, from) === to - from
  }

  #apply(segment: Segment, end: number, positionMax: number): void {
    const { bytes, words, seed } = segment
    const head = this.#head
    while (this.position < positionMax && readBatchHead(bytes, words, seed, segment.end, end, head)) {
      if (head.position !== this.position + 1) return
      segment.markStored(head.offset + head.batchBytes)
      this.position = head.position
      this.#options.take(segment, head)
    }
  }

  /**
   * Opens the segment after `current`, unless its number is above `last`. Returns false if there is none. `capacity` is
   * the size to which segment `last` may still grow.
   */
  #next(current: Segment | undefined, last: number, capacity: number): boolean {
    const { disk, log } = this.#options
    const numbers = disk.list(log.directory).map((name) => segmentNumberOf(name) ?? 0)
    const number = numbers.find((candidate) => candidate > (current?.number ?? log.contents.logStart - 1))
    if (number === undefined || number > last) return false
    const path = `${log.directory}/${segmentFileName(number)}`
    const file = unlessCode('disk.not_found', () => disk.open(path, 'read'))
    if (file === undefined) return false
    let next: Segment | undefined
    try {
      next = this.#openSegment(file, number, number === last ? capacity : 0)
    } finally {
      if (next === undefined) file.close()
    }
    if (next === undefined) return false
    if (current !== undefined && current.mapping === undefined) {
      current.markStored(current.end)
      log.seal(current)
    }
    log.adopt(next)
    return true
  }

  /**
   * Opens a file as a segment with no batches applied yet. Returns undefined if the file does not belong to this log.
   */
  #openSegment(file: DiskFile, number: number, capacity: number): Segment | undefined {
    const { log, storeId } = this.#options
    const image = log.images.take(align8(Math.max(file.size(), capacity, segmentHeaderBytes)))
    const header = decodeHeader(file.path, image, readOrZeros(file, image, 0, segmentHeaderBytes, 0))
    if ('problem' in header || header.number !== number || header.storeId !== storeId) return undefined
    return new Segment(header, file, image, segmentHeaderBytes)
  }
}
