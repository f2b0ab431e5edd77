/**
 * Log recovery: reads the batches from a log's files, and distinguishes torn writes from corruption.
 *
 * Batches are applied in position order. If the next one is missing, incomplete or invalid, that point is one of:
 *   - the end of the log: only zeros follow;
 *   - a torn tail: nothing after it is known to have been synced, so it is truncated;
 *   - corruption: a later batch shows that the log was durable past this point. The damage is reported, the rest is kept,
 *     and the log opens read-only.
 *
 * A crash can persist a later write and lose an earlier one, so a valid batch after the point does not prove corruption.
 * The durable watermark that later batches carry decides (`durableSegment` in format.ts). A batch that the disk cannot
 * read is always corruption: it may be whole and acknowledged, and the next attempt may read it.
 */

import { assert } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import type { Fault } from '@orbitkv/engine'
import { type Disk, type DiskFile, readOrZeros } from '@orbitkv/runtime'
import { readDurableWatermark } from '../durable-watermark.ts'
import { segmentFileName, segmentNumberOf } from '../layout.ts'
import type { Log, LogAddress } from '../log.ts'
import type { LogBase } from '../segment-manifest.ts'
import { batchHeader, batchHeaderBytes, batchMagic, segmentHeaderBytes } from '../segments/format.ts'
import { type BatchHead, findBatch, newBatchHead, readBatchHead, skipZeros } from '../segments/scan.ts'
import { decodeHeader, Segment, unreadableProblem } from '../segments/segment.ts'
import { type Gap, LogFaults } from './gaps.ts'
import type { UnsyncedTail } from './rewrite-tail.ts'
import { runAtOnce, type Steps } from './steps.ts'

export interface Recovered {
  readonly faults: Fault[]
  readonly gaps: Gap[]
  /** The start of a torn tail to truncate; undefined if the log ended cleanly. */
  readonly cut: LogAddress | undefined
  /** Segment files after the truncation point, to be removed. */
  readonly orphans: readonly string[]
  readonly unsynced: UnsyncedTail
}

export interface RecoverOptions {
  readonly disk: Disk
  readonly log: Log
  readonly storeId: string
  /** Minimum size of the buffer that each segment is read into, so that the newest segment can be appended to. */
  readonly segmentBytes: number
  /** Called with the size of each segment after it has been read. */
  readonly done: (bytes: number) => void
  /** The end of the checkpoint, before which everything is already loaded. Undefined without a checkpoint. */
  readonly tail?: Tail | undefined
  /** For read-only openers: the last position to apply. If set, files are opened read-only. */
  readonly positionMax?: number | undefined
}

/** An address at the end of a batch. `lastBatch` is that segment's last batch before it, or zeros if there is none. */
export interface Tail extends LogAddress {
  readonly position: number
  readonly lastBatch: LogBase
}

interface Source {
  readonly path: string
  readonly number: number
  readonly segment: Segment | undefined
  /** What is wrong with the segment's header, if anything. */
  readonly problem: string | undefined
  /** The header is valid but belongs to another segment or store, which a crash cannot cause. */
  readonly isForeign: boolean
  /** File size. */
  readonly size: number
  /** The ranges that the disk could not read, which the image holds as zeros. */
  readonly unreadable: readonly (readonly [start: number, end: number])[]
}

/**
 * Reads the log's directory and calls `visit` for each batch in order. Each valid segment is added to the log first, and no
 * other file stays open.
 */
export function recoverLog(options: RecoverOptions, visit: (segment: Segment, batch: BatchHead) => void): Recovered {
  return runAtOnce(recoverLogInSteps(options, visit))
}

/** Like `recoverLog`, but yields after each batch so that the caller can pause. */
export function* recoverLogInSteps(
  options: RecoverOptions,
  visit: (segment: Segment, batch: BatchHead) => void,
): Steps<Recovered> {
  const { disk, log, storeId, segmentBytes, positionMax } = options
  const numbers = segmentNumbers(disk, log, options.tail)
  const pathOf = (number: number): string => segmentPath(log, number)
  const opened: DiskFile[] = []
  const imageFor = (size: number): Uint8Array => log.images.take(align8(Math.max(size, segmentBytes)))
  const open = (path: string): DiskFile => disk.open(path, positionMax === undefined ? 'write' : 'read')
  const sourceOf = (number: number): Source => readSource(open, pathOf(number), number, storeId, imageFor, opened)
  const closedAt = readDurableWatermark(disk, log.directory)
  let durable = options.tail !== undefined && covers(options.tail, closedAt) ? options.tail : closedAt
  const visitAndTrack = (segment: Segment, batch: BatchHead): void => {
    // A repair moves batches without changing them, so a watermark may point past the batch that carries it.
    const recorded = laterWatermark(durable, batch)
    if (!covers(recorded, { segment: segment.number, bytes: batch.offset })) durable = recorded
    visit(segment, batch)
  }
  try {
    const recovered = yield* recoverSegments(options, closedAt, numbers, sourceOf, visitAndTrack)
    return { ...recovered, unsynced: { durable, replayedFrom: options.tail } }
  } finally {
    const adopted = new Set(log.segments.map((segment) => segment?.file))
    for (const file of opened) if (!adopted.has(file)) file.close()
  }
}

