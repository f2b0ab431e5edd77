/**
 * An open-addressing hash table of (hash, non-zero entry) pairs. The keys themselves are in the rows.
 *
 * Invariant: the load never exceeds `loadMax` and there are no tombstones, so the cost of a lookup does not depend on past
 * deletions.
 */

import { largeBuffer } from '@orbitkv/bytes'

/** Allocates zeroed arrays, and releases those that are no longer used. */
export interface TableMemory {
  take(length: number): Int32Array
  release(array: Int32Array): void
}

const defaultMemory: TableMemory = { take: (length) => new Int32Array(largeBuffer(4 * length)), release() {} }

export class HashTable {
  slots: Int32Array
  /** Wraps an index into `slots`. Each slot starts at an even index. */
  mask: number
  #size = 0
  readonly #loadMax: number
  readonly #memory: TableMemory

  /** A higher load factor saves memory and slows lookups. */
  constructor(loadMax = 5 / 8, memory = defaultMemory, length?: number) {
    this.slots = length === undefined ? new Int32Array(32) : memory.take(length)
    this.mask = this.slots.length - 2
    this.#memory = memory
    this.#loadMax = loadMax
  }

  get size(): number {
    return this.#size
  }

  add(hash: number, entry: number): void {
    if (++this.#size * 2 > this.slots.length * this.#loadMax) this.#grow()
    this.#insert(hash, entry)
  }

  remove(hash: number, entry: number): void {
    const { slots, mask } = this
    let gap = (hash << 1) & mask
    while (slots[gap + 1] !== entry || slots[gap] !== hash) gap = (gap + 2) & mask
    for (let at = (gap + 2) & mask; slots[at + 1] !== 0; at = (at + 2) & mask) {
      // An entry may move back only as far as its home position.
      if (((at - (slots[at]! << 1)) & mask) < ((at - gap) & mask)) continue
      slots[gap] = slots[at]!
      slots[gap + 1] = slots[at + 1]!
      gap = at
    }
    slots[gap + 1] = 0
    this.#size--
  }

  clear(): void {
    if (this.#size > 0) this.slots.fill(0)
    this.#size = 0
  }

  #insert(hash: number, entry: number): void {
    const { slots, mask } = this
    let at = (hash << 1) & mask
    while (slots[at + 1] !== 0) at = (at + 2) & mask
    slots[at] = hash
    slots[at + 1] = entry
  }

  #grow(): void {
    const old = this.slots
    this.slots = this.#memory.take(old.length * 2)
    this.mask = this.slots.length - 2
    for (let at = 0; at < old.length; at += 2) if (old[at + 1] !== 0) this.#insert(old[at]!, old[at + 1]!)
    this.#memory.release(old)
  }
}
