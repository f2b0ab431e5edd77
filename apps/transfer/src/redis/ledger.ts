/**
 * Remembers the state in which an import has left each key of its target, so that it can tell the writes of others from
 * its own (key-state.ts). A key with an expiry has a second entry, with the minute until which it must exist.
 *
 * The table has 12 bytes for each slot, and is at most three quarters full. Its changes are appended to a list in the target.
 * Each element has many entries: the little-endian float64 hash of a key, and an int32 state. A negated hash marks an
 * intention, which holds until the key's next entry.
 *
 * Invariant: a write is stored as an intention before it is sent, so the run after a killed one knows it as its own.
 */

import { Mutex, minute } from '@orbitkv/base'
import { listed } from './chunks.ts'
import { type RedisConnection, ReplyError } from './connection.ts'
import { absentState, expiringBit } from './key-state.ts'

/** The intention of a write whose result is not known beforehand. */
export const anyState = 1
const entryBytes = 12
const chunkEntries = 4096
const chunksPerRemoval = 16
/** The list is rewritten when it has this many entries more than three times those of the table. */
const spareEntriesMax = 65_536

type Entry = readonly [hash: number, state: number]

export class Ledger {
  readonly #target: RedisConnection
  readonly #listKey: Uint8Array
  readonly #appending = new Mutex()
  /** 0 marks an empty slot. */
  #hashes = new Float64Array(1024)
  #states = new Int32Array(1024)
  #count = 0
  readonly #intended = new Map<number, number>()
  readonly #unsaved: Entry[] = []
  #savedEntries = 0
  #savedChunks = 0
  /** It shrinks until a chunk fits the target's limit on values, which is unknown for a remote server. */
  #chunkEntriesMax = chunkEntries

  private constructor(target: RedisConnection, listKey: Uint8Array) {
    this.#target = target
    this.#listKey = listKey
  }

  static async load(target: RedisConnection, listKey: Uint8Array): Promise<Ledger> {
    const ledger = new Ledger(target, listKey)
    for await (const { items } of listed(target, listKey, 0)) {
      ledger.#savedChunks += items.length
      for (const chunk of items) ledger.#savedEntries += ledger.#applyChunk(chunk)
    }
    return ledger
  }

  /** Whether any of the ledger is in the target. */
  get isStored(): boolean {
    return this.#savedChunks > 0
  }

  /** The state in which the import has left the key. */
  stateOf(key: Uint8Array): number {
    return this.#states[this.#slotOf(hashOf(key))]
  }

