/** The public interface of an embedded store, and the owner interface that servers use. store.ts implements both. */

import type {
  At,
  Change,
  CommittedBatch,
  EngineStats,
  FilesHold,
  Health,
  Keyspace,
  Range,
  RecordView,
  VerifyReport,
} from '@orbitkv/engine'

import type { CacheSettings, CacheStats } from './cache/types.ts'
import type { PinStats } from './history.ts'
import type { KeyspaceDirectory } from './keyspaces/keyspaces.ts'
import type { KeyspaceOptions, TypedKeyspace } from './keyspaces/types.ts'
import type { Leases } from './leases/types.ts'
import type { AckLevel, Replica } from './replication/types.ts'
import type { Transaction, TransactOptions } from './transactions/types.ts'
import type { Watch, WatchChange, Watcher, WatchOptions } from './watch/types.ts'

/** Strings are encoded as UTF-8. */
export type Bytes = string | Uint8Array

/**
 * When a write resolves. `always`: after fdatasync. `interval`: after the write to the operating system, with an fdatasync
 * within 100 ms or 1,000 writes. `none`: after the write to the operating system.
 */
export type Durability = 'always' | 'interval' | 'none'

export interface WriteOptions {
  /** Overrides the store's setting. A write never becomes visible before earlier writes. */
  readonly durability?: Durability
}

/** If the condition does not hold, the write fails with `store.conflict` and changes nothing. */
export interface ConditionOptions {
  /** The revision that last wrote the key, or 0 if the key must not exist. */
  readonly ifRevision?: number
}

export interface DeleteOptions extends WriteOptions, ConditionOptions {}

/** Expiry. With both options, the earlier one applies. */
export interface ExpiryOptions {
  /** Time to live, in milliseconds. */
  readonly ttl?: number
  /** Attaches the key to a lease from `store.leases`. Fails with `store.no_such_lease` if it has ended. */
  readonly lease?: number
}

export interface PutOptions extends WriteOptions, ConditionOptions, ExpiryOptions {
  /** Same as `ifRevision: 0`. */
  readonly ifAbsent?: boolean
}

export interface RangeOptions {
  readonly gt?: Bytes
  readonly gte?: Bytes
  readonly lt?: Bytes
  readonly lte?: Bytes
  /** Selects the keys with this prefix. Cannot be combined with bounds. */
  readonly prefix?: Bytes
  readonly reverse?: boolean
  /** Maximum number of entries. */
  readonly limit?: number
}

export interface Entry {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** The revision that wrote it. */
  readonly revision: number
}

/** Read access to a store or to a snapshot. */
export interface Reader {
  /** A copy of the value, or undefined if the key does not exist. */
  get(key: Bytes): Uint8Array | undefined
  /**
   * Passes the value to `use` without copying it, and returns its result, or undefined if the key does not exist. The bytes
   * must not be modified, and are valid only until `use` returns or writes to the store.
   */
  view<Result>(key: Bytes, use: (bytes: Uint8Array, offset: number, length: number) => Result): Result | undefined
  /** Like `get`, but reads from disk without blocking the event loop. */
  getAsync(key: Bytes): Promise<Uint8Array | undefined>
  getMany(keys: readonly Bytes[]): (Uint8Array | undefined)[]
  has(key: Bytes): boolean
  /** Iterates in bytewise key order. On a store, each entry is read when it is reached; use a snapshot for a consistent view. */
  range(options?: RangeOptions): Iterable<Entry>
  /** Like `getMany`, but reads from disk without blocking the event loop. So do `hasAsync` and `rangeAsync`. */
  getManyAsync(keys: readonly Bytes[]): Promise<(Uint8Array | undefined)[]>
  hasAsync(key: Bytes): Promise<boolean>
  rangeAsync(options?: RangeOptions): AsyncIterable<Entry>
}

export interface Snapshot extends Reader, Disposable {
  readonly revision: number
  /** The time, in Unix milliseconds, at which this snapshot evaluates expiry. */
  readonly time: number
  /** Releases the snapshot, so that the store can reclaim the versions that it needed. */
  close(): void
}

export interface ReadOptions {
  /** A revision, or a time, which selects the state after the last write up to then. */
  readonly at?: number | Date
}

export interface SnapshotOptions extends ReadOptions {
  /** Same as `at` with a number. */
  readonly revision?: number
  /** A label for `stats().pins`. */
  readonly name?: string
}

/** An atomic batch of writes. Keys and values are not copied until `commit`, so do not modify them before. */
export interface BatchBuilder {
  put(key: Bytes, value: Bytes, options?: ExpiryOptions): this
  delete(key: Bytes): this
  /** The number of changes so far. */
  readonly size: number
  /** Writes the batch atomically and resolves to its revision. A batch commits once; a refused one can be retried. */
  commit(options?: WriteOptions): Promise<number>
}

