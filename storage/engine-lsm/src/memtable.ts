/**
 * The memtable: recent writes in one shared buffer, which the worker flushes without a copy.
 *
 *   buffer  hash buckets, then entries, values and leaves in the order of their allocation
 *   entry   u32 next in bucket | u32 value start | i32 value bytes (-1: tombstone) | u16 key bytes, u16 hash bits | key | zeros up to a word
 *   leaf    u32 count | entries in key order
 *
 * Lookups and overwrites use the hash chains. Only a new key is inserted into the leaves. Nothing is ever rehashed or
 * moved, so no write pauses. Entries and leaves are named by their word index.
 */

import { compareBytes, copyBytes, copyPiece, discardPages } from '@orbitkv/bytes'
import { TableBatch, tableKeyBytesMax } from '@orbitkv/engine'
import { hashKey } from './bloom.ts'
import { Entry, type Source } from './merge.ts'

const entryHeaderWords = 4
const entryHeaderBytes = 4 * entryHeaderWords
const leafEntriesMax = 127
const leafBytes = 4 * (leafEntriesMax + 1)
const bytesPerBucket = 128
/** The most overhead per entry: its header, its padding, and its share of a half-empty leaf. */
const overheadBytesMax = entryHeaderBytes + 6 + 9

/** The search key, padded as in an entry. */
const soughtWords = new Int32Array(tableKeyBytesMax / 4 + 1)
const sought = { key: new Uint8Array(soughtWords.buffer), bytes: 0 }

function setSought(key: Uint8Array, start: number, end: number): void {
  // No stored key is as long as the buffer, so truncating a longer bound does not change the result.
  sought.bytes = Math.min(end - start, tableKeyBytesMax + 1)
  soughtWords[sought.bytes >>> 2] = 0
  copyBytes(sought.key, 0, key, start, start + sought.bytes)
}

/** Converts a little-endian word to a signed integer that sorts in the order of its bytes. */
function bigEndian(word: number): number {
  return ((word << 24) | ((word & 0xff00) << 8) | ((word >>> 8) & 0xff00) | (word >>> 24)) ^ 0x80000000
}

/** The data that the worker needs to read an immutable memtable. */
export interface MemtableImage {
  readonly buffer: SharedArrayBuffer
  readonly leaves: number[]
}

export class SortedEntries implements MemtableImage {
  readonly buffer: SharedArrayBuffer
  readonly bytes: Uint8Array
  readonly words: Int32Array
  /** In key order. None is empty. */
  readonly leaves: number[]

  constructor({ buffer, leaves }: MemtableImage) {
    this.buffer = buffer
    this.bytes = new Uint8Array(buffer)
    this.words = new Int32Array(buffer)
    this.leaves = leaves
  }

  /** The index of the last leaf that starts before the search key, or 0 if none does. */
  findLeaf(): number {
    const { words, leaves } = this
    let low = 0
    for (let high = leaves.length - 1; low < high; ) {
      const middle = (low + high + 1) >>> 1
      if (this.isBefore(words[leaves[middle]! + 1]!)) low = middle
      else high = middle - 1
    }
    return low
  }

