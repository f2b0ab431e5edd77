/**
 * The interfaces of a store: the part for applications, what `Store` adds for servers, and the lower-level `Owner`.
 * store.ts and owner.ts implement them.
 */

import type { OrbitError } from '@orbitkv/base'
import type {
  At,
  Change,
  CommittedBatch,
  Engine,
  EngineStats,
  FilesHold,
  Health,
  Keyspace,
  Range,
  RecordView,
  ScanStep,
  VerifyReport,
} from '@orbitkv/engine'

import type { CacheSettings, CacheStats } from './cache/types.ts'
import type { IndexKeysOf } from './database/types.ts'
import type { PinStats } from './history.ts'
import type { KeyspaceDefinition, PartialDefinition } from './keyspaces/database-types.ts'
import type { KeyspaceDirectory } from './keyspaces/keyspaces.ts'
import type { TypedKeyspace } from './keyspaces/types.ts'
import type { Leases } from './leases/types.ts'
import type { AckLevel, Replica } from './replication/types.ts'
import type { Transaction, TransactOptions } from './transactions/types.ts'
import type { Watch, WatchChange, Watcher, WatchOptions } from './watch/types.ts'

/** A key or value. Strings are encoded as UTF-8. */
export type Bytes = string | Uint8Array

/**
 * Determines when a write's promise resolves.
 * `always`: after fdatasync.
 * `interval`: after the write to the operating system. An fdatasync follows, by default within 100 ms or 1,000 writes.
 * `none`: after the write to the operating system.
 */
export type Durability = 'always' | 'interval' | 'none'

export interface WriteOptions {
  /**
   * Overrides the store's durability for this write. Even with a weaker level, the write does not become visible before
   * earlier writes do.
   */
  readonly durability?: Durability
}

/**
 * Makes a write conditional. If the condition does not hold, the write fails with `store.conflict` and changes nothing.
 */
export interface ConditionOptions {
  /** Writes only if the key was last written at this revision. 0 means that the key must not exist. */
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
  /** The revision that last wrote this key. */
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
  /** Returns the values in the order of `keys`, with undefined for each missing key. */
  getMany(keys: readonly Bytes[]): (Uint8Array | undefined)[]
  /** Returns whether the key exists and has not expired. */
  has(key: Bytes): boolean
  /**
   * Iterates in bytewise key order, at the revision that the range finds at its first step.
   *
   * @example
   * for (const { key, value } of store.range({ prefix: 'user:', limit: 10 })) console.log(key, value)
   */
  range(options?: RangeOptions): Iterable<Entry>
  /** Like `getMany`, but reads from disk without blocking the event loop. */
  getManyAsync(keys: readonly Bytes[]): Promise<(Uint8Array | undefined)[]>
  /** Like `has`, but reads from disk without blocking the event loop. */
  hasAsync(key: Bytes): Promise<boolean>
  /** Like `range`, but reads from disk without blocking the event loop. */
  rangeAsync(options?: RangeOptions): AsyncIterable<Entry>
}

export interface Snapshot extends Reader, Disposable {
  readonly revision: number
  /**
   * When the revision was written, in Unix milliseconds. A snapshot of the past evaluates expiry at this time, and one of the
   * present at the time when it was taken.
   */
  readonly time: number
  /** Releases the snapshot, so that the store can reclaim the versions that it needed. */
  close(): void
}

export interface ReadOptions {
  /** Selects a past state, by revision or by time. A time selects the state after the last write at or before it. */
  readonly at?: number | Date
}

export interface SnapshotOptions extends ReadOptions {
  /** Same as `at` with a number. */
  readonly revision?: number
  /** A label for `stats().pins`. */
  readonly name?: string
}

