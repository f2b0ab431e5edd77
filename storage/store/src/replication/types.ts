/** What a replication protocol needs from a store, and what it supplies. See docs/decisions/replicated-store.md. */

import type { EncodedBatches, EpochStart, LogSnapshot } from '@orbitkv/engine'

/** A standalone store is a leader. */
export type Role = 'leader' | 'follower'

/** How many replicas must have synced a write before it is acknowledged. A standalone store meets all three alike. */
export type AckLevel = 'one' | 'quorum' | 'all'

/** Decides when a leader's batches commit. The policy ships, syncs and commits them through `store.log`. */
export interface CommitPolicy {
  /**
   * Calls `done` once the log up to `position` meets `level`, or with the reason why it will not. For `quorum` and `all`
   * the policy first commits that position and confirms its epoch with a majority after this call began.
   * Called for every reply, including those that appended nothing. Must not throw.
   */
  settle(position: number, level: AckLevel, done: (error?: Error) => void): void
  /** Whether the leader holds a lease, which guarantees that no other leader has committed anything. Called after a read. */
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
  /** Whether the disk has less than a segment left for puts. A quota does not count. */
  readonly isDiskFull: boolean
  /** The first position of each epoch above 0, ascending, uncommitted ones included. Survives compaction and snapshots. */
  epochs(): readonly EpochStart[]
  /**
   * Reads whole batches after a position, committed or not: at least one, and more up to `bytesMax`. Returns undefined at
   * the head. The caller owns the bytes. Throws `engine.compacted` if the next batch is no longer in the log.
   */
  read(after: number, bytesMax: number): EncodedBatches | undefined
  /**
   * Follower only: appends what `read` returned on another replica, which must start at `head + 1`. Throws
   * `engine.bad_batch`, `engine.stale_epoch` or `engine.full` with nothing changed.
   */
  append(bytes: Uint8Array): void
  /**
   * Resolves to the durable position, which covers everything appended before the call. It syncs off the event loop, and
   * the callers that arrive meanwhile share the next sync.
   */
  sync(): Promise<number>
  /** As `sync`, but blocks. Undefined if that would take long, a sync is running, or `syncOnLoop` is off. */
  trySync(): number | undefined
  /** Publishes batches up to a position to readers and watches. */
  commit(position: number): void
  /** Persists the commit position, so that recovery cannot mistake corruption before it for a torn tail. Call it periodically. */
  markCommitted(): void
  /** Follower only: removes batches durably; await it before anything else. Throws `engine.published` for committed ones. */
  truncateAfter(position: number): Promise<void>
  /** Streams the committed state. The log after it stays readable until the snapshot is released. */
  exportSnapshot(): Promise<LogSnapshot>
}

export interface Replica {
  readonly role: Role
  /** Throws `engine.not_supported` unless the store was opened with `replica: true`. */
  readonly log: ReplicaLog
  /**
   * Starts an epoch: appends its first batch, which changes no user data, and accepts writes. Returns that batch's position.
   * Without a policy the local disk commits. Throws `engine.stale_epoch` unless the epoch is above all in the log.
   */
  lead(epoch: number, policy?: CommitPolicy): number
  /**
   * Stops writing, expiring and evicting. Pending writes fail with `store.leadership_lost` and stay in the log, where the
   * next leader commits or truncates them. Later writes fail with `store.not_leader`.
   */
  follow(): void
  /** A digest of the keys, values and their metadata at a retained revision, independent of the layout on disk. */
  contentHash(revision: number): Promise<string>
}
