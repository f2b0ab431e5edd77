/**
 * Opens the segments that a checkpoint covers, mapping them without reading their records. Checks each segment's header
 * and length, and the footer of a sorted segment. The tail is the part of the log after the checkpoint. The segment in
 * which it begins is read up to that point, since recovery reads the rest anyway. This confirms that the checkpoint
 * belongs to this log and where it ends.
 *
 * Any mismatch throws `UnusableCheckpoint`. Recovery then reads the whole log and reports the actual problem.
 */

import { align8 } from '@orbitkv/bytes'
import {
  decodeHeader,
  type Log,
  type LogBase,
  newBatchHead,
  readBatchHead,
  readFooter,
  Segment,
  type SegmentHeader,
  type SegmentKind,
  type SortedEntry,
  segmentFileName,
  segmentHeaderBytes,
  segmentNumberOf,
  sortedFooterBytes,
} from '@orbitkv/log'
import { type Disk, type DiskFile, readOrZeros } from '@orbitkv/runtime'
import { tailChecksum } from './checkpoint-format.ts'
import { UnusableCheckpoint } from './checkpoint-reader.ts'

/** A checkpoint's metadata for one segment. */
export interface CoveredSegment {
  readonly number: number
  readonly seed: number
  readonly kind: SegmentKind
  readonly end: number
  readonly lastBatch: LogBase
  readonly checkedAt: number
}

export interface CoveredOptions {
  readonly disk: Disk
  readonly log: Log
  readonly storeId: string
  /** The folder of the sorted segments. */
  readonly folder: string
  readonly covered: readonly CoveredSegment[]
  /**
   * The sequence number of the last batch that the checkpoint covers. `tail` gives the segment and byte offset at which
   * that batch ends.
   */
  readonly position: number
  readonly tail: { readonly segment: number; readonly bytes: number; readonly checksum: number }
}

/**
 * Validates the segments that a checkpoint covers and opens them, except the one in which the checkpoint ends. The
 * covered bytes of that segment are returned as `tailImage`.
 */
export function openCovered(options: CoveredOptions): { opened: Segment[]; tailImage: Uint8Array } {
  const { disk, log, covered, tail } = options
  checkNumbers(options)
  const sorted = new Map(log.contents.sorted.map((entry) => [entry.number, entry]))
  const opened: Segment[] = []
  let tailImage: Uint8Array = new Uint8Array(0)
  try {
    for (const segment of covered) {
      const path = pathOf(options, segment)
      if (!disk.exists(path)) throw new UnusableCheckpoint(`${path} is missing`)
      const file = disk.open(path, 'read')
      try {
        const header = checkHeader(options, segment, file)
        if (segment.kind === 'log' && segment.number === tail.segment) {
          tailImage = checkTail(options, file, header)
          file.close()
        } else opened.push(openSegment(options, segment, file, header, sorted.get(segment.number)))
      } catch (error) {
        file.close()
        throw error
      }
    }
    return { opened, tailImage }
  } catch (error) {
    for (const { file } of opened) file.close()
    throw error
  }
}

/** Checks that the checkpoint lists exactly the live sorted segments and the log segments up to where it ends. */
function checkNumbers({ disk, log, covered, tail }: CoveredOptions): void {
  const { sorted, logStart } = log.contents
  const logNumbers = disk
    .list(log.directory)
    .map((name) => segmentNumberOf(name))
    .filter((number) => number !== undefined && number >= logStart && number <= tail.segment)
  const expected = (kind: SegmentKind): string =>
    covered
      .filter((segment) => segment.kind === kind)
      .map(({ number }) => number)
      .join()
  const sortedNumbers = sorted.map(({ number }) => number).toSorted((a, b) => a - b)
  if (expected('sorted') !== sortedNumbers.join())
    throw new UnusableCheckpoint('its list of sorted segments differs from the files')
  if (expected('log') !== logNumbers.join())
    throw new UnusableCheckpoint('its list of log segments differs from the files')
  if (!logNumbers.includes(tail.segment))
    throw new UnusableCheckpoint(`segment ${tail.segment}, where its tail begins, is missing`)
}

function pathOf({ log, folder }: CoveredOptions, { kind, number }: CoveredSegment): string {
  return `${kind === 'log' ? log.directory : folder}/${segmentFileName(number, kind)}`
}