/** An atomic batch of writes. It copies each key and value when it is added. */
export interface BatchBuilder {
  /** Adds a put to the batch. */
  put(key: Bytes, value: Bytes, options?: ExpiryOptions): this
  /** Adds a delete to the batch. A missing key is not an error. */
  delete(key: Bytes): this
  /** The number of changes so far. */
  readonly size: number
  /**
   * Writes the batch atomically and resolves to its revision. A batch can be committed only once, but if the store
   * refuses it (on a full disk, for example), `commit` can be called again.
   */
  commit(options?: WriteOptions): Promise<number>
}

export interface StoreStats extends EngineStats {
  readonly path: string
  readonly backend: string
  readonly durability: Durability
  readonly snapshotsOpen: number
  /**
   * The longest time that a synchronous read blocked the event loop, among the reads that were timed: one in 128, those
   * that follow a slow read, and every `getMany`. Each step of a range counts as a read.
   */
  readonly longestReadMs: number
  /**
   * The longest time that a disk sync blocked the event loop. Syncs run on the event loop only while the disk is fast.
   */
  readonly longestSyncMs: number
  readonly watchesOpen: number
  readonly leasesHeld: number
  /** The oldest revision that can still be read. */
  readonly oldestRevision: number
  /** Revisions of history dropped early for lack of disk space, since the store was opened. */
  readonly historyRevisionsYielded: number
  /** How far the store's time is ahead of the wall clock, after that clock was set back. */
  readonly clockSkewMs: number
  /** The snapshots and watches that keep old revisions from being discarded. Only the 16 oldest are listed. */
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
  /**
   * Keeps the history that the retention settings still cover. Default: true if the store has recorded such a setting, as it does
   * when it is opened with `historyMs`.
   */
  readonly keepHistory?: boolean
}

