/**
 * The client's typed keyspaces. They mirror the embedded store's, but reads are asynchronous.
 */

import type { ElementsIn, IndexKeyOf, IndexRangeOf } from '@orbitkv/store/database'
import type {
  DatabaseIndex,
  DatabaseKeyspace,
  KeyspaceOptions as EmbeddedOptions,
  KeepExpiryOption,
  KeyspaceEntry,
  Listing,
  MergeCondition,
  MergeLifetime,
  Migrating,
  TypedEntry,
  TypedRange,
} from '@orbitkv/store/typed-rules'
import type {
  BatchBuilder,
  CallOptions,
  DeleteOptions,
  ExpiryOptions,
  PutOptions,
  ReadOptions,
  Snapshot,
  Transaction,
  Watch,
  WatchChange,
  WatchOptions,
  WriteOptions,
} from './types.ts'

export type { KeyspaceEntry, TypedEntry, TypedRange }

export type KeyspaceOptions<Key, Value> = Omit<EmbeddedOptions<Key, Value>, 'indexes'>

export interface KeyspaceReader<Key, Value, IndexName extends string = never, IndexKeys = unknown>
  extends Listing<Key, Value, TypedRange<Key> & ReadOptions> {
  /** Resolves to the value, or to undefined if the key does not exist. */
  get(key: Key, options?: ReadOptions): Promise<Value | undefined>
  /** Like `get`, but resolves to the value with its revision and expiry. */
  getEntry(key: Key, options?: ReadOptions): Promise<KeyspaceEntry<Key, Value> | undefined>
  /** Resolves to the values in the order of `keys`, with undefined for each missing key. */
  getMany(keys: readonly Key[], options?: ReadOptions): Promise<(Value | undefined)[]>
  /** Resolves to whether the key exists. */
  has(key: Key, options?: ReadOptions): Promise<boolean>
  /** Iterates over the entries in the order of their keys, and fetches them page by page. */
  range(options?: TypedRange<Key> & ReadOptions): AsyncIterable<TypedEntry<Key, Value>>
  /** Returns a reader of a declared index. */
  index<Name extends IndexName>(name: Name): Index<Key, Value, ElementsIn<IndexKeys, Name>>
  /** The `*Async` methods are aliases of those above, so that code written for the embedded store also runs here. */
  getAsync: KeyspaceReader<Key, Value>['get']
  getManyAsync: KeyspaceReader<Key, Value>['getMany']
  hasAsync: KeyspaceReader<Key, Value>['has']
  rangeAsync: KeyspaceReader<Key, Value>['range']
}

export interface KeyspaceBatch<Key, Value> {
  /** Adds a put to the batch. */
  put(key: Key, value: Value, options?: ExpiryOptions & KeepExpiryOption): this
  /** Adds a delete to the batch. A missing key is not an error. */
  delete(key: Key): this
  /** The number of changes in the underlying batch, including those to other keyspaces. */
  readonly size: number
  /** Applies the whole batch atomically, and resolves to the revision on the shard of the first key. */
  commit(options?: WriteOptions): Promise<number>
}

export interface KeyspaceTransaction<Key, Value, IndexName extends string = never, IndexKeys = unknown>
  extends KeyspaceReader<Key, Value, IndexName, IndexKeys> {
  /** Buffers a put until the transaction commits. With `ifAbsent`, the transaction fails with `store.conflict` if the key exists. */
  put(key: Key, value: Value, options?: ExpiryOptions & KeepExpiryOption & { readonly ifAbsent?: boolean }): void
  /** Reads the key, buffers the result of `change` as the keyspace's `merge` would store it, and resolves to that. */
  merge(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    options?: MergeLifetime,
  ): Promise<Value | undefined>
  /** Adds `by` (default 1) and resolves to the sum. A missing key counts as 0. */
  increment(key: Key, by?: Value & (number | bigint), options?: ExpiryOptions): Promise<Value>
  /** Buffers a delete until the transaction commits. */
  delete(key: Key): void
}

export interface MergeOptions extends CallOptions, Pick<WriteOptions, 'ack'>, MergeLifetime, MergeCondition {
  /** The lease to attach, or 0 for none. By default the key keeps its lease. */
  readonly lease?: number
}

export interface TypedWatchOptions<Key> extends Omit<WatchOptions, 'key' | 'prefix' | 'range'> {
  readonly key?: Key
  readonly prefix?: TypedRange<Key>['prefix']
  readonly range?: Pick<TypedRange<Key>, 'gt' | 'gte' | 'lt' | 'lte'>
}

export type TypedChange<Key, Value> = Pick<WatchChange, 'revision' | 'time' | 'last'> & { readonly key: Key } & (
    | { readonly kind: 'put'; readonly value: Value }
    | { readonly kind: 'delete' | 'expire' | 'evict'; readonly value: undefined }
  )

export interface TypedKeyspace<Key, Value, IndexName extends string = never, IndexKeys = unknown>
  extends KeyspaceReader<Key, Value, IndexName, IndexKeys>,
    Pick<DatabaseKeyspace<Key, Value>, 'clear' | 'dropIndex'>,
    Migrating<Key, Value> {
  readonly name: string
  /** Writes a key and resolves to its new revision. */
  put(key: Key, value: Value, options?: PutOptions & KeepExpiryOption): Promise<number>
  /** Deletes a key and resolves to whether it existed. */
  delete(key: Key, options?: DeleteOptions): Promise<boolean>
  /**
   * Starts a new batch. Given a batch from `client.batch()`, it returns a typed view that adds to that batch instead.
   */
  batch(shared?: BatchBuilder): KeyspaceBatch<Key, Value>
  /**
   * Atomically replaces the value with the result of `change`, or deletes the key if the result is `deleteRecord`. `change`
   * must be synchronous, and runs again after a conflict with another client.
   */
  merge(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    options?: MergeOptions,
  ): Promise<Value | undefined>
  /** Atomically adds `by` (default 1) and resolves to the sum. A missing key counts as 0. */
  increment(key: Key, by?: Value & (number | bigint), options?: MergeOptions): Promise<Value>
  /** Streams the changes of a key, a prefix, a range or the whole keyspace. */
  watch(options?: TypedWatchOptions<Key>): Watch<TypedChange<Key, Value>>
  /** Returns a reader of this keyspace as of a snapshot. */
  at(snapshot: Snapshot): KeyspaceReader<Key, Value, IndexName, IndexKeys>
  /** Returns a view that reads and writes this keyspace inside a transaction. */
  in(tx: Transaction): KeyspaceTransaction<Key, Value, IndexName, IndexKeys>
}

export interface Index<Key, Value, Elements = unknown>
  extends Listing<Key, Value, IndexRangeOf<Elements> & ReadOptions>,
    Pick<DatabaseIndex<Key, Value>, 'ready'> {
  /** Resolves to the first entry with exactly this index key. */
  get(by: IndexKeyOf<Elements>, options?: ReadOptions): Promise<TypedEntry<Key, Value> | undefined>
  /** Iterates in order of index key, then of primary key, across all shards. */
  range(options?: IndexRangeOf<Elements> & ReadOptions): AsyncIterable<TypedEntry<Key, Value>>
  getAsync: Index<Key, Value, Elements>['get']
  rangeAsync: Index<Key, Value, Elements>['range']
}
