/** Writes one sorted file from entries in key order. The file becomes part of the tree only once the manifest lists it. */

import { assert, KiB } from '@orbitkv/base'
import { compareBytes, copyPiece, crc32c, sharedPrefixBytes } from '@orbitkv/bytes'
import { type Disk, type DiskFile, WriteBack } from '@orbitkv/runtime'
import lz4 from 'lz4-wasm-nodejs'
import { addToFilter, filterBytes, hashKey } from '../bloom.ts'
import type { FileMeta } from '../manifest.ts'
import { Entry } from '../merge.ts'
import type { Tuning } from '../tuning.ts'
import { Block } from './block.ts'
import {
  blockBytesMax,
  blockSeed,
  blockTrailerBytes,
  codec,
  fileMagic,
  footerBytes,
  footerWord,
  formatVersion,
  tombstoneBit,
} from './format.ts'

const bufferBytes = 256 * KiB
/** A block that LZ4 does not shrink below this fraction is stored uncompressed. */
const compressedShareMax = 7 / 8
/** After this many such blocks in a row, LZ4 is tried only on one in as many, since it is the largest cost of a compaction. */
const plainBlocksPerTry = 16

export class FileWriter {
  readonly output: WriteBack
  readonly #identity: Pick<FileMeta, 'number' | 'name' | 'writtenAt'>
  readonly #tuning: Tuning
  readonly #file: DiskFile
  #block = new Uint8Array(blockBytesMax)
  #view = new DataView(this.#block.buffer)
  #blockEnd = 0
  /** The blocks since the last compressed one. */
  #plainBlocks = 0
  readonly #entryOffsets: number[] = []
  readonly #buffer = new Uint8Array(bufferBytes)
  #bufferedBytes = 0
  #writtenBytes = 0
  readonly #blockOffsets: number[] = []
  /** For each block, the shortest prefix of its first key that sorts after the previous block. */
  readonly #separators: number[] = []
  readonly #separatorOffsets = [0]
  #hashes = new Int32Array(1024)
  #entries = 0
  #tombstones = 0
  #smallest: Uint8Array | undefined
  #largest: Uint8Array = new Uint8Array(0)

