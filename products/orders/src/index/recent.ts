/**
 * The index's memtable, which holds the entries that are not yet in a sorted run. It is a list in event order with a
 * chained hash table over it. Entries are removed only at the ends: the oldest after a flush, and the newest in a
 * rollback.
 *
 * New entries are linked into the hash table lazily, by the next look-up, so a list that is never searched costs only
 * appends.
 */

import { countWhile } from '@orbitkv/base'
import type { TableMemory } from '@orbitkv/records'
import { mix } from '../format/schema.ts'
import { prefetch } from '../open/prefetch.ts'

const capacityMin = 8
const bitOf = (hash: number): number => 1 << (hash >>> 27)

export class RecentEntries {
  /** Pairs of a key and a sequence number. */
  #entries = new Float64Array(2 * capacityMin)
  /**
   * Two words for each bucket: the index of its newest entry plus one, and a 32-bit filter of its keys. The filter lets
   * most searches for an absent key skip the chain.
   */
  #heads: Int32Array = new Int32Array(2 * capacityMin)
  /** For each entry, the index of the next older entry in its bucket, plus one. */
  #older = new Int32Array(capacityMin)
  #start = 0
  #chainedEnd = 0
  #end = 0
  readonly #memory: TableMemory

  constructor(memory: TableMemory) {
    this.#memory = memory
  }

  get size(): number {
    return this.#end - this.#start
  }

  /** Returns the key at an index, where 0 is the oldest entry. */
  keyAt(index: number): number {
    return this.#entries[2 * (this.#start + index)]!
  }

  sequenceAt(index: number): number {
    return this.#entries[2 * (this.#start + index) + 1]!
  }

  /** How many entries have at most this sequence number. */
  countThrough(sequence: number): number {
    return countWhile(this.size, (index) => this.sequenceAt(index) <= sequence)
  }

  add(key: number, sequence: number): void {
    if (this.#end === this.#older.length) this.#resize(2 * this.size)
    const entry = this.#end++
    this.#entries[2 * entry] = key
    this.#entries[2 * entry + 1] = sequence
  }

  /** Prefetches the bucket of a key. `hash` is the key's low 32 bits. */
  prefetch(hash: number): void {
    prefetch.add(this.#heads, this.#bucketOf(hash))
  }

  has(key: number): boolean {
    for (let next = this.#newest(key | 0); next > this.#start; next = this.#older[next - 1]!)
      if (this.#entries[2 * next - 2] === key) return true
    return false
  }

  /** Returns up to `countMax` of the key's sequence numbers below `before`, newest first. */
  sequences(key: number, before: number, countMax: number): number[] {
    const found: number[] = []
    for (let next = this.#newest(key | 0); next > this.#start; next = this.#older[next - 1]!) {
      const sequence = this.#entries[2 * next - 1]!
      if (this.#entries[2 * next - 2] === key && sequence < before && found.push(sequence) === countMax) break
    }
    return found
  }

  dropAfter(sequence: number): void {
    this.#end = this.#start + this.countThrough(sequence)
    while (this.#chainedEnd > this.#end) {
      const entry = --this.#chainedEnd
      this.#heads[this.#bucketOf(this.#entries[2 * entry]! | 0)] = this.#older[entry]!
    }
  }

  /** Drops the entries up to a sequence number. It keeps the capacity, since a busy instrument will need it again. */
  dropThrough(sequence: number): void {
    const before = this.size
    this.#start += this.countThrough(sequence)
    if (this.#start > this.size) this.#resize(1.25 * before)
  }

  /** Frees the hash table's memory. The list must not be used again. */
  release(): void {
    this.#memory.release(this.#heads)
  }

  #bucketOf(hash: number): number {
    return (mix(hash, 0) << 1) & (this.#heads.length - 1)
  }

  /**
   * Returns the index, plus one, of the newest entry in the hash's bucket, or 0 if the bucket's filter rules out the
   * key.
   */
  #newest(hash: number): number {
    if (this.#chainedEnd < this.#end) this.#chain()
    const bucket = this.#bucketOf(hash)
    return (this.#heads[bucket + 1]! & bitOf(hash)) === 0 ? 0 : this.#heads[bucket]!
  }

  #chain(): void {
    const heads = this.#heads
    for (let entry = this.#chainedEnd; entry < this.#end; entry++) {
      const hash = this.#entries[2 * entry]! | 0
      const bucket = this.#bucketOf(hash)
      this.#older[entry] = heads[bucket]!
      heads[bucket] = entry + 1
      heads[bucket + 1]! |= bitOf(hash)
    }
    this.#chainedEnd = this.#end
  }

  #resize(countMin: number): void {
    const capacity = 2 ** Math.ceil(Math.log2(Math.max(countMin, capacityMin)))
    const kept = this.#entries.subarray(2 * this.#start, 2 * this.#end)
    if (capacity !== this.#older.length) {
      this.#entries = new Float64Array(2 * capacity)
      this.#memory.release(this.#heads)
      this.#heads = this.#memory.take(2 * capacity)
      this.#older = new Int32Array(capacity)
    } else if (this.#chainedEnd > 0) this.#heads.fill(0)
    this.#entries.set(kept)
    this.#end = this.size
    this.#start = this.#chainedEnd = 0
  }
}
