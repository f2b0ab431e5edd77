/** The public interface of typed keyspaces, which `Store.keyspace` returns. keyspace.ts implements it. */

import type { ElementsIn } from '../database/types.ts'
import type { Transaction } from '../transactions/types.ts'
import type { BatchBuilder, ConditionOptions, DeleteOptions, ExpiryOptions, Snapshot, WriteOptions } from '../types.ts'
import type { KeepExpiryOption, KeyspaceEntry, TypedEntry, TypedRange } from './codec-types.ts'
import type {
  DatabaseKeyspace,
  Listing,
  MergeCondition,
  MergeLifetime,
  Migrating,
  ReadyOptions,
} from './database-types.ts'
import type { IndexKeyOf, IndexRangeOf } from './index-types.ts'

export type * from './codec-types.ts'

/** Read access to a keyspace. */
export interface KeyspaceReads<Key, Value> extends Listing<Key, Value, TypedRange<Key>> {
  /** The decoded value, or undefined if the key does not exist. Throws `store.bad_record` if it cannot be decoded. */
  get(key: Key): Value | undefined
  /** Like `get`, but returns the value with its revision and expiry. */
  getEntry(key: Key): KeyspaceEntry<Key, Value> | undefined
  /** Like `getEntry`, but reads from disk without blocking the event loop. */
  getEntryAsync(key: Key): Promise<KeyspaceEntry<Key, Value> | undefined>
  /** Passes the encoded value to `use` without copying it. See `Reader.view`. */
  view<Result>(key: Key, use: (bytes: Uint8Array, offset: number, length: number) => Result): Result | undefined
  /** Like `get`, but reads from disk without blocking the event loop. */
  getAsync(key: Key): Promise<Value | undefined>
  /** Returns the values in the order of `keys`, with undefined for each missing key. */
  getMany(keys: readonly Key[]): (Value | undefined)[]
  /** Returns whether the key exists and has not expired. */
  has(key: Key): boolean
  /** Entries in the order of their keys. */
  range(options?: TypedRange<Key>): Iterable<TypedEntry<Key, Value>>
  /** Like `getMany`, but reads from disk without blocking the event loop. */
  getManyAsync(keys: readonly Key[]): Promise<(Value | undefined)[]>
  /** Like `has`, but reads from disk without blocking the event loop. */
  hasAsync(key: Key): Promise<boolean>
  /** Like `range`, but reads from disk without blocking the event loop. */
  rangeAsync(options?: TypedRange<Key>): AsyncIterable<TypedEntry<Key, Value>>
}

/** Read access to a keyspace and its indexes, in a store or a snapshot. */
export interface KeyspaceReader<Key, Value, IndexName extends string = never, IndexKeys = unknown>
  extends KeyspaceReads<Key, Value> {
  /**
   * Returns a reader of an index that was declared in `KeyspaceOptions.indexes`.
   *
   * @example
   * const ann = users.index('byEmail').get('ann@example.com')?.value
   */
  index<Name extends IndexName>(name: Name): IndexReader<Key, Value, ElementsIn<IndexKeys, Name>>
}

/** Look-ups in a secondary index. They fail with `store.index_building` until it is built. */
export interface IndexReads<Key, Value, Elements = unknown> extends Listing<Key, Value, IndexRangeOf<Elements>> {
  /** The first entry with exactly this index key. */
  get(by: IndexKeyOf<Elements>): TypedEntry<Key, Value> | undefined
  /** Iterates in order of index key, then of primary key. */
  range(options?: IndexRangeOf<Elements>): Iterable<TypedEntry<Key, Value>>
  /** Like `get`, but reads from disk without blocking the event loop. */
  getAsync(by: IndexKeyOf<Elements>): Promise<TypedEntry<Key, Value> | undefined>
  /** Like `range`, but reads from disk without blocking the event loop. */
  rangeAsync(options?: IndexRangeOf<Elements>): AsyncIterable<TypedEntry<Key, Value>>
}

/** A secondary index of a store or a snapshot. */
export interface IndexReader<Key, Value, Elements = unknown> extends IndexReads<Key, Value, Elements> {
  /**
   * Resolves once the index is built. If a value cannot be indexed, it fails with `store.not_unique` or
   * `store.index_failed`, and the error names the key. Calling it again resumes the build where it stopped.
   */
  ready(options?: ReadyOptions): Promise<void>
}

export interface KeyspacePutOptions extends WriteOptions, ConditionOptions, ExpiryOptions {
  readonly ifAbsent?: boolean
}

