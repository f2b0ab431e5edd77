/**
 * The engine contract: an ordered multi-version map that persists batches.
 *
 * Every engine passes the suite in `suite/`, and declares optional features in `capabilities`. The store assigns revisions
 * and waits for durability; the engine persists and serves data. One event loop owns an engine, and its methods are not
 * reentrant.
 *
 * Invariants:
 * 1. Batches become visible atomically, in order of position.
 * 2. Positions are 1, 2, 3 … without gaps. Revisions and times never decrease.
 * 3. `published <= appended` and `durable <= appended`. Only unpublished batches can be truncated.
 * 4. After a crash, the engine holds every durable batch and possibly some of those that followed, in order. It never holds
 *    part of a batch.
 */

import type { GuardedStore } from '@orbitkv/runtime'
import type { HistoryStart } from './histories.ts'
import type { RecordView } from './record.ts'
import type { LogReplication } from './replication.ts'
import type { EngineTiers, Tiering } from './tiers.ts'

/** The state that a read sees: a revision, `published` or `latest`. */
export type At = number
/**
 * Reads the published state: the batches that have met their durability level and are visible to ordinary readers. This
 * is the default.
 */
export const published: At = -1
/**
 * Reads the newest state, including batches that are not yet published. Servers use it, and withhold each reply until
 * the state that it read is published.
 */
export const latest: At = -2

const emptyBytes = new Uint8Array(0)

/** Identifies an independent namespace of keys: an integer below 2^32. 0 is the default keyspace. */
export type Keyspace = number

/**
 * One change in a batch. Its bytes are `key[keyStart, keyEnd)` and `value[valueStart, valueEnd)`. It is a class so that all
 * instances share a V8 shape, and mutable so that hot paths can reuse one: an engine reads it only during `append`.
 */
export class Change {
  kind: 'put' | 'delete' | 'delete-range' = 'put'
  keyspace: Keyspace = 0
  /** For `delete-range` the first key of the range. */
  key: Uint8Array = emptyBytes
  keyStart = 0
  keyEnd = 0
  /** For `delete-range`, the exclusive end of the range, or empty for the end of the keyspace. Empty for `delete`. */
  value: Uint8Array = emptyBytes
  valueStart = 0
  valueEnd = 0
  /** Expiry time in Unix milliseconds, or 0 for none. The store enforces it, not the engine. */
  expiresAt = 0
  lease = 0
  /** A number from 0 to 255 that is stored with the record. The engine does not interpret it. */
  tag = 0
  /** Whether a `delete` removes the key because it has expired. */
  expired = false
}

export interface Batch {
  readonly changes: readonly Change[]
  /**
   * The revision of its records: the engine's revision plus one if the batch changes user data, or unchanged for
   * housekeeping such as lease and expiry records. A batch with a range delete always takes a new revision.
   */
  readonly revision: number
  /** Unix milliseconds. The engine stores the later of this and the previous batch's time. */
  readonly time: number
  /**
   * Whether to store `time` even if it is earlier than the previous batch's. Retained history must then start at this
   * batch, because lookups by time assume that times never decrease.
   */
  readonly resetsTime?: boolean
  /**
   * The replication epoch (leader term), by default the previous batch's. A lower epoch fails with
   * `engine.stale_epoch`.
   */
  readonly epoch?: number
}

export interface Range {
  readonly gt?: Uint8Array
  readonly gte?: Uint8Array
  readonly lt?: Uint8Array
  readonly lte?: Uint8Array
  readonly reverse?: boolean
  /** The maximum number of records. Default: no limit. */
  readonly limit?: number
  /** Records to skip first, in the direction of the scan. */
  readonly offset?: number
  /** A hint of how many records the caller will consume, for when `limit` does not tell. */
  readonly expected?: number
  readonly at?: At
}

/**
 * The location in the log of the last batch that has a given revision. Several batches can share a revision, because
 * housekeeping batches do not advance it (see `Batch.revision`).
 */
export interface StatePlace {
  readonly position: number
  /** In Unix milliseconds. */
  readonly time: number
  /** Bytes of log written after it. */
  readonly bytesAfter: number
}

/** A batch as returned by `changes`. Its records are valid until the next step of the iteration. */
export interface CommittedBatch {
  readonly position: number
  readonly revision: number
  readonly time: number
  readonly epoch: number
  readonly records: Iterable<RecordView>
}

export interface Fault {
  readonly file: string
  /** Bytes from the start of the file. */
  readonly offset: number
  readonly problem: string
}

export interface VerifyReport {
  readonly faults: readonly Fault[]
  readonly batchesChecked: number
  readonly recordsChecked: number
  readonly bytesChecked: number
  /** What could not be checked, and why. */
  readonly unchecked?: readonly string[]
}

