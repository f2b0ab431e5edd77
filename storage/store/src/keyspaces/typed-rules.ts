/**
 * The logic of typed keyspaces that does not need a store: option checks, encoding, ranges and counters. The client
 * shares this code and also runs in browsers, so nothing here may import Node modules.
 */

import { messageOf } from '@orbitkv/base'
import { type Codec, encodeExactly, structured, utf8 } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import type { Sealed } from '../database/types.ts'
import {
  checkFunction,
  checkKnownOptions,
  checkOptionNames,
  checkOptions,
  checkPlain,
  optionNames,
} from '../options.ts'
import type { StandardSchema, TypedRange } from './codec-types.ts'
import type { KeyspaceDefinition, KeyspaceWatchOptions } from './database-types.ts'
import { nameCharsMax } from './limits.ts'
import { invalidValue, shown } from './schema.ts'

export { isBuiltIn, isRestored, partitionedCodec } from '@orbitkv/codecs'
export { checkOptionNames, checkWellFormed, optionNames } from '../options.ts'
export type {
  KeepExpiryOption,
  KeyspaceEntry,
  KeyspaceOptions,
  NextPart,
  StandardSchema,
  TypedEntry,
  TypedRange,
} from './codec-types.ts'
export type * from './database-types.ts'
export type * from './index-types.ts'
export { shown, validated } from './schema.ts'
export { argumentErrors }

interface UncheckedOptions {
  readonly key: unknown
  readonly value: unknown
  readonly schema?: Partial<StandardSchema<unknown>> | undefined
  readonly indexes?: unknown
}

export function checkKeyspace(name: string, options: UncheckedOptions): void {
  const { key, value, schema, indexes } = options
  if (schema !== undefined) checkFunction(schema?.['~standard']?.validate, "schema['~standard'].validate")
  if (indexes !== undefined) {
    checkOptions(indexes, 'indexes')
    checkPlain(indexes as object, 'indexes')
  }
  if (typeof name !== 'string' || name === '' || name.length > nameCharsMax) {
    const expected = `a string of 1 to ${nameCharsMax} characters`
    throw argumentErrors.bad_argument({ name: "a keyspace's name", expected, found: shown(name) })
  }
  for (const [which, codec] of Object.entries({ key, value })) {
    if (typeof Object(codec).encode === 'function' && typeof Object(codec).decode === 'function') continue
    throw argumentErrors.bad_argument({ name: which, expected: 'a codec', found: typeof codec })
  }
  for (const [index, definition] of Object.entries(indexes ?? {}))
    checkIndex(`the index ${index} of ${name}`, definition)
}

function checkIndex(name: string, definition: unknown): void {
  checkOptions(definition, name)
  const { by, fields, version = 1 } = Object(definition)
  checkOptionNames(definition, fields ? optionNames.fields : optionNames.index, name)
  if (fields || (typeof by === 'function' && Number.isInteger(version) && version >= 1)) return
  const expected = 'an object with `fields`, or with a function `by` and an optional positive integer `version`'
  throw argumentErrors.bad_argument({ name, expected, found: shown(version) })
}

/** The codecs of one group read each other's values exactly, or fail. */
const codecGroups = [
  ['json', 'structured'],
  ['u64', 'u64Big'],
]

/** Refuses a codec that cannot be assumed to read a keyspace's values. `bytes` reads those of any codec. */
export function checkValueCodec(keyspace: string, found: string | undefined, asked: string): void {
  if (found === undefined || found === asked || asked === 'bytes') return
  if (codecGroups.some((names) => names.includes(found) && names.includes(asked))) return
  throw argumentErrors.value_codec({ keyspace, found, asked })
}

/** Gives a keyspace the default codecs, unless its options name others, and applies `partitioned` to that of its keys. */
export function withCodecs<Key, Value>(
  options: Partial<KeyspaceDefinition<Key, Value, string>> = {},
): KeyspaceDefinition<Key, Value, string> {
  checkKnownOptions(options, optionNames.keyspace, 'keyspace')
  const { key = utf8 as Codec<unknown> as Codec<Key>, value = structured<Value>() } = options
  if (!options.partitioned) return { ...options, key, value }
  if (key?.partitioned) return { ...options, key: key.partitioned, value }
  throw argumentErrors.bad_argument({
    name: 'the key of a partitioned keyspace',
    expected: 'tuple()',
    found: key?.name,
  })
}

