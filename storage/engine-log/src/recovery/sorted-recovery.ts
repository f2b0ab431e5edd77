/**
 * Recovers the sorted segments listed in the segment manifest. This runs before log recovery, since the log is newer.
 *
 * A sorted segment is durable before the manifest lists it, so anything missing or invalid in one is corruption, never
 * a torn write. The damage is reported and every valid record is kept. Unlisted files are leftovers from a crash.
 */

import { KiB } from '@orbitkv/base'
import type { Fault } from '@orbitkv/engine'
import {
  decodeHeader,
  findSortedRecord,
  forEachSortedRecord,
  type Gap,
  type Log,
  type LogRecord,
  readFooter,
  Segment,
  type SortedEntry,
  type SortedImage,
  type Steps,
  segmentFileName,
  segmentHeaderBytes,
  segmentNumberOf,
  sortedFooterBytes,
} from '@orbitkv/log'
import { type Disk, noteProgress, readOrZeros, withFile } from '@orbitkv/runtime'
import type { SortedReplay } from './sorted-replay.ts'

export interface RecoverSortedOptions {
  readonly disk: Disk
  readonly log: Log
  readonly storeId: string
  /** The folder of the sorted segments. */
  readonly directory: string
  readonly replay: SortedReplay
  /** Called with the size of each segment after it has been read. */
  readonly done: (bytes: number) => void
}

/** Bytes of a segment indexed per step. */
const stepBytes = 256 * KiB

interface Damage {
  readonly faults: Fault[]
  readonly gaps: Gap[]
}

interface Location {
  readonly segment: number
  readonly start: number
}

/** Reads and indexes every sorted segment, and returns the damage that it found. */
export function* recoverSorted(options: RecoverSortedOptions): Steps<Damage> {
  const { log, replay } = options
  const damage: Damage = { faults: [], gaps: [] }
  const deletes: Location[] = []
  for (const entry of log.contents.sorted) {
    yield* recoverSegment(options, entry, damage, deletes)
    options.done(entry.bytes)
  }
  replay.endPuts()
  for (const { segment, start } of deletes) replay.delete(segment, start >>> 3)
  return damage
}

function* recoverSegment(
  { disk, log, storeId, directory, replay }: RecoverSortedOptions,
  entry: SortedEntry,
  { faults, gaps }: Damage,
  deletes: Location[],
): Steps<void> {
  const { number } = entry
  const file = `${directory}/${segmentFileName(number, 'sorted')}`
  const fault = (offset: number, problem: string): void => void faults.push({ file, offset, problem })
  /** Records the bytes from the last fault up to `end` as lost. */
  const lostUpTo = (end: number): void => {
    // If both the manifest and the segment's footer were lost, the segment's revision range is unknown.
    const revisionMax = entry.records === 0 ? Number.POSITIVE_INFINITY : entry.maxRevision
    gaps.push({ fault: faults.at(-1)!, end, revisionMin: entry.minRevision, revisionMax })
  }
  if (!disk.exists(file)) {
    fault(0, 'it is missing')
    return lostUpTo(Number.POSITIVE_INFINITY)
  }
  const image = log.images.take(Math.max(entry.bytes, segmentHeaderBytes))
  const segment = readSegment(disk, file, entry, storeId, image, fault)
  if (segment === undefined) return lostUpTo(entry.bytes - sortedFooterBytes)
  log.adopt(segment)
  replay.begin(number, segment.end)
  let records = 0
  let at = segmentHeaderBytes
  const { bytes, words, seed } = segment
  const sorted: SortedImage = { bytes, words, seed }
  const visit = (record: LogRecord): void => {
    records++
    replay.add(record, number)
    if (!record.isPut) deletes.push({ segment: number, start: record.start })
  }
  for (;;) {
    const from = at
    at = forEachSortedRecord(sorted, from, Math.min(from + stepBytes, segment.end), visit)
    if (at > from) {
      noteProgress(stepBytes / KiB)
      yield
      continue
    }
    // No progress: the next record is either larger than a step or damaged.
    at = forEachSortedRecord(sorted, from, segment.end, visit)
    if (at >= segment.end) break
    if (at > from) continue
    at = findSortedRecord(sorted, from + 8, segment.end)
    fault(from, at < segment.end ? `${at - from} bytes are damaged` : `damaged from here to byte ${at}`)
    lostUpTo(at)
  }
  if (faults.length === 0 && records !== entry.records) {
    fault(0, `it has ${records} records, not ${entry.records}`)
    lostUpTo(Number.POSITIVE_INFINITY)
  }
  // Missing bytes cannot be mapped, so a truncated file is served from its copy in memory.
  if (segment.file.size() >= segment.end) log.seal(segment)
}

