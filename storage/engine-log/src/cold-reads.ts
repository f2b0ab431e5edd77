/**
 * Reads that never block the event loop on a page fault.
 *
 * A lookup reads log bytes to compare keys. Before each access it tries a non-blocking read (`readResident`). If that
 * would block, or the kernel cannot tell, an asynchronous read loads the page and the lookup restarts. The record is
 * then copied the same way. Records are immutable, so the copy matches what the lookup saw unless the log was truncated
 * meanwhile, in which case the lookup also restarts.
 */

import { align8 } from '@orbitkv/bytes'
import { type At, copyKey, type Engine, engineErrors, type Keyspace, type Range } from '@orbitkv/engine'
import { checkRecord, type Log, LogRecord, recordBytesAt, recordHeaderBytes } from '@orbitkv/log'
import { type Clock, type Mapping, mapAlignmentBytes } from '@orbitkv/runtime'
import type { VersionIndex } from './versions/version-index.ts'

/**
 * Maximum restarts of one lookup. Each restart loads one of the few pages that the lookup needs, so the limit is
 * reached only if the store keeps changing.
 */
const triesMax = 64
const headBytes = 64
/** Records that a range scan reads before yielding to the event loop, since resident reads never yield. */
const recordsPerTurn = 256

/** Thrown to abort the lookup of an asynchronous read before it touches a non-resident page. */
class ColdPage {
  readonly segment: number
  readonly offset: number
  readonly bytes: number
  constructor(segment: number, offset: number, bytes: number) {
    this.segment = segment
    this.offset = offset
    this.bytes = bytes
  }
}

const scratch = new Uint8Array(16 * 1024)
const scratchWords = new Uint32Array(scratch.buffer)
const recordHead = new LogRecord()

/** Reads a key without blocking on the disk, and returns a copy of its record that the caller owns. */
export async function readCold(
  log: Log,
  index: VersionIndex,
  keyspace: Keyspace,
  key: Uint8Array,
  at: At,
): Promise<LogRecord | undefined> {
  /** The `segment:offset` locations already fetched for this read. */
  const fetched = new Set<string>()
  for (let tries = 0; tries < triesMax; tries++) {
    const found = lookUp(log, index, keyspace, key, at, fetched)
    if (found === undefined) return undefined
    if (found instanceof ColdPage) await fetch(log, found, fetched)
    else {
      const copy = await copyRecord(log, index, found)
      if (copy !== undefined) return copy
    }
  }
  throw engineErrors.evicting({ tries: triesMax })
}

/**
 * Whether a `get` of the key would wait for the disk. Makes no system call if the record's segment is held in memory.
 */
export function isCold(
  log: Log,
  index: VersionIndex,
  keyspace: Keyspace,
  key: Uint8Array,
  start: number,
  end: number,
): boolean {
  const { records, point } = index.parts
  records.guard = (segment, offset8) => {
    const { mapping, words, end: segmentEnd } = log.segment(segment)
    if (mapping === undefined) return
    const first = offset8 << 3
    const isWarm =
      isResident(mapping, first, first + recordHeaderBytes) &&
      isResident(mapping, first, Math.min(first + (recordBytesAt(words, offset8) >>> 0), segmentEnd))
    if (!isWarm) throw new ColdPage(segment, first, recordHeaderBytes)
  }
  try {
    point.find(keyspace, key, start, end)
    return false
  } catch (error) {
    if (error instanceof ColdPage) return true
    throw error
  } finally {
    records.guard = undefined
  }
}

function isResident(mapping: Mapping, start: number, end: number): boolean {
  const aligned = start - (start % mapAlignmentBytes)
  const bytes = mapping.residentBytes(aligned, end - aligned)
  return bytes === end - aligned || bytes - mapping.residentBytes(aligned, start - aligned) === end - start
}

export interface ColdRangeOptions {
  readonly log: Log
  readonly index: VersionIndex
  readonly clock: Clock
  readonly engine: Pick<Engine, 'range'>
}

/** Yields the records of a range as copies that the caller owns. Calls `assertOpen` after each wait. */
export async function* rangeCold(
  { log, index, clock, engine }: ColdRangeOptions,
  assertOpen: () => void,
  keyspace: Keyspace,
  range: Range,
): AsyncGenerator<LogRecord> {
  const walk = (part: Range) => engine.range(keyspace, part)[Symbol.iterator]() as Iterator<LogRecord, undefined>
  let last: LogRecord | undefined
  let left = range.limit ?? Number.POSITIVE_INFINITY
  let fetched = new Set<string>()
  let cursor = walk(range)
  try {
    for (let recordsRead = 1, tries = 0; left > 0; ) {
      const found = guarded(log, index, fetched, () => cursor.next().value)
      if (found === undefined) return
      const copy = found instanceof ColdPage ? undefined : await copyRecord(log, index, found)
      if (copy === undefined) {
        if (++tries === triesMax) throw engineErrors.evicting({ tries })
        // Start a new cursor. This one lost its position when it hit a non-resident page or its record was rolled back.
        cursor.return?.()
        if (found instanceof ColdPage) await fetch(log, found, fetched)
        assertOpen()
        cursor = walk(last === undefined ? range : beyond(range, copyKey(last)))
        continue
      }
      last = copy
      if (fetched.size > 0) fetched = new Set()
      tries = 0
      left--
      yield last
      if (recordsRead++ % recordsPerTurn === 0) await clock.turn()
      assertOpen()
    }
  } finally {
    cursor.return?.()
  }
}

