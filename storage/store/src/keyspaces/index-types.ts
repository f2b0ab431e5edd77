/** The types of an index's fields and keys. They must compile in a browser project, so they name no store. */

import type { Bounds } from './codec-types.ts'
import type { IndexKey, IndexKeyRange } from './database-types.ts'

type Many<Item> = readonly Item[] | ReadonlySet<Item>
type Holder<Value> = Value extends Many<infer Item> ? Item : Value
type Leaf = string | number | bigint | boolean | null | undefined | Date | Uint8Array | Many<unknown>

/** The name of a field, or a path such as `reporter.email`. Paths are checked to a depth of four. */
export type FieldPath<Value, Above extends readonly unknown[] = []> = unknown extends Value
  ? string
  : Value extends Leaf | ReadonlyMap<unknown, unknown>
    ? never
    : Above['length'] extends 4
      ? string
      : {
          [Name in keyof Value & string]: Name | `${Name}.${FieldPath<Holder<Value[Name]>, [...Above, Name]>}`
        }[keyof Value & string]

/** An index that the store records and maintains for every writer. The values must be `structured` or `json`. */
export interface FieldsIndex<Value> {
  /** The fields whose values form the index key. A record that lacks one of them is left out. */
  readonly fields: readonly FieldPath<Value>[]
  /** Rejects a second record with the same index key. Default: false. */
  readonly unique?: boolean
  /** Lists a record under each item of a field that is an array or a Set, up to 1,000 index keys in all. */
  readonly multiEntry?: boolean
  /** Leaves out a record in which one of the fields is `null`, so that an optional field can be unique. */
  readonly skipNull?: boolean
  /** Compares texts in lower case, in records and in look-ups. */
  readonly ignoreCase?: boolean
  /** In a partitioned keyspace, spans all partitions. Otherwise the partition leads each index key. Default: false. */
  readonly global?: boolean
  readonly by?: never
  readonly version?: never
}

type FieldAt<Value, Path> = unknown extends Value
  ? unknown
  : Value extends object
    ? Path extends keyof Value
      ? Value[Path]
      : Path extends `${infer Name extends keyof Value & string}.${infer Rest}`
        ? FieldAt<Holder<Value[Name]>, Rest>
        : never
    : never

/** What a look-up may pass for a value. `Text` is added for texts, which then need not be those of an enumeration. */
type Element<Found, Text> = unknown extends Found
  ? IndexKey
  : Found extends undefined
    ? never
    : Found extends Date | number
      ? Date | number
      : Found extends string
        ? Found | Text
        : Found extends boolean
          ? boolean
          : Found extends bigint
            ? bigint
            : Found extends readonly unknown[]
              ? readonly IndexKey[]
              : Found

type ItemOf<Found, Definition> = Definition extends { readonly multiEntry: true }
  ? Found extends Many<infer Item>
    ? Item
    : Found
  : Found

type OfFields<Value, Paths, Definition> = {
  readonly [At in keyof Paths]: Element<
    ItemOf<FieldAt<Value, Paths[At]>, Definition>,
    Definition extends { readonly ignoreCase: true } ? string : never
  >
}

type OfFunction<Result> = unknown extends Result
  ? unknown
  : [Result] extends [readonly unknown[]]
    ? { readonly [At in keyof Result]: Element<Result[At], string> }
    : [Extract<Result, readonly unknown[]>] extends [never]
      ? readonly [Element<Result, string>]
      : unknown

/** The elements of an index's keys, as a tuple. It is `unknown` if the definition does not tell them. */
export type ElementsOf<Value, Definition> = Definition extends { readonly fields: infer Paths }
  ? OfFields<Value, Paths, Definition>
  : Definition extends { readonly by: (...given: never[]) => infer Result }
    ? OfFunction<ItemOf<Exclude<Result, undefined>, Definition>>
    : unknown

/** The elements of an index's keys in a partitioned keyspace. */
export type InPartition<Key, Definition, Elements> = Definition extends { readonly global: true }
  ? Elements
  : [Key, Elements] extends [readonly [infer Partition, ...unknown[]], infer Known extends readonly unknown[]]
    ? readonly [Partition, ...Known]
    : unknown

/** A tuple of one element may be written as that element. */
type OrAlone<Elements> = Elements | (Elements extends readonly [infer Only] ? Exclude<Only, readonly unknown[]> : never)

type Leading<Elements> = Elements extends readonly [infer First, ...infer Rest]
  ? readonly [First] | readonly [First, ...Leading<Rest>]
  : never

type RangeAfter<Prefix extends readonly unknown[], Rest> =
  | (Bounds<OrAlone<Leading<Rest>>, OrAlone<Prefix>> &
      (Prefix extends readonly [] ? unknown : { readonly prefix: unknown }))
  | (Rest extends readonly [infer Next, ...infer Others] ? RangeAfter<readonly [...Prefix, Next], Others> : never)

/** A whole index key with these elements. */
export type IndexKeyOf<Elements> = Elements extends readonly [unknown, ...unknown[]] ? OrAlone<Elements> : IndexKey

/** A range of index keys with these elements. Its bounds apply to the elements after its prefix. */
export type IndexRangeOf<Elements> = Elements extends readonly [unknown, ...unknown[]]
  ? RangeAfter<readonly [], Elements>
  : IndexKeyRange
