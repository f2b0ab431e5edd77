/**
 * The client's typed keyspaces. They mirror the embedded store's, but reads are asynchronous and there are no indexes.
 */

import type { KeyspaceOptions as EmbeddedOptions, TypedEntry, TypedRange } from '@orbitkv/store/typed-codec'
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

export type { TypedEntry, TypedRange }

export type KeyspaceOptions<Key, Value> = Omit<EmbeddedOptions<Key, Value>, 'indexes'>

export interface KeyspaceReader<Key, Value> {
  get(key: Key, options?: ReadOptions): Promise<Value | undefined>
  getMany(keys: readonly Key[], options?: ReadOptions): Promise<(Value | undefined)[]>
  has(key: Key, options?: ReadOptions): Promise<boolean>
  range(options?: TypedRange<Key> & ReadOptions): AsyncIterable<TypedEntry<Key, Value>>
  /** The `*Async` methods are aliases of those above, so that code written for the embedded store also runs here. */
  getAsync: KeyspaceReader<Key, Value>['get']
  getManyAsync: KeyspaceReader<Key, Value>['getMany']
  hasAsync: KeyspaceReader<Key, Value>['has']
  rangeAsync: KeyspaceReader<Key, Value>['range']
}

export interface KeyspaceBatch<Key, Value> {
  put(key: Key, value: Value, options?: ExpiryOptions): this
  delete(key: Key): this
  /** The number of changes in the underlying batch, including those to other keyspaces. */
  readonly size: number
  commit(options?: WriteOptions): Promise<number>
}

export interface KeyspaceTransaction<Key, Value> extends KeyspaceReader<Key, Value> {
  put(key: Key, value: Value, options?: ExpiryOptions): void
  delete(key: Key): void
}

export interface MergeOptions extends CallOptions, Pick<WriteOptions, 'ack'> {
  /** Milliseconds until the key expires. By default it keeps its expiry. */
  readonly ttl?: number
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

export interface TypedKeyspace<Key, Value> extends KeyspaceReader<Key, Value> {
  readonly name: string
  put(key: Key, value: Value, options?: PutOptions): Promise<number>
  delete(key: Key, options?: DeleteOptions): Promise<boolean>
  /**
   * Starts a new batch. Given a batch from `client.batch()`, it returns a typed view that adds to that batch instead.
   */
  batch(shared?: BatchBuilder): KeyspaceBatch<Key, Value>
  /**
   * Atomically replaces the value with the result of `change`, or deletes the key if the result is undefined. `change`
   * must be synchronous, and runs again after a conflict with another client.
   */
  merge(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    options?: MergeOptions,
  ): Promise<Value | undefined>
  increment(key: Key, by?: Value & (number | bigint), options?: MergeOptions): Promise<Value>
  /** Streams the changes of a key, a prefix, a range or the whole keyspace. */
  watch(options?: TypedWatchOptions<Key>): Watch<TypedChange<Key, Value>>
  at(snapshot: Snapshot): KeyspaceReader<Key, Value>
  in(tx: Transaction): KeyspaceTransaction<Key, Value>
}
