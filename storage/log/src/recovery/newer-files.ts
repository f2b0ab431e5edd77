/**
 * Finds files that look like the leftovers of a crash, but hold newer data than the store. A store has such files if an old
 * copy was copied over it, or if it has lost its segment manifest. It then refuses to open. Manual: docs/operating/damage.md
 */

import { basename } from 'node:path'
import type { Fault } from '@orbitkv/engine'
import { type Disk, readOrZeros, withFile } from '@orbitkv/runtime'
import { readDurableWatermark } from '../durable-watermark.ts'
import { entriesOf, segmentFileName, segmentNumberOf } from '../layout.ts'
import { batchHeader, batchHeaderBytes, batchMagic, segmentHeaderBytes, sortedFooterBytes } from '../segments/format.ts'
import { loadBatchHead, newBatchHead, skipZeros } from '../segments/scan.ts'
import { decodeHeader } from '../segments/segment.ts'
import { readFooter } from '../segments/sorted-segment.ts'

export function newerFileFault(file: string): Fault {
  const problem = 'it is newer than the files that the store lists, as when an old copy has been copied over the store'
  return { file, offset: 0, problem }
}

/** The fault of a store that ends at `revision`, if one of its unlisted files goes further. */
export function findNewerFile(disk: Disk, unlisted: readonly string[], revision: number): Fault | undefined {
  const file = unlisted.find((one) => isNewerSorted(disk, one, revision))
  return file === undefined ? undefined : newerFileFault(file)
}

/** Whether a file is a complete sorted segment with a record after `revision`. Compaction only copies older ones. */
function isNewerSorted(disk: Disk, path: string, revision: number): boolean {
  if (segmentNumberOf(basename(path), 'sorted') === undefined) return false
  return withFile(disk, path, (file) => {
    const start = new Uint8Array(segmentHeaderBytes)
    const header = decodeHeader(path, start, readOrZeros(file, start, 0, start.length, 0))
    const from = file.size() - sortedFooterBytes
    if ('problem' in header || from < segmentHeaderBytes) return false
    const end = new Uint8Array(sortedFooterBytes)
    readOrZeros(file, end, 0, end.length, from)
    const footer = readFooter(end, new Uint32Array(end.buffer), header.seed, file.size(), from)
    return !('problem' in footer) && footer.maxRevision > revision
  })
}

/**
 * Whether the log ends where it was last closed, and yet has a later segment that continues neither it nor a table that ends at
 * `position`. The table is behind the log if its flush at the close has failed.
 */
export function hasStraySegment(disk: Disk, logDirectory: string, position: number): boolean {
  const { segment, bytes } = readDurableWatermark(disk, logDirectory)
  const numbers = entriesOf(disk, logDirectory).flatMap((name) => segmentNumberOf(name) ?? [])
  const next = numbers.find((number) => number > segment)
  if (next === undefined || !numbers.includes(segment)) return false
  const closed = `${logDirectory}/${segmentFileName(segment)}`
  if (positionAt(disk, closed, bytes) !== undefined) return false
  const first = positionAt(disk, `${logDirectory}/${segmentFileName(next)}`, segmentHeaderBytes)
  // The store itself starts the following segment before it has a batch for it, and may crash then.
  if (first === undefined) return next > segment + 1
  return first > position + 1 && first > lastPositionIn(disk, closed) + 1
}

function lastPositionIn(disk: Disk, path: string): number {
  return withFile(disk, path, (file) => {
    const words = new Uint32Array(Math.floor(file.size() / 4))
    readOrZeros(file, new Uint8Array(words.buffer), 0, words.byteLength, 0)
    const head = newBatchHead()
    for (let offset = segmentHeaderBytes; ; offset += head.batchBytes) {
      offset = skipZeros(words, offset, words.byteLength)
      if (words[offset / 4] !== batchMagic) return head.position
      loadBatchHead(words, offset, head)
      if (head.batchBytes < batchHeaderBytes) return 0
    }
  })
}

/** The position of the batch that begins at an offset of a log segment, if one does. */
export function positionAt(disk: Disk, path: string, offset: number): number | undefined {
  const header = Buffer.alloc(batchHeaderBytes)
  withFile(disk, path, (file) => readOrZeros(file, header, 0, header.length, offset))
  const isBatch = header.readUInt32LE(batchHeader.magic) === batchMagic
  return isBatch ? Number(header.readBigUInt64LE(batchHeader.position)) : undefined
}
