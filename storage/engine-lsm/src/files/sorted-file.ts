/**
 * Reads a sorted file. The index and filter are loaded on first use, and stay in memory while the cache has room for them.
 * Every byte is verified against a checksum before it is used; damage is `engine.corrupt`. Any read may throw a miss.
 */

import { KiB } from '@orbitkv/base'
import { compareBytes, crc32c } from '@orbitkv/bytes'
import lz4 from 'lz4-wasm-nodejs'
import { mayContain } from '../bloom.ts'
import type { FileMeta } from '../manifest.ts'
import type { Entry } from '../merge.ts'
import { Block } from './block.ts'
import type { SlotMap } from './block-cache.ts'
import { FileBytes, type OpenFiles } from './file-bytes.ts'
import type { Evictable, FileCache } from './file-cache.ts'
import { blockSeed, blockTrailerBytes, codec, footerBytes, footerWord } from './format.ts'

/** The most that one read takes ahead of a scan. */
export const readAheadBytesMax = 512 * KiB

/** Says what else to read when a block is on the disk. */
export interface ReadAhead {
  /** The furthest block, in either direction, that the reader expects to need. It may lie beyond the file. */
  lastBlock(file: SortedFile, index: number): number
}

export const restOfFile: ReadAhead = { lastBlock: () => Number.POSITIVE_INFINITY }

interface Index extends Evictable {
  /** The offsets of the blocks and of their end, followed by those of the separators. */
  readonly offsets: Uint32Array
  readonly blockCount: number
  readonly filter: Uint8Array
  readonly separators: Uint8Array
  readonly slots: SlotMap
}

const block = new Block()

export class SortedFile {
  readonly meta: FileMeta
  readonly path: string
  readonly #bytes: FileBytes
  readonly #cache: FileCache | undefined
  #footer: Uint32Array | undefined
  #index: Index | undefined

  /** A file without a cache is for reading once, in order. */
  constructor(meta: FileMeta, openFiles: OpenFiles, cache?: FileCache) {
    this.meta = meta
    this.path = `${openFiles.directory}/${meta.name}`
    this.#bytes = new FileBytes(this.path, meta.bytes, openFiles, cache)
    this.#cache = cache
  }

  get blockCount(): number {
    return this.#loadedIndex.blockCount
  }

