/**
 * Writes again the part of a log that no completed sync is known to have covered: after recovery, and after a sync that
 * found the disk full. Only log-writer.ts calls it.
 *
 * When a sync fails, Linux marks the unwritten pages clean. They can still be read, so recovery finds valid batches in
 * them, but later syncs succeed without writing them. The failure may have happened in a process that has since ended and
 * could record nothing, so every opening for writing assumes the worst. See docs/decisions/damage.md
 */

import { align8, freeBuffer } from '@orbitkv/bytes'
import { changeNow, diskErrors } from '@orbitkv/runtime'
import type { Log, LogAddress } from '../log.ts'
import { segmentHeaderBytes } from '../segments/format.ts'
import { newBatchHead, readBatchHead } from '../segments/scan.ts'
import { decodeHeader, type Segment } from '../segments/segment.ts'

export interface UnsyncedTail {
  /** How far the log is known to have been synced. In a repaired store this may lie within a batch. */
  readonly durable: LogAddress
  /** Where recovery began to read and check batches, unless that was the start of the log. */
  readonly replayedFrom: LogAddress | undefined
}

/** Rewrites every log segment from `durable` on. The caller must sync them. */
export function rewriteTail(
  log: Pick<Log, 'inOrder' | 'space'>,
  { durable, replayedFrom }: UnsyncedTail,
  isBlocking: boolean,
): void {
  const change = isBlocking ? changeNow : log.space.change
  for (const segment of log.inOrder()) {
    if (segment.kind !== 'log' || segment.number < durable.segment) continue
    const from = segment.number === durable.segment ? durable.bytes : 0
    if (from >= segment.writtenEnd) continue
    const checkedFrom = segment.number === replayedFrom?.segment ? replayedFrom.bytes : 0
    const bytes = segment.mapping === undefined ? segment.bytes : readAgain(segment, checkedFrom)
    const write = (): void => segment.file.write(bytes, from, segment.writtenEnd - from, from)
    // A copy-on-write file system needs space even for an overwrite.
    log.space.allocate(true, () => change(segment.file, write))
    if (segment.mapping !== undefined) freeBuffer(bytes as Uint8Array<ArrayBuffer>)
  }
}

/**
 * Copies a mapped segment from `from` on, and checks the copy. The kernel may have evicted an unwritten page since
 * recovery read it, and the file then shows what the disk holds. The next recovery treats that as a torn tail.
 */
function readAgain({ file, end, seed }: Segment, from: number): Uint8Array {
  const bytes = new Uint8Array(align8(end))
  const words = new Uint32Array(bytes.buffer)
  file.read(bytes, from, end - from, from)
  const head = newBatchHead()
  let at = Math.max(from, segmentHeaderBytes)
  while (at < end && readBatchHead(bytes, words, seed, at, end, head)) at += head.batchBytes
  if (at === end && (from > 0 || !('problem' in decodeHeader(file.path, bytes, end)))) return bytes
  const reason = 'data that was never synced has left the page cache; open the store again'
  throw diskErrors.failed({ operation: 'recovery', path: file.path, reason })
}
