/**
 * One secondary index, and the encoding of its entries. Internal to this package.
 *
 * Each index has its own keyspace. An entry's key is the tuple-encoded index key, a zero byte and the primary key, so
 * entries sort by index key and then by primary key. No tuple element starts with zero, so the separator is unambiguous. The
 * entry's value is the two-byte offset of the primary key.
 *
 * Invariant: once the index is built, every stored value has its entry. The converse need not hold: an entry is valid only
 * if its value, at the revision being read, is live and still produces that entry.
 */

import { messageOf } from '@orbitkv/base'
import { encodeTuple, type TupleElement } from '@orbitkv/codecs'
import { type Change, defaultLimits, deleteChange, putChange, type RecordView } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import type { IndexRecord } from './directory.ts'
import { shown } from './schema.ts'

/** The functions of an index. They are not stored, so they are known only once the program declares the index. */
export interface Declared {
  /** Computes the index key of an encoded value. */
  readonly by: (key: Uint8Array, bytes: Uint8Array, offset: number, length: number) => TupleElement | undefined
  /** Formats a primary key for an error message. */
  readonly formatKey: (key: Uint8Array) => string
}

export interface IndexSettings extends Declared {
  readonly name: string
  readonly unique: boolean
  readonly version: number
}

export class StoreIndex {
  readonly keyspace: string
  record: IndexRecord
  declared: IndexSettings | undefined
  /** The error that stopped the build. */
  failure: Error | undefined
  /** The running build, if any. */
  building: Promise<void> | undefined

  constructor(keyspace: string, record: IndexRecord) {
    this.keyspace = keyspace
    this.record = record
  }

  /** The key of the index entry for a key and value, or undefined if the value is not indexed. */
  entryOf(key: Uint8Array, bytes: Uint8Array, offset: number, length: number): Uint8Array | undefined {
    if (this.declared === undefined) {
      throw storeErrors.index_undeclared({ keyspace: this.keyspace, index: this.record.name })
    }
    let indexKey: Uint8Array
    try {
      const by = this.declared.by(key, bytes, offset, length)
      if (by === undefined) return undefined
      indexKey = encodeTuple(elementsOf(by))
    } catch (cause) {
      throw this.#failed(key, messageOf(cause), cause)
    }
    const entry = new Uint8Array(indexKey.length + 1 + key.length)
    const { keyBytesMax } = defaultLimits
    if (entry.length > keyBytesMax) {
      throw this.#failed(key, `the indexed value and the key have ${entry.length} bytes; the limit is ${keyBytesMax}`)
    }
    entry.set(indexKey)
    entry.set(key, indexKey.length + 1)
    return entry
  }

  #failed(key: Uint8Array, problem: string, cause?: unknown): Error {
    const { keyspace, record } = this
    return storeErrors.index_failed({ keyspace, index: record.name, key: this.formatKey(key), problem }, cause)
  }

  formatKey(key: Uint8Array): string {
    return this.declared === undefined ? shown(key) : this.declared.formatKey(key)
  }

  putEntry(entry: Uint8Array, keyBytes: number): Change {
    const keyStart = entry.length - keyBytes
    return putChange(this.record.id, entry, Uint8Array.of(keyStart >>> 8, keyStart & 0xff))
  }

  deleteEntry(entry: Uint8Array): Change {
    return deleteChange(this.record.id, entry)
  }
}

/** Returns a copy of the primary key in an index entry. */
export function keyOfEntry({ bytes, keyStart, keyBytes, valueStart }: RecordView): Uint8Array {
  const offset = (bytes[valueStart] << 8) | bytes[valueStart + 1]
  return bytes.slice(keyStart + offset, keyStart + keyBytes)
}

/** An index key as a tuple. A single element becomes a tuple of one. */
export function elementsOf(by: TupleElement): readonly TupleElement[] {
  return Array.isArray(by) ? by : [by]
}
