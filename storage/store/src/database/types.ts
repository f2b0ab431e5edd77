/**
 * The types of `openDatabase`. They must compile in a browser project, so they name no store. Each is sealed: a program
 * cannot implement it, so a later release can add members.
 */

/// <reference lib="esnext.disposable" preserve="true" />

import type { Codec } from '@orbitkv/codecs'
import type {
  KeepExpiryOption,
  KeyspaceEntry,
  StandardSchema,
  TypedEntry,
  TypedRange,
} from '../keyspaces/codec-types.ts'
import type {
  IndexDefinition,
  KeyLifetime,
  KeyspaceWatch,
  KeyspaceWatchOptions,
  Listing,
  MergeCondition,
  MergeLifetime,
  MigrateOptions,
  ReadyOptions,
} from '../keyspaces/database-types.ts'
import type { ElementsOf, IndexKeyOf, IndexRangeOf, InPartition } from '../keyspaces/index-types.ts'

export type { IndexKeyOf, IndexRangeOf }

/** Marks a type that only OrbitKV implements, so that later releases can add members to it. */
export interface Sealed<Name extends string> {
  /** This member exists only in the types. */
  readonly '~sealed': Name
}

/** A schema whose input may differ from its output, for example because it fills in defaults. */
export type SchemaOf<Input, Value> = StandardSchema<Value> & {
  readonly '~standard': { readonly types?: { readonly input: Input } | undefined }
}

export interface OrbitKeyspaceOptions<
  Value,
  Key = string,
  IndexName extends string = string,
  Input = Value,
  Indexes = unknown,
  Partitioned extends boolean = false,
> {
  /** Keys sort by their encoded bytes. The keyspace's first write fixes this codec. Default: `utf8`. */
  readonly key?: Codec<Key>
  /** Keeps the records whose tuple keys have the same first element on one shard. The first write fixes it. Default: false. */
  readonly partitioned?: unknown extends Indexes ? boolean : Partitioned
  /** Converts the values to bytes. Default: `structured()`. */
  readonly value?: Codec<Value>
  /** A synchronous Standard Schema, such as one of Zod, Valibot or ArkType. It checks each write, and its output is stored. Reads add its defaults. */
  readonly schema?: SchemaOf<Input, Value>
  /** The store maintains an index of `fields` for every writer. One with `by` must be declared by each of them. */
  readonly indexes?: Indexes & Readonly<Record<IndexName, IndexDefinition<NoInfer<Key>, NoInfer<Value>>>>
}

/** For each index of a definition, the elements of its keys. */
export type IndexKeysOf<Value, Indexes, Key = unknown, Partitioned = false> = Indexes extends object
  ? {
      readonly [Name in keyof Indexes]: true extends Partitioned
        ? InPartition<false extends Partitioned ? unknown : Key, Indexes[Name], ElementsOf<Value, Indexes[Name]>>
        : ElementsOf<Value, Indexes[Name]>
    }
  : unknown

/** The elements of the keys of the index `Name`. */
export type ElementsIn<IndexKeys, Name extends string> = IndexKeys extends object
  ? IndexKeys extends Record<Name, infer Elements>
    ? Elements
    : unknown
  : unknown

export interface OrbitIndexReads<Value, Key = string, Elements = unknown>
  extends Listing<Key, Value, IndexRangeOf<Elements>>,
    Sealed<'index'> {
  /** Resolves to the first entry with exactly this index key. */
  get(by: IndexKeyOf<Elements>): Promise<TypedEntry<Key, Value> | undefined>
  /** Iterates in order of index key, then of primary key. */
  range(options?: IndexRangeOf<Elements>): AsyncIterable<TypedEntry<Key, Value>>
}

export interface OrbitIndex<Value, Key = string, Elements = unknown> extends OrbitIndexReads<Value, Key, Elements> {
  /** Resolves once the index is built. Fails with `store.not_unique` or `store.index_failed`, and can then be repeated. */
  ready(options?: ReadyOptions): Promise<void>
}

