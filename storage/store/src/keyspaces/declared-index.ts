/**
 * An index as a program declares it: the index keys of a record, and the entries that a look-up covers. The store and
 * the client share this code, so nothing here may import Node modules.
 *
 * An entry is the tuple-encoded index key, a zero byte and the primary key, so entries sort by index key and then by
 * primary key. No tuple element starts with zero, so the separator is unambiguous. In a partitioned keyspace an index is
 * local unless it is `global`: each of its keys starts with the partition of its record, in the same bytes.
 */

import { hasCode, isDate, messageOf } from '@orbitkv/base'
import { toLatin1 } from '@orbitkv/bytes/portable'
import { encodeTuple, partitionBytesOf, partitionedCodec, type TupleElement, tuplesEnd } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import { indexErrors } from '../index-errors.ts'
import { checkOptions, optionNames } from '../options.ts'
import type { IndexDefinition, IndexKey, IndexKeyRange, KeyspaceDefinition, KeyspaceIndex } from './database-types.ts'
import { constantOf, defaultsIn, withDefaults } from './defaults.ts'
import { checkFields, constantTextOf, defaultsOf, type Fields, functionOf, inLowerCase } from './fields.ts'
import { entriesPerRecordMax, entryBytesMax } from './limits.ts'
import { hashOf } from './listing.ts'
import { shown } from './schema.ts'
import { checkBounds, checkLimit } from './typed-rules.ts'

/** What all writers of an index must agree on. */
export interface IndexIdentity extends Partial<Fields> {
  /** That of an index of fields is its label, `#` and a hash of its definition, so two definitions can exist side by side. */
  readonly name: string
  /** The name that programs give an index of fields. */
  readonly label?: string | undefined
  readonly version: number
  readonly unique: boolean
  readonly multiEntry?: boolean | undefined
  /** Only an index of a partitioned keyspace has it. */
  readonly global?: boolean | undefined
}

/** The name by which programs and error messages know an index. */
export function labelOf({ name, label = name }: Pick<IndexIdentity, 'name' | 'label'>): string {
  return label
}

export function isSameIndex(one: IndexIdentity, other: IndexIdentity): boolean {
  const isAlike =
    !one.unique === !other.unique && !one.multiEntry === !other.multiEntry && !one.global === !other.global
  return isAlike && one.version === other.version
}

type Codecs = Pick<KeyspaceDefinition<unknown, unknown>, 'key' | 'value' | 'schema'>

export class DeclaredIndex {
  declare readonly identity: IndexIdentity
  /** A hash of the function's source text and the schema's defaults. A new hash is only a reason to check, since a minifier also changes it. */
  declare readonly source: number
  /** Equal declarations of an index have the same id. */
  declare readonly id: string
  declare readonly isLocal: boolean
  readonly #keyspace: string
  readonly #codecs: Codecs
  readonly #skipsNull: boolean | undefined
  readonly #by: KeyspaceIndex<never, never>['by']

  constructor(keyspace: string, codecs: Codecs, name: string, definition: IndexDefinition<never, unknown> | Fields) {
    const {
      by,
      unique,
      version = 1,
      multiEntry,
      fields,
      ignoreCase,
      skipNull,
      defaults,
    } = definition as KeyspaceIndex<never, never> & Partial<Fields>
    const isPartitioned = codecs.key.name === partitionedCodec
    const global = isPartitioned && (definition as IndexIdentity).global
    const identity = {
      name,
      unique: Boolean(unique),
      version,
      ...(multiEntry && { multiEntry: true }),
      ...(global && { global }),
    }
    this.isLocal = isPartitioned && !global
    if (fields === undefined) {
      this.identity = identity
      this.#by = by
    } else {
      checkFields(`the index ${name} of ${keyspace}`, fields, codecs.value.name)
      const stored = {
        ...identity,
        fields: [...fields],
        ignoreCase: ignoreCase === true,
        ...(skipNull && { skipNull }),
        defaults: defaults ?? defaultsOf({ fields, multiEntry }, codecs.schema),
      }
      const hash = hashOf(
        JSON.stringify([stored.fields, stored.defaults, stored.unique, !multiEntry, !ignoreCase]) +
          (global ? ' global' : '') +
          (skipNull ? ' skipNull' : ''),
      )
      this.identity = { ...stored, name: `${name}#${hash.toString(36)}`, label: name }
      this.#by = functionOf(stored)
    }
    this.source = fields
      ? 0
      : hashOf(
          by +
            (skipNull ? ' skipNull' : '') +
            defaultsIn(codecs.schema)
              .map((field) => field && field.name + constantTextOf(field.make!))
              .join(),
        )
    this.id = JSON.stringify([this.identity, this.source])
    this.#keyspace = keyspace
    this.#codecs = codecs
    this.#skipsNull = skipNull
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
        (copy ?? withDefaults(codecs.value.decode(bytes, offset, length), codecs, constantOf)) as never,
        (this.identity.fields ?? codecs.key.decode(key, 0, key.length)) as never,
      )
      if (result === undefined) return []
      const { multiEntry } = this.identity
      if (multiEntry && !Array.isArray(result) && Object(result)[Symbol.toStringTag] !== 'Set')
        throw new TypeError('with multiEntry, `by` must return an array or a Set')
      let given = (multiEntry ? [...(result as IndexKey[])] : [result]) as IndexKey[]
      if (this.#skipsNull) given = given.filter((one) => ![one as unknown].flat().includes(null))
      let keys = given.map(encodeIndexKey)
      if (multiEntry) keys = [...new Map(keys.map((one) => [toLatin1(one), one])).values()]
      if (keys.length > entriesPerRecordMax)
        throw new RangeError(`it has ${keys.length} index keys; the limit is ${entriesPerRecordMax}`)
      if (this.isLocal) keys = keys.map((indexKey) => inPartitionOf(key, indexKey))
      for (const { length } of keys) {
        const size = length + 1 + key.length
        if (size > entryBytesMax)
          throw new RangeError(`the indexed value and the key have ${size} bytes; the limit is ${entryBytesMax}`)
      }
      return keys
    } catch (cause) {
      const { fields } = this.identity
      const details = { keyspace: this.#keyspace, index: labelOf(this.identity), key: this.formatKey(key) }
      const problem = (fields ? `${fields.join(' or ')}: ` : '') + messageOf(cause)
      throw indexErrors.index_failed({ ...details, problem }, cause)
    }
  }

