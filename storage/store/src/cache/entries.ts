/**
 * The cache's hash table, with one 32-byte entry per key. Internal to the cache.
 *
 *   hash | next in bucket | newer | older | size | first key cell | keyspace << 16 | key length | mark
 *
 * `newer` and `older` are list links, and `mark` is per-entry state; all three belong to the eviction policy. Entry 0 means
 * "none". The table grows by one bucket per entry (linear hashing, Litwin 1980) and allocates memory in blocks, so no write
 * waits for a rehash.
 */

import { assert } from '@orbitkv/base'
import { KeyCells } from './key-cells.ts'

export type EntryNumber = number
export const none: EntryNumber = 0

const entryWords = 8
const hashAt = 0
const chainAt = 1
export const newerAt = 2
export const olderAt = 3
const bytesAt = 4
const cellAt = 5
const keyBytesAt = 6
export const markAt = 7

/**
 * Packs the keyspace and the key length into one word. Keys are shorter than 64 KiB, and the cache's keyspace numbers
 * are below 2^15.
 */
const keyspaceShift = 16

/** Entries and buckets come in blocks of 1 MiB and 128 KiB. */
const blockShift = 15
const perBlock: number = 1 << blockShift
const blockMask: number = perBlock - 1
/** Must be a power of two. */
const initialBuckets = 64

export class Entries {
  readonly #keys = new KeyCells()
  readonly #blocks: Uint32Array[] = []
  /** The head of the free list, which is linked through the bucket chain field. */
  #free: EntryNumber = none
  /** The number of entries ever allocated, including entry 0. */
  #allocated = 1
  readonly #buckets: Uint32Array[] = [new Uint32Array(perBlock)]
  /** Buckets in use, between `#round` and twice `#round`. */
  #bucketCount = initialBuckets
  /** The number of buckets before the current round of splits. A power of two. */
  #round = initialBuckets
  count = 0
  /** Stores the result of prefetch reads, so that the compiler cannot eliminate them. */
  touched = 0

  get memoryBytes(): number {
    const words = this.#blocks.length * perBlock * entryWords + this.#buckets.length * perBlock
    return 4 * words + this.#keys.bytes
  }

  /** Finds the entry for `key[start, end)`, given its hash. */
  find(hash: number, key: Uint8Array, start: number, end: number, keyspace = 0): EntryNumber {
    const length = (keyspace << keyspaceShift) | (end - start)
    let entry = this.#head(this.#bucketOf(hash))
    for (; entry !== none; entry = this.word(entry, chainAt)) {
      if (this.word(entry, hashAt) !== hash || this.word(entry, keyBytesAt) !== length) continue
      if (this.#keys.equals(this.word(entry, cellAt), key, start, end)) return entry
    }
    return none
  }

  /**
   * Looks up the first `count` hashes and stores their entries in `found`. Keys are not compared, so a rare collision
   * returns another key's entry, which is acceptable for recording accesses. Each step runs for the whole batch, so that the
   * CPU cache misses overlap. The last step prefetches the entries' list neighbours.
   */
  findMany(hashes: Uint32Array, count: number, found: Uint32Array): void {
    for (let i = 0; i < count; i++) found[i] = this.#head(this.#bucketOf(hashes[i]))
    for (let i = 0; i < count; i++) {
      let entry = found[i]
      while (entry !== none && this.word(entry, hashAt) !== hashes[i]) entry = this.word(entry, chainAt)
      found[i] = entry
    }
    let touched = 0
    for (let i = 0; i < count; i++) {
      const entry = found[i]
      if (entry !== none) touched ^= this.#touch(this.word(entry, newerAt)) ^ this.#touch(this.word(entry, olderAt))
    }
    this.touched = touched
  }

  /** Prefetches an entry. Ignores numbers that are not entries, since a policy may store other values in the link fields. */
  #touch(entry: number): number {
    return this.#blocks[entry >>> blockShift]?.[(entry & blockMask) * entryWords] ?? 0
  }