export interface StoreStats extends EngineStats {
  readonly path: string
  readonly backend: string
  readonly durability: Durability
  readonly snapshotsOpen: number
  /**
   * The longest time that a sampled synchronous read blocked the event loop. Sampled are one read in 128, each read after a
   * slow one, and every `getMany`. Each step of a range counts as a read.
   */
  readonly longestReadMs: number
  /** The longest time that a sync blocked the event loop. Syncs run on the loop only while the disk is fast. */
  readonly longestSyncMs: number
  readonly watchesOpen: number
  readonly leasesHeld: number
  /** The oldest revision that can still be read. */
  readonly oldestRevision: number
  /** Revisions of history dropped early for lack of disk space, since the store was opened. */
  readonly historyRevisionsYielded: number
  /** How far the store's time is ahead of the wall clock, after that clock was set back. */
  readonly clockSkewMs: number
  /** The 16 oldest holders of history, such as snapshots and watches. */
  readonly pins: readonly PinStats[]
  readonly transactionsOpen: number
  /** Transaction attempts that failed with a conflict. */
  readonly transactionConflicts: number
  /** Writes whose promise has not resolved yet. */
  readonly writesWaiting: number
  readonly keysExpired: number
  readonly syncs: number
  /** The error that blocks compaction, or empty. */
  readonly compactionFailure: string
  /** The write or sync error that stopped all writes, or empty. */
  readonly writeFailure: string
  /** Present only in cache mode. */
  readonly cache?: CacheStats
}

export interface CompactOptions {
  /** Reclaim only what the retention settings have already released. */
  readonly keepHistory?: boolean
}