function* recoverSegments(
  { log, tail, done, positionMax = Number.POSITIVE_INFINITY }: RecoverOptions,
  closedAt: LogAddress,
  numbers: readonly number[],
  sourceOf: (number: number) => Source,
  visit: (segment: Segment, batch: BatchHead) => void,
): Steps<Omit<Recovered, 'unsynced'>> {
  const faults = new LogFaults({ ...log.contents.base, ...tail?.lastBatch, ...(tail && { position: tail.position }) })
  const head = newBatchHead()
  let { position } = tail ?? log.contents.base

  /** The end of the last valid batch. The next one should start there or at the start of the next segment. */
  let lastGood: LogAddress = tail ?? { segment: log.contents.logStart - 1, bytes: Number.POSITIVE_INFINITY }
  for (const [index, number] of numbers.entries()) {
    const source = sourceOf(number)
    const { segment, size } = source
    const isFirst = number === (tail?.segment ?? log.contents.logStart)
    const rest = numbers.slice(index + 1)
    if (source.isForeign) {
      faults.add(number, { file: source.path, offset: 0, problem: source.problem ?? '' })
      continue
    }
    let at = segment === undefined ? 0 : segmentHeaderBytes
    if (segment !== undefined && number === tail?.segment) {
      at = segment.end = tail.bytes
      Object.assign(segment.lastBatch, tail.lastBatch)
      adoptOnce(log, segment)
    }
    for (;;) {
      if (position >= positionMax) {
        // Anything further may be partly written, and is not evidence of damage.
        if (segment !== undefined && at > segmentHeaderBytes) {
          adoptOnce(log, segment)
          segment.markStored(segment.end)
        }
        return { ...faults.finish(closedAt), cut: undefined, orphans: [] }
      }
      if (segment !== undefined && readBatchHead(segment.bytes, segment.words, segment.seed, at, size, head)) {
        if (head.position === position + 1) {
          adoptOnce(log, segment)
          at = segment.end = head.offset + head.batchBytes
          faults.noteBatch(number, head)
          visit(segment, head)
          position = head.position
          lastGood = { segment: number, bytes: at }
          yield
          continue
        }
      } else if (segment !== undefined && isBlankFrom(source, at, rest.length === 0)) {
        // Only zeros remain in the file. Even an empty segment is added to the log, so that appends continue in it.
        adoptOnce(log, segment)
        break
      }
      const atStart = at <= segmentHeaderBytes && !isFirst
      const address = atStart ? lastGood : { segment: number, bytes: at }
      const watermark = highestWatermark(closedAt, segment, at, size, rest, sourceOf)
      // If the durable prefix ends with a segment's header, no batch in that or a later segment is known to be durable.
      const isAtHeader = watermark.segment <= number && watermark.bytes <= segmentHeaderBytes
      const isUnreadable = isBatchUnreadable(source, at)
      if (!isUnreadable && (!covers(watermark, address) || (atStart && isAtHeader))) {
        if (atStart || segment === undefined) {
          return { ...faults.finish(closedAt), cut: undefined, orphans: paths(log, [number, ...rest]) }
        }
        adoptOnce(log, segment)
        segment.markStored(at)
        return { ...faults.finish(closedAt), cut: address, orphans: paths(log, rest) }
      }
      const found = segment !== undefined && findBatch(segment.bytes, segment.words, segment.seed, at, size, head)
      const problem = isUnreadable ? unreadableProblem : (source.problem ?? describe(head, found, at, position))
      faults.add(number, { file: source.path, offset: at, problem })
      if (!found || segment === undefined) break
      adoptOnce(log, segment)
      at = head.offset
      if (head.position <= position) {
        // A duplicate position: the first occurrence wins.
        at += head.batchBytes
        continue
      }
      position = head.position - 1
    }
    if (segment !== undefined) {
      segment.markStored(segment.end)
      if (rest.length > 0 && log.segments[number] === segment) log.seal(segment)
    }
    done(number === tail?.segment ? size - tail.bytes : size)
  }
  const ended = log.newestLog
  const isAtHeader = closedAt.bytes <= segmentHeaderBytes
  const end = ended === undefined || !isAtHeader ? lastGood : { segment: ended.number, bytes: ended.end }
  if (covers(closedAt, end)) {
    const problem = `the log ends here, but was durable up to byte ${closedAt.bytes} of segment ${closedAt.segment} when it was closed`
    faults.add(ended?.number ?? 0, { file: ended?.file.path ?? log.directory, offset: ended?.end ?? 0, problem })
  }
  return { ...faults.finish(closedAt), cut: undefined, orphans: [] }
}