/** The reads of a keyspace, which are the same in the present, at a snapshot and in a transaction. */
export interface OrbitKeyspaceReads<Value, Key = string, IndexName extends string = string, IndexKeys = unknown>
  extends Listing<Key, Value, TypedRange<Key>>,
    Sealed<'keyspace'> {
  /** Resolves to the value, or to undefined if the key does not exist. */
  get(key: Key): Promise<Value | undefined>
  /** Like `get`, but resolves to the value with its revision and expiry. */
  getEntry(key: Key): Promise<KeyspaceEntry<Key, Value> | undefined>
  /** Resolves to the values in the order of `keys`, with undefined for each missing key. */
  getMany(keys: readonly Key[]): Promise<(Value | undefined)[]>
  /** Resolves to whether the key exists. */
  has(key: Key): Promise<boolean>
  /** Iterates over the entries in the order of their keys. */
  range(options?: TypedRange<Key>): AsyncIterable<TypedEntry<Key, Value>>
  /** Returns a reader of a declared index. */
  index<Name extends IndexName>(name: Name): OrbitIndexReads<Value, Key, ElementsIn<IndexKeys, Name>>
}

/** A keyspace inside a transaction. Its reads see the transaction's own writes. */
export interface OrbitKeyspaceTransaction<
  Value,
  Key = string,
  IndexName extends string = string,
  Input = Value,
  IndexKeys = unknown,
> extends OrbitKeyspaceReads<Value, Key, IndexName, IndexKeys> {
  /** Buffers a put until the transaction commits. With `ifAbsent`, the transaction fails with `store.conflict` if the key exists. */
  put(key: Key, value: Input, options?: KeyLifetime & KeepExpiryOption & { readonly ifAbsent?: boolean }): void
  /** Reads the key, buffers the result of `change` as the keyspace's `merge` would store it, and resolves to that. */
  merge(
    key: Key,
    change: (value: Value | undefined) => Input | undefined,
    options?: MergeLifetime,
  ): Promise<Value | undefined>
  /** Adds `by` (default 1) and resolves to the sum. A missing key counts as 0. */
  increment(key: Key, by?: Value & (number | bigint), options?: KeyLifetime): Promise<Value>
  /** Buffers a delete until the transaction commits. */
  delete(key: Key): void
}

/** Up to 10,000 writes that are applied atomically. Pass it to the `batch` of each keyspace that it writes. */
export interface OrbitBatch extends Sealed<'batch'> {
  /** The number of writes so far, in all keyspaces. */
  readonly size: number
  /** Applies all writes, and resolves to the revision of the first key. */
  commit(): Promise<number>
}

export interface OrbitKeyspaceBatch<Input, Key = string> extends Pick<OrbitBatch, 'size' | 'commit'>, Sealed<'writes'> {
  /** Adds a put to the batch. */
  put(key: Key, value: Input, options?: KeyLifetime & KeepExpiryOption): this
  /** Adds a delete to the batch. A missing key is not an error. */
  delete(key: Key): this
}

/** One attempt of a transaction. Pass it to the `in` of each keyspace that it uses. */
export interface OrbitTransaction extends Sealed<'transaction'> {}

/** One state of the whole database. Pass it to the `at` of each keyspace that you read. */
export interface OrbitSnapshot extends Disposable, Sealed<'snapshot'> {
  /** Releases the snapshot, after which its reads fail. */
  close(): void
}

export interface OrbitKeyspace<
  Value,
  Key = string,
  IndexName extends string = string,
  Input = Value,
  IndexKeys = unknown,
