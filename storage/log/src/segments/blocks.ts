/**
 * Blocks: groups of complete records of a sorted segment that are compressed (packed) together. Spec:
 * docs/formats/sorted-v2.md
 *
 * Each packed record also has an uncompressed stub with everything but its value, which is replaced by a pointer into the
 * block. Indexes, recovery and compaction therefore see keys and revisions as in any segment, and only reading a value
 * decompresses a block.
 *
 * Invariants: a block precedes the stubs that point into it. A decompressed block is immutable and has its own memory, so
 * views of it stay valid after it is evicted from the cache.
 */

import { KiB, MiB } from '@orbitkv/base'
import { align8, copyBytes, crc32c } from '@orbitkv/bytes'
import { engineErrors } from '@orbitkv/engine'
import { recordFlag, recordHeaderBytes } from './format.ts'
import { LogRecord } from './record.ts'
import type { Segment } from './segment.ts'

/** Maximum uncompressed block size, unless one record is larger. Decompressing such a block takes about 35 µs. */
export const unpackedBlockBytesMax = 16 * KiB
/** Larger records stay uncompressed: compressing or decompressing one would block the event loop for milliseconds. */
const packedRecordBytesMax = 1 * MiB
/** Records are left uncompressed unless compression shrinks them to this fraction of their size. */
const compressedRatioMax = 0.9
/** Size of a stub's pointer: the block's offset in the segment and the record's in the block, each a u32 in 8-byte units. */
const pointerBytes = 8
/** A block's value starts with its uncompressed size as a u32. */
const sizeBytes = 4
/** Higher levels are slower and gained nothing on records of a few hundred bytes. */
const compressionLevel = 1

/** Bytes of a segment, or of a part of it. */
export interface BlockImage {
  readonly bytes: Uint8Array
  readonly words: Uint32Array
}

const source = new LogRecord()

/**
 * Compresses the records in `image[start, end)` into a block, in place, and returns their new end. `from` is the
 * buffer's offset in the segment. The caller computes the checksums.
 */
export function packRecords(
  image: BlockImage,
  start: number,
  end: number,
  from = 0,
): { end: number; blockBytes: number } {
  const unpacked = { end, blockBytes: 0 }
  if (end - start > packedRecordBytesMax) return unpacked
  const bytes = image.bytes.slice(start, end)
  const words = new Uint32Array(bytes.buffer)
  let entriesBytes = 0
  for (let at = 0; at < bytes.length; at += source.recordBytes) {
    source.moveTo(bytes, words, at)
    entriesBytes += Math.min(entryBytes(source), source.recordBytes)
    // Zero the record checksums: the block has its own, and they would take more space than many compressed values.
    words[at >>> 2] = 0
  }
  if (entriesBytes > bytes.length * compressedRatioMax) return unpacked
  const zlib = process.getBuiltinModule('node:zlib')
  const packed = zlib.zstdCompressSync(bytes, {
    params: { [zlib.constants.ZSTD_c_compressionLevel]: compressionLevel },
  })
  const blockBytes = align8(recordHeaderBytes + sizeBytes + packed.length)
  if (blockBytes + entriesBytes > bytes.length * compressedRatioMax) return unpacked
  writeBlock(image, start, bytes.length, packed)
  let to = start + blockBytes
  for (let at = 0; at < bytes.length; at += source.recordBytes) {
    to = writeEntry(image, to, source.moveTo(bytes, words, at), from + start)
  }
  return { end: to, blockBytes }
}

/** Size of a record's stub. */
function entryBytes({ isPut, start, valueStart, recordBytes }: LogRecord): number {
  return isPut ? align8(valueStart + pointerBytes - start) : recordBytes
}

function writeBlock({ bytes, words }: BlockImage, start: number, size: number, packed: Uint8Array): void {
  const valueStart = start + recordHeaderBytes
  const valueEnd = valueStart + sizeBytes + packed.length
  words.fill(0, start >>> 2, valueStart >>> 2)
  words[(start >>> 2) + 1] = valueEnd - valueStart
  words[(start >>> 2) + 2] = recordFlag.block << 16
  words[valueStart >>> 2] = size
  bytes.set(packed, valueStart + sizeBytes)
  bytes.fill(0, valueEnd, align8(valueEnd))
}

/** Writes a record's stub, or the whole record if that is no larger. Returns the next record's offset. */
function writeEntry({ bytes, words }: BlockImage, to: number, record: LogRecord, blockStart: number): number {
  const { start, recordBytes, valueStart } = record
  const isPacked = entryBytes(record) < recordBytes
  const copiedEnd = isPacked ? valueStart : start + recordBytes
  copyBytes(bytes, to, record.bytes, start, copiedEnd)
  if (!isPacked) return to + recordBytes
  const pointerStart = to + valueStart - start
  words[(to >>> 2) + 1] = pointerBytes
  words[(to >>> 2) + 2] = words[(to >>> 2) + 2] | (recordFlag.packed << 16)
  writeUint32(bytes, pointerStart, blockStart >>> 3)
  writeUint32(bytes, pointerStart + 4, start >>> 3)
  const end = align8(pointerStart + pointerBytes)
  bytes.fill(0, pointerStart + pointerBytes, end)
  return end
}

/** Written bytewise, because the pointer follows a key of any length and may be unaligned. */
function writeUint32(bytes: Uint8Array, at: number, value: number): void {
  for (let i = 0; i < 4; i++) bytes[at + i] = value >>> (8 * i)
}

function readUint32(bytes: Uint8Array, at: number): number {
  return (bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24)) >>> 0
}

/** The segment offset of a packed record's block. */
export function blockStartOf({ bytes, valueStart }: LogRecord): number {
  return readUint32(bytes, valueStart) * 8
}

