/**
 * A transaction's read and write set: for each key, what it saw and what it writes.
 *
 * Thousands of transactions may be open, and short ones must be cheap. So keys and values share one buffer, entries share
 * one array of words, and both are reused by the next transaction. Lookups are linear until there are enough entries for a
 * hash table.
 *
 * Entry layout: hash | keyspace | key start | key end | state | value start | value end | expiry, lease (two words each).
 */

import { assert } from '@orbitkv/base'
import { compareBytes, copyBytes, readUint64, writeUint64 } from '@orbitkv/bytes'
import { toLatin1 } from '@orbitkv/bytes/portable'
import { Change, type Keyspace, type Range, type RecordView } from '@orbitkv/engine'
import { realRandomUint32 } from '@orbitkv/runtime'
import { storeErrors } from '../errors.ts'
import type { StoreIndex } from '../keyspaces/store-index.ts'
import { transactionLimits } from './types.ts'
import { type Placed, WriteOrder } from './write-order.ts'

const entryWords = 11
const hashAt = 0
const keyspaceAt = 1
const keyStartAt = 2
const keyEndAt = 3
const stateAt = 4
const valueStartAt = 5
const valueEndAt = 6
const expiresAtAt = 7
const leaseAt = 9

/** Bits of an entry's state. */
const seenPresent = 1
const seenAbsent = 2
const isPut = 4
const isDelete = 8
const isWritten: number = isPut | isDelete

const initialBytes = 128
const initialEntries = 4
const noTable = new Uint32Array(0)
/** Above this many entries, lookups use a hash table. */
const linearEntriesMax = 8
/** Larger buffers are left to the garbage collector instead of being reused. */
const reusedBytesMax = 16 * 1024
const reusedChangesMax = 256

// Random per process, so that clients cannot choose keys that collide.
const hashSeed = realRandomUint32()
const hashFactor: number = realRandomUint32() | 1

/** Hashes a key. The hash also identifies the retry queue for conflicts on that key (transactions.ts). */
export function hashOf(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
  let hash = hashSeed ^ keyspace ^ (end - start)
  for (let at = start; at < end; at++) {
    hash = Math.imul(hash ^ key[at], hashFactor)
    hash ^= hash >>> 15
  }
  return hash >>> 0
}

const noBytes = new Uint8Array(0)

/** A write in the transaction's own memory. It is uncommitted, so `revision` is 0. */
export class OwnRecord implements RecordView {
  bytes: Uint8Array = noBytes
  keyStart = 0
  keyBytes = 0
  valueStart = 0
  valueBytes = 0
  keyspace: Keyspace = 0
  readonly kind = 'put'
  revision = 0
  readonly createRevision = 0
  readonly version = 0
  readonly previousRevision = 0
  expiresAt = 0
  lease = 0
  readonly tag = 0
  readonly expired = false
}

export class ReadWriteSet {
  /** Keys and values. */
  bytes: Uint8Array = new Uint8Array(initialBytes)
  #used = 0
  #words = new Uint32Array(initialEntries * entryWords)
  #count = 0
  /** The hash table, which holds entry numbers plus one. Empty while lookups are linear. */
  #table: Uint32Array = noTable
  /** From the first scan on: the entry of each write, and the orders in which they have been scanned. */
  #sorted: { readonly written: number[]; readonly orders: Map<unknown, WriteOrder<number>> } | undefined
  /** The reused record that `written` returns. */
  readonly #own = new OwnRecord()
  /** A pool of `Change` objects, and the array that `changes` returns. Both are reused between calls. */
  readonly #changes: Change[] = []
  readonly #batch: Change[] = []

  /** The number of keys and range entries read. */
  reads = 0
  /** The number of keys put or deleted. */
  writes = 0

  /** Empties the set. Returns whether it is small enough to reuse. */
  reset(): boolean {
    this.#used = this.#count = this.reads = this.writes = 0
    this.#sorted = undefined
    this.#table = noTable
    this.#batch.length = 0
    return this.bytes.length <= reusedBytesMax && this.#words.length * 4 <= reusedBytesMax
  }

  // ---- finding