> extends OrbitKeyspaceReads<Value, Key, IndexName, IndexKeys> {
  readonly name: string
  /** Returns a reader of a declared index. */
  index<Name extends IndexName>(name: Name): OrbitIndex<Value, Key, ElementsIn<IndexKeys, Name>>
  /** Writes a key and resolves to its new revision. A condition that does not hold fails with `store.conflict`. */
  put(
    key: Key,
    value: Input,
    options?: KeyLifetime & KeepExpiryOption & { readonly ifRevision?: number; readonly ifAbsent?: boolean },
  ): Promise<number>
  /** Deletes a key and resolves to whether it existed. */
  delete(key: Key, options?: { readonly ifRevision?: number }): Promise<boolean>
  /** Atomically replaces the value with the result of `change`, which may run again. `deleteRecord` deletes the key. */
  merge(
    key: Key,
    change: (value: Value | undefined) => Input | undefined,
    options?: MergeLifetime & MergeCondition,
  ): Promise<Value | undefined>
  /** Atomically adds `by` (default 1) and resolves to the sum. A missing key counts as 0. */
  increment(key: Key, by?: Value & (number | bigint), options?: KeyLifetime): Promise<Value>
  /**
   * Merges every record with `change`, in batches beside other writers, and resolves to the number of records that it met. If it
   * stops, call it again: `change` must also accept a record that has the new form already.
   */
  migrate<Old = Value>(change: (value: Old, key: Key) => Input | undefined, options?: MigrateOptions): Promise<number>
  /** Deletes a range, or every key, and resolves to the number of keys. It writes several batches, so it is not atomic. */
  clear(range?: TypedRange<Key>): Promise<number>
  /** Streams the changes of a key, a prefix, a range or the whole keyspace. */
  watch(options?: KeyspaceWatchOptions<Key>): KeyspaceWatch<Key, Value>
  /** Starts a batch, or adds to one from `OrbitDatabase.batch`. */
  batch(shared?: OrbitBatch): OrbitKeyspaceBatch<Input, Key>
  /** Returns a reader of this keyspace as of a snapshot. */
  at(snapshot: OrbitSnapshot): OrbitKeyspaceReads<Value, Key, IndexName, IndexKeys>
  /** Returns a view that reads and writes this keyspace inside a transaction. */
  in(tx: OrbitTransaction): OrbitKeyspaceTransaction<Value, Key, IndexName, Input, IndexKeys>
  /** Deletes every index of this name, except one of fields that this keyspace declares. A program that still declares it can build it again. */
  dropIndex(name: string): Promise<void>
}

export interface OrbitTransactOptions {
  /** The maximum number of times to run the function. Default: 10 embedded, and 100 through a client. */
  readonly attempts?: number
  /** Forbids writes. The function then reads one snapshot, and has no limit on its reads. */
  readonly readOnly?: boolean
  /** Once the signal is aborted, no further attempt begins. */
  readonly signal?: AbortSignal
}

export interface OrbitLeases extends Sealed<'leases'> {
  /** Creates a lease and resolves to its id. The lease expires after `ttl` milliseconds unless it is kept alive. */
  grant(ttl: number): Promise<number>
  /** Renews the lease, and resolves to its full time to live in milliseconds. */
  keepAlive(id: number): Promise<number>
  /** Ends the lease and deletes its keys. A lease that has ended is not an error. */
  revoke(id: number): Promise<void>
  /** Resolves to the milliseconds until the lease expires, or to undefined if it has ended. */
  timeLeft(id: number): Promise<number | undefined>
}

/** A database with the same calls in a directory, on a server and on a cluster. */
export interface OrbitDatabase extends AsyncDisposable, Sealed<'database'> {
  /**
   * Opens a keyspace, and declares its indexes. The type of its values comes from `schema`, from `value`, or from the
   * first type argument. With a type argument, TypeScript does not check the names and keys of indexes.
   */
  keyspace<
    Value = unknown,
    Key = string,
    IndexName extends string = string,
    Input = Value,
    const Indexes = unknown,
    Partitioned extends boolean = false,
  >(
    name: string,
    options?: OrbitKeyspaceOptions<Value, Key, IndexName, Input, Indexes, Partitioned>,
  ): OrbitKeyspace<Value, Key, IndexName, Input, IndexKeysOf<Value, Indexes, Key, Partitioned>>
  /** Starts a batch for several keyspaces. */
  batch(): OrbitBatch
  /**
   * Runs a serializable transaction of up to 10,000 reads and 10,000 writes. The function runs again after a conflict, so
   * it must have no side effects.
   */
  transact<Result>(
    run: (tx: OrbitTransaction) => Result | PromiseLike<Result>,
    options?: OrbitTransactOptions,
  ): Promise<Result>
  /** Opens a view of the present state, or of the state at a past time. */
  snapshot(options?: { readonly at?: Date }): Promise<OrbitSnapshot>
  /** A lease deletes the records that were written with its id when it ends. */
  readonly leases: OrbitLeases
  /** Closes the store or the client, unless the program has opened that itself. */
  close(): Promise<void>
}