  /** Whether the key is as the import left it, or may have expired by the time `now`. */
  owns(key: Uint8Array, state: number, now = Number.POSITIVE_INFINITY): boolean {
    const hash = hashOf(key)
    const matches = (known: number): boolean =>
      state === known ||
      (state === absentState &&
        (known & expiringBit) !== 0 &&
        this.#states[this.#slotOf(expiryHashOf(hash))] * minute <= now)
    const intended = this.#intended.get(hash)
    if (intended === anyState || (intended !== undefined && matches(intended))) this.set(key, state)
    return matches(this.#states[this.#slotOf(hash)])
  }

  /** Await `save` before the write. */
  intend(key: Uint8Array, state: number): void {
    const hash = hashOf(key)
    // The write may shorten the key's life.
    if ((this.#states[this.#slotOf(hash)] & expiringBit) !== 0) this.#change(expiryHashOf(hash), 0)
    this.#record(-hash, state)
  }

  set(key: Uint8Array, state: number, expiresAt = -1): void {
    const hash = hashOf(key)
    this.#change(hash, state)
    // One minute less allows for a target whose clock is ahead.
    if (expiresAt > 0) this.#change(expiryHashOf(hash), Math.min(Math.floor(expiresAt / minute) - 1, 2 ** 31 - 1))
  }

  /** Stores the changes. A ledger that is not stored yet gets its list even if there are none. */
  save(): Promise<void> {
    return this.#appending.run(async () => {
      while (this.#unsaved.length > 0 || !this.isStored) {
        const entries = this.#unsaved.slice(0, this.#chunkEntriesMax)
        try {
          await this.#append(entries)
          this.#unsaved.splice(0, entries.length)
        } catch (error) {
          const isTooLarge = error instanceof ReplyError && error.message.includes('store.value_bytes_max')
          if (!isTooLarge || entries.length <= 1) throw error
          this.#chunkEntriesMax = entries.length >>> 1
        }
      }
    })
  }

  /** Like `save`, but it also drops outdated entries if there are many. No other call may run meanwhile. */
  async compact(): Promise<void> {
    await this.save()
    if (this.#savedEntries > 3 * this.#count + spareEntriesMax) await this.#rewrite()
  }

  /** Appends the whole table to the list, and then drops all older chunks. */
  async #rewrite(): Promise<void> {
    const outdatedChunks = this.#savedChunks
    this.#savedEntries = 0
    for (const entry of this.#entries()) if (this.#unsaved.push(entry) === chunkEntries) await this.save()
    await this.save()
    if (this.#savedChunks === outdatedChunks) await this.#append([])
    await this.#target.call('LTRIM', this.#listKey, String(outdatedChunks), '-1')
    this.#savedChunks -= outdatedChunks
  }

  *#entries(): Generator<Entry> {
    for (const [slot, hash] of this.#hashes.entries()) if (hash !== 0) yield [hash, this.#states[slot]]
    for (const [hash, state] of this.#intended) yield [-hash, state]
  }

  /** Removes the list. DEL would leave the elements to a collector, which stops when the import closes a directory. */
  async remove(): Promise<void> {
    while ((await this.#target.number('LLEN', this.#listKey)) > 0)
      await this.#target.call('LPOP', this.#listKey, String(chunksPerRemoval))
  }

  async #append(entries: readonly Entry[]): Promise<void> {
    this.#savedChunks = await this.#target.number('RPUSH', this.#listKey, chunkOf(entries))
    this.#savedEntries += entries.length
  }

  /** Returns the number of entries. */
  #applyChunk(bytes: Uint8Array): number {
    const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    for (let at = 0; at + entryBytes <= chunk.length; at += entryBytes)
      this.#apply(chunk.readDoubleLE(at), chunk.readInt32LE(at + 8))
    return chunk.length / entryBytes
  }

  #change(hash: number, state: number): void {
    if (this.#intended.has(hash) || this.#states[this.#slotOf(hash)] !== state) this.#record(hash, state)
  }

  #record(hash: number, state: number): void {
    this.#unsaved.push([hash, state])
    this.#apply(hash, state)
  }

  #apply(hash: number, state: number): void {
    if (hash < 0) return void this.#intended.set(-hash, state)
    this.#intended.delete(hash)
    this.#put(hash, state)
  }

  #put(hash: number, state: number): void {
    const slot = this.#slotOf(hash)
    if (this.#hashes[slot] === 0 && state === absentState) return
    if (this.#hashes[slot] === 0) this.#count++
    this.#hashes[slot] = hash
    this.#states[slot] = state
    if (4 * this.#count > 3 * this.#hashes.length) this.#grow()
  }

  /** The slot that has the hash, or the empty one that would take it. */
  #slotOf(hash: number): number {
    const { length } = this.#hashes
    // Each size has another order. Entries that come in the order of a larger table would otherwise crowd one end.
    let slot = Math.imul(hash, Math.imul(length + 1, 0x9e3779b1)) >>> (Math.clz32(length) + 1)
    for (let step = 1; this.#hashes[slot] !== 0 && this.#hashes[slot] !== hash; step++)
      slot = (slot + step) & (length - 1)
    return slot
  }

  #grow(): void {
    const hashes = this.#hashes
    const states = this.#states
    this.#hashes = new Float64Array(2 * hashes.length)
    this.#states = new Int32Array(2 * hashes.length)
    this.#count = 0
    for (let slot = 0; slot < hashes.length; slot++) this.#put(hashes[slot], states[slot])
  }
}

function chunkOf(entries: readonly Entry[]): Uint8Array {
  const chunk = Buffer.alloc(entries.length * entryBytes)
  let at = 0
  for (const [hash, state] of entries) at = chunk.writeInt32LE(state, chunk.writeDoubleLE(hash, at))
  return chunk
}

function expiryHashOf(hash: number): number {
  return 2 ** 53 - hash
}

/** 53 bits from two multiplicative hashes, and never 0. */
function hashOf(key: Uint8Array): number {
  let low = 0x811c9dc5
  let high = key.length
  for (let at = 0; at < key.length; at++) {
    low = Math.imul(low ^ key[at], 0x9e3779b1)
    low ^= low >>> 15
    high = Math.imul(high ^ key[at], 0x85ebca6b)
    high ^= high >>> 13
  }
  return (high >>> 11) * 2 ** 32 + (low >>> 0) || 1
}
