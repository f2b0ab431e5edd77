/**
 * One secondary index, and the encoding of its entries. Internal to this package.
 *
 * Each index has its own keyspace. declared-index.ts describes an entry's key; its value is the two-byte offset of the
 * primary key.
 *
 * Invariant: once the index is built, every stored value has its entry. The converse need not hold: an entry is valid only
 * if its value, at the revision being read, is live and still produces that entry.
 */

import type { OrbitError } from '@orbitkv/base'
import { equalBytes } from '@orbitkv/bytes'
import {
  bytes,
  type Codec,
  codecsOf,
  decodeTuple,
  partitionBytesOf,
  partitionedCodec,
  structured,
} from '@orbitkv/codecs'
import { type Change, copyKey, deleteChange, putChange, type RecordView } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import { notUnique } from '../index-errors.ts'
import { DeclaredIndex, type IndexIdentity, indexEntry, labelOf } from './declared-index.ts'
import type { IndexRecord, KeyspaceRecord } from './directory.ts'
import type { Fields } from './fields.ts'

type StoredValue = Pick<RecordView, 'bytes' | 'valueStart' | 'valueBytes'>

export interface StoredEntry {
  readonly entry: Uint8Array
  readonly key: Uint8Array
  readonly revision: number
}

export class StoreIndex {
  readonly keyspace: string
  record: IndexRecord
  /** Functions are not stored, so they are known only once the program declares the index. */
  declared: DeclaredIndex | undefined
  /** The error that stopped the build. */
  failure: Error | undefined
  /** The index that had this name before. */
  replaced: IndexIdentity | undefined
  /** The running build, if any. */
  building: Promise<void> | undefined
  /** The comparison of the declared function with the stored entries. */
  checking: Promise<void> | undefined
  /** The source of a function that has been found not to produce the stored entries. */
  mismatchedSource: number | undefined
  /** How many stale entries were left behind or skipped since they were last removed. */
  staleEntries = 0
  readonly #onStaleEntry: (() => void) | undefined
  readonly #keyCodec: string
  #ofFields: DeclaredIndex | undefined

  constructor(keyspace: Pick<KeyspaceRecord, 'name' | 'keyCodec'>, record: IndexRecord, onStaleEntry?: () => void) {
    this.keyspace = keyspace.name
    this.#keyCodec = keyspace.keyCodec
    this.record = record
    this.#onStaleEntry = onStaleEntry
  }

  noteStaleEntry(): void {
    this.staleEntries++
    this.#onStaleEntry?.()
  }

  /** Whether an entry is that of this record, and not left over from an earlier record with the same key. */
  belongsTo({ entry, key, revision }: StoredEntry, record: RecordView): boolean {
    return record.createRevision <= revision || (this.hasFunctions && this.yields(key, record, entry))
  }

  /** Whether an earlier version has kept values unique, which this one cannot do until it has the entries of all records. */
  get isRebuilding(): boolean {
    const { record, replaced } = this
    return (
      record.builtAt === undefined && record.unique && replaced?.unique === true && replaced.version !== record.version
    )
  }

  /** False while the source text of the declared function differs from the one that is recorded. */
  get isOfDeclaredFunction(): boolean {
    const { declared, record } = this
    return declared === undefined || (record.source ?? declared.source) === declared.source
  }

  /** Throws `store.index_changed` if the declared function is known not to produce the stored entries. */
  assertUnchanged(): void {
    if (this.declared !== undefined && this.declared.source === this.mismatchedSource) throw this.declared.changed()
  }

  /** The error for a duplicate. If its name has several definitions among `indexes`, the writer may not know this one. */
  notUnique(indexes: readonly StoreIndex[], key: string, other: string, indexKey?: Uint8Array): OrbitError {
    const { fields } = this.record
    const details = { keyspace: this.keyspace, index: labelOf(this.record), key, other }
    const start = indexKey && this.isLocal ? partitionBytesOf(indexKey) : 0
    const isNull = indexKey !== undefined && decodeTuple(indexKey, start, indexKey.length - start).includes(null)
    if (!fields || !indexes.some((one) => one !== this && labelOf(one.record) === details.index))
      return notUnique(details, isNull)
    const advice =
      ' with the fields {fields}; if your program declares it otherwise, call dropIndex to delete this definition'
    return notUnique({ ...details, fields: fields.join(', ') }, isNull, advice)
  }

  /** Whether all entries of a partition are on its shard, and start with it. */
  get isLocal(): boolean {
    return this.#keyCodec === partitionedCodec && !this.record.global
  }

  /** Whether this store can compute the index's entries. */
  get hasFunctions(): boolean {
    return this.declared !== undefined || this.record.fields !== undefined
  }

  /** Throws `store.index_undeclared`. Those of an index of fields come from its record, whoever has declared it. */
  get functions(): DeclaredIndex {
    if (this.record.fields !== undefined) {
      this.#ofFields ??= new DeclaredIndex(
        this.keyspace,
        codecsOfFields(this.#keyCodec),
        labelOf(this.record),
        this.record as Fields,
      )
      return this.#ofFields
    }
    if (this.declared !== undefined) return this.declared
    throw storeErrors.index_undeclared({ keyspace: this.keyspace, index: this.record.name })
  }

  /** The keys of the index entries for a key and value. */
  entriesOf(key: Uint8Array, { bytes, valueStart, valueBytes }: StoredValue): Uint8Array[] {
    return this.functions.keysOf(key, bytes, valueStart, valueBytes).map((indexKey) => indexEntry(indexKey, key))
  }

  /** Whether a key and value produce this entry. */
  yields(key: Uint8Array, value: StoredValue, entry: Uint8Array): boolean {
    return this.entriesOf(key, value).some((current) => equalBytes(current, entry))
  }

  putEntry(entry: Uint8Array, keyBytes: number): Change {
    const keyStart = entry.length - keyBytes
    return putChange(this.record.id, entry, Uint8Array.of(keyStart >>> 8, keyStart & 0xff))
  }

  deleteEntry(entry: Uint8Array): Change {
    return deleteChange(this.record.id, entry)
  }
}

/** The codecs of an index of fields. Keys are decoded only for error messages, which show those of other codecs as bytes. */
function codecsOfFields(keyCodec: string): { key: Codec<unknown>; value: Codec<unknown> } {
  const codec = codecsOf({ keyCodec }).key ?? bytes
  function decode(source: Uint8Array, offset: number, length: number): unknown {
    try {
      return codec.decode(source, offset, length)
    } catch {
      return bytes.decode(source, offset, length)
    }
  }
  return { key: { ...codec, decode } as Codec<unknown>, value: structured() }
}

export function storedEntryOf(found: RecordView): StoredEntry {
  return { entry: copyKey(found), key: keyOfEntry(found), revision: found.revision }
}

/** Returns a copy of the primary key in an index entry. */
export function keyOfEntry(found: RecordView): Uint8Array {
  return found.bytes.slice(found.keyStart + keyOffsetOf(found), found.keyStart + found.keyBytes)
}

/** Where the primary key starts in an index entry. */
export function keyOffsetOf({ bytes, valueStart }: RecordView): number {
  return (bytes[valueStart] << 8) | bytes[valueStart + 1]
}
