/**
 * A growable list of record locations, each with a caller-defined tag, stored in typed arrays. It grows in chunks,
 * because copying millions of entries to a larger array would block the event loop.
 */

import { freeBuffer } from '@orbitkv/bytes'

const entryWords = 3
const chunkShift = 14
const chunkMask = (1 << chunkShift) - 1
/** The first chunk starts small, since most lists stay small. */
const entriesMin = 64

export class LocationList {
  readonly #chunks: Uint32Array<ArrayBuffer>[] = [new Uint32Array(entryWords * entriesMin)]
  #length = 0

  get length(): number {
    return this.#length
  }

  push(segment: number, offset8: number, tag: number): void {
    const index = this.#length
    const chunk = this.#chunks[index >>> chunkShift]
    const at = entryWords * (index & chunkMask)
    const words = chunk === undefined || at === chunk.length ? this.#grow(index >>> chunkShift, chunk) : chunk
    words[at] = segment
    words[at + 1] = offset8
    words[at + 2] = tag
    this.#length++
  }

  #grow(number: number, chunk: Uint32Array | undefined): Uint32Array {
    const words = new Uint32Array(chunk === undefined ? entryWords << chunkShift : 2 * chunk.length)
    if (chunk !== undefined) words.set(chunk)
    this.#chunks[number] = words
    return words
  }

  segment(index: number): number {
    return this.#word(index, 0)
  }

  offset8(index: number): number {
    return this.#word(index, 1)
  }

  tag(index: number): number {
    return this.#word(index, 2)
  }

  #word(index: number, word: number): number {
    return (this.#chunks[index >>> chunkShift] as Uint32Array)[entryWords * (index & chunkMask) + word]
  }

  clear(): void {
    this.#length = 0
  }

  /** Frees the memory. The list cannot be used afterwards. */
  free(): void {
    this.#length = 0
    for (const chunk of this.#chunks) freeBuffer(chunk)
  }
}
