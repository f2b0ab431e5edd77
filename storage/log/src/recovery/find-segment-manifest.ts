/**
 * Reads a shard's segment manifest or, if it is damaged or missing, reconstructs it from the files: every sorted segment
 * present, and the log from its first segment. The result may include segments that were not live, but omits none. Crash
 * leftovers only duplicate existing records, so that is safe for reads and repair unless a hole follows a compacted log segment.
 */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import type { Fault } from '@orbitkv/engine'
import { type Disk, readOrZeros } from '@orbitkv/runtime'
import { segmentFileName, segmentManifestPath, segmentNumberOf } from '../layout.ts'
import { type LogBase, readSegmentManifest, type SegmentManifest, type SortedEntry } from '../segment-manifest.ts'
import { segmentHeaderBytes, sortedFooterBytes } from '../segments/format.ts'
import { type BatchHead, findBatch, newBatchHead } from '../segments/scan.ts'
import { decodeHeader } from '../segments/segment.ts'
import { readFooter } from '../segments/sorted-segment.ts'
import { type Gap, unboundedGap } from './gaps.ts'

interface FindOptions {
  readonly disk: Disk
  /** The directory of the sorted segments and their manifest. */
  readonly directory: string
  readonly logDirectory: string
  readonly storeId: string
}

/**
 * Returns the segment manifest, read or reconstructed, and the damage found. Throws only `engine.newer_format` and disk
 * errors.
 */
export function findSegmentManifest(options: FindOptions): { contents: SegmentManifest; faults: Fault[]; gaps: Gap[] } {
  const { disk, directory, logDirectory, storeId } = options
  const file = segmentManifestPath(directory)
  let problem: string
  try {
    const contents = readSegmentManifest(disk, directory, storeId)
    const isMissing =
      contents.generation === 0 && firstLog(disk, logDirectory) !== 1 && sortedNumbers(options).length > 0
    if (!isMissing && !isOutdated(options, contents)) return { contents, faults: [], gaps: [] }
    if (!isMissing) {
      // A crash during compaction is indistinguishable from a lost segment, so keep the listed segments too.
      const fault = { file, offset: 0, problem: 'it does not match the segment files' }
      // Compacted log segments that precede a hole in the log would override the newer sorted records.
      const found = manifestFromFiles(options, hasLog(options, contents.logStart) ? 1 : contents.logStart)
      const lost = contents.sorted.filter(({ number }) => !found.sorted.some((entry) => entry.number === number))
      return {
        contents: { ...found, sorted: [...lost, ...found.sorted] },
        faults: [fault],
        gaps: [unboundedGap(fault)],
      }
    }
    // Sorted segments exist and the log's first segment is gone, so a manifest must have existed.
    problem = 'it is missing'
  } catch (error) {
    if (!hasCode(error, 'engine.corrupt')) throw error
    problem = String((error as OrbitError).details.problem)
  }
  return { contents: manifestFromFiles(options), faults: [{ file, offset: 0, problem }], gaps: [] }
}

/**
 * Whether the manifest omits sorted segments that hold data missing from the listed files. Opening the store with such
 * a manifest would delete that data.
 */
function isOutdated(options: FindOptions, { sorted, logStart, base }: SegmentManifest): boolean {
  const { disk, logDirectory } = options
  const present = new Set(sortedNumbers(options))
  const named = new Set(sorted.map(({ number }) => number))
  const unnamed = [...present].filter((number) => !named.has(number))
  if (unnamed.length === 0) return false
  if (sorted.some(({ number }) => !present.has(number))) return true
  // Earlier log segments are leftovers. They prove nothing, and a writer may remove them while a reader looks.
  if (hasLog(options, logStart)) return false
  // The log of a repaired or restored store may start at a later segment than the manifest says.
  const { position, time } = baseOf(disk, logDirectory, firstLog(disk, logDirectory, logStart), 0)
  if (position > 0 || time > 0) return position > base.position
  return unnamed.some((number) => maxRevisionOf(options, number) > base.revision)
}

/** Returns 0 for a segment that a writer has removed since a reader listed it. A dangling link remains an error. */
function maxRevisionOf(options: FindOptions, number: number): number {
  try {
    return entryOf(options, number)?.maxRevision ?? 0
  } catch (error) {
    if (!hasCode(error, 'disk.not_found') || sortedNumbers(options).includes(number)) throw error
    return 0
  }
}