/** An unreadable block in the unused end of the newest segment is cut off like a torn tail, before appends reach it. */
function isBlankFrom(source: Source, at: number, isNewest: boolean): boolean {
  const { segment, size, unreadable } = source
  if (isNewest && unreadable.some(([, end]) => end > at)) return false
  return skipZeros(segment!.words, at, size & ~3) === (size & ~3)
}

/** Whether the header at `at`, or the rest of the batch that it announces, lies in an unreadable block. */
function isBatchUnreadable({ segment, unreadable }: Source, at: number): boolean {
  const isBatch = segment?.words[at >>> 2] === batchMagic
  const batchBytes = isBatch ? segment.words[(at + batchHeader.batchBytes) >>> 2] : 0
  return unreadable.some(([start, end]) => at < end && start < at + Math.max(batchBytes, batchHeaderBytes))
}

function describe(head: BatchHead, found: boolean, at: number, position: number): string {
  if (!found) return 'damaged from here to the end of the file'
  if (head.offset > at)
    return `${head.offset - at} bytes are damaged; the next valid batch has position ${head.position}`
  if (head.position <= position) return `position ${head.position} is duplicated`
  return `positions ${position + 1} to ${head.position - 1} are missing`
}

function paths(log: Log, numbers: readonly number[]): string[] {
  return numbers.map((number) => segmentPath(log, number))
}

/** The log segments to read, in order. Earlier ones have been compacted or are covered by the checkpoint. */
function segmentNumbers(disk: Disk, log: Log, tail: Tail | undefined): number[] {
  const first = tail?.segment ?? log.contents.logStart
  return disk
    .list(log.directory)
    .map((name) => segmentNumberOf(name))
    .filter((number) => number !== undefined && number >= first) as number[]
}

/** Total size of the log's files, or of only the part after `tail` if given. */
export function logFileBytes(disk: Disk, log: Log, tail: Tail | undefined): number {
  const numbers = segmentNumbers(disk, log, tail)
  return numbers.reduce((sum, number) => sum + fileBytes(disk, segmentPath(log, number)), -(tail?.bytes ?? 0))
}

function fileBytes(disk: Disk, path: string): number {
  const file = disk.open(path, 'read')
  try {
    return file.size()
  } finally {
    file.close()
  }
}

function segmentPath(log: Log, number: number): string {
  return `${log.directory}/${segmentFileName(number)}`
}

function adoptOnce(log: Log, segment: Segment): void {
  if (log.segments[segment.number] !== segment) log.adopt(segment)
}

function covers(watermark: LogAddress, address: LogAddress): boolean {
  return (
    watermark.segment > address.segment || (watermark.segment === address.segment && watermark.bytes > address.bytes)
  )
}

/** The later of a watermark and the one that a batch carries. */
function laterWatermark(watermark: LogAddress, { durableSegment, durableBytes }: BatchHead): LogAddress {
  const recorded = { segment: durableSegment, bytes: durableBytes }
  return covers(recorded, watermark) ? recorded : watermark
}

/** The highest known durable watermark: from the last close, or from any valid batch at or after an offset. */
function highestWatermark(
  closedAt: LogAddress,
  segment: Segment | undefined,
  at: number,
  size: number,
  later: readonly number[],
  sourceOf: (number: number) => Source,
): LogAddress {
  let watermark = closedAt
  const scan = (from: Segment, start: number, end: number): void => {
    const head = newBatchHead()
    let offset = start
    while (findBatch(from.bytes, from.words, from.seed, offset, end, head)) {
      watermark = laterWatermark(watermark, head)
      offset = head.offset + head.batchBytes
    }
  }
  if (segment !== undefined) scan(segment, at, size)
  // Read the segments one at a time, since each needs a buffer of its full size.
  for (const number of later) {
    const source = sourceOf(number)
    if (source.segment !== undefined) scan(source.segment, segmentHeaderBytes, source.size)
    source.segment?.file.close()
  }
  return watermark
}

/** Reads a whole segment. Its file is added to `opened`, to be closed when recovery ends. */
function readSource(
  open: (path: string) => DiskFile,
  path: string,
  number: number,
  storeId: string,
  imageFor: (size: number) => Uint8Array,
  opened: DiskFile[],
): Source {
  const file = open(path)
  opened.push(file)
  const size = file.size()
  const image = imageFor(size)
  const unreadable: [number, number][] = []
  const read = readOrZeros(file, image, 0, size, 0, (start, end) => void unreadable.push([start, end]))
  assert(read <= size, 'a read returns at most the file size')
  const header = decodeHeader(path, image, read)
  const wrong =
    'problem' in header
      ? header.problem
      : header.number !== number
        ? `its header says that it is segment ${header.number}`
        : header.storeId !== storeId
          ? `it belongs to another store, ${header.storeId}`
          : undefined
  if (wrong !== undefined || 'problem' in header) {
    file.close()
    return { path, number, segment: undefined, problem: wrong, isForeign: !('problem' in header), size, unreadable }
  }
  const segment = new Segment(header, file, image, segmentHeaderBytes)
  return { path, number, segment, problem: undefined, isForeign: false, size: read, unreadable }
}