  /** Finds or creates the entry for a key. */
  entry(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    if (this.#table.length > 0) return this.#entryByHash(keyspace, key, start, end)
    const found = this.#findLinear(keyspace, key, start, end)
    if (found >= 0) return found
    if (this.#count >= linearEntriesMax) {
      this.#buildTable()
      return this.#entryByHash(keyspace, key, start, end)
    }
    return this.#add(0, keyspace, key, start, end)
  }

  /** The entry of a key, or -1. */
  find(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    if (this.#table.length === 0) return this.#findLinear(keyspace, key, start, end)
    const slot = this.#slotOf(hashOf(keyspace, key, start, end), keyspace, key, start, end)
    return this.#table[slot] - 1
  }

  #findLinear(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    for (let entry = 0; entry < this.#count; entry++) if (this.#isAt(entry, keyspace, key, start, end)) return entry
    return -1
  }

  #entryByHash(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    const hash = hashOf(keyspace, key, start, end)
    const slot = this.#slotOf(hash, keyspace, key, start, end)
    const found = this.#table[slot]
    if (found > 0) return found - 1
    const entry = this.#add(hash, keyspace, key, start, end)
    this.#table[slot] = entry + 1
    if (this.#count * 2 > this.#table.length) this.#buildTable()
    return entry
  }

  /** The slot that holds the key, or the empty slot where it belongs. */
  #slotOf(hash: number, keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    const table = this.#table
    const mask = table.length - 1
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const entry = table[slot] - 1
      if (entry < 0) return slot
      if (this.#words[entry * entryWords + hashAt] === hash && this.#isAt(entry, keyspace, key, start, end)) return slot
    }
  }

