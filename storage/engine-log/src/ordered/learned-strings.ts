/**
 * Stores the ordered index's own byte strings: separators between children and node prefixes. They are copies, so
 * records can be relocated or dropped, and they live in byte arrays, so the garbage collector has nothing to trace.
 *
 * An id encodes a chunk and an offset in 8-byte units; id 0 is the empty string. A string is a two-byte length followed
 * by its bytes. Allocations are rounded up to a size class, and each class has a free list.
 */

import { KiB } from '@orbitkv/base'
import { nodeLayout } from './learned-words.ts'

const { noString } = nodeLayout

const chunkBytesMin = 4 * KiB
const chunkBytesMax = 256 * KiB
const chunkShift = 15
const offsetMask = (1 << chunkShift) - 1
const lengthBytes = 2

export class StringPool {
  readonly #chunks: Uint8Array[] = []
  /** Bytes allocated in the newest chunk. Offset 0 of the first chunk is reserved for the empty string. */
  #used = 8
  /** Free lists, keyed by size in 8-byte units. */
  readonly #free = new Map<number, number[]>()
  #bytes = 0

  get bytes(): number {
    return this.#bytes
  }

  /** The chunk that holds a string, at offset `startOf(id)`. */
  chunkOf(id: number): Uint8Array {
    return this.#chunks[id >>> chunkShift]
  }

  startOf(id: number): number {
    return ((id & offsetMask) << 3) + lengthBytes
  }

  lengthOf(id: number): number {
    if (id === noString) return 0
    const chunk = this.chunkOf(id)
    const at = (id & offsetMask) << 3
    return chunk[at] | (chunk[at + 1] << 8)
  }

  /** Length of the common prefix found by the last `compare`. */
  shared = 0

  /** Compares a string with `key[start, end)`. Up to `skip` leading bytes are known to be equal. */
  compare(id: number, key: Uint8Array, start: number, end: number, skip: number): number {
    const length = this.lengthOf(id)
    const keyBytes = end - start
    const most = length < keyBytes ? length : keyBytes
    let i = skip < most ? skip : most
    if (i < most) {
      const bytes = this.chunkOf(id)
      const from = this.startOf(id)
      for (; i < most; i++) {
        const difference = bytes[from + i] - key[start + i]
        if (difference !== 0) {
          this.shared = i
          return difference
        }
      }
    }
    this.shared = i
    return length - keyBytes
  }

  /** Keeps a copy of `bytes[start, end)`. */
  keep(bytes: Uint8Array, start: number, end: number): number {
    const length = end - start
    if (length === 0) return noString
    const units = unitsOf(length)
    const id = this.#free.get(units)?.pop() ?? this.#take(units)
    const chunk = this.chunkOf(id)
    const at = (id & offsetMask) << 3
    chunk[at] = length & 0xff
    chunk[at + 1] = length >>> 8
    for (let i = 0; i < length; i++) chunk[at + lengthBytes + i] = bytes[start + i]
    return id
  }

  drop(id: number): void {
    if (id === noString) return
    const units = unitsOf(this.lengthOf(id))
    const freeIds = this.#free.get(units)
    if (freeIds === undefined) this.#free.set(units, [id])
    else freeIds.push(id)
  }

  #take(units: number): number {
    const bytes = units << 3
    const newest = this.#chunks.at(-1)
    if (newest === undefined || this.#used + bytes > newest.length) {
      let length = newest === undefined ? chunkBytesMin : Math.min(newest.length * 2, chunkBytesMax)
      while (length < bytes + 8) length *= 2
      this.#chunks.push(new Uint8Array(length))
      this.#bytes += length
      this.#used = newest === undefined ? 8 : 0
    }
    const offset = this.#used >>> 3
    this.#used += bytes
    return ((this.#chunks.length - 1) << chunkShift) | offset
  }
}

/** A string's size class in 8-byte units: exact for short strings, then four classes per doubling. */
function unitsOf(length: number): number {
  const units = (length + lengthBytes + 7) >>> 3
  if (units <= 8) return units
  const step = 1 << (29 - Math.clz32(units - 1))
  return (units + step - 1) & ~(step - 1)
}
