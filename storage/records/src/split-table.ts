/**
 * A hash table that grows in pieces (extendible hashing). The upper half of a hash selects a part, and the lower half a slot
 * in it. A full part splits in two by one more bit, so an insertion moves the entries of at most one part.
 *
 * Invariant: a part is at every index of the directory that agrees with its entries' hashes modulo its `stride`.
 */

import { HashTable, type TableMemory } from './hash-table.ts'

/** This many entries fill 256 KiB to the usual load. */
export const partEntriesMax = 20_480
/** A part whose hashes agree in all these bits grows like any other table. */
const strideMax = 2 ** 16

class Part extends HashTable {
  stride = 1
}

export class SplitTable {
  #directory: Part[]
  readonly #memory: TableMemory | undefined

  constructor(memory?: TableMemory) {
    this.#memory = memory
    this.#directory = [new Part(undefined, memory)]
  }

  /** The table in which to search for a hash. It is valid until the next `add` or `clear`. */
  partOf(hash: number): Part {
    const directory = this.#directory
    return directory[(hash >>> 16) & (directory.length - 1)]!
  }

  add(hash: number, entry: number): void {
    const part = this.partOf(hash)
    part.add(hash, entry)
    if (part.size >= partEntriesMax && part.stride < strideMax) this.#split(part, hash)
  }

  remove(hash: number, entry: number): void {
    this.partOf(hash).remove(hash, entry)
  }

  clear(): void {
    for (const part of this.#directory) part.clear()
  }

  /** Frees the memory. The table must not be used again. */
  release(): void {
    for (const { slots } of new Set(this.#directory)) this.#memory?.release(slots)
  }

  #split({ slots, stride }: Part, hash: number): void {
    if (stride === this.#directory.length) this.#directory = this.#directory.concat(this.#directory)
    const lowest = (hash >>> 16) & (stride - 1)
    for (const first of [lowest, lowest + stride]) {
      const half = new Part(undefined, this.#memory, slots.length)
      half.stride = 2 * stride
      for (let index = first; index < this.#directory.length; index += half.stride) this.#directory[index] = half
    }
    this.#takeEntries(slots)
  }

  #takeEntries(slots: Int32Array): void {
    for (let at = 0; at < slots.length; at += 2)
      if (slots[at + 1] !== 0) this.partOf(slots[at]!).add(slots[at]!, slots[at + 1]!)
    this.#memory?.release(slots)
  }
}
