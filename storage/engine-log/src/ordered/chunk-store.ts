/**
 * Allocates memory chunks to a store's ordered indexes and takes back emptied ones, so that keyspaces reuse each
 * other's memory. Chunks are carved from larger buffers, which can use huge pages.
 *
 * Invariant: adjacent free ranges of a buffer are always merged, so freed small chunks can satisfy a request of any
 * size.
 */

import { KiB, MiB } from '@orbitkv/base'
import { largeBuffer, takePages } from '@orbitkv/bytes'

/** The sizes of chunks are multiples of this. */
export const chunkBytesMin: number = 16 * KiB
const arenaBytesMax = 32 * MiB
/**
 * This many bytes after each new chunk are faulted in ahead of use, because the kernel takes long enough to zero a huge
 * page to stall the event loop.
 */
const prefaultBytes = 2 * MiB

export class ChunkStore {
  /**
   * Whether the index is near its memory limit. Nodes then shrink sooner as they lose entries, which saves memory but
   * slows deletes and leaves fewer gaps for inserts.
   */
  isShort = false
  readonly #spare: Int32Array[] = []
  #spareWords = 0
  #lentWords = 0
  /** The buffer that new chunks are carved from. It is unused from `#arenaUsed` on. */
  #arena = new ArrayBuffer(0)
  #arenaUsed = 0

  /** Total size of the chunks that were given back and await reuse. */
  get spareBytes(): number {
    return this.#spareWords * 4
  }

  /** Returns a chunk of `bytes`, or a smaller free one of at least `bytesMin`. Its contents are not cleared. */
  take(bytes: number, bytesMin: number): Int32Array {
    const chunk = this.#reuse(bytes / 4) ?? this.#reuseLargest(bytesMin / 4) ?? this.#carve(bytes)
    this.#lentWords += chunk.length
    return chunk
  }

  give(chunk: Int32Array): void {
    this.#lentWords -= chunk.length
    this.#spareWords += chunk.length
    let { byteOffset, byteLength } = chunk
    for (let i = this.#spare.length - 1; i >= 0; i--) {
      const other = this.#spare[i]
      if (other.buffer !== chunk.buffer) continue
      const isBefore = other.byteOffset + other.byteLength === byteOffset
      if (!isBefore && byteOffset + byteLength !== other.byteOffset) continue
      if (isBefore) byteOffset = other.byteOffset
      byteLength += other.byteLength
      this.#spare.splice(i, 1)
    }
    this.#spare.push(new Int32Array(chunk.buffer, byteOffset, byteLength / 4))
  }

  /** Takes `words` words from the smallest free range that is large enough. */
  #reuse(words: number): Int32Array | undefined {
    let best = -1
    for (const [i, { length }] of this.#spare.entries()) {
      if (length >= words && (best < 0 || length < this.#spare[best].length)) best = i
    }
    if (best < 0) return undefined
    const [range] = this.#spare.splice(best, 1) as [Int32Array]
    if (range.length > words) this.#spare.push(range.subarray(words))
    this.#spareWords -= words
    return range.subarray(0, words)
  }

  #reuseLargest(wordsMin: number): Int32Array | undefined {
    const largest = this.#spare.reduce((most, { length }) => Math.max(most, length), 0)
    return largest > 0 && largest >= wordsMin ? this.#reuse(largest) : undefined
  }

  #carve(bytes: number): Int32Array {
    if (this.#arenaUsed + bytes > this.#arena.byteLength) {
      const taken = (this.#lentWords + this.#spareWords) * 4
      let arenaBytes = bytes
      while (arenaBytes < arenaBytesMax && arenaBytes < taken) arenaBytes *= 2
      this.#arena = largeBuffer(arenaBytes)
      this.#arenaUsed = 0
    }
    this.#arenaUsed += bytes
    const aheadBytes = Math.min(prefaultBytes, this.#arena.byteLength - this.#arenaUsed)
    takePages(new Uint8Array(this.#arena), this.#arenaUsed, aheadBytes)
    return new Int32Array(this.#arena, this.#arenaUsed - bytes, bytes / 4)
  }
}