/** Reads a whole segment. Returns undefined if its header is invalid or belongs to another segment or store. */
function readSegment(
  disk: Disk,
  path: string,
  { number, bytes: expectedBytes, minRevision, maxRevision, madeRevision = 0, deletesBytes = 0 }: SortedEntry,
  storeId: string,
  image: Uint8Array,
  fault: (offset: number, problem: string) => void,
): Segment | undefined {
  const file = disk.open(path, 'read')
  const size = file.size()
  const read = readOrZeros(file, image, 0, Math.min(size, expectedBytes), 0)
  const header = decodeHeader(path, image, read)
  if ('problem' in header || header.number !== number || header.storeId !== storeId || header.kind !== 'sorted') {
    fault(0, 'problem' in header ? header.problem : 'its header has another segment number or store id')
    file.close()
    return undefined
  }
  const segment = new Segment(header, file, image, expectedBytes - sortedFooterBytes)
  segment.markDurable(segment.end)
  segment.minRevision = minRevision
  segment.maxRevision = maxRevision
  segment.madeRevision = madeRevision
  segment.deletesBytes = deletesBytes
  if (size !== expectedBytes) fault(Math.min(size, expectedBytes), `it has ${size} bytes, not ${expectedBytes}`)
  else {
    const footer = readFooter(segment.bytes, segment.words, segment.seed, size)
    if ('problem' in footer) fault(segment.end, footer.problem)
    else segment.noteBlocks(footer)
  }
  return segment
}

/**
 * Returns leftover files: sorted segments missing from the manifest, and log segments before its start.
 * An unlisted sorted segment with the header of another segment or store is added to `faults` instead.
 */
export function findLeftovers(
  { disk, log, storeId, directory }: Pick<RecoverSortedOptions, 'disk' | 'log' | 'storeId' | 'directory'>,
  faults: Fault[],
): string[] {
  const { sorted, logStart } = log.contents
  const named = new Set(sorted.map(({ number }) => number))
  const found: string[] = []
  if (disk.exists(directory)) {
    for (const name of disk.list(directory)) {
      const number = segmentNumberOf(name, 'sorted')
      if (number === undefined || named.has(number)) continue
      const file = `${directory}/${name}`
      if (isForeign(disk, file, number, storeId)) {
        faults.push({ file, offset: 0, problem: 'its header has another segment number or store id' })
      } else found.push(file)
    }
  }
  for (const name of disk.list(log.directory)) {
    const number = segmentNumberOf(name)
    if (number !== undefined && number < logStart) found.push(`${log.directory}/${name}`)
  }
  return found
}

/**
 * Whether an unlisted file has the valid header of another segment or store. A crash cannot cause that, so it must not
 * be removed.
 */
function isForeign(disk: Disk, path: string, number: number, storeId: string): boolean {
  const image = new Uint8Array(segmentHeaderBytes)
  const readBytes = withFile(disk, path, (file) => readOrZeros(file, image, 0, segmentHeaderBytes, 0))
  const header = decodeHeader(path, image, readBytes)
  return !('problem' in header) && (header.number !== number || header.storeId !== storeId)
}
