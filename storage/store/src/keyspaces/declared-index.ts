/**
 * An index as a program declares it: the index keys of a record, and the entries that a look-up covers. The store and
 * the client share this code, so nothing here may import Node modules.
 *
 * An entry is the tuple-encoded index key, a zero byte and the primary key, so entries sort by index key and then by
 * primary key. No tuple element starts with zero, so the separator is unambiguous.
 */

import { hasCode, isDate, messageOf } from '@orbitkv/base'
import { toLatin1 } from '@orbitkv/bytes/portable'
import { encodeTuple, type TupleElement, tuplesEnd } from '@orbitkv/codecs'
import { indexErrors } from '../index-errors.ts'
import { checkOptions } from '../options.ts'
import type { IndexKey, IndexKeyRange, KeyspaceDefinition, KeyspaceIndex } from './database-types.ts'
import { type Member, membersOf, withDefaults } from './defaults.ts'
import { defaultFrom, defaultTextOf, describeDefaults } from './indexed-defaults.ts'
import { entriesPerRecordMax, entryBytesMax } from './limits.ts'
import { hashOf } from './listing.ts'
import { shown } from './schema.ts'
import { checkBounds, checkLimit } from './typed-rules.ts'

/** What all writers of an index must agree on. */
export interface IndexIdentity {
  readonly name: string
  readonly version: number
  readonly unique: boolean
  readonly multiEntry?: boolean | undefined
}

export function isSameIndex(one: IndexIdentity, other: IndexIdentity): boolean {
  return one.version === other.version && !one.unique === !other.unique && !one.multiEntry === !other.multiEntry
}

type Codecs = Pick<KeyspaceDefinition<unknown, unknown>, 'key' | 'value' | 'schema'>

export class DeclaredIndex {
  declare readonly identity: IndexIdentity
  /** A hash of the function's source text and the schema's defaults. A new hash is only a reason to check, since a minifier also changes it. */
  declare readonly source: number
  /** Equal declarations of an index have the same id. */
  declare readonly id: string
  readonly #keyspace: string
  readonly #codecs: Codecs
  readonly #by: KeyspaceIndex<never, never>['by']

  constructor(keyspace: string, codecs: Codecs, name: string, definition: KeyspaceIndex<never, never>) {
    const { by, unique, version = 1, multiEntry } = definition
    this.identity = { name, unique: Boolean(unique), version, ...(multiEntry && { multiEntry: true }) }
    this.source = hashOf(by + describeDefaults(membersOf(codecs.schema)))
    this.id = JSON.stringify([this.identity, this.source])
    this.#keyspace = keyspace
    this.#codecs = codecs
    this.#by = by
  }