/** The part of a store that applications use. */
interface ApplicationStore extends Reader, AsyncDisposable {
  readonly path: string
  /** The newest revision that readers see. */
  readonly publishedRevision: number
  readonly health: Health
  /** The maximum size of a value. */
  readonly valueBytesMax: number
  /**
   * Writes a key, and resolves to the revision of the write. The key and value are copied before the call returns.
   *
   * @example
   * await store.put('session:7', 'ann', { ttl: 60_000 })
   */
  put(key: Bytes, value: Bytes, options?: PutOptions): Promise<number>
  /** Deletes a key, and resolves to whether it existed. */
  delete(key: Bytes, options?: DeleteOptions): Promise<boolean>
  /**
   * Starts a batch of writes, which take effect together when it is committed.
   *
   * @example
   * await store.batch().put('done:1', 'milk').delete('todo:1').commit()
   */
  batch(): BatchBuilder
  /** Leases. When one expires, all its keys are deleted. */
  readonly leases: Leases
  /**
   * Opens a named keyspace, which has typed keys and values and is separate from the store's other keys. Its first
   * write creates it. Fails with `store.keyspace_codec` if it was created with another key codec.
   *
   * @example
   * import { jsonOf, utf8 } from 'orbitkv'
   *
   * export const users = store.keyspace('users', {
   *   key: utf8,
   *   value: jsonOf<{ email: string; credit: number }>(),
   *   indexes: { byEmail: { by: (user) => user.email, unique: true } },
   * })
   */
  keyspace<Key, Value, IndexName extends string = never, const Indexes = unknown, Partitioned extends boolean = false>(
    name: string,
    options: KeyspaceDefinition<Key, Value, IndexName, Indexes, Partitioned>,
  ): TypedKeyspace<Key, Value, IndexName, IndexKeysOf<Value, Indexes, Key, Partitioned>>
  /** Opens a keyspace whose codecs default to `utf8` and `structured()`. The first type argument is that of the values. */
  keyspace<
    Value = unknown,
    Key = string,
    IndexName extends string = string,
    const Indexes = unknown,
    Partitioned extends boolean = false,
  >(
    name: string,
    options?: PartialDefinition<Value, Key, IndexName, Indexes, Partitioned>,
  ): TypedKeyspace<Key, Value, IndexName, IndexKeysOf<Value, Indexes, Key, Partitioned>>
  /**
   * Runs a serializable transaction, and resolves to the function's result once its writes are visible. If the function
   * throws, nothing is written. An asynchronous function runs again after a conflict, so it must have no other side effects.
   * Fails with `store.transaction_conflict`, `store.transaction_too_old` or `store.transaction_too_large`.
   *
   * @example
   * await store.transact((tx) => {
   *   const task = tx.get('todo:1')
   *   if (task === undefined) throw new Error('no such task')
   *   tx.put('done:1', task)
   *   tx.delete('todo:1')
   * })
   */
  transact<Result>(run: (tx: Transaction) => Result | PromiseLike<Result>, options?: TransactOptions): Promise<Result>
  /**
   * Opens a consistent view of the current state, or of a past revision or time. History is retained for one hour by
   * default. Close the snapshot after use.
   *
   * @example
   * const snapshot = store.snapshot({ at: new Date(Date.now() - 60_000) })
   * console.log(snapshot.get('session:7'))
   * snapshot.close()
   */
  snapshot(options?: SnapshotOptions): Snapshot
  /**
   * Returns a copy of the value, or undefined if the key does not exist. With `at`, it reads a retained past state. To
   * read several keys from the same state, use `snapshot`.
   *
   * @example
   * const value = store.get('session:7')
   * if (value !== undefined) console.log(new TextDecoder().decode(value))
   */
  get(key: Bytes, options?: ReadOptions): Uint8Array | undefined
  /**
   * Watches a key, prefix or range, from now or from a retained revision. Fails with `engine.compacted` if `from` is no
   * longer retained; `details.oldest` is the oldest revision that is.
   *
   * @example
   * for await (const change of store.watch({ prefix: 'todo:' })) console.log(change.kind, change.key, change.revision)
   */
  watch(options: WatchOptions & { readonly progress: number }): Watch
  watch(options?: Omit<WatchOptions, 'progress'>): Watch<WatchChange>
  /** Resolves once all earlier writes are durable. */
  flush(): Promise<void>
  /** Returns the store's current sizes, counters and failures. */
  stats(): StoreStats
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
  /** Checks all of the store's files for corruption, and resolves to a report. */
  verify(progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport>
  /** Commits the pending writes, ends all watches and unlocks the directory. It is safe to call again. */
  close(): Promise<void>
  /**
   * Turns cache mode on or off, or changes its settings. The change lasts until the store is closed. If `policy` or
   * `keys` changes, the existing keys are counted again in the background. Throws `config.invalid` for invalid
   * settings.
   */
  changeCache(settings: CacheSettings): void
  /** Whether the cache is full of keys that cannot be evicted. */
  readonly isCacheFull: boolean
}

/** A store as servers see it. The `Store` of the `orbitkv` package marks the members below as deprecated. */
export interface Store extends ApplicationStore, Replica {
  /**
   * Like `watch`, but uses a callback instead of promises and works on any keyspace. Intended for servers. `ready` is
   * called when events become available, never from inside `take`. If `ready` throws, the watch ends.
   */
  watcher(keyspace: Keyspace, options: WatchOptions, ready: () => void): Watcher
  /**
   * Registers a callback that receives the duration of each disk sync of the log. It replaces any earlier callback, and
   * must not throw.
   */
  observeSyncs(observe: (ms: number) => void): void
  /**
   * Keeps the files that hold all committed data from being removed, so that a backup can copy them while the store is
   * in use. Release them promptly, because compaction cannot reclaim them meanwhile. Fails with `engine.not_supported`
   * if the engine has no files.
   */
  holdFiles(): Promise<FilesHold>
  /** Whether expired keys are deleted in the background. Reads hide them either way. True unless a test turns it off. */
  removesExpired: boolean
  /**
   * Whether the store may contain Redis collections (hashes, lists and so on), which a server stores as one key with a
   * type tag plus separate records for the elements.
   */
  readonly mayHoldCollections: boolean
  /** The low-level interface through which a server runs commands. See `Owner`. */
  readonly owner: ShardOwner
}

/**
 * The interface through which a server runs commands. Reads skip expired keys and see the latest state, including
 * writes that have not committed yet, so the server must hold each reply until `settle` calls back. All methods are
 * synchronous, which makes a read-modify-write command atomic.
 */
export interface Owner {
  /** Updates `now`. Call it before the first command of each turn of the event loop. */
  beginTurn(): void
  /** The time of the last `beginTurn`, in Unix milliseconds. It never decreases. */
  now(): number
  /**
   * How far `now` is ahead of the clock, after a clock that was wrong. Add it to a deadline that a client gives as a date. It is
   * 0 below a second, and changes only by a second or more, so that a deadline reads back as it was given.
   */
  readonly leadMs?: number
  /** The record for `key[start, end)`, valid until the next call, or undefined if the key is missing or expired. */
  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined
  /** Hints that these keys will be read or written next. See `Engine.prefetch`. */
  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void
  /** Iterates over live records in key order. Each is valid until the next step or write. */
  range(keyspace: Keyspace, range: Range): Iterable<RecordView>
  /** Counts the keys in a keyspace or range, including expired keys that have not been removed yet. */
  count(keyspace: Keyspace, range?: Range): number
  /**
   * Whether `count` has to step through the keys, because the engine has no rank index. A wrapper around the store's
   * `Owner` may omit this.
   */
  readonly scansToCount?: boolean
  /**
   * A random live key's record; undefined in an empty keyspace. A request that may run again passes a `source` that repeats
   * its numbers, so that it finds the key that it has loaded.
   */
  random(keyspace: Keyspace, source?: { uint32(): number }): RecordView | undefined
  /**
   * Appends changes as one atomic batch. They are visible through this interface immediately, and to other readers once
   * they commit (see `settle`). If it throws, nothing has changed.
   *
   * With `mayJoin`, the changes may be merged into the previous batch and share its revision. If the merged batch
   * changes a key several times, reads see only the last change, while watches see the last and possibly earlier ones.
   */
  write(changes: readonly Change[], mayJoin?: boolean): void
  /** The latest revision, which may not be committed yet. */
  readonly revision: number
  /**
   * Closes the current batch, so that later writes get a new revision. This is for callers that detect changes by
   * comparing revisions. `settle` also closes the batch.
   */
  endBatch(): void
  /**
   * Whether the store uses tiered storage. If so, a read may find a value that must first be fetched from cold storage.
   */
  readonly hasColdTier?: boolean
  /**
   * Whether a reply may be sent immediately, without calling `settle`. Always false on a follower, and on a leader with
   * a `CommitPolicy`, which must first confirm that it is still the leader.
   */
  readonly settled: boolean
  /**
   * Calls `done` once everything appended so far has committed, possibly before returning. On a standalone store,
   * `durability` decides when that is (default: the store's setting). Under a `CommitPolicy`, `level` decides (default:
   * `quorum`).
   *
   * Fails with `engine.poisoned`, `store.leadership_lost` or, on a follower, `store.not_leader`. A follower reads only
   * committed data, so reads that may be stale need not call this.
   */
  settle(done: (error?: Error) => void, durability?: Durability, level?: AckLevel): void
}

/**
 * Lets a server answer a read without waiting for a commit. That is safe if `uncommittedAccesses` did not change while
 * the read ran, and `isCurrent` is true afterwards. The reply then shows the state of `publishedRevision`.
 */
export interface CommittedReads {
  /**
   * A counter that increases with every write, and with every read whose result may differ from the committed state.
   * Reading `Owner.revision` can count as such a read.
   */
  readonly uncommittedAccesses: number
  /**
   * Whether no other replica can have newer data: the store is standalone, or it is a leader that holds a read lease.
   */
  readonly isCurrent: boolean
  /**
   * Treats every read as uncommitted until all batches appended so far have committed. Call it after a write that also
   * changes state in the server's memory.
   */
  holdReads(): void
}

/**
 * Loads keys ahead of the requests that name them. A load returns undefined if everything is in memory, and otherwise a
 * promise that never rejects. The caller may reuse its buffers at once.
 */
export interface Loader {
  /** False while the store expects all of its data to be in memory. Loads then return at once. */
  readonly mayMiss: boolean
  load(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Promise<void> | undefined
  /** Loads `count` keys together. `spans` holds the start and end of each in `bytes`. */
  loadKeys(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): Promise<void> | undefined
}

/**
 * The full interface behind `Store.owner`. It extends `Owner` with access to history: an `at` argument may be any
 * retained revision, or the current value of `revision`.
 */
export interface ShardOwner extends Owner, CommittedReads, Loader {
  /** The error with which the store last refused a write for lack of memory, space or another resource. */
  readonly lastRefusal?: OrbitError | undefined
  /**
   * Resets the store's time to the wall clock and drops all history. It deletes the expired keys first, and afterwards
   * moves the deadlines that were set while the time was ahead. It must be called again until it returns true.
   */
  resetTime(): boolean
  /** Continues a store that is no replica at `revision`, which must be above its own, and drops all history. */
  startHistory(revision: number): void
  readonly keyspaces: KeyspaceDirectory
  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at?: At): RecordView | undefined
  /**
   * Runs a synchronous transaction on the latest state, and appends its writes and `changes` as one batch. If it
   * throws, nothing has changed. As after `write`, the caller must call `settle` before replying.
   */
  writeWith(changes: readonly Change[], run: (tx: Transaction) => unknown): void
  /**
   * Appends a batch without creating a new revision. It may hold only plain puts and deletes, with no expiry, lease or
   * secondary index.
   */
  writeHousekeeping(changes: readonly Change[]): void
  /**
   * Writes everything appended so far to the operating system, so that it survives a crash of this process. It does not
   * sync or commit anything, and has no effect on a replicated store. Throws `engine.poisoned`.
   */
  writeLog(): void
  /**
   * The revision at which a key was deleted, which may be uncommitted. Undefined if the key has been written since, or
   * the delete is no longer in the retained history.
   */
  deletedAt(keyspace: Keyspace, key: Uint8Array): number | undefined
  /**
   * A number that changes, within one leadership, whenever the key is written, expires or is deleted. That of an absent key
   * differs too if the key has come and gone, and may change when another key is deleted. Call `endBatch` after it.
   */
  versionOf(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number
  /** A key's newest retained value as of a revision, even if it had expired by then, or a later revision had deleted it. */
  lastPut(
    keyspace: Keyspace,
    key: Uint8Array,
    at: number,
  ): { readonly record: RecordView; readonly deletedIn: number | undefined } | undefined
  /** Undefined if the backend lacks `Engine.replacedKeys`. */
  readonly replacedKeys?: Engine['replacedKeys']
  /** For a leader: see `Engine.scanFiles`. The scan includes keys that have expired but are not deleted yet. */
  scanFiles?(keyspace: Keyspace): ScanStep | undefined
  /**
   * Ends the current revision, and keeps later ones from callers until the returned function is called. Writes still run,
   * but after the first of them `settle` waits, and `settled` and `isCurrent` are false. The caller limits the time.
   */
  holdLaterReplies?(): () => void
  /**
   * Makes the newest revision stand for the present. A read at a revision evaluates expiry at the revision's time, so this
   * writes a deletion if a key is due. The caller must call `settle` before it names the revision.
   */
  catchUpWithExpiry?(): void
  /** Iterates over the committed batches after a retained revision. See `Log.changes`. */
  changes(afterRevision: number): IterableIterator<CommittedBatch>
}