export interface Store extends Reader, Replica, AsyncDisposable {
  readonly path: string
  /** The newest revision that readers see. */
  readonly publishedRevision: number
  readonly health: Health
  /** The maximum size of a value. */
  readonly valueBytesMax: number
  /** Resolves to the write's revision. Key and value are copied before the call returns. */
  put(key: Bytes, value: Bytes, options?: PutOptions): Promise<number>
  /** Resolves to whether the key existed. */
  delete(key: Bytes, options?: DeleteOptions): Promise<boolean>
  batch(): BatchBuilder
  /** Leases. When one expires, all its keys are deleted. */
  readonly leases: Leases
  /**
   * A separate, typed keyspace, created by its first write. Fails with `store.keyspace_codec` if it was created with another
   * key codec.
   */
  keyspace<Key, Value, IndexName extends string = never>(
    name: string,
    options: KeyspaceOptions<Key, Value, IndexName>,
  ): TypedKeyspace<Key, Value, IndexName>
  /**
   * Runs a serializable transaction, and resolves to the function's result once its writes are visible. If the function
   * throws, nothing is written. An asynchronous function runs again after a conflict, so it must have no other side effects.
   * Fails with `store.transaction_conflict`, `store.transaction_too_old` or `store.transaction_too_large`.
   */
  transact<Result>(run: (tx: Transaction) => Result | PromiseLike<Result>, options?: TransactOptions): Promise<Result>
  /** A consistent view of the present, or of a retained revision or time (one hour by default). Close it after use. */
  snapshot(options?: SnapshotOptions): Snapshot
  /** A copy of the value, or undefined. `at` reads a retained past state; use `snapshot` to read several keys from one. */
  get(key: Bytes, options?: ReadOptions): Uint8Array | undefined
  /**
   * Watches a key, prefix or range, from now or from a retained revision. Fails with `engine.compacted` if `from` is no
   * longer retained; `details.oldest` is the oldest revision that is.
   */
  watch(options: WatchOptions & { readonly progress: number }): Watch
  watch(options?: Omit<WatchOptions, 'progress'>): Watch<WatchChange>
  /**
   * A callback form of `watch` for servers, on any keyspace. `ready` is called when events become available, never from
   * inside `take`. If it throws, the watch ends.
   */
  watcher(keyspace: Keyspace, options: WatchOptions, ready: () => void): Watcher
  /** Resolves once all earlier writes are durable. */
  flush(): Promise<void>
  stats(): StoreStats
  /** Calls `observe` with the duration of each sync of the log, instead of any earlier observer. It must not throw. */
  observeSyncs(observe: (ms: number) => void): void
  /**
   * Permanently discards the history before a revision. Its space is reclaimed once no snapshot or watch needs it. Fails
   * with `engine.not_yet` for a future revision.
   */
  compactTo(revision: number): Promise<void>
  /**
   * Discards the history that no open snapshot needs, and rewrites the store in key order while reads and writes continue.
   * Resolves to the bytes reclaimed. Background compaction is automatic; call this to speed up scans or to minimize the
   * size. With less free space than live data, it only reclaims garbage.
   */
  compact(options?: CompactOptions): Promise<number>
  /** Checks every byte on the disk. */
  verify(progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport>
  /**
   * Pins the files with all published data, so that a backup can copy them while the store is in use. Release them promptly:
   * compaction cannot reclaim them meanwhile. Fails with `engine.not_supported` if the engine has no files.
   */
  holdFiles(): Promise<FilesHold>
  close(): Promise<void>
  /**
   * Turns cache mode on or off, or changes its settings, until the store is closed. A new policy or key selection recounts
   * the existing keys in the background. Throws `config.invalid`.
   */
  changeCache(settings: CacheSettings): void
  /** Whether expired keys are deleted in the background. Reads hide them either way. True unless a test turns it off. */
  removesExpired: boolean
  /** Whether the cache is full of keys that cannot be evicted. */
  readonly isCacheFull: boolean
  /** Whether a server has ever stored collections here: tagged keys whose elements are separate records. */
  readonly mayHoldCollections: boolean
  /** The owner interface, for servers: see `Owner`. */
  readonly owner: ShardOwner
}

/**
 * The interface through which a server runs commands. Reads see the latest state, published or not, without expired keys, so
 * the server must hold each reply until `settle` confirms it. All methods are synchronous, which makes a read-modify-write
 * command atomic.
 */
export interface Owner {
  /** Updates `now`. Call it before the first command of each turn of the event loop. */
  beginTurn(): void
  /** The time of the last `beginTurn`, in Unix milliseconds. It never decreases. */
  now(): number
  /** The record for `key[start, end)`, valid until the next call, or undefined if the key is missing or expired. */
  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined
  /** Hints that these keys will be read or written next. See `Engine.prefetch`. */
  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void
  /** Loads the key's pages off the event loop. Returns undefined if `get` would not wait for the disk. Never rejects. */
  warm?(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Promise<void> | undefined
  /** Iterates over live records in key order. Each is valid until the next step or write. */
  range(keyspace: Keyspace, range: Range): Iterable<RecordView>
  /** Counts the keys in a keyspace or range, including expired keys that have not been removed yet. */
  count(keyspace: Keyspace, range?: Range): number
  /** See `Capabilities.scansToCount`. A wrapper around the store's owner may omit it. */
  readonly scansToCount?: boolean
  /** A random live key's record; undefined in an empty keyspace. */
  random(keyspace: Keyspace): RecordView | undefined
  /**
   * Appends changes as one batch, visible here at once and to others once settled. If it throws, nothing has changed. With
   * `mayJoin`, the changes may be merged into the previous batch and share its revision. Reads then see only a key's last
   * change in that batch; watches see that one and possibly earlier ones.
   */
  write(changes: readonly Change[], mayJoin?: boolean): void
  /** The latest revision, published or not. */
  readonly revision: number
  /** Ensures that later writes get a new revision, for callers that detect changes by comparing revisions. So does `settle`. */
  endBatch(): void
  /** Whether a read may meet a value in cold storage. */
  readonly hasColdTier?: boolean
  /** Whether a reply may be sent immediately. False on a follower and under a commit policy, which must confirm its epoch. */
  readonly settled: boolean
  /**
   * Calls `done`, possibly before returning, once everything appended so far meets `durability` (default: the store's) or,
   * under a commit policy, `level` (default: `quorum`). Fails with `engine.poisoned`, `store.leadership_lost`, or on a
   * follower `store.not_leader`. A follower reads only committed data, so stale reads need not call this.
   */
  settle(done: (error?: Error) => void, durability?: Durability, level?: AckLevel): void
}

/**
 * Lets a server answer a read without waiting for a commit. That is safe if `uncommittedAccesses` did not change while
 * the read ran, and `isCurrent` is true afterwards. The reply then shows the state of `publishedRevision`.
 */
export interface CommittedReads {
  /** Counts writes, and reads whose result may differ from the committed state. Reading `revision` can be one. */
  readonly uncommittedAccesses: number
  /** Whether no other replica can be ahead: the store is standalone, or its leader holds a lease. */
  readonly isCurrent: boolean
  /** Treats every read as uncommitted until all current batches commit. For writes that also change the server's memory. */
  holdReads(): void
}

/** A store's own `Owner`, with access to history. `at` may be a retained revision or `revision` itself. */
export interface ShardOwner extends Owner, CommittedReads {
  /**
   * Resets the store's time to the wall clock and drops all history. Returns false if it only removed some expired keys and
   * must be called again.
   */
  resetTime(): boolean
  readonly keyspaces: KeyspaceDirectory
  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at?: At): RecordView | undefined
  /**
   * Runs a synchronous transaction on the latest state, and appends its writes and `changes` as one batch. If it throws,
   * nothing has changed. The caller settles, as after `write`.
   */
  writeWith(changes: readonly Change[], run: (tx: Transaction) => unknown): void
  /** Appends a batch that takes no revision. Only for plain puts and deletes, without expiry, lease or index. */
  writeHousekeeping(changes: readonly Change[]): void
  /** The revision that deleted a key, while that is its newest change and history retains it. It may be uncommitted. */
  deletedAt(keyspace: Keyspace, key: Uint8Array): number | undefined
  /** The published batches after a retained revision. See `Log.changes`. */
  changes(afterRevision: number): IterableIterator<CommittedBatch>
}
