/**
 * The open batch at the end of the log, which can still accept changes. It is encoded in its segment except for the
 * checksums, which are added when it is sealed.
 *
 * Invariant: it is sealed before anything else reads it and before the next batch starts.
 */

import { align8, crc32cMany, writeUint64 } from '@orbitkv/bytes'
import { noteProgress } from '@orbitkv/runtime'
import type { LogAddress } from './log.ts'
import { batchHeader, batchMagic } from './segments/format.ts'
import type { Segment } from './segments/segment.ts'

/** The batch header's fields, apart from its size. */
export interface NewestBatchHead {
  readonly position: number
  readonly revision: number
  readonly time: number
  readonly epoch: number
}

export class NewestBatch {
  readonly segment: Segment
  readonly start: number
  /** Whether the batch starts a new revision. If so, later user changes may join the batch and share that revision. */
  readonly changesUserData: boolean
  readonly #spans: RecordSpans
  #records = 0

  /** Starts a batch at the end of the segment. `spans` can be reused because the previous batch is sealed. */
  constructor(segment: Segment, changesUserData: boolean, spans: RecordSpans) {
    this.segment = segment
    this.start = segment.end
    this.changesUserData = changesUserData
    this.#spans = spans
  }

  /**
   * Registers the record at `at`, whose value ends at `valueEnd`, and returns the next record's offset. The record
   * becomes part of the batch when `noteEnd` is called.
   */
  add(at: number, valueEnd: number): number {
    this.#spans.set(this.#records++, at, valueEnd)
    noteProgress()
    return align8(valueEnd)
  }

  /** Forgets the records that were added at or after an offset, and returns their offsets, newest first. */
  removeFrom(start: number): number[] {
    const { words } = this.#spans
    const offsets: number[] = []
    while (this.#records > 0 && words[2 * (this.#records - 1)] >= start) offsets.push(words[2 * --this.#records])
    return offsets
  }

  /** Extends the batch over the records added so far. */
  noteEnd(end: number): void {
    const { segment, start } = this
    const { words } = segment
    const word = start >>> 2
    words[word + batchHeader.batchBytes / 4] = end - start
    words[word + batchHeader.recordCount / 4] = this.#records
    segment.end = end
  }

  writeHead({ position, revision, time, epoch }: NewestBatchHead, durable: LogAddress): void {
    const { words } = this.segment
    const word = this.start >>> 2
    words[word] = batchMagic
    writeUint64(words, word + batchHeader.position / 4, position)
    writeUint64(words, word + batchHeader.revision / 4, revision)
    writeUint64(words, word + batchHeader.time / 4, time)
    writeUint64(words, word + batchHeader.epoch / 4, epoch)
    words[word + batchHeader.shard / 4] = 0
    words[word + batchHeader.durableSegment / 4] = durable.segment
    words[word + batchHeader.durableBytes / 4] = durable.bytes
    words[word + batchHeader.zero / 4] = 0
  }

  /** Writes the checksums and returns the batch's size. */
  seal(): number {
    const { segment, start } = this
    const { seed, bytes, end } = segment
    // The batch checksum covers the record checksums, so it comes last. One native call computes them all.
    this.#spans.set(this.#records, start + batchHeader.checksum, end)
    crc32cMany(seed, bytes, this.#spans.words, this.#records + 1)
    return end - start
  }
}

/** The byte range that each checksum of a batch covers. */
export class RecordSpans {
  words = new Uint32Array(64)

  set(record: number, at: number, valueEnd: number): void {
    if (2 * record + 2 > this.words.length) this.#grow()
    this.words[2 * record] = at
    this.words[2 * record + 1] = valueEnd
  }

  #grow(): void {
    const words = new Uint32Array(2 * this.words.length)
    words.set(this.words)
    this.words = words
  }
}