/**
 * Called before a block is read. It may throw to avoid a blocking page fault (cold-reads.ts in @orbitkv/engine-log).
 * `offset8` is the block's offset in 8-byte units.
 */
export type Guard = (segment: number, offset8: number) => void

/** The parts of a `Segment` that are needed to read its blocks. */
export type BlockSource = Pick<Segment, 'number' | 'seed' | 'bytes' | 'words' | 'end'> & {
  readonly file: { readonly path: string }
}

export interface BlocksOptions {
  /** Memory limit for decompressed blocks. */
  readonly bytesMax: number
  /** Whether every read verifies its record, in which case decompressed records need checksums. */
  readonly checksReads?: boolean
}

/**
 * A cache of decompressed blocks in two generations. A hit in the old generation moves the block to the young one. When the
 * young generation reaches half the limit, it replaces the old one, whose remaining blocks are evicted.
 */
export class Blocks {
  readonly #options: BlocksOptions
  #young = new Map<number, BlockImage>()
  #old = new Map<number, BlockImage>()
  #youngBytes = 0
  #oldBytes = 0
  /** The last block requested. Consecutive records of a range scan are usually in the same block. */
  #lastId = -1
  #last: BlockImage = { bytes: new Uint8Array(0), words: new Uint32Array(0) }
  readonly #block = new LogRecord()

  constructor(options: BlocksOptions) {
    this.#options = options
  }

  /** Memory used by the cached blocks. */
  get bytes(): number {
    return this.#youngBytes + this.#oldBytes
  }

  /**
   * Repositions the cursor `record` from a stub to the full, decompressed record. Throws `engine.corrupt` for a damaged
   * block, and whatever `guard` throws.
   */
  unpack(record: LogRecord, segment: BlockSource, guard?: Guard): void {
    if (this.#options.checksReads) assertValid(segment, record)
    const { bytes, valueStart } = record
    const start8 = readUint32(bytes, valueStart)
    // Offsets in 8-byte units are below 2^27, so the id is unique.
    const id = segment.number * 2 ** 27 + start8
    if (id !== this.#lastId) {
      this.#last = this.#find(id) ?? this.#read(id, segment, start8, guard)
      this.#lastId = id
    }
    const start = readUint32(bytes, valueStart + 4) * 8
    if (start >= this.#last.bytes.length)
      throw corrupt(segment, record.start, 'the record points past the end of its block')
    record.moveTo(this.#last.bytes, this.#last.words, start)
  }

  #find(id: number): BlockImage | undefined {
    const young = this.#young.get(id)
    if (young !== undefined) return young
    const old = this.#old.get(id)
    if (old === undefined) return undefined
    this.#old.delete(id)
    this.#oldBytes -= old.bytes.length
    this.#keep(id, old)
    return old
  }

  #keep(id: number, block: BlockImage): void {
    this.#young.set(id, block)
    this.#youngBytes += block.bytes.length
    if (this.#youngBytes < this.#options.bytesMax / 2) return
    this.#old = this.#young
    this.#oldBytes = this.#youngBytes
    this.#young = new Map()
    this.#youngBytes = 0
  }

  #read(id: number, segment: BlockSource, start8: number, guard: Guard | undefined): BlockImage {
    guard?.(segment.number, start8)
    const block = unpackBlock(this.#block, segment, start8 * 8)
    if (this.#options.checksReads) sealRecords(block, segment.seed)
    this.#keep(id, block)
    return block
  }
}

/** Decompresses the block at an offset in a segment. */
function unpackBlock(record: LogRecord, segment: BlockSource, start: number): BlockImage {
  if (start + recordHeaderBytes > segment.end)
    throw corrupt(segment, start, 'no compressed block starts at this offset')
  const { bytes, flags, valueStart, valueBytes } = record.moveTo(segment.bytes, segment.words, start)
  if (flags !== recordFlag.block || valueStart + valueBytes > segment.end) {
    throw corrupt(segment, start, 'no compressed block starts at this offset')
  }
  assertValid(segment, record)
  const size = readUint32(bytes, valueStart)
  let unpacked: Uint8Array
  try {
    // Leave spare room: if the output exactly fills a chunk, zlib needs a second pass to detect the end.
    const zlib = process.getBuiltinModule('node:zlib')
    unpacked = zlib.zstdDecompressSync(bytes.subarray(valueStart + sizeBytes, valueStart + valueBytes), {
      chunkSize: size + 64,
      maxOutputLength: size + 64,
    })
  } catch (error) {
    throw corrupt(segment, start, 'the block cannot be decompressed', error)
  }
  if (unpacked.length !== size || size % 8 !== 0)
    throw corrupt(segment, start, 'the decompressed block has the wrong length')
  const own = new Uint8Array(size)
  own.set(unpacked)
  return { bytes: own, words: new Uint32Array(own.buffer) }
}

function assertValid(segment: BlockSource, { bytes, words, start, valueStart, valueBytes }: LogRecord): void {
  if (words[start >>> 2] === crc32c(segment.seed, bytes, start + 4, valueStart + valueBytes)) return
  throw corrupt(segment, start, 'the checksum of the record does not match')
}

/** Gives the records of a block the checksums that they would have in the segment. */
function sealRecords({ bytes, words }: BlockImage, seed: number): void {
  for (let at = 0; at < bytes.length; at += source.recordBytes) {
    const { valueStart, valueBytes } = source.moveTo(bytes, words, at)
    words[at >>> 2] = crc32c(seed, bytes, at + 4, valueStart + valueBytes)
  }
}

function corrupt({ file }: BlockSource, offset: number, problem: string, cause?: unknown): Error {
  return engineErrors.corrupt({ file: file.path, offset, problem }, cause)
}
