/** Salvages the log during a repair: the batches that recovery accepts, plus the valid records in the ranges that it skips. */

import { assert, hasCode } from '@orbitkv/base'
import { align8, crc32c, writeUint64 } from '@orbitkv/bytes'
import type { Fault } from '@orbitkv/engine'
import type { DiskFile } from '@orbitkv/runtime'
import type { LogSettings } from '../config.ts'
import { logDirectoryOf, segmentFileName, segmentNumberOf } from '../layout.ts'
import type { Log } from '../log.ts'
import type { LogBase } from '../segment-manifest.ts'
import { batchHeader, batchHeaderBytes, batchMagic, segmentHeader, segmentHeaderBytes } from '../segments/format.ts'
import { LogRecord } from '../segments/record.ts'
import type { BatchHead } from '../segments/scan.ts'
import { encodeHeader, type Segment } from '../segments/segment.ts'
import { findSortedRecord, forEachSortedRecord } from '../segments/sorted-segment.ts'
import { readWhole } from './find-segment-manifest.ts'
import { positionAt } from './newer-files.ts'
import { recoverLog } from './recovery.ts'
import type { Lost, Salvage } from './repair-report.ts'

export interface LogSalvaged {
  readonly faults: Fault[]
  readonly base: LogBase
  /** Position and revision of the last batch. */
  readonly position: number
  readonly revision: number
  readonly batchesKept: number
  readonly recordsKept: number
  /** The segments that begin with a batch, but of which none was kept. */
  readonly unused: readonly string[]
}

/** A copy of a record salvaged from a damaged batch. */
interface Saved {
  readonly bytes: Uint8Array
  readonly revision: number
}

/** Salvages a log's batches. `log` must have its manifest loaded and no segments open, and is left that way. */
export async function salvageLog(parts: Salvage, log: Log, { segmentBytes }: LogSettings): Promise<LogSalvaged> {
  const { disk, storeId } = parts
  const salvage = new LogSalvage(parts, log)
  const reading = { disk, log, storeId, segmentBytes, done: () => {}, positionMax: Number.POSITIVE_INFINITY }
  const recovered = recoverLog(reading, (segment, head) => salvage.keep(segment, head))
  // Nothing in a torn tail was acknowledged, so nothing there is lost.
  if (recovered.cut === undefined && recovered.orphans.length === 0) salvage.keepTail()
  // If the log's tail is missing, there are no damaged bytes to point to, so add a zero-length range to `lost`.
  const tail = recovered.gaps.find(({ positions }) => positions === undefined)?.fault
  if (tail !== undefined && !parts.lost.some(({ file, positions }) => file === tail.file && positions === undefined)) {
    parts.lost.push({ file: tail.file, offset: tail.offset, bytes: 0 })
  }
  for (const segment of [...log.inOrder()]) {
    segment.close()
    log.segments[segment.number] = undefined
  }
  await salvage.finish()
  return {
    faults: recovered.faults,
    base: log.contents.base,
    position: salvage.position,
    revision: salvage.revision,
    batchesKept: salvage.batchesKept,
    recordsKept: salvage.recordsKept,
    unused: salvage.unused(),
  }
}

class LogSalvage {
  readonly #parts: Salvage
  readonly #log: Log
  readonly #numbers: readonly number[]
  position: number
  revision: number
  #time: number
  #epoch = 0
  batchesKept = 0
  recordsKept = 0
  /** Where the last batch that was kept ends. */
  #segment = 0
  #end = segmentHeaderBytes
  #output: { number: number; seed: number; end: number; file: DiskFile } | undefined
  readonly #files: DiskFile[] = []
  readonly #used = new Set<number>()

  constructor(parts: Salvage, log: Log) {
    this.#parts = parts
    this.#log = log
    const { position, revision, time } = log.contents.base
    this.position = position
    this.revision = revision
    this.#time = time
    this.#numbers = parts.disk
      .list(log.directory)
      .map((name) => segmentNumberOf(name))
      .filter((number) => number !== undefined && number >= log.contents.logStart) as number[]
  }