  /** Adds an entry for a key that has none. */
  add(hash: number, key: Uint8Array, start: number, end: number, bytes: number, keyspace = 0): EntryNumber {
    const entry = this.#allocate()
    this.setWord(entry, hashAt, hash)
    this.setWord(entry, bytesAt, bytes)
    this.setWord(entry, cellAt, this.#keys.add(key, start, end))
    this.setWord(entry, keyBytesAt, (keyspace << keyspaceShift) | (end - start))
    this.setWord(entry, markAt, 0)
    const bucket = this.#bucketOf(hash)
    this.setWord(entry, chainAt, this.#head(bucket))
    this.#setHead(bucket, entry)
    if (++this.count > this.#bucketCount) this.#split()
    return entry
  }

  remove(entry: EntryNumber): void {
    assert(this.word(entry, markAt) === 0, 'an entry leaves its policy before it is removed')
    const bucket = this.#bucketOf(this.word(entry, hashAt))
    const next = this.word(entry, chainAt)
    let before = this.#head(bucket)
    if (before === entry) this.#setHead(bucket, next)
    else {
      while (this.word(before, chainAt) !== entry) before = this.word(before, chainAt)
      this.setWord(before, chainAt, next)
    }
    this.#keys.free(this.word(entry, cellAt), this.#keyBytes(entry))
    this.setWord(entry, chainAt, this.#free)
    this.#free = entry
    this.count--
  }

  key(entry: EntryNumber): Uint8Array {
    return this.#keys.read(this.word(entry, cellAt), this.#keyBytes(entry))
  }

  keyspace(entry: EntryNumber): number {
    return this.word(entry, keyBytesAt) >>> keyspaceShift
  }

  #keyBytes(entry: EntryNumber): number {
    return this.word(entry, keyBytesAt) & 0xffff
  }

  hash(entry: EntryNumber): number {
    return this.word(entry, hashAt)
  }

  bytes(entry: EntryNumber): number {
    return this.word(entry, bytesAt)
  }

  setBytes(entry: EntryNumber, bytes: number): void {
    this.setWord(entry, bytesAt, bytes)
  }

  word(entry: EntryNumber, at: number): number {
    return this.#blocks[entry >>> blockShift][(entry & blockMask) * entryWords + at]
  }

  setWord(entry: EntryNumber, at: number, value: number): void {
    this.#blocks[entry >>> blockShift][(entry & blockMask) * entryWords + at] = value
  }

  get bucketCount(): number {
    return this.#bucketCount
  }

  /** The entries in a bucket. Splits only move entries to higher buckets, so an ascending sweep misses none. */
  inBucket(bucket: number): EntryNumber[] {
    const found: EntryNumber[] = []
    for (let entry = this.#head(bucket); entry !== none; entry = this.word(entry, chainAt)) found.push(entry)
    return found
  }

  /** Iterates over all entries. Only the current one may be removed meanwhile, and none may be added. */
  *all(): Generator<EntryNumber> {
    for (let bucket = 0; bucket < this.#bucketCount; bucket++) {
      for (let entry = this.#head(bucket); entry !== none; ) {
        const next = this.word(entry, chainAt)
        yield entry
        entry = next
      }
    }
  }

  #allocate(): EntryNumber {
    const entry = this.#free
    if (entry !== none) {
      this.#free = this.word(entry, chainAt)
      return entry
    }
    if (this.#allocated > this.#blocks.length * perBlock - 1) this.#blocks.push(new Uint32Array(perBlock * entryWords))
    return this.#allocated++
  }

  // ---- buckets

  /**
   * The bucket for a hash. Buckets that were split or created in this round of linear hashing use one more bit of it.
   */
  #bucketOf(hash: number): number {
    const bucket = hash & (2 * this.#round - 1)
    return bucket < this.#bucketCount ? bucket : bucket - this.#round
  }

  #head(bucket: number): EntryNumber {
    return this.#buckets[bucket >>> blockShift][bucket & blockMask]
  }

  #setHead(bucket: number, entry: EntryNumber): void {
    this.#buckets[bucket >>> blockShift][bucket & blockMask] = entry
  }

  /** Adds a bucket, and redistributes the entries of the bucket that it splits. */
  #split(): void {
    const added = this.#bucketCount++
    const split = added - this.#round
    if (added >>> blockShift === this.#buckets.length) this.#buckets.push(new Uint32Array(perBlock))
    let entry = this.#head(split)
    this.#setHead(split, none)
    while (entry !== none) {
      const next = this.word(entry, chainAt)
      const bucket = this.#bucketOf(this.word(entry, hashAt))
      this.setWord(entry, chainAt, this.#head(bucket))
      this.#setHead(bucket, entry)
      entry = next
    }
    if (this.#bucketCount === 2 * this.#round) this.#round = this.#bucketCount
  }
}
