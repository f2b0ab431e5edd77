/**
 * Memory for a book's medium-sized tables, packed into buffers that are large enough for huge pages.
 *
 * The tables are read at random, and on ordinary pages most reads would also miss the TLB. Each instrument has its own
 * tables, and few of them are large enough to get huge pages by themselves.
 */

import { KiB, MiB } from '@orbitkv/base'
import { largeBuffer, mappedBuffer } from '@orbitkv/bytes'
import type { TableMemory } from '@orbitkv/records'

const bytesMin = 8 * KiB
const bytesMax = 4 * MiB
const slabBytes = 16 * MiB
/** A book stays on ordinary pages until it has allocated this much. */
const smallBookBytes = 1 * MiB

export class Slabs implements TableMemory {
  /** Released arrays, by length. */
  readonly #free = new Map<number, Int32Array[]>()
  #slab = new ArrayBuffer(0)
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
      this.#slab = mappedBuffer(slabBytes)
      this.#end = 0
    }
    this.#end += bytes
    return new Int32Array(this.#slab, this.#end - bytes, length)
  }

  /** Returns a copy of the array with twice the length, and releases the original. */
  doubled(array: Int32Array): Int32Array {
    const larger = this.take(2 * array.length)
    larger.set(array)
    this.release(array)
    return larger
  }

  release(array: Int32Array): void {
    if (array.buffer.byteLength === array.byteLength) return
    if (this.#free.get(array.length)?.push(array) === undefined) this.#free.set(array.length, [array])
  }
}
