/** Scans the log by batch headers, starting from the nearest entry of the batch directory. */

import { engineErrors } from '@orbitkv/engine'
import type { Log } from '../log.ts'
import type { BatchDirectory } from './batch-directory.ts'
import { verifyBatch } from './check-record.ts'
import { batchHeaderBytes, batchMagic, segmentHeaderBytes } from './format.ts'
import { requireBatch } from './pages.ts'
import { type BatchHead, findBatch, loadBatchHead, newBatchHead } from './scan.ts'
import type { Segment } from './segment.ts'

/**
 * Yields every batch after a position, in order, reusing the header object. Pass `isDamaged` if recovery skipped damage, so
 * that invalid batches are skipped too.
 */
export function* walkBatches(
  log: Log,
  directory: BatchDirectory,
  position: number,
  isDamaged: boolean,
): Iterable<{ segment: Segment; head: BatchHead }> {
  log.assertReadable()
  const from = directory.before('position', position + 1) ?? directory.first()
  if (from === undefined) return
  const head = newBatchHead()
  let { offset } = from
  for (let number = from.segment; number < log.segments.length; number++) {
    const segment = log.segments[number]
    if (segment?.kind !== 'log') {
      // The directory's offset was for a segment that has just been removed, and does not apply to the next one.
      offset = segmentHeaderBytes
      continue
    }
    while (offset < segment.end) {
      if (!isDamaged) loadKnownHead(segment, offset, head)
      else if (!findBatch(segment.bytes, segment.words, segment.seed, offset, segment.end, head)) break
      offset = head.offset + head.batchBytes
      if (head.position > position) yield { segment, head }
    }
    offset = segmentHeaderBytes
  }
}

/**
 * Loads the header of a batch that was valid when written. It may have been damaged since, even before opening if a
 * checkpoint covers it. Throws `engine.corrupt` in that case, so that a scan never follows a bad length.
 */
export function loadKnownHead(segment: Segment, offset: number, into: BatchHead): void {
  requireBatch(segment, offset)
  verifyBatch(segment, offset)
  loadBatchHead(segment.words, offset, into)
  const { batchBytes } = into
  const isBatch = segment.words[offset >>> 2] === batchMagic && batchBytes >= batchHeaderBytes
  if (isBatch && offset + batchBytes <= segment.end) return
  throw engineErrors.corrupt({ file: segment.file.path, offset, problem: 'invalid batch header' })
}
