/**
 * The interface that the embedded store and the client both satisfy. These types must compile in a browser project, so
 * they name no store.
 */

import type { TupleElement } from '@orbitkv/codecs'
import type {
  Bounds,
  IndexOptions,
  KeepExpiryOption,
  KeyspaceEntry,
  KeyspaceOptions,
  TypedEntry,
  TypedRange,
} from './codec-types.ts'
import type { FieldsIndex } from './index-types.ts'

/** The result of a read, which only the embedded store has at once. Always await it: a promise counts as true. */
export type Awaitable<Value> = Value | Promise<Value>

/** The result of a range. Iterate over it with `for await`, or collect it with `Array.fromAsync`. */
export type AwaitIterable<Item> = Iterable<Item> | AsyncIterable<Item>

/** What an index sorts by. A Date counts as its number of milliseconds. */
export type IndexKey = TupleElement | Date | readonly IndexKey[]

/** Bounds on index keys. A bound may be the first elements of a tuple. */
export interface IndexKeyRange extends Bounds<IndexKey, IndexKey> {
  /** Selects the index keys that equal it, or the tuples that start with its elements. It does not match part of a text. */
  readonly prefix?: IndexKey
}

export interface KeyspaceIndex<Key, Value> extends Omit<IndexOptions<Key, Value>, 'by'> {
  /** Computes the index key. Undefined leaves the value out of the index, whereas null is a key. It must be a pure function. */
  readonly by: (
    value: Value,
    key: Key,
  ) => IndexKey | readonly [IndexKey, ...IndexKey[]] | ReadonlySet<IndexKey> | undefined
  /** If true, `by` returns an array or a Set of up to 1,000 index keys, and the record is listed under each. */
  readonly multiEntry?: boolean
}

/** An index of fields, which the store maintains, or one of a function, which every writer must declare. */
export type IndexDefinition<Key, Value> = FieldsIndex<Value> | KeyspaceIndex<Key, Value>

export interface KeyspaceDefinition<
  Key,
  Value,
  IndexName extends string = never,
  Indexes = unknown,
  Partitioned extends boolean = false,
> extends Omit<KeyspaceOptions<Key, Value>, 'indexes' | 'partitioned'> {
  /** Keeps the records whose tuple keys have the same first element on one shard. The first write fixes it. Default: false. */
  readonly partitioned?: unknown extends Indexes ? boolean : Partitioned
  readonly indexes?: Indexes & Readonly<Record<IndexName, FieldsIndex<NoInfer<Value>> | KeyspaceIndex<Key, Value>>>
}

/** A definition that may leave out the codecs. */
export interface PartialDefinition<
  Value,
  Key = string,
  IndexName extends string = string,
  Indexes = unknown,
  Partitioned extends boolean = false,
> extends Partial<Omit<KeyspaceDefinition<Key, Value, never, Indexes, Partitioned>, 'indexes'>> {
  readonly indexes?: Indexes & Readonly<Record<IndexName, IndexDefinition<NoInfer<Key>, NoInfer<Value>>>>
}

export interface TypedPage<Key, Value> {
  readonly entries: TypedEntry<Key, Value>[]
  /** Pass it as `cursor`, with the same prefix and direction, to fetch the next page. It is undefined on the last page. */
  readonly cursor: string | undefined
  /** Pass it as `cursor` to fetch the page before this one. It is undefined on the first page. */
  readonly previous: string | undefined
}

export interface PageCursor {
  /** The `cursor` or `previous` of another page of this list. `null` and `''` mean the first page. */
  readonly cursor?: string | null | undefined
}

export interface PageOptions<Key, Value> extends PageCursor {
  /** Keeps the records for which it returns true. A page reads up to 10,000 records to fill itself, and is short after that. */
  readonly filter?: (value: Value, key: Key) => unknown
}

export interface ReadyOptions {
  /** Is called from time to time while an index of fields is built, with the number of records that the build has read. */
  readonly onProgress?: ((progress: { readonly records: number }) => void) | undefined
}

/** Counting and paging, over a keyspace or an index. */
export interface Listing<Key, Value, Range> {
  /** Counts the entries of a range. */
  count(range?: Range): Promise<number>
  /** Fetches the next `limit` entries of a range (default: 100). */
  page(options?: Range & PageOptions<Key, Value>): Promise<TypedPage<Key, Value>>
}

