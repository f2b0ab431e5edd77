/** Reads a run: sorted files in key order whose ranges do not overlap. */

import { compareBytes, freeBuffer } from '@orbitkv/bytes'
import { Loads, type TableRange } from '@orbitkv/engine'
import { Entry, type Source } from '../merge.ts'
import { Block } from './block.ts'
import { blockBytesMax } from './format.ts'
import { type ReadAhead, restOfFile, type SortedFile } from './sorted-file.ts'

/** Buffers of closed sources, kept for reuse because allocating one costs more than a short scan. */
const spareBuffers: Uint8Array[] = []
const spareBuffersMax = 64

/** The index of the last file that starts at or before a key; -1 if none does. */
export function findFile(files: readonly SortedFile[], key: Uint8Array, start: number, end: number): number {
  let low = -1
  for (let high = files.length - 1; low < high; ) {
    const middle = (low + high + 1) >> 1
    const { smallest } = files[middle]!.meta
    if (compareBytes(smallest, 0, smallest.length, key, start, end) <= 0) low = middle
    else high = middle - 1
  }
  return low
}

export function endsBefore({ meta }: SortedFile, key: Uint8Array, start: number, end: number): boolean {
  return compareBytes(meta.largest, 0, meta.largest.length, key, start, end) < 0
}

export class RunSource implements Source, ReadAhead {
  readonly entry = new Entry()
  readonly #files: readonly SortedFile[]
  readonly #range: TableRange | undefined
  readonly #share: number
  readonly #step: number
  readonly #block = new Block()
  /** A copy of the current block, which other reads may evict from the cache. */
  #buffer: Uint8Array | undefined
  /** The current block, if it is large and no reader keeps it. The garbage collector would let tens of MiB accumulate. */
  #decompressed: Uint8Array | undefined
  #fileIndex = 0
  #blockIndex = 0
  #slot = 0
  #isSeeking = false

  /**
   * Without a range, the source reads the whole run once, in large pieces, and closes each file that it leaves. `share` is
   * the run's part of the tree's entries.
   */
  constructor(files: readonly SortedFile[], range?: TableRange, share = 1) {
    this.#files = files
    this.#range = range
    this.#share = share
    this.#step = range?.reverse ? -1 : 1
  }

  /** A scan is expected to take its share of entries from each run, until it has used up what was read for it. */
  lastBlock(file: SortedFile, index: number): number {
    const { start, end, reverse, entries = 0 } = this.#range!
    const expected = Math.max(entries, Loads.readAhead) * (this.#isSeeking ? this.#share : 1)
    const blocks = Math.ceil((expected * file.blockCount) / file.meta.entries)
    const bound = reverse ? start : end
    const blocksInRange = this.#step * (file.findBlock(bound, 0, bound.length) - index)
    // The block after the range shows the scan that it has ended.
    return index + this.#step * Math.min(blocks, Math.max(0, blocksInRange + 1))
  }

  seek(key: Uint8Array): boolean {
    const isForward = this.#step > 0
    let index = findFile(this.#files, key, 0, key.length)
    if (isForward && (index < 0 || endsBefore(this.#files[index]!, key, 0, key.length))) index++
    const file = this.#files[index]
    if (file === undefined) return false
    this.#loadBlock(index, file.findBlock(key, 0, key.length), true)
    const before = this.#block.findSlot(key, 0, key.length)
    this.#slot = isForward ? before - 1 : before
    return this.next()
  }

  /** A miss leaves the source where it was. */
  next(): boolean {
    const slot = this.#slot + this.#step
    if (slot >= 0 && slot < this.#block.count) this.#slot = slot
    else if (!this.#nextBlock()) return false
    this.#block.load(this.#slot, this.entry)
    return true
  }

  close(): void {
    if (this.#buffer !== undefined && spareBuffers.length < spareBuffersMax) spareBuffers.push(this.#buffer)
    this.#buffer = undefined
  }

  #nextBlock(): boolean {
    const isForward = this.#step > 0
    const file = this.#files[this.#fileIndex]!
    const blockIndex = this.#blockIndex + this.#step
    if (blockIndex >= 0 && blockIndex < file.blockCount) this.#loadBlock(this.#fileIndex, blockIndex, false)
    else {
      const next = this.#files[this.#fileIndex + this.#step]
      if (next !== undefined) this.#loadBlock(this.#fileIndex + this.#step, isForward ? 0 : next.blockCount - 1, false)
      if (this.#range === undefined) file.close()
      if (next === undefined) return false
    }
    this.#slot = isForward ? 0 : this.#block.count - 1
    return true
  }

  /** Only a seek fills the cache, so that a long scan does not evict the blocks that point reads use. */
  #loadBlock(fileIndex: number, blockIndex: number, isSeeking: boolean): void {
    const block = this.#block
    this.#isSeeking = isSeeking
    this.#files[fileIndex]!.loadBlock(blockIndex, block, isSeeking, this.#range ? this : restOfFile)
    this.#fileIndex = fileIndex
    this.#blockIndex = blockIndex
    const length = block.end - block.start
    if (this.#decompressed !== undefined) freeBuffer(this.#decompressed as Uint8Array<ArrayBuffer>)
    // A block that is stored uncompressed shares its buffer, at least with its trailer.
    const isOwn = this.#range === undefined && length > blockBytesMax && length === block.bytes.buffer.byteLength
    this.#decompressed = isOwn ? block.bytes : undefined
    if (length > blockBytesMax) return
    this.#buffer ??= spareBuffers.pop() ?? new Uint8Array(blockBytesMax)
    this.#buffer.set(block.bytes.subarray(block.start, block.end))
    block.moveTo(this.#buffer, 0, length)
  }
}
