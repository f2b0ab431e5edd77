/**
 * Computes the index updates for one batch, and enforces unique indexes. Used by keyspaces.ts and the index builder.
 *
 * Invariant: entries are derived from stored bytes and the batch's bytes, never from a caller's objects, so the entry
 * deleted with a value is the one that was written with it.
 */

import { assert } from '@orbitkv/base'
import { equalBytes } from '@orbitkv/bytes'
import { structured } from '@orbitkv/codecs'
import { type Change, copyKey, type Engine, type Keyspace, latest, type RecordView } from '@orbitkv/engine'
import { indexEntry } from './declared-index.ts'
import { keyOfEntry, type StoreIndex } from './store-index.ts'

/** The location of an encoded value. */
interface Stored {
  readonly bytes: Uint8Array
  readonly offset: number
  readonly length: number
  /** The decoded value, which all indexes of fields share. */
  value?: unknown
}

/** A change of an index entry. */
interface Entry {
  readonly index: StoreIndex
  readonly entry: Uint8Array
  /** The length of the primary key, with which the entry ends. */
  readonly keyBytes: number
  readonly isPut: boolean
  readonly isClaimed: boolean
}

/** The encoded index keys of a record before and after a change. */
export interface IndexUpdate {
  readonly name: string
  readonly before: readonly Uint8Array[]
  readonly after: readonly Uint8Array[]
}

/** What a client has computed for a change. The server has checked it against the record, and for uniqueness. */
export const suppliedUpdates: WeakMap<Change, readonly IndexUpdate[]> = new WeakMap()

/** The puts whose unique fields a shard has checked. The store must not refuse one, since its transaction may be decided. */
export const claimedPuts: WeakSet<Change> = new WeakSet()

const decodedValues = new WeakMap<Uint8Array, unknown>()

/** Like `keysOf` of an index of fields, for bytes that never change. They are decoded once, for all checks and for their put. */
export function fieldKeysOf(index: StoreIndex, key: Uint8Array, bytes: Uint8Array): Uint8Array[] {
  const { length } = bytes
  const value = valueFor(index, { bytes, offset: 0, length, value: decodedValues.get(bytes) })
  decodedValues.set(bytes, value)
  return index.functions.keysOf(key, bytes, 0, length, value)
}

/** The keys that are not among `others`. */
export function keysWithout(keys: readonly Uint8Array[], others: readonly Uint8Array[]): readonly Uint8Array[] {
  if (keys.length === 0 || others.length === 0) return keys
  if (others.length === 1) return keys.filter((key) => !equalBytes(key, others[0]))
  const names = new Set(others.map((key) => nameOf(0, key)))
  return keys.filter((key) => !names.has(nameOf(0, key)))
}

export class IndexWriter {
  readonly changes: Change[] = []
  readonly #engine: Engine
  readonly #now: number
  /** Values written earlier in this batch, which the engine does not have yet. */
  #within: Map<string, Stored | undefined> | undefined
  /** The first of them, which needs no name unless a second follows. */
  #first: readonly [Keyspace, Uint8Array, Stored | undefined] | undefined
  readonly #entries: Entry[] = []

  constructor(engine: Engine, now: number) {
    this.#engine = engine
    this.#now = now
  }

  /** Adds a change to an indexed keyspace, preceded by its index updates. */
  add(change: Change, indexes: readonly StoreIndex[]): void {
    assert(change.kind !== 'delete-range', 'an indexed keyspace is not deleted by range')
    const { keyspace, kind } = change
    const key = change.key.subarray(change.keyStart, change.keyEnd)
    if (this.#first !== undefined) this.#within ??= new Map([[nameOf(this.#first[0], this.#first[1]), this.#first[2]]])
    const name = this.#within === undefined ? '' : nameOf(keyspace, key)
    const before = this.#within?.has(name) ? this.#within.get(name) : this.#stored(keyspace, key)
    const { value, valueStart, valueEnd } = change
    const length = valueEnd - valueStart
    const decoded = length === value.length ? decodedValues.get(value) : undefined
    const after = kind === 'put' ? { bytes: value, offset: valueStart, length, value: decoded } : undefined
    for (const index of indexes) {
      const supplied = index.hasFunctions ? undefined : this.#suppliedFor(change, index)
      const old =
        before &&
        (supplied?.before ??
          index.functions.storedKeysOf(key, before.bytes, before.offset, before.length, valueFor(index, before)))
      const next =
        after &&
        (supplied?.after ??
          index.functions.keysOf(key, after.bytes, after.offset, after.length, valueFor(index, after)))
      // A client's build skips the records that change after it has read them.
      const present = supplied !== undefined && index.record.builtAt === undefined ? undefined : old
      for (const gone of keysWithout(old ?? [], next ?? []))
        this.#addEntryChange(index, indexEntry(gone, key), key, false)
      for (const added of keysWithout(next ?? [], present ?? []))
        this.#addEntryChange(index, indexEntry(added, key), key, true, index.record.fields && claimedPuts.has(change))
    }
    this.#first ??= [keyspace, key, after]
    this.#within?.set(name, after)
    this.changes.push(change)
  }

  /** The update of an index that this program has not declared, or undefined if the change must be refused. */
  #suppliedFor(change: Change, index: StoreIndex): IndexUpdate | undefined {
    const { name } = index.record
    const updates = suppliedUpdates.get(change)
    const update = updates?.find((one) => one.name === name)
    if (update !== undefined || change.kind !== 'delete') return update
    if (!change.expired && change.lease === 0 && updates === undefined) return undefined
    // Expiry, the end of a lease and a split must delete the key. Its entries stay behind, and readers ignore them.
    index.noteStaleEntry()
    return { name, before: [], after: [] }
  }

