/**
 * Memory for a book's medium-sized tables, packed into buffers that are large enough for huge pages.
 *
 * The tables are read at random, and on ordinary pages most reads would also miss the TLB. Each instrument has its own
 * tables, and few of them are large enough to get huge pages by themselves.
 */

import { KiB, MiB } from '@orbitkv/base'
import { copiedBytesMax, grown, largeBuffer, mappedBuffer, takePages } from '@orbitkv/bytes'
import type { TableMemory } from '@orbitkv/records'

const bytesMin = 8 * KiB
const bytesMax = 4 * MiB
const slabBytes = 16 * MiB
const pageBytes = 2 * MiB
/** A book stays on ordinary pages until it has allocated this much. */
const smallBookBytes = 1 * MiB

export class Slabs implements TableMemory {
  /** Released arrays, by length. */
  readonly #free = new Map<number, Int32Array[]>()
  #slab = new ArrayBuffer(0)
  #nextSlab: ArrayBuffer | undefined
  #end = 0
  #askedBytes = 0

  take(length: number): Int32Array {
    const bytes = 4 * length
    if (bytes >= bytesMin) this.#askedBytes += bytes
    if (bytes < bytesMin || bytes > bytesMax || this.#askedBytes < smallBookBytes)
      return new Int32Array(largeBuffer(bytes))
    const used = this.#free.get(length)?.pop()
    if (used !== undefined) return used.fill(0)
    if (this.#end + bytes > this.#slab.byteLength) {
      this.#slab = this.#nextSlab ?? mappedBuffer(slabBytes)
      this.#nextSlab = undefined
      this.#end = 0
    }
    if (this.#end % pageBytes === 0 || (this.#end % pageBytes) + bytes > pageBytes) this.#prefault(this.#end + bytes)
    this.#end += bytes
    return new Int32Array(this.#slab, this.#end - bytes, length)
  }

  /** Returns an array with the same contents and twice the length, and releases the original. */
  doubled(array: Int32Array): Int32Array {
    const isSmall = array.byteLength < copiedBytesMax
    const larger = isSmall ? this.take(2 * array.length) : grown(array, 2 * array.length)
    if (isSmall) larger.set(array)
    if (array.byteLength <= copiedBytesMax) this.release(array)
    return larger
  }

  release(array: Int32Array): void {
    if (array.buffer.byteLength === array.byteLength) return
    if (this.#free.get(array.length)?.push(array) === undefined) this.#free.set(array.length, [array])
  }

  /** Prefaults the next huge pages on another thread. Zeroing one here would stop trading for milliseconds. */
  #prefault(start: number): void {
    const beyond = start + 2 * pageBytes - slabBytes
    takePages(new Uint8Array(this.#slab), start, 2 * pageBytes - Math.max(0, beyond))
    if (beyond <= 0) return
    this.#nextSlab ??= mappedBuffer(slabBytes)
    takePages(new Uint8Array(this.#nextSlab), 0, beyond)
  }
}
