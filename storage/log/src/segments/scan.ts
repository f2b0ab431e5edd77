/**
 * Parses and validates batches in a segment's bytes, for recovery, verification and following the log.
 *
 * A batch is valid only if its magic, length and checksum are correct. Anything else is damage or trailing zeros.
 */

import { crc32c, readUint64 } from '@orbitkv/bytes'
import { noteProgress } from '@orbitkv/runtime'
import { batchHeader, batchHeaderBytes, batchMagic, logFlags } from './format.ts'
import type { LogRecord } from './record.ts'

export interface BatchHead {
  /** The batch's offset in its segment. */
  offset: number
  batchBytes: number
  recordCount: number
  position: number
  revision: number
  time: number
  epoch: number
  durableSegment: number
  durableBytes: number
}

export function newBatchHead(): BatchHead {
  return {
    offset: 0,
    batchBytes: 0,
    recordCount: 0,
    position: 0,
    revision: 0,
    time: 0,
    epoch: 0,
    durableSegment: 0,
    durableBytes: 0,
  }
}

/** Loads the header of the batch at `offset` without validation. Only for batches known to be valid. */
export function loadBatchHead(words: Uint32Array, offset: number, into: BatchHead): void {
  const word = offset >>> 2
  into.offset = offset
  into.batchBytes = words[word + batchHeader.batchBytes / 4]
  into.recordCount = words[word + batchHeader.recordCount / 4]
  into.position = readUint64(words, word + batchHeader.position / 4)
  into.revision = readUint64(words, word + batchHeader.revision / 4)
  into.time = readUint64(words, word + batchHeader.time / 4)
  into.epoch = readUint64(words, word + batchHeader.epoch / 4)
  into.durableSegment = words[word + batchHeader.durableSegment / 4]
  into.durableBytes = words[word + batchHeader.durableBytes / 4]
}

/** Loads the header of the batch at `offset` and returns true if the batch is valid and ends by `end`. */
export function readBatchHead(
  bytes: Uint8Array,
  words: Uint32Array,
  seed: number,
  offset: number,
  end: number,
  into: BatchHead,
): boolean {
  const word = offset >>> 2
  if (offset + batchHeaderBytes > end || words[word] !== batchMagic) return false
  const batchBytes = words[word + batchHeader.batchBytes / 4]
  if (batchBytes < batchHeaderBytes || batchBytes % 8 !== 0 || offset + batchBytes > end) return false
  if (words[word + batchHeader.checksum / 4] !== crc32c(seed, bytes, offset + 8, offset + batchBytes)) return false
  loadBatchHead(words, offset, into)
  return true
}

/** Loads the header of the first valid batch in [offset, end). Returns false if there is none. */
export function findBatch(
  bytes: Uint8Array,
  words: Uint32Array,
  seed: number,
  offset: number,
  end: number,
  into: BatchHead,
): boolean {
  for (let word = offset >>> 2; word << 2 < end; word += 2) {
    if (words[word] === batchMagic && readBatchHead(bytes, words, seed, word << 2, end, into)) return true
  }
  return false
}

/** The offset of the first non-zero word in [offset, end), or `end` if there is none. Both bounds must be multiples of 4. */
export function skipZeros(words: Uint32Array, offset: number, end: number): number {
  let word = offset >>> 2
  while (word << 2 < end && words[word] === 0) word++
  return Math.min(word << 2, end)
}

/** Visits a batch's records. Throws a RangeError if they are malformed, which the checksum rules out for batches written here. */
export function forEachRecord(
  bytes: Uint8Array,
  words: Uint32Array,
  batch: BatchHead,
  record: LogRecord,
  visit: (record: LogRecord) => void,
): void {
  const end = batch.offset + batch.batchBytes
  let at = batch.offset + batchHeaderBytes
  for (let i = 0; i < batch.recordCount; i++) {
    record.moveTo(bytes, words, at)
    if (record.valueStart + record.valueBytes > end)
      throw new RangeError(`record ${i} at byte ${at} runs past its batch`)
    if ((words[(at >>> 2) + 2] >>> 16) & 0xff & ~logFlags) {
      throw new RangeError(`record ${i} at byte ${at} has unknown flags`)
    }
    visit(record)
    noteProgress()
    at += record.recordBytes
  }
  if (at !== end) throw new RangeError(`the batch at byte ${batch.offset} has bytes after its last record`)
}