  /** Adds the entries of an existing record that the index lacks. Used by index builds. */
  addMissing(index: StoreIndex, key: Uint8Array, record: RecordView): void {
    const { id, filledTo } = index.record
    if (this.#isExpired(record)) {
      // A snapshot may still see the record, so it gets its entries, but it cannot fail the build.
      for (const indexKey of index.functions.storedKeysOf(key, record.bytes, record.valueStart, record.valueBytes))
        this.changes.push(index.putEntry(indexEntry(indexKey, key), key.length))
      return
    }
    for (const entry of index.entriesOf(key, record)) {
      // The entries of a client's unfinished build have not been checked for uniqueness, so they are added again.
      if (filledTo === undefined && this.#engine.get(id, entry, 0, entry.length, latest) !== undefined) continue
      this.#addEntryChange(index, entry, key, true)
    }
  }

  /** Whether the batch adds an entry to the index. */
  addsTo(index: StoreIndex): boolean {
    return this.#entries.some((entry) => entry.isPut && entry.index === index)
  }

  /**
   * Throws `store.not_unique` if two live primary keys would have the same index key in a unique index. Call it after
   * adding all changes.
   */
  assertUnique(indexesOf?: (keyspace: Keyspace) => readonly StoreIndex[]): void {
    if (!this.#entries.some(needsCheck)) return
    const keys = new Map<string, Uint8Array>()
    // The last change of an entry counts.
    const changed = new Map<string, Entry>()
    for (const one of this.#entries)
      if (one.index.record.unique) changed.set(nameOf(one.index.record.id, one.entry), one)
    for (const { index, entry, keyBytes } of [...changed.values()].filter(needsCheck)) {
      const key = entry.slice(entry.length - keyBytes)
      index.assertUnchanged()
      const indexKey = indexKeyOf(entry, key)
      const name = nameOf(index.record.id, indexKey)
      // Look for another primary key with the same index key, first in this batch and then among the stored entries.
      const other = keys.get(name) ?? this.#otherWith(index, indexKey, key, changed)
      keys.set(name, key)
      if (other === undefined) continue
      const { record, declared = index.functions } = index
      throw index.notUnique(
        indexesOf?.(record.of) ?? [],
        declared.formatKey(key),
        declared.formatKey(other),
        indexKey.subarray(0, -1),
      )
    }
  }

  #stored(keyspace: Keyspace, key: Uint8Array): Stored | undefined {
    const record = this.#engine.get(keyspace, key, 0, key.length, latest)
    return record && { bytes: record.bytes, offset: record.valueStart, length: record.valueBytes }
  }

  #addEntryChange(index: StoreIndex, entry: Uint8Array, key: Uint8Array, isPut: boolean, isClaimed = false): void {
    this.#entries.push({ index, entry, keyBytes: key.length, isPut, isClaimed })
    this.changes.push(isPut ? index.putEntry(entry, key.length) : index.deleteEntry(entry))
  }

  /** Finds another live primary key with the same index key, among entries that this batch does not change. */
  #otherWith(
    index: StoreIndex,
    indexKey: Uint8Array,
    key: Uint8Array,
    changed: ReadonlyMap<string, Entry>,
  ): Uint8Array | undefined {
    const end = indexKey.slice()
    end[end.length - 1] = 1
    for (const record of this.#engine.range(index.record.id, { gte: indexKey, lt: end, at: latest })) {
      const other = keyOfEntry(record)
      if (equalBytes(other, key)) continue
      const entry = copyKey(record)
      if (changed.has(nameOf(index.record.id, entry))) continue
      if (this.#isLive(index, other, entry)) return other
    }
    return undefined
  }

  /** Whether a key's value is live and still produces this entry. */
  #isLive(index: StoreIndex, key: Uint8Array, entry: Uint8Array): boolean {
    const record = this.#engine.get(index.record.of, key, 0, key.length, latest)
    return record !== undefined && !this.#isExpired(record) && index.yields(key, record, entry)
  }

  #isExpired({ expiresAt }: RecordView): boolean {
    return expiresAt !== 0 && expiresAt <= this.#now
  }
}

function needsCheck({ index, isPut, isClaimed }: Entry): boolean {
  return isPut && !isClaimed && index.record.unique && index.hasFunctions
}

const valueCodec = structured()

/** Returns undefined if the index decodes the value itself, which also reports one that cannot be decoded. */
function valueFor(index: StoreIndex, stored: Stored): unknown {
  if (index.record.fields === undefined) return undefined
  try {
    stored.value ??= valueCodec.decode(stored.bytes, stored.offset, stored.length)
    return stored.value
  } catch {
    return undefined
  }
}

function nameOf(keyspace: Keyspace, key: Uint8Array): string {
  return `${keyspace}:${Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')}`
}

/** An entry without its primary key: the index key and its terminating zero. */
function indexKeyOf(entry: Uint8Array, key: Uint8Array): Uint8Array {
  return entry.subarray(0, entry.length - key.length)
}