  /** The number of entries in a leaf that come before the search key. */
  findSlot(leaf: number): number {
    const { words } = this
    let low = 0
    for (let high = words[leaf]!; low < high; ) {
      const middle = (low + high) >>> 1
      if (this.isBefore(words[leaf + 1 + middle]!)) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Compares four bytes at a time. Keys are zero-padded, so a tie means that one is a prefix of the other. */
  isBefore(word: number): boolean {
    const { words } = this
    const keyBytes = words[word + 3]! & 0xffff
    const count = (Math.min(keyBytes, sought.bytes) + 3) >>> 2
    for (let i = 0; i < count; i++) {
      const own = words[word + entryHeaderWords + i]!
      if (own !== soughtWords[i]) return bigEndian(own) < bigEndian(soughtWords[i]!)
    }
    return keyBytes < sought.bytes
  }

  load(word: number, into: Entry): void {
    const valueBytes = this.words[word + 2]!
    into.bytes = this.bytes
    into.keyStart = 4 * word + entryHeaderBytes
    into.keyEnd = into.keyStart + (this.words[word + 3]! & 0xffff)
    into.valueStart = this.words[word + 1]!
    into.valueEnd = valueBytes < 0 ? -1 : into.valueStart + valueBytes
  }
}

/**
 * The buffers of closed trees. Shared memory does not prompt a garbage collection, so they may stay mapped for long, and
 * Linux refuses to fork a process once adjacent ones exceed the machine's memory. New memtables therefore reuse them.
 */
const released = new Set<WeakRef<SharedArrayBuffer>>()

function takeReleased(bytes: number): SharedArrayBuffer | undefined {
  for (const reference of released) {
    const buffer = reference.deref()
    if (buffer !== undefined && buffer.byteLength !== bytes) continue
    released.delete(reference)
    if (buffer !== undefined) return buffer
  }
  return undefined
}

export class Memtable extends SortedEntries {
  usedBytes: number
  readonly #bucketCount: number
  readonly #view: DataView

  constructor(capacityBytes: number) {
    const bytes = 4 * Math.ceil(capacityBytes / 4)
    const reused = takeReleased(bytes)
    super({ buffer: reused ?? new SharedArrayBuffer(bytes), leaves: [] })
    this.#view = new DataView(this.buffer)
    this.#bucketCount = 2 ** Math.floor(Math.log2(capacityBytes / bytesPerBucket))
    this.usedBytes = 4 * this.#bucketCount
    if (reused !== undefined) this.clear()
  }

  /** Frees the memory. No thread may read or write the memtable afterwards. */
  release(): void {
    discardPages(this.bytes)
    released.add(new WeakRef(this.buffer))
  }

  /** The capacity that an empty memtable needs for this batch. */
  static capacityFor(batch: TableBatch): number {
    return Math.ceil(1.1 * (batch.usedBytes + batch.count * overheadBytesMax + 2 * leafBytes))
  }

  get isEmpty(): boolean {
    return this.leaves.length === 0
  }

  get contentBytes(): number {
    return this.usedBytes - 4 * this.#bucketCount
  }

  hasRoom({ usedBytes, count }: TableBatch): boolean {
    // Each operation may split a leaf that was full before the batch.
    const splitBytes = (1 + Math.min(count, this.leaves.length)) * leafBytes
    return this.usedBytes + usedBytes + count * overheadBytesMax + splitBytes <= this.bytes.length
  }

  clear(): void {
    this.words.fill(0, 0, this.#bucketCount)
    this.usedBytes = 4 * this.#bucketCount
    this.leaves.length = 0
  }

  find(hash: number, key: Uint8Array, start: number, end: number, into: Entry): boolean {
    const word = this.#lookUp(hash, key, start, end)
    if (word !== 0) this.load(word, into)
    return word !== 0
  }

  /** The caller has checked `hasRoom`. */
  apply({ bytes: source, spans, count }: TableBatch): void {
    const { words } = this
    for (let span = 0; span < 3 * count; span += 3) {
      const keyStart = spans[span]!
      const keyEnd = spans[span + 1]!
      const valueEnd = spans[span + 2]!
      const hash = hashKey(source, keyStart, keyEnd)
      const word = this.#lookUp(hash, source, keyStart, keyEnd) || this.#insert(hash, source, keyStart, keyEnd)
      const valueBytes = valueEnd < 0 ? -1 : valueEnd - keyEnd
      if (valueBytes > words[word + 2]!) {
        words[word + 1] = this.usedBytes
        this.usedBytes += valueBytes
      }
      words[word + 2] = valueBytes
      if (valueBytes > 0) copyPiece(this.bytes, this.#view, words[word + 1]!, source, keyEnd, valueEnd)
    }
  }

  /** Takes over the entries of a newer memtable, if they fit. */
  absorb(newer: Memtable): boolean {
    if (this.usedBytes + newer.contentBytes > this.bytes.length) return false
    const batch = new TableBatch()
    const source = new MemtableSource(newer, false)
    for (let hasEntry = source.seek(new Uint8Array(0)); hasEntry; hasEntry = source.next()) {
      const { bytes, keyStart, keyEnd, valueStart, valueEnd } = source.entry
      if (valueEnd < 0) batch.delete(bytes.subarray(keyStart, keyEnd))
      else batch.put(bytes.subarray(keyStart, keyEnd), bytes.subarray(valueStart, valueEnd))
    }
    if (!this.hasRoom(batch)) return false
    this.apply(batch)
    return true
  }

  #lookUp(hash: number, key: Uint8Array, start: number, end: number): number {
    const { words } = this
    const tag = (hash & 0xffff0000) | (end - start)
    for (let word = words[hash & (this.#bucketCount - 1)]!; word !== 0; word = words[word]!) {
      if (words[word + 3] !== tag) continue
      const keyStart = 4 * word + entryHeaderBytes
      if (compareBytes(this.bytes, keyStart, keyStart + end - start, key, start, end) === 0) return word
    }
    return 0
  }

  /** Adds a key as a tombstone. */
  #insert(hash: number, key: Uint8Array, start: number, end: number): number {
    const { words, leaves } = this
    if (leaves.length === 0) leaves.push(this.#newLeaf())
    setSought(key, start, end)
    const index = this.findLeaf()
    const leaf = leaves[index]!
    const slot = this.findSlot(leaf)
    const keyWords = (end - start + 3) >>> 2
    const word = this.#allocate(entryHeaderBytes + 4 * keyWords)
    const bucket = hash & (this.#bucketCount - 1)
    words[word] = words[bucket]!
    words[word + 2] = -1
    words[word + 3] = (hash & 0xffff0000) | (end - start)
    words[bucket] = word
    for (let i = 0; i < keyWords; i++) words[word + entryHeaderWords + i] = soughtWords[i]!
    // Use a loop, because `copyWithin` is slow on shared memory.
    for (let at = leaf + words[leaf]!; at > leaf + slot; at--) words[at + 1] = words[at]!
    words[leaf + 1 + slot] = word
    if (++words[leaf]! === leafEntriesMax) this.#split(index)
    return word
  }

  #split(index: number): void {
    const { words, leaves } = this
    const leaf = leaves[index]!
    const kept = leafEntriesMax >>> 1
    const right = this.#newLeaf()
    words.copyWithin(right + 1, leaf + 1 + kept, leaf + 1 + leafEntriesMax)
    words[leaf] = kept
    words[right] = leafEntriesMax - kept
    leaves.splice(index + 1, 0, right)
  }

  #newLeaf(): number {
    const leaf = this.#allocate(leafBytes)
    this.words[leaf] = 0
    return leaf
  }

  #allocate(bytes: number): number {
    const word = (this.usedBytes + 3) >>> 2
    this.usedBytes = 4 * word + bytes
    return word
  }
}

export class MemtableSource implements Source {
  readonly entry = new Entry()
  readonly #entries: SortedEntries
  readonly #step: number
  #index = 0
  #slot = 0

  constructor(entries: SortedEntries, reverse: boolean) {
    this.#entries = entries
    this.#step = reverse ? -1 : 1
  }

  seek(key: Uint8Array): boolean {
    const entries = this.#entries
    if (entries.leaves.length === 0) return false
    setSought(key, 0, key.length)
    this.#index = entries.findLeaf()
    const before = entries.findSlot(entries.leaves[this.#index]!)
    this.#slot = this.#step > 0 ? before - 1 : before
    return this.next()
  }

  next(): boolean {
    const { leaves, words } = this.#entries
    this.#slot += this.#step
    if (this.#slot < 0 || this.#slot >= words[leaves[this.#index]!]!) {
      this.#index += this.#step
      if (this.#index < 0 || this.#index >= leaves.length) return false
      this.#slot = this.#step > 0 ? 0 : words[leaves[this.#index]!]! - 1
    }
    this.#entries.load(words[leaves[this.#index]! + 1 + this.#slot]!, this.entry)
    return true
  }

  close(): void {}
}