export function encodedValue<Value>(
  keyspace: string,
  codec: Codec<Value>,
  key: unknown,
  value: Value,
): Uint8Array | string {
  try {
    return encodeExactly(codec, value)
  } catch (cause) {
    throw invalidValue(keyspace, key, [{ message: messageOf(cause) }], cause)
  }
}

export function badRecord(keyspace: string, key: string, cause: unknown): Error {
  return argumentErrors.bad_record({ keyspace, key, problem: messageOf(cause) }, cause)
}

type EncodedBounds = { [Name in 'gt' | 'gte' | 'lt' | 'lte']?: Uint8Array }

/** Checks a range and encodes its bounds. A prefix becomes two bounds, and those beside it apply to a tuple's next elements. */
export function encodedBounds<Key>(
  codec: Codec<Key>,
  options: TypedRange<Key>,
  toBytes: (encoded: Uint8Array | string, name: string) => Uint8Array,
): EncodedBounds {
  checkOptions(options)
  const { prefix, limit } = options
  checkLimit(limit)
  checkBounds(options)
  const bounds: EncodedBounds = {}
  const encode = (key: unknown, name: string): Uint8Array => toBytes(codec.encode(key as Key), name)
  if (prefix !== undefined) {
    if (codec.prefixEnd === undefined) {
      throw argumentErrors.bad_range({ problem: `the key codec ${codec.name} does not support prefixes` })
    }
    bounds.gte = encode(prefix, 'prefix')
    const end = codec.prefixEnd(bounds.gte)
    if (end) bounds.lt = end
  }
  for (const name of optionNames.bounds) {
    const bound = options[name]
    if (bound === undefined) continue
    if (prefix === undefined) bounds[name] = encode(bound, name)
    else if (Array.isArray(prefix)) {
      const first = encode((prefix as unknown[]).concat(bound), name)
      bounds[name[0] === 'g' ? 'gte' : 'lt'] = name === 'gt' || name === 'lte' ? codec.prefixEnd!(first)! : first
    } else throw argumentErrors.bad_range({ problem: 'prefix and bounds cannot both be given, except for tuples' })
  }
  return bounds
}

/** Encodes what a typed watch selects. */
export function encodedWatch<Key>(
  codec: Codec<Key>,
  { key, prefix, range }: Pick<KeyspaceWatchOptions<Key>, 'key' | 'prefix' | 'range'>,
  toBytes: (encoded: Uint8Array | string, name: string) => Uint8Array,
): { key?: Uint8Array | string; range?: EncodedBounds } {
  if (range !== undefined) checkKnownOptions(range, optionNames.bounds, 'the range of a watch')
  const bounds = encodedBounds(codec, { ...range, ...(prefix !== undefined && { prefix }) }, toBytes)
  return {
    ...((prefix ?? range) !== undefined && { range: bounds }),
    ...(key !== undefined && { key: codec.encode(key) }),
  }
}

export function checkLimit(limit: number | undefined): void {
  if (limit === undefined || (Number.isInteger(limit) && limit >= 0)) return
  throw argumentErrors.bad_range({ problem: `limit is ${limit}: it must be a non-negative integer` })
}

export function checkBounds({ gt, gte, lt, lte }: { readonly [Name in keyof EncodedBounds]?: unknown }): void {
  if (gt !== undefined && gte !== undefined)
    throw argumentErrors.bad_range({ problem: 'gt and gte cannot both be given' })
  if (lt !== undefined && lte !== undefined)
    throw argumentErrors.bad_range({ problem: 'lt and lte cannot both be given' })
}

/**
 * A `merge` function returns this to delete its record. Its type is `undefined`, which is what a merge then resolves to, so
 * that it fits every function type that programs have declared for a merge.
 *
 * @example
 * import { deleteRecord } from 'orbitkv'
 *
 * await users.merge('ann', (user) => (user?.credit === 0 ? deleteRecord : user))
 */
export const deleteRecord = Symbol.for('orbitkv.deleteRecord') as unknown as undefined

/** Gives an implementation of a database's interface the mark that exists only in the types. */
export function sealed<Value, Name extends string>(value: Value): Value & Sealed<Name> {
  return value as Value & Sealed<Name>
}

/** Returns its argument. Every keyspace has `getEntry`. */
export function withEntries<Keyspace>(keyspace: Keyspace): Keyspace {
  return keyspace
}
