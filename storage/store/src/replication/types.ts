/** The interfaces between a store and a replication protocol. See docs/decisions/replication.md. */

import type { EncodedBatches, EpochStart, LogSnapshot, QuotaShare } from '@orbitkv/engine'

/** A store's role in replication. A standalone store is always a leader. */
export type Role = 'leader' | 'follower'

/**
 * How many replicas must have synced a write before it is acknowledged. On a standalone store, the three levels are
 * equivalent.
 */
export type AckLevel = 'one' | 'quorum' | 'all'

/** Decides when a leader's batches commit. The policy uses `store.log` to replicate, sync and commit them. */
export interface CommitPolicy {
  /**
   * Calls `done` once the log up to `position` is replicated to `level`, or calls it with an error if that cannot
   * happen. For `quorum` and `all`, the policy must first commit that position, and have a majority confirm the
   * leader's epoch after this call began. The store calls this for every reply, even if the request wrote nothing. Must
   * not throw.
   */
  settle(position: number, level: AckLevel, done: (error?: Error) => void): void
  /**
   * Whether the leader holds a read lease, which guarantees that no newer leader has committed anything. The store
   * checks this after a read, to decide whether the reply can be sent without contacting other replicas.
   */
  hasLease?(): boolean
}

/** The log of a store that was opened as a replica. */
export interface ReplicaLog {
  /** Position of the newest batch, committed or not. */
  readonly head: number
  readonly durable: number
  /**
   * The commit position. After a restart it is a lower bound. Batches above it are hidden from readers and can be
   * truncated.
   */
  readonly committed: number
  /** Whether the disk has less than one log segment of free space left for puts. A configured size quota is ignored. */
  readonly isDiskFull: boolean
  /**
   * Lists the log position at which each epoch (leadership term) above 0 starts, in ascending order, including
   * uncommitted epochs. The list survives compaction and snapshot transfer.
   */
  epochs(): readonly EpochStart[]
  /**
   * Reads whole batches after a position, committed or not: at least one, and more up to `bytesMax`. Returns undefined at
   * the head. The caller owns the bytes, which are a view of `into` if they fit there. Throws `engine.compacted` if the
   * next batch is no longer in the log.
   */
  read(after: number, bytesMax: number, into?: Uint8Array): EncodedBatches | undefined
  /**
   * Follower only: appends batches that `read` returned on another replica. They must start at `head + 1`. If it throws
   * (`engine.bad_batch`, `engine.stale_epoch` or `engine.full`), the log is unchanged.
   */
  append(bytes: Uint8Array): void
  /**
   * Loads the records that `append` would read for these bytes, which must not change meanwhile. Returns undefined if they
   * are in memory, and otherwise a promise that never rejects. Later messages may be loaded before earlier ones are appended.
   */
  load?(bytes: Uint8Array): Promise<void> | undefined
  /**
   * Resolves to the durable position, which covers everything appended before the call. It syncs off the event loop, and
   * the callers that arrive meanwhile share the next sync.
   */
  sync(): Promise<number>
  /**
   * Like `sync`, but blocks the event loop. Returns undefined without syncing if the sync would take long, another sync
   * is running, or `syncOnLoop` is off.
   */
  trySync(): number | undefined
  /** Commits the batches up to `position`, which makes them visible to readers and watches. */
  commit(position: number): void
  /** Persists the commit position, so that recovery cannot mistake corruption before it for a torn tail. Call it periodically. */
  markCommitted(): void
  /** Limits the store to a part of `storedBytesMax` from now on. */
  shareQuota?(share: QuotaShare): void
  /**
   * Follower only: durably removes the batches after `position`. Await the result before using the log again. Throws
   * `engine.published` if one of those batches is committed.
   */
  truncateAfter(position: number): Promise<void>
  /** Streams the committed state. The log after it stays readable until the snapshot is released. */
  exportSnapshot(): Promise<LogSnapshot>
}

/** A recovery that restarted a shard from a copy that may lack committed writes. */
export interface ForcedRecovery {
  readonly epoch: number
  /** A revision above any that the shard is known to have issued. */
  readonly revision?: number | undefined
  /** Whether no write is known to be lost, so that earlier revisions stay readable. */
  readonly keepsPositions?: boolean | undefined
}

export interface Replica {
  readonly role: Role
  /**
   * The replicated log. Accessing it throws `engine.not_supported` unless the store was opened with `replica: true`.
   */
  readonly log: ReplicaLog
  /**
   * Makes this store the leader of a new epoch, so that it accepts writes. Appends the epoch's first batch, which
   * changes no user data, and returns its position. Without a policy, a write commits as soon as the local disk has it.
   * Throws `engine.stale_epoch` unless `epoch` is higher than every epoch in the log.
   *
   * If the log has no record of the recovery `forced`, that batch also starts a new history: the revision jumps, earlier
   * revisions become unreadable, and watches end with `engine.compacted`.
   */
  lead(epoch: number, policy?: CommitPolicy, forced?: ForcedRecovery): number
  /**
   * Makes this store a follower, which stops writes, expiry and eviction. Pending writes fail with
   * `store.leadership_lost` but stay in the log, where the next leader commits or truncates them. Later writes fail
   * with `store.not_leader`.
   */
  follow(): void
  /** A digest of the keys, values and their metadata at a retained revision, independent of the layout on disk. */
  contentHash(revision: number): Promise<string>
}