/** A callback that a long verification awaits between steps. It may delay the verification, or throw to abort it. */
export type Pace = (bytesRead: number) => Promise<void>

/** A file that holds published state. Its bytes from 0 to `bytes` never change, except unused pages of a table file. */
export interface HeldFile {
  readonly kind: 'log' | 'sorted' | 'table'
  readonly number: number
  /** Together with kind and number, it distinguishes this file from any other that has had the same name. */
  readonly seed: number
  readonly path: string
  readonly bytes: number
}

/** The files that make up a state, which a backup copies. They are not deleted until they are released. */
export interface FilesHold {
  readonly storeId: string
  /** The store's directory. */
  readonly directory?: string
  /** The sorted or table files, followed by the log segments in order. */
  readonly files: readonly HeldFile[]
  /** The manifest: which files are live, and where the log starts. */
  readonly contents: HeldContents
  /** The newest batch in the files, which is published and durable. */
  readonly position: number
  readonly revision: number
  readonly time: number
  /** The offset of that batch in the last log segment, if it is still in the log. */
  readonly batchOffset?: number | undefined
  /** Changes with each repair and conversion of the store. */
  readonly rewriteId?: string | undefined
  /** The oldest revision in the files, and a time at which it was current. */
  readonly oldest: { readonly revision: number; readonly time: number }
  /** The histories that the files have been through, oldest first. The store adds them. */
  readonly histories?: readonly HistoryStart[]
  /** A time before which the store has written nothing that the files lack. The store adds it, unless it is a replica. */
  readonly currentAt?: number | undefined
  /** Whether the store is known to have written nothing since. The store adds it. */
  readonly isIdle?: () => boolean
  /** Verifies the table files among `files`, whose checksums cannot be checked while copying. Fails with `engine.corrupt`. */
  verify?(files: readonly HeldFile[], pace: Pace): Promise<void>
  /** Releases the given files, or all of them. They must not be used afterwards. */
  release(files?: readonly HeldFile[]): Promise<void>
}

/** The manifest of the held files. docs/formats/sorted-v1.md describes the fields. */
export interface HeldContents {
  readonly generation: number
  readonly oldestRevision: number
  readonly logStart: number
  readonly base: { readonly position: number; readonly revision: number; readonly time: number }
  readonly sorted: readonly {
    readonly number: number
    readonly bytes: number
    readonly records: number
    readonly minRevision: number
    readonly maxRevision: number
  }[]
  /** Present for a table backend, whose files replace the sorted files. */
  readonly table?: HeldTable
}

export interface HeldTable {
  readonly backend: string
  /** The name of each table file, by its number. */
  readonly names: Readonly<Record<number, string>>
}

export interface EngineStats {
  /** Live keys and tombstones that the index holds. */
  readonly keysIndexed: number
  /** Keys whose newest record is a put, including expired keys, index entries and the store's internal records. */
  readonly keysLive: number
  readonly versionsRetained: number
  readonly indexBytes: number
  readonly logBytes: number
  readonly diskBytes: number
  readonly segments: number
  readonly appendedPosition: number
  readonly publishedPosition: number
  readonly durablePosition: number
  readonly revision: number
  /** Engine-specific statistics, by name. */
  readonly details: Readonly<Record<string, string | number | boolean>>
}

export interface Capabilities {
  /** Whether the engine supports reads at older revisions, `changes` and snapshots. */
  readonly versions: boolean
  /** Batches survive a crash once `sync` resolved. */
  readonly durable: boolean
  /** Whether the engine supports `truncateAfter`. */
  readonly truncate: boolean
  /** Whether the engine supports `compact`. */
  readonly compaction: boolean
  /** True for a read-only engine that follows the writes of another. */
  readonly follows?: boolean
  /**
   * True if the engine cannot find a key by its ordinal position. `count` and `offset` then step through the keys, and
   * `sample` takes several seeks.
   */
  readonly scansToCount?: boolean
}

export interface Space {
  /** Space still available for puts. */
  readonly freeBytes: number
  /** The bytes of overwritten and deleted records, including those that history still retains. */
  readonly deadBytes: number
}

export interface Health {
  /** `damaged`: stored data is corrupt or missing. `failed`: a write or sync failed, and the engine must be reopened. */
  readonly status: 'ok' | 'damaged' | 'failed'
  /** Empty while the status is `ok`. */
  readonly reason: string
}

/** `written` bytes are with the operating system, and survive the end of the process. `durable` ones survive a power loss. */
export type FlushLevel = 'written' | 'durable'

/** The ordered, durable sequence of batches. */
export interface Log {
  /** Position and revision of the newest batch, published or not; 0 in an empty engine. */
  readonly appendedPosition: number
  readonly appendedRevision: number
  /** Time of the newest batch. */
  readonly appendedTime: number
  readonly publishedPosition: number
  readonly publishedRevision: number
  /** Time of the newest published batch. */
  readonly publishedTime: number

