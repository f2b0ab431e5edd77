/**
 * The cache of decompressed blocks: fixed slots in large buffers, replaced by the CLOCK algorithm. It creates no garbage.
 * A block larger than a slot is left to the operating system's page cache.
 */

import { freeBuffer, mappedBuffer } from '@orbitkv/bytes'
import type { Block } from './block.ts'
import { blockBytesMax } from './format.ts'

/** Memory is allocated in pages of this many slots, as the cache fills. */
const slotsPerPage = 1024

/** For each block of a file, its slot plus one; 0 if it is not cached. */
export type SlotMap = Int32Array

export class BlockCache {
  hits = 0
  misses = 0
  readonly #pages: Uint8Array<ArrayBuffer>[] = []
  readonly #maps: SlotMap[] = []
  readonly #blockIndexes: Int32Array
  readonly #lengths: Uint16Array
  readonly #referenced: Uint8Array
  readonly #allowedBytes: () => number
  /** The slots of released blocks, which are used before the cache grows or evicts. */
  #freeSlots: number[] = []
  #hand = 0

  /** `allowedBytes` returns how much of the capacity may currently be used. */
  constructor(capacityBytes: number, allowedBytes: () => number) {
    this.#allowedBytes = allowedBytes
    const slots = Math.floor(capacityBytes / blockBytesMax)
    this.#blockIndexes = new Int32Array(slots)
    this.#lengths = new Uint16Array(slots)
    this.#referenced = new Uint8Array(slots)
  }

  get usedBytes(): number {
    return this.#maps.length * blockBytesMax
  }

  /** The block is valid until the next `add`. */
  find(map: SlotMap, index: number, into: Block): boolean {
    const slot = map[index]! - 1
    if (slot < 0) {
      this.misses++
      return false
    }
    this.hits++
    this.#referenced[slot] = 1
    const start = (slot % slotsPerPage) * blockBytesMax
    into.moveTo(this.#pages[Math.floor(slot / slotsPerPage)]!, start, start + this.#lengths[slot]!)
    return true
  }

  /** False if the block is too large to cache. */
  add(map: SlotMap, index: number, bytes: Uint8Array): boolean {
    if (bytes.length > blockBytesMax) return false
    const slot = this.#takeSlot()
    this.#pages[Math.floor(slot / slotsPerPage)]!.set(bytes, (slot % slotsPerPage) * blockBytesMax)
    this.#maps[slot] = map
    this.#blockIndexes[slot] = index
    this.#lengths[slot] = bytes.length
    this.#referenced[slot] = 0
    map[index] = slot + 1
    return true
  }

  /** Drops the blocks of a file. Its map must not be used again. */
  release(map: SlotMap): void {
    for (const entry of map) if (entry > 0) this.#freeSlots.push(entry - 1)
  }

  close(): void {
    for (const page of this.#pages) freeBuffer(page)
  }

  #takeSlot(): number {
    const capacity = this.#lengths.length
    const slots = Math.min(capacity, Math.floor(this.#allowedBytes() / blockBytesMax))
    if (this.#maps.length > slots) this.#shrink(slots)
    if (this.#freeSlots.length > 0) return this.#freeSlots.pop()!
    const used = this.#maps.length
    if (used < slots) {
      const pageBytes = Math.min(slotsPerPage, capacity - used) * blockBytesMax
      if (used % slotsPerPage === 0) this.#pages.push(new Uint8Array(mappedBuffer(pageBytes)))
      return used
    }
    for (;;) {
      const slot = this.#hand
      this.#hand = (slot + 1) % slots
      if (this.#referenced[slot] === 0) {
        this.#maps[slot]![this.#blockIndexes[slot]!] = 0
        return slot
      }
      this.#referenced[slot] = 0
    }
  }

  #shrink(slots: number): void {
    for (let slot = slots; slot < this.#maps.length; slot++) this.#maps[slot]![this.#blockIndexes[slot]!] = 0
    this.#maps.length = slots
    this.#freeSlots = this.#freeSlots.filter((slot) => slot < slots)
    for (const page of this.#pages.splice(Math.ceil(slots / slotsPerPage))) freeBuffer(page)
    this.#hand = 0
  }
}
