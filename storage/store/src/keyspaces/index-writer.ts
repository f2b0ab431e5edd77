/**
 * Computes the index updates for one batch, and enforces unique indexes. Used by keyspaces.ts and the index builder.
 *
 * Invariant: entries are derived from stored bytes and the batch's bytes, never from a caller's objects, so the entry
 * deleted with a value is the one that was written with it.
 */

import { assert, hasCode } from '@orbitkv/base'
import { equalBytes } from '@orbitkv/bytes'
import { type Change, copyKey, type Engine, type Keyspace, latest } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import { keyOfEntry, type StoreIndex } from './store-index.ts'

/** The location of an encoded value. */
interface Stored {
  readonly bytes: Uint8Array
  readonly offset: number
  readonly length: number
}

/** An index entry that the batch writes. `isPut` reflects its last change. */
interface Entry {
  readonly index: StoreIndex
  readonly entry: Uint8Array
  readonly key: Uint8Array
  isPut: boolean
}

export class IndexWriter {
  readonly changes: Change[] = []
  readonly #engine: Engine
  readonly #now: number
  /** Values written earlier in this batch, which the engine does not have yet. */
  readonly #within = new Map<string, Stored | undefined>()
  readonly #entries = new Map<string, Entry>()

  constructor(engine: Engine, now: number) {
    this.#engine = engine
    this.#now = now
  }

  /** Adds a change to an indexed keyspace, preceded by its index updates. */
  add(change: Change, indexes: readonly StoreIndex[]): void {
    assert(change.kind !== 'delete-range', 'an indexed keyspace is not deleted by range')
    const { keyspace, kind } = change
    const key = change.key.subarray(change.keyStart, change.keyEnd)
    const name = nameOf(keyspace, key)
    const before = this.#within.has(name) ? this.#within.get(name) : this.#stored(keyspace, key)
    const { value, valueStart, valueEnd } = change
    const after = kind === 'put' ? { bytes: value, offset: valueStart, length: valueEnd - valueStart } : undefined
    for (const index of indexes) {
      // An expired key must be deleted even if the program has not declared this index, whose entry then cannot be
      // computed. The entry stays behind, and readers ignore it.
      if (index.declared === undefined && change.expired) continue
      const old = before && this.#entryBefore(index, key, before)
      const next = after && index.entryOf(key, after.bytes, after.offset, after.length)
      if (old !== undefined && next !== undefined && equalBytes(old, next)) continue
      if (old !== undefined) this.#addEntryChange(index, old, key, false)
      if (next !== undefined) this.#addEntryChange(index, next, key, true)
    }
    this.#within.set(name, after)
    this.changes.push(change)
  }

  /** Adds the index entry for an existing key and value, unless the index already has it. Used by index builds. */
  addMissing(index: StoreIndex, key: Uint8Array, bytes: Uint8Array, offset: number, length: number): void {
    const entry = index.entryOf(key, bytes, offset, length)
    if (entry === undefined || this.#engine.get(index.record.id, entry, 0, entry.length, latest) !== undefined) return
    this.#addEntryChange(index, entry, key, true)
  }

  /**
   * Throws `store.not_unique` if two live primary keys would have the same index key in a unique index. Call it after
   * adding all changes.
   */
  assertUnique(): void {
    const keys = new Map<string, Uint8Array>()
    for (const { index, entry, key, isPut } of this.#entries.values()) {
      if (!isPut || !index.record.unique) continue
      const indexKey = indexKeyOf(entry, key)
      const name = nameOf(index.record.id, indexKey)
      // Look for another primary key with the same index key, first in this batch and then among the stored entries.
      const other = keys.get(name) ?? this.#otherWith(index, indexKey, key)
      keys.set(name, key)
      if (other === undefined) continue
      const { keyspace, record } = index
      throw storeErrors.not_unique({
        keyspace,
        index: record.name,
        key: index.formatKey(key),
        other: index.formatKey(other),
      })
    }
  }

  /** The entry of a value that is being replaced or deleted, or undefined if the value could not be indexed. */
  #entryBefore(index: StoreIndex, key: Uint8Array, { bytes, offset, length }: Stored): Uint8Array | undefined {
    try {
      return index.entryOf(key, bytes, offset, length)
    } catch (error) {
      if (hasCode(error, 'store.index_failed')) return undefined
      throw error
    }
  }

  #stored(keyspace: Keyspace, key: Uint8Array): Stored | undefined {
    const record = this.#engine.get(keyspace, key, 0, key.length, latest)
    return record && { bytes: record.bytes, offset: record.valueStart, length: record.valueBytes }
  }

  #addEntryChange(index: StoreIndex, entry: Uint8Array, key: Uint8Array, isPut: boolean): void {
    const name = nameOf(index.record.id, entry)
    const existing = this.#entries.get(name)
    if (existing === undefined) this.#entries.set(name, { index, entry, key: key.slice(), isPut })
    else existing.isPut = isPut
    this.changes.push(isPut ? index.putEntry(entry, key.length) : index.deleteEntry(entry))
  }

  /** Finds another live primary key with the same index key, among entries that this batch does not change. */
  #otherWith(index: StoreIndex, indexKey: Uint8Array, key: Uint8Array): Uint8Array | undefined {
    const end = indexKey.slice()
    end[end.length - 1] = 1
    for (const record of this.#engine.range(index.record.id, { gte: indexKey, lt: end, at: latest })) {
      const other = keyOfEntry(record)
      if (equalBytes(other, key)) continue
      const entry = copyKey(record)
      if (this.#entries.has(nameOf(index.record.id, entry))) continue
      if (this.#isLive(index, other, entry)) return other
    }
    return undefined
  }

  /** Whether a key's value is live and still produces this entry. */
  #isLive(index: StoreIndex, key: Uint8Array, entry: Uint8Array): boolean {
    const record = this.#engine.get(index.record.of, key, 0, key.length, latest)
    if (record === undefined || (record.expiresAt !== 0 && record.expiresAt <= this.#now)) return false
    const current = index.entryOf(key, record.bytes, record.valueStart, record.valueBytes)
    return current !== undefined && equalBytes(current, entry)
  }
}

function nameOf(keyspace: Keyspace, key: Uint8Array): string {
  return `${keyspace}:${Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')}`
}

/** An entry without its primary key: the index key and its terminating zero. */
function indexKeyOf(entry: Uint8Array, key: Uint8Array): Uint8Array {
  return entry.subarray(0, entry.length - key.length)
}