  keep(segment: Segment, head: BatchHead): void {
    if (segment.number !== this.#output?.number) this.#begin(segment)
    const missing = head.position - this.position - 1
    if (missing > 0) this.#fill(missing, segment.number, head.offset)
    this.#write(segment.bytes, head.offset, head.batchBytes)
    this.position = head.position
    this.revision = head.revision
    this.#time = head.time
    this.#epoch = head.epoch
    this.#segment = segment.number
    this.#used.add(segment.number)
    this.#end = head.offset + head.batchBytes
    this.batchesKept++
    this.recordsKept += head.recordCount
  }

  /** Salvages the records after the log's last valid batch. */
  keepTail(): void {
    const last = this.#numbers.at(-1)
    if (last === undefined) return
    const saved = this.#salvageBetween(last, Number.POSITIVE_INFINITY, (range) => range)
    if (saved.length === 0) return
    if (this.#output === undefined) this.#begin({ number: last, seed: 0 })
    this.#appendSaved(saved, Number.POSITIVE_INFINITY)
  }

  unused(): string[] {
    const { disk } = this.#parts
    const { directory } = this.#log
    return disk
      .list(directory)
      .filter((name) => segmentNumberOf(name) !== undefined && !this.#used.has(segmentNumberOf(name)!))
      .map((name) => `${directory}/${name}`)
      .filter((file) => {
        try {
          return positionAt(disk, file, segmentHeaderBytes) !== undefined
        } catch (error) {
          // A dangling link has no data, but a file that cannot be read may have some.
          return !hasCode(error, 'disk.not_found')
        }
      })
  }

  async finish(): Promise<void> {
    for (const file of this.#files) {
      await file.sync()
      file.close()
    }
  }

  /** Writes a batch, salvaged or empty, for each missing position before an address. */
  #fill(missing: number, segment: number, offset: number): void {
    const positions = { first: this.position + 1, last: this.position + missing }
    const saved = this.#salvageBetween(segment, offset, (range) => ({ ...range, positions }))
    this.#appendSaved(saved, missing)
    while (this.position < positions.last) this.#appendBatch([])
  }

  /** Returns the valid records between the last kept batch and an address, and lists that range as lost. */
  #salvageBetween(toSegment: number, toOffset: number, describe: (range: Lost) => Lost): Saved[] {
    const { disk, lost } = this.#parts
    const saved: Saved[] = []
    const lostBefore = lost.length
    for (const number of this.#numbers) {
      if (number < this.#segment || number > toSegment) continue
      const path = `${this.#log.directory}/${segmentFileName(number)}`
      const { bytes, size } = readWhole(disk, path)
      const start = number === this.#segment ? this.#end : segmentHeaderBytes
      const end = number === toSegment ? Math.min(size, toOffset) : size
      const before = saved.length
      // Trailing zeros are preallocated space, not records.
      let dataEnd = end
      while (dataEnd > start && bytes[dataEnd - 1] === 0) dataEnd--
      if (dataEnd <= start) continue
      saveRecords(bytes, start, end, saved)
      lost.push(describe({ file: path, offset: start, bytes: dataEnd - start, recordsSaved: saved.length - before }))
    }
    if (lost.length === lostBefore && toOffset !== Number.POSITIVE_INFINITY) {
      // The segment files that held the lost batches are missing.
      lost.push(describe({ file: `${this.#log.directory}/${segmentFileName(toSegment)}`, offset: toOffset, bytes: 0 }))
    }
    return saved
  }

  /** Appends the records as at most `batchesMax` batches, keeping each revision's records together. */
  #appendSaved(saved: readonly Saved[], batchesMax: number): void {
    const batches: Saved[][] = []
    for (const record of saved) {
      const last = batches.at(-1)
      if (last !== undefined && (last[0]?.revision === record.revision || batches.length >= batchesMax))
        last.push(record)
      else batches.push([record])
    }
    for (const batch of batches) this.#appendBatch(batch)
  }

  #appendBatch(records: readonly Saved[]): void {
    assert(this.#output !== undefined, 'an output segment is open')
    const { seed } = this.#output
    const batchBytes = records.reduce((sum, { bytes }) => sum + bytes.length, batchHeaderBytes)
    const bytes = new Uint8Array(batchBytes)
    const words = new Uint32Array(bytes.buffer)
    this.position++
    this.revision = Math.max(this.revision, ...records.map(({ revision }) => revision))
    words[batchHeader.magic / 4] = batchMagic
    words[batchHeader.batchBytes / 4] = batchBytes
    words[batchHeader.recordCount / 4] = records.length
    writeUint64(words, batchHeader.position / 4, this.position)
    writeUint64(words, batchHeader.revision / 4, this.revision)
    writeUint64(words, batchHeader.time / 4, this.#time)
    writeUint64(words, batchHeader.epoch / 4, this.#epoch)
    let at = batchHeaderBytes
    const record = new LogRecord()
    for (const { bytes: recordBytes } of records) {
      bytes.set(recordBytes, at)
      record.moveTo(bytes, words, at)
      words[at >>> 2] = crc32c(seed, bytes, at + 4, record.valueStart + record.valueBytes)
      at += recordBytes.length
    }
    words[batchHeader.checksum / 4] = crc32c(seed, bytes, 8, batchBytes)
    this.#write(bytes, 0, batchBytes)
    this.recordsKept += records.length
  }

  /** Starts an output segment in the repaired store, with the same number and seed as the source segment. */
  #begin({ number, seed }: Pick<Segment, 'number' | 'seed'>): void {
    const { disk, storeId, target } = this.#parts
    const image = new Uint8Array(segmentHeaderBytes)
    encodeHeader(image, { kind: 'log', number, seed, createdAt: 0, storeId })
    if (target === undefined) {
      this.#output = { number, seed, end: segmentHeaderBytes, file: undefined as never }
      return
    }
    const file = disk.open(`${logDirectoryOf(target)}/${segmentFileName(number)}`, 'create')
    this.#files.push(file)
    this.#output = { number, seed, end: 0, file }
    this.#write(image, 0, segmentHeaderBytes)
  }

  #write(bytes: Uint8Array, start: number, length: number): void {
    const output = this.#output
    if (output === undefined || this.#parts.target === undefined) return
    output.file.write(bytes, start, length, output.end)
    output.end += length
  }
}

/**
 * Collects the valid records in a range of a segment. The header's checksum seed is used without verification: if it is
 * wrong, no record checksum will match.
 */
function saveRecords(bytes: Uint8Array, start: number, end: number, saved: Saved[]): void {
  const words = new Uint32Array(bytes.buffer)
  const image = { bytes, words, seed: words[segmentHeader.seed / 4] }
  for (let at = align8(start); at < end; ) {
    at = forEachSortedRecord(image, at, end, (record) => {
      saved.push({ bytes: bytes.slice(record.start, record.start + record.recordBytes), revision: record.revision })
    })
    at = findSortedRecord(image, at + 8, end)
  }
}
