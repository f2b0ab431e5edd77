/**
 * Checksum verification on the read path. A record or batch that is read from a file is verified before its first use,
 * and with `checksums: 'always'` before every use. Damage raises `engine.corrupt`, so damaged bytes are never returned.
 */

import { crc32c } from '@orbitkv/bytes'
import { engineErrors } from '@orbitkv/engine'
import type { Log } from '../log.ts'
import { batchHeader, batchHeaderBytes } from './format.ts'
import { LogRecord } from './record.ts'
import { newBatchHead, readBatchHead } from './scan.ts'
import { type Segment, unreadableProblem } from './segment.ts'

const mismatch = 'the checksum of the record does not match'
const head = newBatchHead()

/** Whether the record at `offset8` (in 8-byte units) matches its checksum. If so, it is marked as verified. */
export function isIntact(segment: Segment, offset8: number): boolean {
  const matches = matchesChecksum(new LogRecord().moveTo(segment.bytes, segment.words, offset8 << 3), segment.seed)
  if (matches) segment.markVerified(offset8)
  return matches
}

export function verifyRecord(segment: Segment, offset8: number): void {
  if (!isIntact(segment, offset8)) throw corrupt(segment, offset8 << 3, mismatch)
}

/** Verifies a whole batch, for callers that walk the log. */
export function verifyBatch(segment: Segment, offset: number): void {
  // The length is zero if the file was cut before it.
  const batchBytes = Math.max(batchHeaderBytes, segment.words[(offset + batchHeader.batchBytes) >>> 2])
  if (segment.isVerified(offset >>> 3) && segment.isReadable(offset, batchBytes)) return
  if (!readBatchHead(segment.bytes, segment.words, segment.seed, offset, segment.end, head)) {
    throw corrupt(segment, offset, 'the checksum of the batch does not match')
  }
  segment.markVerified(offset >>> 3)
}

/**
 * Verifies a record, or a copy of it, even if it has been verified before. Skips the newest segment, whose last batch
 * may have no checksums yet.
 */
export function checkRecord(log: Log, segment: Segment, start: number, record: LogRecord): void {
  if (segment !== log.newestLog && !matchesChecksum(record, segment.seed)) throw corrupt(segment, start, mismatch)
}

/**
 * Throws `engine.corrupt` for an overwritten record whose key is missing from the index. Only damage can cause that.
 */
export function throwMissingVersion(segment: Segment, offset8: number): never {
  verifyRecord(segment, offset8)
  throw corrupt(segment, offset8 << 3, 'the newer version of this record cannot be found')
}

/** Whether a record matches its checksum. Checks the bounds first, because a damaged record may claim any length. */
export function matchesChecksum({ bytes, words, start, valueStart, valueBytes }: LogRecord, seed: number): boolean {
  const end = valueStart + valueBytes
  return end <= bytes.length && words[start >>> 2] === crc32c(seed, bytes, start + 4, end)
}

function corrupt(segment: Segment, offset: number, problem: string): Error {
  // A failed check may be the first to touch an unreadable page, which is then the better explanation.
  if (segment.damage?.problem === unreadableProblem) problem = `${problem}; the disk cannot read a part of this file`
  segment.markDamaged(offset, problem)
  return engineErrors.corrupt({ file: segment.file.path, offset, problem })
}