  constructor(
    disk: Disk,
    directory: string,
    identity: Pick<FileMeta, 'number' | 'name' | 'writtenAt'>,
    tuning: Tuning,
  ) {
    this.#identity = identity
    this.#tuning = tuning
    this.#file = disk.open(`${directory}/${identity.name}`, 'create')
    this.output = new WriteBack(this.#file)
  }

  get bytes(): number {
    return this.#writtenBytes + this.#bufferedBytes
  }

  get isEmpty(): boolean {
    return this.#entries === 0
  }

  add({ bytes, keyStart, keyEnd, valueStart, valueEnd }: Entry): void {
    const keyBytes = keyEnd - keyStart
    const entryBytes = 2 + keyBytes + (valueEnd < 0 ? 0 : valueEnd - valueStart)
    if (this.#blockEnd + entryBytes + 2 * this.#entryOffsets.length + 4 > blockBytesMax) this.#endBlock()
    if (entryBytes + 4 > this.#block.length) {
      this.#block = new Uint8Array(entryBytes + 4)
      this.#view = new DataView(this.#block.buffer)
    }
    assert(this.#follows(bytes, keyStart, keyEnd), 'the keys of a file ascend')
    const start = this.#blockEnd
    this.#entryOffsets.push(start)
    this.#view.setUint16(start, valueEnd < 0 ? keyBytes | tombstoneBit : keyBytes, true)
    if (valueEnd >= 0 && valueStart === keyEnd) copyPiece(this.#block, this.#view, start + 2, bytes, keyStart, valueEnd)
    else {
      copyPiece(this.#block, this.#view, start + 2, bytes, keyStart, keyEnd)
      if (valueEnd < 0) this.#tombstones++
      else copyPiece(this.#block, this.#view, start + 2 + keyBytes, bytes, valueStart, valueEnd)
    }
    this.#blockEnd += entryBytes
    if (this.#entries === this.#hashes.length) {
      const hashes = new Int32Array(2 * this.#entries)
      hashes.set(this.#hashes)
      this.#hashes = hashes
    }
    this.#hashes[this.#entries++] = hashKey(this.#block, start + 2, start + 2 + keyBytes)
  }

  /** Syncs the file, but not its directory. It must have at least one entry. */
  async finish(): Promise<FileMeta> {
    this.#endBlock()
    this.#append(this.#encodeIndex())
    this.#writeBuffer()
    await this.#file.sync()
    const bounds = { smallest: this.#smallest!, largest: this.#largest }
    return { ...this.#identity, ...bounds, bytes: this.bytes, entries: this.#entries, tombstones: this.#tombstones }
  }

  close(): void {
    this.#file.close()
  }

  #follows(key: Uint8Array, start: number, end: number): boolean {
    const last = this.#entryOffsets.at(-1)
    if (last === undefined) return compareBytes(this.#largest, 0, this.#largest.length, key, start, end) < 0
    const lastEnd = last + 2 + (this.#view.getUint16(last, true) & ~tombstoneBit)
    return compareBytes(this.#block, last + 2, lastEnd, key, start, end) < 0
  }

  #endBlock(): void {
    const offsets = this.#entryOffsets
    if (offsets.length === 0) return
    let end = this.#blockEnd
    offsets.push(offsets.length)
    for (const offset of offsets) {
      this.#view.setUint16(end, offset, true)
      end += 2
    }
    const plain = this.#block.subarray(0, end)
    this.#indexBlock(plain)
    const isTried = this.#plainBlocks < plainBlocksPerTry || this.#plainBlocks % plainBlocksPerTry === 0
    const compressed = this.#tuning.compresses && isTried ? lz4.compress(plain) : plain
    const payload = compressed.length <= end * compressedShareMax ? compressed : plain
    this.#plainBlocks = payload === plain ? this.#plainBlocks + 1 : 0
    trailer[0] = payload === plain ? codec.none : codec.lz4
    const checksum = crc32c(blockSeed(this.#identity.number, this.bytes), payload, 0, payload.length)
    trailerView.setUint32(1, crc32c(checksum, trailer, 0, 1), true)
    this.#append(payload)
    this.#append(trailer)
    offsets.length = this.#blockEnd = 0
  }

  #indexBlock(plain: Uint8Array): void {
    block.moveTo(plain, 0, plain.length)
    block.load(0, entry)
    const first = plain.subarray(entry.keyStart, entry.keyEnd)
    this.#smallest ??= first.slice()
    const separatorBytes = sharedPrefixBytes(this.#largest, first) + 1
    for (let i = 0; i < separatorBytes; i++) this.#separators.push(first[i]!)
    this.#separatorOffsets.push(this.#separators.length)
    this.#blockOffsets.push(this.bytes)
    block.load(block.count - 1, entry)
    this.#largest = plain.slice(entry.keyStart, entry.keyEnd)
  }

  /** The index and the footer. */
  #encodeIndex(): Uint8Array {
    const blockCount = this.#blockOffsets.length
    const filterStart = 8 * (blockCount + 1)
    const filterEnd = filterStart + filterBytes(this.#entries, this.#tuning.bloomBitsPerKey)
    const footerStart = 4 * Math.ceil((filterEnd + this.#separators.length) / 4)
    const bytes = new Uint8Array(footerStart + footerBytes)
    const words = new Uint32Array(bytes.buffer)
    words.set([...this.#blockOffsets, this.bytes, ...this.#separatorOffsets])
    const filter = bytes.subarray(filterStart, filterEnd)
    if (filter.length > 0) for (let i = 0; i < this.#entries; i++) addToFilter(filter, this.#hashes[i]!)
    bytes.set(this.#separators, filterEnd)
    const footer = words.subarray(footerStart / 4)
    footer[footerWord.magic] = fileMagic
    footer[footerWord.version] = formatVersion
    footer[footerWord.indexOffset] = this.bytes
    footer[footerWord.blockCount] = blockCount
    footer[footerWord.filterBytes] = filter.length
    footer[footerWord.checksum] = crc32c(blockSeed(this.#identity.number, this.bytes), bytes, 0, bytes.length - 4)
    return bytes
  }

  #append(bytes: Uint8Array): void {
    if (this.#bufferedBytes + bytes.length > bufferBytes) this.#writeBuffer()
    if (bytes.length > bufferBytes) this.#write(bytes, bytes.length)
    else {
      this.#buffer.set(bytes, this.#bufferedBytes)
      this.#bufferedBytes += bytes.length
    }
  }

  #writeBuffer(): void {
    this.#write(this.#buffer, this.#bufferedBytes)
    this.#bufferedBytes = 0
  }

  #write(bytes: Uint8Array, length: number): void {
    if (length > 0) this.output.write(bytes, 0, length, this.#writtenBytes)
    this.#writtenBytes += length
  }
}

const block = new Block()
const entry = new Entry()
const trailer = new Uint8Array(blockTrailerBytes)
const trailerView = new DataView(trailer.buffer)