export interface DatabaseIndexReads<Key, Value> {
  /** The first entry with exactly this index key. */
  get(by: IndexKey): Awaitable<TypedEntry<Key, Value> | undefined>
  /** Iterates in order of index key, then of primary key. */
  range(options?: IndexKeyRange): AwaitIterable<TypedEntry<Key, Value>>
  /** Like `get`, but it never blocks the event loop. */
  getAsync(by: IndexKey): Promise<TypedEntry<Key, Value> | undefined>
  /** Like `range`, but it never blocks the event loop. */
  rangeAsync(options?: IndexKeyRange): AsyncIterable<TypedEntry<Key, Value>>
}

export interface DatabaseIndex<Key, Value> extends DatabaseIndexReads<Key, Value>, Listing<Key, Value, IndexKeyRange> {
  /** Resolves once the index is built. Fails with `store.not_unique` or `store.index_failed`, and can then be repeated. */
  ready(options?: ReadyOptions): Promise<void>
}

export interface DatabaseReads<Key, Value, StoredKey = Key> {
  /** The value, or undefined if the key does not exist. */
  get(key: Key): Awaitable<Value | undefined>
  /** The values in the order of `keys`, with undefined for each missing key. */
  getMany(keys: readonly Key[]): Awaitable<(Value | undefined)[]>
  /** Whether the key exists. Without `await`, the client's result is always true. */
  has(key: Key): Awaitable<boolean>
  /** Entries in the order of their keys. */
  range(options?: TypedRange<Key>): AwaitIterable<TypedEntry<StoredKey, Value>>
  /** Like `get`, but it never blocks the event loop. */
  getAsync(key: Key): Promise<Value | undefined>
  /** Like `range`, but it never blocks the event loop. */
  rangeAsync(options?: TypedRange<Key>): AsyncIterable<TypedEntry<StoredKey, Value>>
}

export interface DatabaseKeyspaceReads<Key, Value, IndexName>
  extends DatabaseReads<Key, Value>,
    Listing<Key, Value, TypedRange<Key>> {
  /** The value with its revision and expiry, or undefined if the key does not exist. */
  getEntry(key: Key): Awaitable<KeyspaceEntry<Key, Value> | undefined>
  /** Returns a reader of a declared index. */
  index(name: IndexName): DatabaseIndexReads<Key, Value>
}

export interface MigrateOptions {
  /** Once the signal is aborted, no further batch begins, and the call fails with the signal's reason. */
  readonly signal?: AbortSignal | undefined
}

export interface Migrating<Key, Value> {
  /**
   * Merges every record with `change`, in batches beside other writers, and resolves to the number of records that it met. If it
   * stops, call it again: `change` must also accept a record that has the new form already.
   */
  migrate<Old = Value>(change: (value: Old, key: Key) => Value | undefined, options?: MigrateOptions): Promise<number>
}

export interface KeyLifetime {
  /** Milliseconds until the key expires. */
  readonly ttl?: number
  readonly lease?: number
}

export interface MergeLifetime {
  /** Milliseconds until the key expires. With `null`, it loses its expiry and its lease. By default it keeps both. */
  readonly ttl?: number | null
  readonly lease?: number
}

export interface MergeCondition {
  /** Fails with `store.conflict` unless the key is at this revision. 0 means that it does not exist. */
  readonly ifRevision?: number
}

interface DatabaseWrites<Key, Value, Lifetime = KeyLifetime> {
  /** Writes a key and resolves to its new revision. */
  put(
    key: Key,
    value: Value,
    options?: Lifetime & { readonly ifRevision?: number; readonly ifAbsent?: boolean },
  ): Promise<number>
  /** Deletes a key and resolves to whether it existed. */
  delete(key: Key, options?: { readonly ifRevision?: number }): Promise<boolean>
}

export interface BufferedWrites<Key, Value, Result = void> {
  /** Buffers a put until the commit. Only the put of a keyspace takes `keepExpiry`. */
  put(key: Key, value: Value, options?: KeyLifetime & KeepExpiryOption): Result
  /** Buffers a delete until the commit. */
  delete(key: Key): Result
}

type RawData = string | Uint8Array

export interface DatabaseBatch<Key = RawData, Value = RawData>
  extends BufferedWrites<Key, Value, DatabaseBatch<Key, Value>> {
  readonly size: number
  /** Applies the whole batch atomically. */
  commit(): Promise<number>
}

export interface DatabaseTransaction
  extends DatabaseReads<RawData, Uint8Array, Uint8Array>,
    BufferedWrites<RawData, RawData> {}

export interface DatabaseSnapshot extends DatabaseReads<RawData, Uint8Array, Uint8Array> {
  /** Releases the snapshot. */
  close(): void
}

