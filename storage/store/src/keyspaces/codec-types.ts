/** The types of typed keyspaces that the client shares. They must compile in a browser project, so they name no store. */

import type { Codec, TupleElement } from '@orbitkv/codecs'

/** A schema that implements Standard Schema 1 (https://standardschema.dev), as zod, valibot and arktype do. */
export interface StandardSchema<Value> {
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    readonly validate: (value: unknown) => SchemaResult<Value> | Promise<SchemaResult<Value>>
  }
}

export type SchemaResult<Value> =
  | { readonly value: Value; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] }

export interface SchemaIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

export interface KeyspaceOptions<Key, Value, IndexName extends string = never> {
  /** Keys sort by their encoded bytes. The codec is fixed by the keyspace's first write. */
  readonly key: Codec<Key>
  readonly value: Codec<Value>
  /** Keeps the records whose tuple keys have the same first element on one shard. The first write fixes it. Default: false. */
  readonly partitioned?: boolean
  /** Validates each value on write; its output is what is stored. A read only adds its defaults. It must be synchronous. */
  readonly schema?: StandardSchema<Value>
  readonly indexes?: Readonly<Record<IndexName, IndexOptions<Key, Value>>>
}

export interface IndexOptions<Key, Value> {
  /**
   * Computes the index key: one element, or a tuple, which can also be searched by prefix. Undefined leaves the value out of
   * the index. It must be a pure function.
   */
  readonly by: (value: Value, key: Key) => TupleElement | undefined
  /** Rejects a second entry with the same index key. Default: false. */
  readonly unique?: boolean
  /** Leaves out an index key that has `null` as an element. Default: false. */
  readonly skipNull?: boolean
  /** Increase it when `by` changes, to rebuild the index. Default: 1. */
  readonly version?: number
  /** In a partitioned keyspace, spans all partitions. Otherwise the partition leads each index key. Default: false. */
  readonly global?: boolean
}

export interface TypedEntry<Key, Value> {
  readonly key: Key
  readonly value: Value
  /** The revision that last wrote this key. */
  readonly revision: number
}

/** What `getEntry` returns. */
export interface KeyspaceEntry<Key, Value> extends TypedEntry<Key, Value> {
  /** When the key expires, as Unix time in milliseconds. It is absent if the key has no time to live. */
  readonly expiresAt?: number
}

export interface KeepExpiryOption {
  /** Keeps the key's expiry and lease, unless `ttl` or `lease` names a new one. By default, a put removes both. */
  readonly keepExpiry?: boolean
}

/** The type of a range prefix: a whole key or, for tuple keys, the first elements of one. */
export type LeadingPart<Key> = Key extends readonly [...infer Rest, unknown] ? Key | LeadingPart<Rest> : Key

export interface Bounds<Bound, Part> {
  readonly gt?: Bound | undefined
  readonly gte?: Bound | undefined
  readonly lt?: Bound | undefined
  readonly lte?: Bound | undefined
  /** Selects the keys with this prefix, for utf8, byte and tuple keys. Beside a tuple's prefix, bounds apply to the next elements. */
  readonly prefix?: Part
  readonly reverse?: boolean
  /** Maximum number of entries. */
  readonly limit?: number
}

/** The elements of a tuple key that can follow a prefix. */
export type NextPart<Key> = Key extends readonly [unknown, ...infer Rest]
  ? Rest extends readonly []
    ? never
    : Exclude<LeadingPart<Readonly<Rest>>, readonly []> | NextPart<Rest>
  : never

export interface TypedRange<Key> extends Bounds<Key | NextPart<Key>, LeadingPart<Key>> {}

/** Bounds on index keys. A bound may be a tuple's prefix: `lte: ['de']` includes every tuple that starts with 'de'. */
export interface IndexRange extends Bounds<TupleElement, TupleElement> {
  /** Selects the index keys that equal it, or the tuples that start with its elements. It does not match part of a text. */
  readonly prefix?: TupleElement
}
