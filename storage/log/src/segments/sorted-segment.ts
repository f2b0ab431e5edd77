/**
 * Sorted segments, the output of compaction: records ordered by (keyspace, key), each with its revision and a checksum,
 * between a header and a footer. Spec: docs/formats/sorted-v1.md, and sorted-v2.md for blocks
 *
 * Invariants: a sorted segment is immutable, and is live only once the segment manifest (segment-manifest.ts) lists it. Of two
 * records of a key in different sorted segments, the higher revision wins, and on a tie the higher segment number.
 */

import { assert } from '@orbitkv/base'
import { crc32c, crc32cMany, largeBuffer, readUint64, writeUint64 } from '@orbitkv/bytes'
import { type Disk, upkeepPieceBytes, WriteBack } from '@orbitkv/runtime'
import { blockStartOf, packRecords, unpackedBlockBytesMax } from './blocks.ts'
import {
  blocksFormatVersion,
  recordHeaderBytes,
  segmentHeaderBytes,
  sortedFooter,
  sortedFooterBytes,
  sortedFooterMagic,
} from './format.ts'
import { LogRecord } from './record.ts'
import { encodeHeader, Segment, type SegmentHeader } from './segment.ts'

/**
 * Records are checksummed and written in chunks of about this size, or a quarter of the write buffer if that is less.
 */
const stepBytesMax = upkeepPieceBytes

export interface SortedBounds {
  readonly recordCount: number
  readonly minRevision: number
  readonly maxRevision: number
}

export interface SortedWriterOptions {
  readonly disk: Disk
  readonly path: string
  readonly header: SegmentHeader
  /**
   * The buffer in which records are assembled. If it has `capacity` bytes, it ends up holding the whole segment. A smaller
   * one is a sliding window that drops what has been written.
   */
  readonly image: Uint8Array
  /** Maximum segment size. Defaults to the size of the `image` buffer. */
  readonly capacity?: number
  /** Whether to compress records into blocks when that saves space. */
  readonly packs?: boolean
}

/** Writes one sorted segment from records supplied in order. Offsets are relative to the segment, except in `#spans`. */
export class SortedWriter {
  readonly segment: Segment
  readonly output: WriteBack
  readonly #capacity: number
  readonly #stepBytes: number
  /** The segment offset at which the write buffer starts. */
  #from = 0
  #end = segmentHeaderBytes
  #checkedEnd = segmentHeaderBytes
  #writtenEnd = 0
  #recordCount = 0
  #minRevision = Number.MAX_SAFE_INTEGER
  #maxRevision = 0
  /** Start and end offsets, within the write buffer, of the records that have yet to be checksummed and written. */
  #spans = new Uint32Array(1024)
  #spanCount = 0
  readonly #packs: boolean
  /** Where the records for the next compressed block start: as a segment offset, and as an index into `#spans`. */
  #blockStart = segmentHeaderBytes
  #blockSpan = 0
  readonly #record = new LogRecord()

  constructor({ disk, path, header, image, capacity, packs = false }: SortedWriterOptions) {
    assert(header.kind === 'sorted', 'the header is that of a sorted segment')
    this.#packs = packs
    this.#capacity = capacity ?? image.length
    this.#stepBytes = Math.min(stepBytesMax, image.length / 4)
    const file = disk.open(path, 'create')
    this.output = new WriteBack(file)
    const versioned = packs ? { version: blocksFormatVersion, ...header } : header
    encodeHeader(image, versioned)
    this.segment = new Segment(versioned, file, image, segmentHeaderBytes)
  }

  get recordCount(): number {
    return this.#recordCount
  }

  /** Whether a record of this size still fits. */
  hasRoom(recordBytes: number): boolean {
    return this.#end + recordBytes + sortedFooterBytes <= this.#capacity
  }