  #isAt(entry: number, keyspace: Keyspace, key: Uint8Array, start: number, end: number): boolean {
    const words = this.#words
    const word = entry * entryWords
    const keyStart = words[word + keyStartAt]
    const keyEnd = words[word + keyEndAt]
    if (keyEnd - keyStart !== end - start || words[word + keyspaceAt] !== keyspace) return false
    const { bytes } = this
    for (let at = keyStart, other = start; at < keyEnd; at++, other++) if (bytes[at] !== key[other]) return false
    return true
  }

  #buildTable(): void {
    const words = this.#words
    const table = new Uint32Array(2 ** Math.ceil(Math.log2(this.#count * 4)))
    const mask = table.length - 1
    for (let entry = 0; entry < this.#count; entry++) {
      const word = entry * entryWords
      const hash = hashOf(words[word + keyspaceAt], this.bytes, words[word + keyStartAt], words[word + keyEndAt])
      words[word + hashAt] = hash
      let slot = hash & mask
      while (table[slot] !== 0) slot = (slot + 1) & mask
      table[slot] = entry + 1
    }
    this.#table = table
  }

  #add(hash: number, keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    const keyStart = this.#store(key, start, end)
    if ((this.#count + 1) * entryWords > this.#words.length) {
      const words = new Uint32Array(this.#words.length * 2)
      words.set(this.#words)
      this.#words = words
    }
    const word = this.#count * entryWords
    const words = this.#words
    words[word + hashAt] = hash
    words[word + keyspaceAt] = keyspace
    words[word + keyStartAt] = keyStart
    words[word + keyEndAt] = this.#used
    words[word + stateAt] = 0
    return this.#count++
  }

  /** Copies bytes into the buffer, and returns their offset. */
  #store(source: Uint8Array, start: number, end: number): number {
    const at = this.#used
    const needed = at + end - start
    if (needed > this.bytes.length) this.#growTo(needed)
    copyBytes(this.bytes, at, source, start, end)
    this.#used = needed
    return at
  }

  #growTo(needed: number): void {
    const { bytesMax } = transactionLimits
    if (needed > bytesMax) throw storeErrors.transaction_too_large({ size: needed, unit: 'bytes', max: bytesMax })
    const bytes = new Uint8Array(Math.min(bytesMax, Math.max(needed, this.bytes.length * 2)))
    bytes.set(this.bytes.subarray(0, this.#used))
    this.bytes = bytes
  }

  // ---- reading

  /** The transaction's write to a key: a record that is valid until the next call, 'deleted', or undefined for none. */
  written(entry: number): OwnRecord | 'deleted' | undefined {
    const words = this.#words
    const word = entry * entryWords
    const state = words[word + stateAt]
    if ((state & isWritten) === 0) return undefined
    if ((state & isDelete) !== 0) return 'deleted'
    const own = this.#own
    own.bytes = this.bytes
    own.keyspace = words[word + keyspaceAt]
    own.keyStart = words[word + keyStartAt]
    own.keyBytes = words[word + keyEndAt] - own.keyStart
    own.valueStart = words[word + valueStartAt]
    own.valueBytes = words[word + valueEndAt] - own.valueStart
    own.expiresAt = readUint64(words, word + expiresAtAt)
    own.lease = readUint64(words, word + leaseAt)
    return own
  }

  /** Records whether the key existed, on its first read only. */
  recordRead(entry: number, isPresent: boolean): void {
    const word = entry * entryWords + stateAt
    const state = this.#words[word]
    if ((state & (seenPresent | seenAbsent)) !== 0) return
    this.#words[word] = state | (isPresent ? seenPresent : seenAbsent)
    this.countRead()
  }

  countRead(): void {
    const { readsMax } = transactionLimits
    if (++this.reads > readsMax) {
      throw storeErrors.transaction_too_large({ size: this.reads, unit: 'reads', max: readsMax })
    }
  }

  /** Returns the first entry that the transaction read and for which `check` returns false, or -1 if there is none. */
  findInvalidRead(
    check: (keyspace: Keyspace, bytes: Uint8Array, start: number, end: number, wasPresent: boolean) => boolean,
  ): number {
    const words = this.#words
    for (let entry = 0; entry < this.#count; entry++) {
      const word = entry * entryWords
      const seen = words[word + stateAt] & (seenPresent | seenAbsent)
      if (seen === 0) continue
      const start = words[word + keyStartAt]
      const end = words[word + keyEndAt]
      if (!check(words[word + keyspaceAt], this.bytes, start, end, seen === seenPresent)) return entry
    }
    return -1
  }

  laneOf(entry: number): number {
    const words = this.#words
    const word = entry * entryWords
    const start = words[word + keyStartAt]
    return hashOf(words[word + keyspaceAt], this.bytes, start, words[word + keyEndAt])
  }

  // ---- writing

  put(entry: number, value: Uint8Array, expiresAt: number, lease: number): void {
    const start = this.#store(value, 0, value.length)
    const word = entry * entryWords
    const words = this.#words
    words[word + valueStartAt] = start
    words[word + valueEndAt] = this.#used
    writeUint64(words, word + expiresAtAt, expiresAt)
    writeUint64(words, word + leaseAt, lease)
    this.#write(entry, isPut)
  }

  delete(entry: number): void {
    this.#write(entry, isDelete)
  }

  #write(entry: number, kind: number): void {
    const word = entry * entryWords + stateAt
    const state = this.#words[word]
    if ((state & isWritten) === 0) this.writes++
    this.#sorted?.written.push(entry)
    this.#words[word] = (state & ~isWritten) | kind
  }

  /** The writes as a batch of changes, valid until the next call. */
  changes(): readonly Change[] {
    const batch = this.#batch
    const words = this.#words
    batch.length = 0
    for (let entry = 0; entry < this.#count; entry++) {
      const word = entry * entryWords
      const state = words[word + stateAt]
      if ((state & isWritten) === 0) continue
      const change = this.#changes[batch.length] ?? new Change()
      if (batch.length < reusedChangesMax) this.#changes[batch.length] = change
      const puts = (state & isPut) !== 0
      change.kind = puts ? 'put' : 'delete'
      change.keyspace = words[word + keyspaceAt]
      change.key = change.value = this.bytes
      change.keyStart = words[word + keyStartAt]
      change.keyEnd = words[word + keyEndAt]
      change.valueStart = puts ? words[word + valueStartAt] : 0
      change.valueEnd = puts ? words[word + valueEndAt] : 0
      change.expiresAt = puts ? readUint64(words, word + expiresAtAt) : 0
      change.lease = puts ? readUint64(words, word + leaseAt) : 0
      batch.push(change)
    }
    assert(batch.length === this.writes, 'every written key is one change')
    return batch
  }

  // ---- ordering

  orderOf(keyspace: Keyspace, index?: StoreIndex): WriteOrder<number> {
    this.#sorted ??= { written: Array.from({ length: this.#count }, (_, entry) => entry), orders: new Map() }
    const { written, orders } = this.#sorted
    const id = index ?? keyspace
    const order = orders.get(id) ?? new WriteOrder(written, (entry) => this.#positionsOf(entry, keyspace, index))
    orders.set(id, order)
    return order
  }

  /** Iterates over the entries written so far in a keyspace, in the order of their keys or of an index. */
  writesIn(keyspace: Keyspace, range: Range, index?: StoreIndex): Generator<Placed<number>, undefined> {
    const { gt, gte, lt, lte, reverse } = range
    return this.orderOf(keyspace, index).scan({
      gte: gt ? `${toLatin1(gt)}\0` : gte && toLatin1(gte),
      lt: lte ? `${toLatin1(lte)}\0` : lt && toLatin1(lt),
      reverse,
    })
  }

  #positionsOf(entry: number, keyspace: Keyspace, index: StoreIndex | undefined): string[] | undefined {
    const record = this.keyspaceOf(entry) === keyspace ? this.written(entry) : undefined
    if (record === undefined) return undefined
    const key = this.copyKey(entry)
    if (index === undefined) return [toLatin1(key)]
    return record === 'deleted' ? [] : index.entriesOf(key, record).map(toLatin1)
  }

  /** Negative if the entry's key sorts before `key[start, end)`. */
  compareKey(entry: number, key: Uint8Array, start: number, end: number): number {
    return compareBytes(this.bytes, ...this.#spanOf(entry), key, start, end)
  }

  #spanOf(entry: number): [number, number] {
    const word = entry * entryWords
    return [this.#words[word + keyStartAt], this.#words[word + keyEndAt]]
  }

  copyKey(entry: number): Uint8Array {
    return this.bytes.slice(...this.#spanOf(entry))
  }

  keyspaceOf(entry: number): Keyspace {
    return this.#words[entry * entryWords + keyspaceAt]
  }
}