  /**
   * Appends and indexes a batch without publishing it, and returns its position. The bytes may stay buffered in memory until
   * `write` or `sync`. If it throws, nothing has changed: `engine.key_too_large`, `engine.value_too_large`,
   * `engine.batch_too_large`, `engine.full` or `engine.store_full` (a batch of deletes still fits), `engine.index_full` (a
   * batch that adds no keys still fits), `engine.read_only`, `engine.poisoned`.
   */
  append(batch: Batch): number
  /**
   * Adds a put or delete to the newest batch, whose position and revision it shares. Returns false, with nothing changed, if
   * that batch is already written, is housekeeping, has a different time, already changes this key, or would grow too large.
   * An engine may always return false. Throws like `append`.
   */
  extend(change: Change, time: number): boolean
  /**
   * Like `extend`, but adds several changes atomically, and allows keys that the batch already changes: the last change of a
   * key wins. A put overwrites the batch's earlier put in place if both have the same size, tag, expiry and lease.
   */
  join(changes: readonly Change[], time: number): boolean
  /**
   * Brings what was appended before the call to `level`, and gives the highest position that has reached it. It returns a
   * promise if it must wait for the disk. Fails with `engine.poisoned`.
   */
  flush(level: FlushLevel): number | Promise<number>
  /** A `written` flush that blocks. It does not report that the write of an earlier flush has failed. */
  write(): number
  /** A `durable` flush. */
  sync(): Promise<number>
  /**
   * Like `sync`, but blocks. For a caller with nothing else to do, when handing off to a thread costs more than the wait.
   * Returns undefined if it cannot sync now, in which case use `sync`.
   */
  trySync(): number | undefined
  /** Registers a callback that receives the duration of each log sync. See `Store.observeSyncs`. */
  observeSyncs?(observe: (ms: number) => void): void
  /** Set while published changes pile up in memory. Writers should await it, as `sync` does. It never rejects. */
  readonly backlog?: Promise<void> | undefined
  /** Lets ordinary reads see every batch up to `position`. */
  publish(position: number): void
  /** Removes every batch above `position`; refuses to remove a published one (`engine.published`). */
  truncateAfter(position: number): Promise<void>
  /**
   * Iterates over the published batches after `position`, in order. An exhausted iterator can be called again, and continues
   * with batches published since. Throws `engine.compacted` if they are no longer retained. Inside an attempt (loads.ts), a
   * step may throw a miss, and can then be repeated.
   */
  changes(position: number): IterableIterator<CommittedBatch>
  /** The time of the newest batch at or before a revision. A snapshot evaluates expiry at this time. */
  timeAt(revision: number): number
  placeAt(revision: number): StatePlace

  /** Present if the log was opened as a replica. */
  readonly replication?: LogReplication | undefined
}

/**
 * The multi-version ordered map that results from applying a log.
 *
 * Inside an attempt (loads.ts), `get`, `deletedAt`, `count`, `sample`, `readForWrite` and each step of `range` throw a
 * miss instead of waiting for the disk. A range that has missed cannot be continued.
 */