  /** Adds a copy of a record and returns its offset, which changes if it is compressed later. */
  add(record: LogRecord): number {
    const { recordBytes } = record
    if (this.#packs && this.#end - this.#blockStart + recordBytes > unpackedBlockBytesMax) this.#pack()
    if (this.#end - this.#from + recordBytes + sortedFooterBytes > this.segment.bytes.length)
      this.#slideWindow(recordBytes)
    const { bytes, words } = this.segment
    const start = this.#end
    const at = start - this.#from
    const valueEnd = at + record.valueStart + record.valueBytes - record.start
    copyWords(record.words, record.start >>> 2, words, at >>> 2, recordBytes >>> 2)
    for (let i = valueEnd; i < at + recordBytes; i++) bytes[i] = 0
    this.#addSpan(at, valueEnd)
    const { revision } = record
    this.#minRevision = Math.min(this.#minRevision, revision)
    this.#maxRevision = Math.max(this.#maxRevision, revision)
    if (!record.isPut) this.segment.deletesBytes += recordBytes
    this.#recordCount++
    this.#end = start + recordBytes
    if (!this.#packs && this.#end - this.#checkedEnd >= this.#stepBytes) this.#write()
    return start
  }

  /** Flushes the window to make room for a record of `recordBytes`. */
  #slideWindow(recordBytes: number): void {
    if (this.#packs) this.#pack()
    this.#write()
    this.#blockSpan = 0
    const wanted = recordBytes + sortedFooterBytes
    if (wanted > this.segment.bytes.length) this.segment.moveTo(new Uint8Array(largeBuffer(wanted)))
  }

  /** Compresses the records added since the last block. */
  #pack(): void {
    const { segment } = this
    const from = this.#from
    const start = this.#blockStart - from
    const { end, blockBytes } = packRecords(segment, start, this.#end - from, from)
    if (blockBytes > 0) {
      segment.blockBytes += blockBytes
      segment.savedBytes += this.#end - from - end
      this.#end = from + end
      this.#spanCount = this.#blockSpan
      const record = this.#record
      for (let at = start; at < end; at += record.recordBytes) {
        record.moveTo(segment.bytes, segment.words, at)
        this.#addSpan(at, record.valueStart + record.valueBytes)
      }
    }
    if (this.#end - this.#checkedEnd >= this.#stepBytes) this.#write()
    this.#blockStart = this.#end
    this.#blockSpan = this.#spanCount
  }

  /** Writes the footer and syncs the file, but not its directory entry. */
  async finish(): Promise<SortedBounds> {
    const { segment } = this
    if (this.#packs) this.#pack()
    this.#write()
    const end = this.#end - this.#from
    const { bytes, words, seed } = segment
    bytes.fill(0, end, end + sortedFooterBytes)
    for (let i = 0; i < sortedFooterMagic.length; i++) bytes[end + i] = sortedFooterMagic.charCodeAt(i)
    const bounds = { recordCount: this.#recordCount, minRevision: this.#minRevision, maxRevision: this.#maxRevision }
    writeUint64(words, (end + sortedFooter.recordsEnd) >>> 2, this.#end)
    writeUint64(words, (end + sortedFooter.recordCount) >>> 2, bounds.recordCount)
    writeUint64(words, (end + sortedFooter.minRevision) >>> 2, bounds.minRevision)
    writeUint64(words, (end + sortedFooter.maxRevision) >>> 2, bounds.maxRevision)
    writeUint64(words, (end + sortedFooter.blockBytes) >>> 2, segment.blockBytes)
    writeUint64(words, (end + sortedFooter.savedBytes) >>> 2, segment.savedBytes)
    words[(end + sortedFooter.checksum) >>> 2] = crc32c(seed, bytes, end, end + sortedFooter.checksum)
    segment.file.write(bytes, end, sortedFooterBytes, this.#end)
    await segment.file.sync()
    segment.markStored(this.#end)
    segment.markDurable(this.#end)
    segment.maxRevision = bounds.maxRevision
    return bounds
  }

  /** Closes and deletes the unfinished file. */
  discard(disk: Disk): void {
    this.segment.file.close()
    disk.remove(this.segment.file.path)
  }

  #write(): void {
    const { bytes, seed } = this.segment
    const writtenEnd = this.#writtenEnd
    crc32cMany(seed, bytes, this.#spans, this.#spanCount)
    this.#spanCount = 0
    this.output.write(bytes, writtenEnd - this.#from, this.#end - writtenEnd, writtenEnd)
    this.#writtenEnd = this.#checkedEnd = this.#end
    if (bytes.length < this.#capacity) this.#from = this.#end
  }

  #addSpan(start: number, end: number): void {
    if (2 * this.#spanCount + 2 > this.#spans.length) this.#growSpans()
    this.#spans[2 * this.#spanCount] = start
    this.#spans[2 * this.#spanCount + 1] = end
    this.#spanCount++
  }

  #growSpans(): void {
    const larger = new Uint32Array(this.#spans.length * 2)
    larger.set(this.#spans)
    this.#spans = larger
  }
}

/** Copies `count` words. For typical records, a loop is faster than creating a view for `set`. */
function copyWords(from: Uint32Array, fromWord: number, to: Uint32Array, toWord: number, count: number): void {
  if (count > 64) {
    to.set(from.subarray(fromWord, fromWord + count), toWord)
    return
  }
  for (let i = 0; i < count; i++) to[toWord + i] = from[fromWord + i]
}

export interface SortedFooter extends SortedBounds {
  readonly recordsEnd: number
  readonly blockBytes: number
  readonly savedBytes: number
}

/**
 * Decodes a sorted segment's footer, or returns what is wrong with it. `bytes` holds the file from offset `from` on,
 * and `fileBytes` is the size of the whole file.
 */
export function readFooter(
  bytes: Uint8Array,
  words: Uint32Array,
  seed: number,
  fileBytes: number,
  from = 0,
): SortedFooter | { readonly problem: string } {
  const end = fileBytes - sortedFooterBytes
  if (end < segmentHeaderBytes || end % 8 !== 0) return { problem: `it ends after ${fileBytes} bytes, within a record` }
  const at = end - from
  for (let i = 0; i < sortedFooterMagic.length; i++) {
    if (bytes[at + i] !== sortedFooterMagic.charCodeAt(i)) return { problem: 'it has no footer' }
  }
  if (words[(at + sortedFooter.checksum) >>> 2] !== crc32c(seed, bytes, at, at + sortedFooter.checksum)) {
    return { problem: 'the checksum of its footer does not match' }
  }
  const recordsEnd = readUint64(words, (at + sortedFooter.recordsEnd) >>> 2)
  if (recordsEnd !== end) return { problem: `its footer is at byte ${end}, but records the offset ${recordsEnd}` }
  return {
    recordsEnd,
    recordCount: readUint64(words, (at + sortedFooter.recordCount) >>> 2),
    minRevision: readUint64(words, (at + sortedFooter.minRevision) >>> 2),
    maxRevision: readUint64(words, (at + sortedFooter.maxRevision) >>> 2),
    blockBytes: readUint64(words, (at + sortedFooter.blockBytes) >>> 2),
    savedBytes: readUint64(words, (at + sortedFooter.savedBytes) >>> 2),
  }
}

/** The offset of the first valid record at or after `start`, a multiple of 8, or `end` if there is none. */
export function findSortedRecord(image: SortedImage, start: number, end: number): number {
  let at = start
  while (at + recordHeaderBytes <= end && !isValid(image, at, end)) at += 8
  return Math.min(at + recordHeaderBytes <= end ? at : end, end)
}

function isValid(image: SortedImage, at: number, end: number): boolean {
  const { bytes, words, seed, from = 0 } = image
  probe.moveTo(bytes, words, at)
  const valueEnd = probe.valueStart + probe.valueBytes
  if (valueEnd > end || words[at >>> 2] !== crc32c(seed, bytes, at + 4, valueEnd)) return false
  if (probe.isBlock) image.validBlock = from + at
  return !probe.isPacked || isBlockValid(image, blockStartOf(probe), at)
}

/**
 * Whether the block that holds a compressed record is valid. The block precedes the record's stub, and is usually the
 * last block scanned.
 */
function isBlockValid(image: SortedImage, blockStart: number, before: number): boolean {
  if (image.validBlock === blockStart) return true
  const at = blockStart - (image.from ?? 0)
  return at >= 0 && at + recordHeaderBytes <= before && isValid(image, at, before) && image.validBlock === blockStart
}

const probe = new LogRecord()

/** The bytes of a sorted segment, and the state of a scan over them. */
export interface SortedImage {
  readonly bytes: Uint8Array
  readonly words: Uint32Array
  readonly seed: number
  /** File offset of `bytes`. Defaults to 0. */
  readonly from?: number
  /** File offset of the last valid block scanned. */
  validBlock?: number
}

/**
 * Visits the valid records in [start, end) and returns where it stopped: at `end`, or at an invalid or incomplete record.
 * Skips compressed blocks: each record in one also has an uncompressed entry that points into it (blocks.ts), which is
 * visited instead. The record object is reused.
 */
export function forEachSortedRecord(
  image: SortedImage,
  start: number,
  end: number,
  visit: (record: LogRecord) => void,
): number {
  const record = new LogRecord()
  let at = start
  while (at + recordHeaderBytes <= end && isValid(image, at, end)) {
    record.moveTo(image.bytes, image.words, at)
    at += record.recordBytes
    if (!record.isBlock) visit(record)
  }
  return at
}