export interface MergeOptions extends WriteOptions, MergeLifetime, MergeCondition {
  /** A lease id, or 0 for none. Default: the key keeps its lease. */
  readonly lease?: number
}

/** A typed view of a batch, which may also hold raw changes and those of other keyspaces. */
export interface KeyspaceBatch<Key, Value> {
  /** Adds a put to the batch. */
  put(key: Key, value: Value, options?: ExpiryOptions & KeepExpiryOption): this
  /** Adds a delete to the batch. A missing key is not an error. */
  delete(key: Key): this
  /** Changes collected in the whole batch so far. */
  readonly size: number
  /** Writes the whole batch; resolves to its revision. */
  commit(options?: WriteOptions): Promise<number>
}

/** A keyspace inside a transaction. Reads see the transaction's own writes. */
export interface KeyspaceTransaction<Key, Value, IndexName extends string = never, IndexKeys = unknown>
  extends KeyspaceReads<Key, Value> {
  /** Buffers a put until the transaction commits. With `ifAbsent`, it throws `store.conflict` if the key exists. */
  put(key: Key, value: Value, options?: ExpiryOptions & KeepExpiryOption & { readonly ifAbsent?: boolean }): void
  /** Reads the key, buffers the result of `change` as the keyspace's `merge` would store it, and returns that. */
  merge(key: Key, change: (value: Value | undefined) => Value | undefined, options?: MergeLifetime): Value | undefined
  /** Adds `by` (default 1) and returns the sum. A missing key counts as 0. */
  increment(key: Key, by?: Value & (number | bigint), options?: ExpiryOptions): Value
  /** Buffers a delete until the transaction commits. */
  delete(key: Key): void
  /** The index reflects the transaction's own writes. */
  index<Name extends IndexName>(name: Name): IndexReads<Key, Value, ElementsIn<IndexKeys, Name>>
}

export interface TypedKeyspace<Key, Value, IndexName extends string = never, IndexKeys = unknown>
  extends KeyspaceReader<Key, Value, IndexName, IndexKeys>,
    Pick<DatabaseKeyspace<Key, Value>, 'clear' | 'watch'>,
    Migrating<Key, Value> {
  readonly name: string
  /**
   * Resolves to the revision of the write. Key and value are encoded before it returns.
   *
   * @example
   * await users.put('ann', { email: 'ann@example.com', credit: 0 }, { ifAbsent: true })
   */
  put(key: Key, value: Value, options?: KeyspacePutOptions & KeepExpiryOption): Promise<number>
  /** Resolves to whether the key existed. */
  delete(key: Key, options?: DeleteOptions): Promise<boolean>
  /**
   * Starts a new batch. If `shared` is given (from `store.batch()`), changes are added to that batch instead, and
   * commit atomically with its other changes.
   */
  batch(shared?: BatchBuilder): KeyspaceBatch<Key, Value>
  /**
   * Atomically replaces the value with the result of `change`, and resolves to that result. It receives undefined for a
   * missing key, and returns `deleteRecord` to delete the key. `change` must be synchronous and must not write.
   * It runs before `merge` returns, unless the value is in the cold tier.
   *
   * @example
   * await users.merge('ann', (user) => user && { ...user, credit: user.credit + 10 })
   */
  merge(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    options?: MergeOptions,
  ): Promise<Value | undefined>
  /** Atomically adds `by` (default 1) and resolves to the sum. A missing key counts as 0. */
  increment(key: Key, by?: Value & (number | bigint), options?: MergeOptions): Promise<Value>
  /** Returns a reader of this keyspace as of a snapshot. The reader is valid until the snapshot is closed. */
  at(snapshot: Snapshot): KeyspaceReader<Key, Value, IndexName, IndexKeys>
  /**
   * Returns a view that reads and writes this keyspace inside a transaction. It is valid until the transaction ends.
   *
   * @example
   * await store.transact((tx) => {
   *   const ann = users.in(tx).get('ann')
   *   if (ann === undefined || ann.credit < 5) throw new Error('not enough credit')
   *   users.in(tx).put('ann', { ...ann, credit: ann.credit - 5 })
   *   tx.put('ticket:12', 'ann')
   * })
   */
  in(tx: Transaction): KeyspaceTransaction<Key, Value, IndexName, IndexKeys>
  /** Deletes every index of this name, except one of fields that this keyspace declares. A later declaration rebuilds it. */
  dropIndex(name: string): Promise<void>
}