export interface KeyspaceWatchOptions<Key> {
  /** What to watch: one key, a prefix or a range. Without any of them, the whole keyspace. */
  readonly key?: Key
  readonly prefix?: TypedRange<Key>['prefix']
  readonly range?: Pick<TypedRange<Key>, 'gt' | 'gte' | 'lt' | 'lte'>
  /** The `resumeFrom` of an earlier watch of the same store or server. Default: now. */
  readonly from?: string | undefined
  readonly signal?: AbortSignal
}

export type KeyspaceChange<Key, Value> = {
  readonly key: Key
  readonly revision: number
  readonly time: number
  /** Whether this is the last change that the watch delivers for this revision. */
  readonly last: boolean
} & (
  | { readonly kind: 'put'; readonly value: Value }
  | { readonly kind: 'delete' | 'expire' | 'evict'; readonly value: undefined }
)

export interface KeyspaceWatch<Key, Value> extends AsyncIterableIterator<KeyspaceChange<Key, Value>> {
  /** Resolves once the watch sees the writes of other processes. */
  readonly ready: Promise<void>
  /** Pass it as `from` to continue after the changes consumed so far. */
  readonly resumeFrom: string | undefined
  /** Ends the stream, and with it any `for await` loop over it. */
  close(): void
}

export interface DatabaseKeyspace<Key, Value, IndexName extends string = never>
  extends DatabaseKeyspaceReads<Key, Value, IndexName>,
    DatabaseWrites<Key, Value, KeyLifetime & KeepExpiryOption> {
  readonly name: string
  /** Returns a reader of a declared index. */
  index(name: IndexName): DatabaseIndex<Key, Value>
  /** Starts a batch, or adds to one from `Database.batch`. */
  batch(shared?: DatabaseBatch): DatabaseBatch<Key, Value>
  /** Atomically replaces the value with the result of `change`, which may run again. `deleteRecord` deletes the key. */
  merge(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    options?: MergeLifetime & MergeCondition,
  ): Promise<Value | undefined>
  /** Atomically adds `by` (default 1) and resolves to the sum. A missing key counts as 0. */
  increment(key: Key, by?: Value & (number | bigint), options?: KeyLifetime): Promise<Value>
  /** Deletes a range, or every key, and resolves to the number of keys. It writes several batches, so it is not atomic. */
  clear(range?: TypedRange<Key>): Promise<number>
  /** Streams the changes of a key, a prefix, a range or the whole keyspace. */
  watch(options?: KeyspaceWatchOptions<Key>): KeyspaceWatch<Key, Value>
  /** Returns a reader of this keyspace as of a snapshot. */
  at(snapshot: DatabaseSnapshot): DatabaseKeyspaceReads<Key, Value, IndexName>
  /** Returns a view that reads and writes this keyspace inside a transaction. */
  in(tx: DatabaseTransaction): DatabaseKeyspaceReads<Key, Value, IndexName> & BufferedWrites<Key, Value>
  /** Deletes every index of this name, except one of fields that this keyspace declares. A program that declares it can build it again. */
  dropIndex(name: string): Promise<void>
}

/** A program that is written for this interface runs embedded, beside a store's owner, on a server and on a cluster. */
export interface Database extends DatabaseReads<RawData, Uint8Array, Uint8Array>, DatabaseWrites<RawData, RawData> {
  /** Opens a typed keyspace, and declares its indexes. */
  keyspace<Key, Value, IndexName extends string = never>(
    name: string,
    options: KeyspaceDefinition<Key, Value, IndexName>,
  ): DatabaseKeyspace<Key, Value, IndexName>
  /** Opens a keyspace whose codecs default to `utf8` and `structured()`. The first type argument is that of the values. */
  keyspace<Value = unknown, Key = string, IndexName extends string = string>(
    name: string,
    options?: PartialDefinition<Value, Key, IndexName>,
  ): DatabaseKeyspace<Key, Value, IndexName>
  /** Starts a batch of writes. */
  batch(): DatabaseBatch
  /** Runs a serializable transaction. The function runs again after a conflict, so it must have no side effects. */
  transact<Result>(
    run: (tx: DatabaseTransaction) => Result | PromiseLike<Result>,
    options?: { readonly attempts?: number; readonly signal?: AbortSignal },
  ): Promise<Result>
  /** Opens a view of the present state. */
  snapshot(): Awaitable<DatabaseSnapshot>
  /** Closes the store or the client. */
  close(): Promise<void>
}