/** For a store under an old copy of itself: every sorted segment, and only the log that follows them all. */
export function manifestOfNewerFiles(options: FindOptions): SegmentManifest {
  const { disk, logDirectory } = options
  const { revision } = manifestFromFiles(options).base
  const numbers = disk.list(logDirectory).flatMap((name) => segmentNumberOf(name) ?? [])
  const first = numbers.find((number) => (firstBatchOf(disk, logDirectory, number)?.revision ?? 0) >= revision)
  return manifestFromFiles(options, first ?? Math.max(0, ...numbers) + 1)
}

function manifestFromFiles(options: FindOptions, logStartMin = 1): SegmentManifest {
  const { disk, logDirectory } = options
  const sorted = sortedNumbers(options)
    .map((number) => entryOf(options, number))
    .filter((entry) => entry !== undefined)
  const logStart = firstLog(disk, logDirectory, logStartMin)
  const revision = sorted.reduce((most, { maxRevision }) => Math.max(most, maxRevision), 0)
  const base = baseOf(disk, logDirectory, logStart, revision)
  return { generation: 1, oldestRevision: base.revision, logStart, base, sorted }
}

function sortedNumbers({ disk, directory }: FindOptions): number[] {
  if (!disk.exists(directory)) return []
  return disk
    .list(directory)
    .map((name) => segmentNumberOf(name, 'sorted'))
    .filter((number) => number !== undefined)
}

function hasLog({ disk, logDirectory }: FindOptions, number: number): boolean {
  return disk.exists(`${logDirectory}/${segmentFileName(number)}`)
}

/** The lowest number of a log segment that is at least `from`, or `from` if there is none. */
function firstLog(disk: Disk, logDirectory: string, from = 1): number {
  const numbers = disk.list(logDirectory).map((name) => segmentNumberOf(name))
  return numbers.find((number) => number !== undefined && number >= from) ?? from
}

/** Builds a manifest entry from a sorted segment's header and footer. Undefined if it belongs to another segment or store. */
function entryOf({ disk, directory, storeId }: FindOptions, number: number): SortedEntry | undefined {
  const path = `${directory}/${segmentFileName(number, 'sorted')}`
  const { bytes, size } = readWhole(disk, path)
  const header = decodeHeader(path, bytes, size)
  if (!('problem' in header) && (header.storeId !== storeId || header.number !== number)) return undefined
  const words = new Uint32Array(bytes.buffer)
  const footer = 'problem' in header ? header : readFooter(bytes, words, header.seed, size)
  if ('problem' in footer) {
    const bytesMin = segmentHeaderBytes + sortedFooterBytes
    return { number, bytes: Math.max(align8(size), bytesMin), records: 0, minRevision: 0, maxRevision: 0 }
  }
  const { recordCount: records, minRevision, maxRevision } = footer
  return { number, bytes: size, records, minRevision, maxRevision }
}

/** Returns the position, revision and time that precede the first valid batch in the remaining live log segments. */
export function findLogBase(disk: Disk, logDirectory: string, { logStart, base }: SegmentManifest): LogBase {
  return baseOf(disk, logDirectory, Math.max(logStart, firstLog(disk, logDirectory)), base.revision)
}

/** Returns the position, revision and time that precede the first valid batch in segment `logStart`. */
function baseOf(disk: Disk, logDirectory: string, logStart: number, revision: number): LogBase {
  const head = firstBatchOf(disk, logDirectory, logStart)
  return head ? { position: head.position - 1, revision, time: head.time } : { position: 0, revision, time: 0 }
}

function firstBatchOf(disk: Disk, logDirectory: string, number: number): BatchHead | undefined {
  const path = `${logDirectory}/${segmentFileName(number)}`
  if (!disk.exists(path)) return undefined
  const { bytes, size } = readWhole(disk, path)
  const header = decodeHeader(path, bytes, size)
  const head = newBatchHead()
  const found =
    !('problem' in header) &&
    findBatch(bytes, new Uint32Array(bytes.buffer), header.seed, segmentHeaderBytes, size, head)
  return found ? head : undefined
}

/** Reads a whole file into an 8-byte-aligned buffer that is at least as large as a segment header. */
export function readWhole(
  disk: Disk,
  path: string,
  onUnreadable?: (start: number, end: number) => void,
): { bytes: Uint8Array; size: number } {
  const file = disk.open(path, 'read')
  try {
    const bytes = new Uint8Array(align8(Math.max(file.size(), segmentHeaderBytes)))
    return { bytes, size: readOrZeros(file, bytes, 0, file.size(), 0, onUnreadable) }
  } finally {
    file.close()
  }
}