  /** The entry is valid until the next block of any file is read. */
  find(hash: number, key: Uint8Array, start: number, end: number, into: Entry): boolean {
    if (!mayContain(this.#loadedIndex.filter, hash)) return false
    this.loadBlock(this.findBlock(key, start, end), block, true)
    const slot = block.findSlot(key, start, end)
    if (slot === block.count) return false
    block.load(slot, into)
    return compareBytes(into.bytes, into.keyStart, into.keyEnd, key, start, end) === 0
  }

  /** Whether the filter is in memory and rules a key out. */
  excludes(hash: number): boolean {
    return this.#index !== undefined && !mayContain(this.#index.filter, hash)
  }

  /** Starts to load a key's block, if that is on disk and the index is in memory. */
  startLoad(key: Uint8Array, start: number, end: number): Promise<void> | undefined {
    if (this.#index === undefined) return undefined
    const { slots, offsets } = this.#index
    const index = this.findBlock(key, start, end)
    return slots[index] === 0 ? this.#bytes.startLoad(offsets[index]!, offsets[index + 1]!) : undefined
  }

  /** The only block that can hold a key. */
  findBlock(key: Uint8Array, start: number, end: number): number {
    const { offsets, blockCount, separators } = this.#loadedIndex
    let low = 0
    for (let high = blockCount - 1; low < high; ) {
      const middle = (low + high + 1) >>> 1
      const word = blockCount + 1 + middle
      if (compareBytes(separators, offsets[word]!, offsets[word + 1]!, key, start, end) <= 0) low = middle
      else high = middle - 1
    }
    return low
  }

  /** A block of up to `blockBytesMax` is valid until the next one is read. A larger one gets its own buffer. */
  loadBlock(index: number, into: Block, fillsCache: boolean, ahead?: ReadAhead): void {
    const { slots, offsets } = this.#loadedIndex
    if (this.#cache?.blocks.find(slots, index, into)) return
    const offset = offsets[index]!
    const length = offsets[index + 1]! - offset
    const stored = this.#bytes.find(offset, length) ?? this.#bytes.read(offset, length, this.#pieceAt(index, ahead))
    this.#verify(stored, offset, 'block')
    const payload = stored.subarray(0, length - blockTrailerBytes)
    const bytes = stored[payload.length] === codec.lz4 ? lz4.decompress(payload) : payload
    if (fillsCache && this.#cache?.blocks.add(slots, index, bytes)) this.#bytes.forget(offset)
    into.moveTo(bytes, 0, bytes.length)
  }

  /** Closes the descriptor and frees the file's memory. The next read reopens it. */
  close(): void {
    this.#bytes.release()
    if (this.#index !== undefined) this.#cache?.deleteIndex(this.#index)
    this.#index?.evict()
    this.#footer = undefined
  }

  /** The offsets that delimit the blocks to read together with one. */
  #pieceAt(index: number, ahead: ReadAhead | undefined): Uint32Array {
    const { offsets, blockCount } = this.#loadedIndex
    const wanted = Math.max(0, Math.min(ahead?.lastBlock(this, index) ?? index, blockCount - 1))
    let [first, last] = [index, index]
    while (last < wanted && offsets[last + 2]! - offsets[first]! <= readAheadBytesMax) last++
    while (first > wanted && offsets[last + 1]! - offsets[first - 1]! <= readAheadBytesMax) first--
    return offsets.subarray(first, last + 2)
  }

  get #loadedIndex(): Index {
    if (this.#index === undefined) {
      this.#index = this.#readIndex()
      this.#cache?.addIndex(this.#index)
    }
    this.#index.isUsed = true
    return this.#index
  }

  #readIndex(): Index {
    const footerOffset = this.meta.bytes - footerBytes
    this.#footer ??= new Uint32Array(this.#readOwn(footerOffset).buffer)
    const footer = this.#footer
    const offset = footer[footerWord.indexOffset]!
    if (offset > footerOffset) throw this.#bytes.corrupt(footerOffset, 'its footer is invalid')
    const bytes = this.#readOwn(offset)
    this.#verify(bytes, offset, 'index')
    const verified = new Uint32Array(bytes.slice(-footerBytes).buffer)
    const blockCount = verified[footerWord.blockCount]!
    const filterStart = 8 * (blockCount + 1)
    const filterEnd = filterStart + verified[footerWord.filterBytes]!
    const slots = new Int32Array(this.#cache === undefined ? 0 : blockCount)
    return {
      offsets: new Uint32Array(bytes.buffer, 0, filterStart / 4),
      blockCount,
      filter: bytes.subarray(filterStart, filterEnd),
      separators: bytes.subarray(filterEnd),
      slots,
      memoryBytes: bytes.length + slots.byteLength,
      isUsed: true,
      evict: () => {
        this.#cache?.blocks.release(slots)
        this.#index = undefined
      },
    }
  }

  /** A copy of the file from an offset to its end. */
  #readOwn(offset: number): Uint8Array {
    const length = this.meta.bytes - offset
    const bytes = (this.#bytes.find(offset, length) ?? this.#bytes.read(offset, length)).slice()
    this.#bytes.forget(offset)
    return bytes
  }

  /** Blocks and the index both end with their checksum. */
  #verify(bytes: Uint8Array, offset: number, what: string): void {
    const at = bytes.length - 4
    const stored = (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0
    if (stored === crc32c(blockSeed(this.meta.number, offset), bytes, 0, at)) return
    // Damaged bytes are not kept, so the next read goes to the file again.
    this.#bytes.release()
    this.#footer = undefined
    throw this.#bytes.corrupt(offset, `the checksum of the ${what} does not match`)
  }
}