export interface State {
  /** False while the engine expects all of its data to be in memory, so that callers can skip loading. */
  readonly mayMiss: boolean
  /**
   * Reads what appending a change would read, and changes nothing. Writes never throw a miss, so a caller that must not
   * block calls this first.
   */
  readForWrite(change: Change): void
  /**
   * The record for `key[start, end)`, or undefined if the key is missing or deleted. Its bytes are not copied, and the view
   * is reused: it is valid until the next call on the engine.
   */
  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at?: At): RecordView | undefined
  /**
   * Hints that these keys will be read or written next, so that their CPU cache misses can overlap. `spans` holds `count`
   * (start, end) pairs of offsets into `bytes`. An engine may ignore it.
   */
  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void
  /**
   * For a probe that `Loads.mayGather`: if `get` would miss, gathers that miss and returns true. This spares the probe an
   * exception for each key. False promises nothing.
   */
  gatherMiss?(keyspace: Keyspace, key: Uint8Array, start: number, end: number): boolean
  /** The revision that deleted a key, if that is its newest change as of `at` (by default `latest`) and history retains it. */
  deletedAt?(keyspace: Keyspace, key: Uint8Array, at?: At): number | undefined
  /**
   * Lists, in short steps, the keys that existed at the retained revision `at` and were overwritten or deleted by `until`.
   * Pass 0 as the first `cursor`, and then that of each result until it has none. A range at `at` would instead sort all
   * keys that were deleted since, in one step.
   */
  replacedKeys?(
    query: { readonly keyspaces: readonly Keyspace[]; readonly at: number; readonly until: number },
    cursor: number,
  ): { readonly keys: readonly (readonly [Keyspace, Uint8Array])[]; readonly cursor: number | undefined }
  /** Like `get`, but reads from disk without blocking the event loop. The caller owns the record. */
  getAsync(keyspace: Keyspace, key: Uint8Array, at?: At): Promise<RecordView | undefined>
  /**
   * Iterates over a range in key order, skipping deleted keys. Each view is valid until the next step or append. A scan at a
   * revision sees exactly that state; a scan of `published` or `latest` may or may not see concurrent writes.
   */
  range(keyspace: Keyspace, range: Range): Iterable<RecordView>
  /**
   * Like `range`, but reads from disk without blocking the event loop, and yields to it regularly. The caller owns the
   * records.
   */
  rangeAsync(keyspace: Keyspace, range: Range): AsyncIterable<RecordView>
  /** The number of records that `range` returns. O(log n) in the log engine, plus the changes since `at`; a table engine scans. */
  count(keyspace: Keyspace, range: Range): number
  /**
   * Returns the live record at `fraction` (0 to 1) of the way through the latest keys, for picking keys uniformly at
   * random. Returns undefined if the keyspace is empty.
   */
  sample(keyspace: Keyspace, fraction: number): RecordView | undefined
  /** Keyspaces that hold at least one key or tombstone, ascending. */
  keyspaces(): Keyspace[]
  /**
   * Allows history before `revision` to be discarded; reads of it then fail with `engine.compacted`. This bound never moves
   * backwards. Each call drops a bounded number of versions, and returns false if more remain. An engine that
   * reads each version in order to drop it stops early once `isOver` returns true.
   */
  retain(revision: number, isOver?: () => boolean): boolean
  readonly oldestRevision: number
  /** The number of old versions retained, excluding each key's newest. */
  readonly versionsRetained: number
}

/**
 * One step of a scan: visits a bounded number of records, and returns the next step unless the scan has ended. Each view is
 * valid during its visit. Inside an attempt (loads.ts), a step may throw a miss, and can then be repeated.
 */
export type ScanStep = (visit: (record: RecordView) => void) => ScanStep | undefined

/** A log and its state, with the maintenance of their files. */
export interface Engine extends Log, State {
  readonly name: string
  readonly capabilities: Capabilities
  /** Absent if the engine does not track it. */
  readonly health?: Health
  /**
   * Rewrites a bounded part of the store that holds garbage, while reads and writes continue. With `all`, it rewrites
   * everything up to the oldest retained revision, in key order. It works in slices and awaits `pause` between them
   * (default: one turn of the event loop). Resolves to the bytes reclaimed, possibly 0. On `engine.full` or
   * `engine.corrupt`, nothing has changed.
   */
  compact(scope?: 'garbage' | 'all', pause?: () => Promise<void>): Promise<number>
  /** Bytes of everything stored, garbage included. */
  readonly storedBytes: number
  /** An estimate of the bytes that `compact` would reclaim. */
  readonly reclaimableBytes: number
  /** Queries the file system, so do not call it for every write. Absent if the engine has no disk to manage. */
  space?(): Space
  /**
   * Starts a scan of a keyspace's latest records in the order of the files. It visits each key that is not written
   * meanwhile: once, or more often if compaction runs. Returns undefined, or is absent, if `range` reads as fast.
   */
  scanFiles?(keyspace: Keyspace): ScanStep | undefined
  /** Checks every byte on disk, bypassing the memory mappings. */
  verify(progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport>
  stats(): EngineStats
  /**
   * Makes the published state durable and pins its files, while reads, writes and compaction continue. Absent if the engine
   * has no files to copy. Fails like `sync`, and with `engine.read_only` if the store is damaged.
   */
  holdFiles?(): Promise<FilesHold>
  /** Absent if the engine writes no files. */
  readonly guarded?: GuardedStore
  /** Makes the finished compactions last, at once. Absent if each does so itself. */
  commitCompactions?(): Promise<void>
  /** Does now what the first requests after opening would pay for. It blocks the thread, and reads nothing from the disk. */
  warmUp?(): void
  /** Absent if the engine cannot move data between tiers. */
  readonly tiers?: EngineTiers | undefined
  /** Set once after opening, if tiers are in use. */
  tiering?: Tiering
  /**
   * Called soon after a read-only engine that follows a writer has made new batches visible. Setting it keeps the
   * process alive.
   */
  onFollowed?: (() => void) | undefined
  close(): Promise<void>
}

export interface EngineLimits {
  readonly keyBytesMax: number
  readonly valueBytesMax: number
  readonly batchBytesMax: number
  readonly batchRecordsMax: number
}