  /** Like `keysOf`, for a stored record. One that cannot be indexed has no entries, and can still be replaced. */
  storedKeysOf(key: Uint8Array, bytes: Uint8Array, offset?: number, length?: number, copy?: unknown): Uint8Array[] {
    try {
      return this.keysOf(key, bytes, offset, length, copy)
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
    return JSON.stringify([this.#keyspace, this.identity.name, prefix === undefined || toLatin1(this.#encode(prefix))])
  }

  /** Throws `store.bad_range` for a key that no record can have, since "not found" would hide the mistake. */
  exactly(by: IndexKey): EntryRange {
    const { fields, label } = this.identity
    if (fields && [by as unknown].flat().length !== fields.length + Number(this.isLocal)) {
      const problem = `a look-up in ${label} needs [${this.isLocal ? 'partition, ' : ''}${fields.join(', ')}]`
      throw argumentErrors.bad_range({ problem })
    }
    const indexKey = this.#encode(by)
    // As with `= NULL` in SQL, an absent token must find nobody.
    if (isAllNull(indexKey)) throw argumentErrors.bad_range({ problem: 'get cannot look up null; use a range' })
    return entriesWith(indexKey)
  }

  /** Checks a range, and converts it to bounds on entries. A tuple prefix covers all tuples that start with it. */
  rangeOf(options: IndexKeyRange): EntryRange {
    checkOptions(options)
    const { prefix, reverse = false, limit } = options
    checkLimit(limit)
    checkBounds(options)
    // The bounds apply to the elements after the prefix, which itself is the bound on an open side.
    const start: unknown[] = prefix === undefined ? [] : Array.isArray(prefix) ? prefix : [prefix]
    const [gt, gte, lt, lte] = optionNames.bounds.map((name) =>
      options[name] === undefined ? undefined : (start.concat(options[name]) as IndexKey[]),
    )
    const { fields } = this.identity
    if (fields && [gt, gte, lt, lte].some((bound) => bound && bound.length > fields.length + Number(this.isLocal))) {
      const problem = `a bound continues the prefix, and together they have more elements than ${shown(fields)}`
      throw argumentErrors.bad_range({ problem })
    }
    const whole = start as IndexKey[]
    const lower = gt ? tuplesEnd(this.#encode(gt)) : this.#firstOf(gte ?? whole, lt ?? lte)
    return { reverse, gte: lower, lt: lt ? this.#encode(lt) : tuplesEnd(this.#encode(lte ?? whole)) }
  }

  /**
   * Null sorts first, but is not less than anything, as in SQL. So if only the upper bound compares an element, as in
   * `{ lt: now }` or `{ gte: [user], lt: [user, now] }`, the range starts after the keys in which that element is null.
   */
  #firstOf(lower: readonly IndexKey[], upper: readonly IndexKey[] = []): Uint8Array {
    const first = this.#encode(lower)
    const isOpen = lower.length < upper.length && upper[lower.length] !== null
    if (!isOpen || toLatin1(first) !== toLatin1(this.#encode(upper.slice(0, lower.length)))) return first
    return tuplesEnd(this.#encode([...lower, null]))
  }

  /** Encodes what a look-up or a range gives. A partition keeps its case. */
  #encode(by: IndexKey): Uint8Array {
    const given = this.identity.ignoreCase ? inLowerCase(by) : by
    if (!this.isLocal) return encodeIndexKey(given)
    const elements = Array.isArray(by) ? by.map((one, at) => (at === 0 ? one : (given as IndexKey[])[at])) : [by]
    return this.#codecs.key.encode(elements.map(toElement)) as Uint8Array
  }
}

function inPartitionOf(key: Uint8Array, indexKey: Uint8Array): Uint8Array {
  const partitionBytes = partitionBytesOf(key)
  if (partitionBytes === 0) throw new TypeError('the key has no partition')
  const local = new Uint8Array(partitionBytes + indexKey.length)
  for (let at = 0; at < partitionBytes; at++) local[at] = key[at]
  local.set(indexKey, partitionBytes)
  return local
}

/** A single element is encoded as a tuple of one. */
function encodeIndexKey(by: IndexKey): Uint8Array {
  return encodeTuple(Array.isArray(by) ? by.map(toElement) : [toElement(by)])
}

function toElement(by: IndexKey): TupleElement {
  if (Array.isArray(by)) return by.map(toElement)
  return isDate(by) ? by.getTime() : (by as TupleElement)
}

/** Whether every element of an index key is null, apart from its partition. */
export function isAllNull(indexKey: Uint8Array): boolean {
  const [nullByte] = encodeTuple([null])
  return (
    indexKey.at(-1) === nullByte && indexKey.subarray(partitionBytesOf(indexKey)).every((byte) => byte === nullByte)
  )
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