/** Returns the part of a range that follows `key` in scan order. The result has no limit, which the caller tracks. */
function beyond({ gt, gte, lt, lte, reverse, at }: Range, key: Uint8Array): Range {
  const state = at === undefined ? {} : { at }
  if (reverse === true) {
    return { ...state, ...(gt === undefined ? {} : { gt }), ...(gte === undefined ? {} : { gte }), lt: key, reverse }
  }
  return { ...state, gt: key, ...(lt === undefined ? {} : { lt }), ...(lte === undefined ? {} : { lte }) }
}

/** Asynchronously loads the part of a record that a lookup needs. Reads the header first to learn the length. */
async function fetch(log: Log, { segment, offset, bytes }: ColdPage, fetched: Set<string>): Promise<void> {
  const { file, end } = log.segment(segment)
  const isVerified = log.segment(segment).isVerified(offset >>> 3)
  const head = new Uint8Array(align8(bytes))
  await file.readAsync(head, 0, bytes, offset)
  // Compaction may have released the segment meanwhile. The lookup will then find the record elsewhere.
  if (log.segments[segment]?.file !== file) return
  const needed = Math.min(neededBytes(head, new Uint32Array(head.buffer), isVerified), end - offset)
  if (needed > bytes) await file.readAsync(new Uint8Array(needed), 0, needed, offset)
  fetched.add(`${segment}:${offset}`)
}

function lookUp(
  log: Log,
  index: VersionIndex,
  keyspace: Keyspace,
  key: Uint8Array,
  at: At,
  fetched: ReadonlySet<string>,
): LogRecord | undefined | ColdPage {
  return guarded(log, index, fetched, () => index.get(keyspace, key, 0, key.length, at))
}

/** Runs a lookup and returns its result, or the non-resident page that it would block on. */
function guarded(
  log: Log,
  index: VersionIndex,
  fetched: ReadonlySet<string>,
  find: () => LogRecord | undefined,
): LogRecord | undefined | ColdPage {
  log.assertReadable()
  index.records.guard = (segment, offset8) => {
    const cold = coldKey(log, segment, offset8 << 3)
    if (cold !== undefined && !fetched.has(`${cold.segment}:${cold.offset}`)) throw cold
  }
  try {
    return find()
  } catch (error) {
    if (error instanceof ColdPage) return error
    throw error
  } finally {
    index.records.guard = undefined
  }
}

/**
 * Returns how many bytes a lookup reads from the record at the start of `bytes`: its header and key, or the whole
 * record if it must be decompressed or verified.
 */
function neededBytes(bytes: Uint8Array, words: Uint32Array, isVerified: boolean): number {
  const { isPacked, isBlock, valueStart, valueBytes } = recordHead.moveTo(bytes, words, 0)
  return isPacked || isBlock || !isVerified ? valueStart + valueBytes : valueStart
}

/** Checks whether the bytes that a lookup needs from a record are in memory. If not, returns the range to fetch. */
function coldKey(log: Log, segment: number, offset: number): ColdPage | undefined {
  const { mapping, file, end } = log.segment(segment)
  if (mapping === undefined) return undefined
  const head = Math.min(headBytes, end - offset)
  if (file.readResident(scratch, 0, head, offset) !== head) return new ColdPage(segment, offset, head)
  const needed = Math.min(
    neededBytes(scratch, scratchWords, log.segment(segment).isVerified(offset >>> 3)),
    end - offset,
  )
  if (needed <= head) return undefined
  const into = needed <= scratch.length ? scratch : new Uint8Array(needed)
  return file.readResident(into, 0, needed, offset) === needed ? undefined : new ColdPage(segment, offset, needed)
}

/**
 * Copies a record whose header and key are resident, though its value may not be. Returns undefined if the log was
 * truncated meanwhile, because other data may then occupy its location.
 */
async function copyRecord(log: Log, index: VersionIndex, record: LogRecord): Promise<LogRecord | undefined> {
  const { foundSegment, checksReads } = index.reader
  const { cuts } = log
  // Keep a reference: compaction may release the segment during the read.
  const segment = log.segment(foundSegment)
  const { mapping, file } = segment
  const { start } = record
  const bytes = record.valueStart + record.valueBytes - start
  const copy = new Uint8Array(align8(Math.max(bytes, recordHeaderBytes)))
  const isFromFile = mapping !== undefined && record.bytes === segment.bytes
  if (!isFromFile) copy.set(record.bytes.subarray(start, start + bytes))
  else if (file.readResident(copy, 0, bytes, start) !== bytes) await file.readAsync(copy, 0, bytes, start)
  if (log.cuts !== cuts) return undefined
  const copied = new LogRecord().moveTo(copy, new Uint32Array(copy.buffer), 0)
  // A copy read from the file must be verified again, because only the mapped bytes were verified before.
  if (checksReads || isFromFile) checkRecord(log, segment, start, copied)
  return copied
}