  /**
   * The distinct encoded index keys of an encoded record. Throws `store.index_failed`. A caller that has decoded the value
   * already passes its `plainCopy`.
   */
  keysOf(key: Uint8Array, bytes: Uint8Array, offset = 0, length: number = bytes.length, copy?: unknown): Uint8Array[] {
    const codecs = this.#codecs
    const by = this.#by
    try {
      const result = by(
        (copy ??
          withDefaults(codecs.value.decode(bytes, offset, length), membersOf(codecs.schema), fixedDefault)) as never,
        codecs.key.decode(key, 0, key.length) as never,
      )
      if (result === undefined) return []
      const keys = this.identity.multiEntry ? encodeEach(result) : [encodeIndexKey(result as IndexKey)]
      for (const indexKey of keys) checkEntrySize(indexKey.length + 1 + key.length)
      return keys
    } catch (cause) {
      const details = { keyspace: this.#keyspace, index: this.identity.name, key: this.formatKey(key) }
      throw indexErrors.index_failed({ ...details, problem: messageOf(cause) }, cause)
    }
  }

  /** Like `keysOf`, for a stored record. One that cannot be indexed has no entries, and can still be replaced. */
  storedKeysOf(key: Uint8Array, bytes: Uint8Array, offset?: number, length?: number): Uint8Array[] {
    try {
      return this.keysOf(key, bytes, offset, length)
    } catch (error) {
      if (hasCode(error, 'store.index_failed')) return []
      throw error
    }
  }

  /** Formats a primary key for an error message. */
  formatKey(key: Uint8Array): string {
    return shown(this.#codecs.key.decode(key, 0, key.length))
  }

  /** The error for an index whose entries this function does not produce. */
  changed(): Error {
    const { name, version } = this.identity
    return indexErrors.index_changed({ keyspace: this.#keyspace, index: name, version: version + 1 })
  }

  /** What a cursor of a page of this index belongs to. */
  listOf({ prefix }: IndexKeyRange): string {
    return JSON.stringify([
      this.#keyspace,
      this.identity.name,
      prefix === undefined || toLatin1(encodeIndexKey(prefix)),
    ])
  }
}

function fixedDefault(member: Member): unknown {
  return defaultFrom(defaultTextOf(member))
}

function checkEntrySize(bytes: number): void {
  if (bytes <= entryBytesMax) return
  throw new RangeError(`the indexed value and the key have ${bytes} bytes; the limit is ${entryBytesMax}`)
}

function encodeEach(result: unknown): Uint8Array[] {
  if (!Array.isArray(result) && Object(result)[Symbol.toStringTag] !== 'Set') {
    throw new TypeError('with multiEntry, `by` must return an array or a Set')
  }
  const keys = new Map(Array.from(result as Iterable<IndexKey>, encodeIndexKey).map((key) => [toLatin1(key), key]))
  if (keys.size <= entriesPerRecordMax) return [...keys.values()]
  throw new RangeError(`it has ${keys.size} index keys; the limit is ${entriesPerRecordMax}`)
}

/** A look-up encodes the same text for its bounds and for each record that it finds. Nobody changes the bytes. */
let last: { readonly text: string; readonly encoded: Uint8Array } | undefined

/** A single element is encoded as a tuple of one. */
function encodeIndexKey(by: IndexKey): Uint8Array {
  if (typeof by !== 'string') return encodeTuple(Array.isArray(by) ? by.map(toElement) : [toElement(by)])
  if (last?.text !== by) last = { text: by, encoded: encodeTuple([by]) }
  return last.encoded
}

function toElement(by: IndexKey): TupleElement {
  if (Array.isArray(by)) return by.map(toElement)
  return isDate(by) ? by.getTime() : (by as TupleElement)
}

export function indexEntry(indexKey: Uint8Array, key: ArrayLike<number>): Uint8Array {
  const entry = new Uint8Array(indexKey.length + 1 + key.length)
  entry.set(indexKey)
  entry.set(key, indexKey.length + 1)
  return entry
}

export interface EntryRange {
  readonly gte?: Uint8Array
  readonly lt?: Uint8Array
  readonly reverse?: boolean
}

/** The range of entries with exactly this encoded index key. */
export function entriesWith(indexKey: Uint8Array): { gte: Uint8Array; lt: Uint8Array } {
  const first = indexEntry(indexKey, [])
  return { gte: first, lt: first.with(indexKey.length, 1) }
}

export function exactly(by: IndexKey): EntryRange {
  return entriesWith(encodeIndexKey(by))
}

/** Checks a range, and converts it to bounds on entries. A tuple prefix covers all tuples that start with it. */
export function entryRange(options: IndexKeyRange): EntryRange {
  checkOptions(options)
  const { gt, gte, lt, lte, prefix, reverse = false, limit } = options
  checkLimit(limit)
  checkBounds({ gt, gte, lt, lte }, prefix)
  if (prefix !== undefined) return { gte: encodeIndexKey(prefix), lt: tuplesEnd(encodeIndexKey(prefix)), reverse }
  return {
    reverse,
    ...(gte !== undefined && { gte: encodeIndexKey(gte) }),
    ...(gt === undefined && afterNulls(gte, lt === undefined ? lte : lt)),
    ...(gt !== undefined && { gte: tuplesEnd(encodeIndexKey(gt)) }),
    ...(lt !== undefined && { lt: encodeIndexKey(lt) }),
    ...(lte !== undefined && { lt: tuplesEnd(encodeIndexKey(lte)) }),
  }
}

/**
 * Null sorts first, but is not less than anything, as in SQL. So if only the upper bound compares an element, as in
 * `{ lt: now }` or `{ gte: [user], lt: [user, now] }`, the range starts after the keys in which that element is null.
 */
function afterNulls(gte: IndexKey | undefined, upper: IndexKey | undefined): { gte: Uint8Array } | undefined {
  if (upper === undefined) return undefined
  const [lower, elements] = [gte === undefined ? [] : gte, upper].map((by) => (Array.isArray(by) ? by : [by]))
  const isOpen = lower.length < elements.length && elements[lower.length] !== null
  if (!isOpen || toLatin1(encodeIndexKey(lower)) !== toLatin1(encodeIndexKey(elements.slice(0, lower.length))))
    return undefined
  return { gte: tuplesEnd(encodeIndexKey([...lower, null])) }
}