function checkHeader(
  { storeId }: CoveredOptions,
  { number, kind, seed }: CoveredSegment,
  file: DiskFile,
): SegmentHeader {
  const image = new Uint8Array(segmentHeaderBytes)
  const header = decodeHeader(file.path, image, readOrZeros(file, image, 0, segmentHeaderBytes, 0))
  if ('problem' in header) throw new UnusableCheckpoint(`${file.path}: ${header.problem}`)
  if (header.number !== number || header.kind !== kind || header.storeId !== storeId || header.seed !== seed) {
    throw new UnusableCheckpoint(`${file.path} has the header of another segment`)
  }
  return header
}

function openSegment(
  { disk }: CoveredOptions,
  { kind, end, lastBatch, checkedAt }: CoveredSegment,
  file: DiskFile,
  header: SegmentHeader,
  entry: SortedEntry | undefined,
): Segment {
  const size = file.size()
  if (size < end) throw new UnusableCheckpoint(`${file.path} has ${size} bytes, not ${end}`)
  // The JavaScript disk emulates a mapping by copying the file, so reading it into memory here costs no more.
  const isMapped = disk.kind !== 'javascript'
  const image = new Uint8Array(isMapped ? segmentHeaderBytes : align8(end))
  const segment = new Segment(header, file, image, end)
  if (!isMapped && readOrZeros(file, image, 0, end, 0) < end)
    throw new UnusableCheckpoint(`${file.path} could not be read completely`)
  Object.assign(segment.lastBatch, lastBatch)
  segment.markDurable(end)
  segment.unverifiedEnd = end
  segment.checkedAt = checkedAt
  if (kind === 'sorted') {
    if (entry === undefined || entry.bytes !== size || size !== end + sortedFooterBytes) {
      throw new UnusableCheckpoint(`${file.path} has ${size} bytes, not ${end + sortedFooterBytes}`)
    }
    checkFooter(segment, size, entry)
    segment.minRevision = entry.minRevision
    segment.maxRevision = entry.maxRevision
    segment.madeRevision = entry.madeRevision ?? 0
    segment.deletesBytes = entry.deletesBytes ?? 0
  }
  return segment
}

function checkFooter(segment: Segment, size: number, { records }: SortedEntry): void {
  const { file, seed } = segment
  const from = size - sortedFooterBytes
  const bytes = new Uint8Array(sortedFooterBytes)
  const read = readOrZeros(file, bytes, 0, sortedFooterBytes, from)
  const footer =
    read < sortedFooterBytes
      ? { problem: 'it is truncated' }
      : readFooter(bytes, new Uint32Array(bytes.buffer), seed, size, from)
  if ('problem' in footer) throw new UnusableCheckpoint(`${file.path}: ${footer.problem}`)
  if (footer.recordCount !== records)
    throw new UnusableCheckpoint(`${file.path} has ${footer.recordCount} records, not ${records}`)
  segment.noteBlocks(footer)
}

/**
 * Reads the log segment in which the checkpoint ends, up to that point, and returns those bytes. Checks that the
 * batches in them are valid and that the last one is the batch at which the checkpoint was taken.
 */
function checkTail({ position, tail }: CoveredOptions, file: DiskFile, { seed }: SegmentHeader): Uint8Array {
  const bytes = new Uint8Array(align8(tail.bytes))
  const words = new Uint32Array(bytes.buffer)
  if (readOrZeros(file, bytes, 0, tail.bytes, 0) < tail.bytes)
    throw new UnusableCheckpoint(`${file.path} ends before its tail`)
  const head = newBatchHead()
  let at = segmentHeaderBytes
  while (at < tail.bytes && readBatchHead(bytes, words, seed, at, tail.bytes, head)) at += head.batchBytes
  if (at !== tail.bytes) throw new UnusableCheckpoint(`${file.path} is damaged at byte ${at}`)
  if (tailChecksum(bytes, tail.bytes) !== tail.checksum)
    throw new UnusableCheckpoint(`${file.path} has different batches than when the checkpoint was written`)
  if (at > segmentHeaderBytes && head.position !== position) {
    throw new UnusableCheckpoint(`${file.path} has position ${head.position} before its tail, not ${position}`)
  }
  return bytes
}
