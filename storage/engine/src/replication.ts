/** The part of a log that replication uses: shipping batches, epochs and snapshots. */

import type { Batch, Change } from './contract.ts'
import { keyspaceTable } from './keyspace-table.ts'

/**
 * The keyspace that records where each epoch (leader term) starts. As ordinary records, these entries are truncated,
 * compacted and copied along with the data. Spec: docs/formats/replica-v1.md
 */
export const epochKeyspace = keyspaceTable.store.epochs
/** The keyspace that records the revision up to which history has been compacted, and the histories (histories.ts). */
export const historyKeyspace = keyspaceTable.store.history

/**
 * Whether puts in this keyspace may use the disk space reserved for deletes. Elections, history compaction, splits and
 * changes of indexes write to these keyspaces, and a full store may need any of them before it can free space.
 */
function isReserveKeyspace(keyspace: number): boolean {
  return (
    keyspace === epochKeyspace ||
    keyspace === historyKeyspace ||
    keyspace === keyspaceTable.shard.ownership ||
    keyspace === keyspaceTable.store.directory
  )
}

const forbids = 1
const needsDelete = 2
const deletes = 4

/** What a change means for its batch's use of the reserve. `reserveAllows` takes the bitwise OR of all. */
export function reserveUseOf(keyspace: number, isPut: boolean): number {
  const { store, kv } = keyspaceTable
  // A delete comes with the expiring record that keeps a late copy of it from deleting a newer value.
  if (keyspace === store.expiry || keyspace === kv.lanes || keyspace === kv.receipts) return isPut ? needsDelete : 0
  if (!isPut) return deletes
  return isReserveKeyspace(keyspace) ? 0 : forbids
}

export function reserveAllows(uses: number): boolean {
  return (uses & forbids) === 0 && uses !== needsDelete
}

/** A replica's part of its node's disk quota. */
export interface QuotaShare {
  /** The number of equal parts. */
  readonly parts: number
  /** False if the store only compacts towards its part, and refuses nothing. */
  readonly isEnforced: boolean
}

export interface EpochStart {
  readonly epoch: number
  /** Position of the epoch's first batch. */
  readonly start: number
}

/** Consecutive batches with their checksums, opaque to the caller. */
export interface EncodedBatches {
  readonly bytes: Uint8Array
  /** The log position of the last batch. */
  readonly last: number
}

/** The published state as an opaque stream, from which the same backend can create a replica. */
export interface LogSnapshot {
  readonly position: number
  readonly revision: number
  /** Total size of the chunks. */
  readonly bytes: number
  /** The snapshot's bytes, in chunks of at most 1 MiB. The consumer owns each chunk. */
  readonly chunks: AsyncIterable<Uint8Array>
  /** Lets compaction reclaim the snapshot's files and the log after its position. */
  release(): Promise<void>
}

export interface LogReplication {
  readonly durablePosition: number
  /** Whether the disk has less than a segment left for puts. */
  readonly isDiskFull: boolean
  /** Every epoch above 0 in the log, published or not, ascending. */
  epochs(): readonly EpochStart[]
  /**
   * Appends the first batch of an epoch and returns its position. Later batches belong to it. The batch takes no revision
   * unless `first` adds changes to it. Throws `engine.stale_epoch`.
   */
  startEpoch(epoch: number, first?: Pick<Batch, 'changes' | 'revision' | 'time'>): number
  /**
   * Reads the batches after position `after`, published or not. Returns at least one batch, and more while they fit in
   * `bytesMax`, or undefined at the end of the log. Throws `engine.compacted` if they are no longer retained, and inside an
   * attempt (loads.ts) a miss if they are on disk. If the bytes fit in `into`, the result may be a view of it.
   */
  read(after: number, bytesMax: number, into?: Uint8Array): EncodedBatches | undefined
  /**
   * Appends batches read from another log, all or none, and returns their number of records.
   * Throws `engine.bad_batch`, `engine.stale_epoch`, `engine.full`.
   */
  append(bytes: Uint8Array): number
  /** The changes that `append` would make, as views of `bytes`. It stops at a damaged batch, which `append` reports. */
  changesIn(bytes: Uint8Array): Change[]
  /**
   * Records the commit position on disk now. `publish` does so only periodically, so the recorded position of an idle
   * log can be out of date.
   */
  markCommitted(): void
  shareQuota?(share: QuotaShare): void
  exportSnapshot(): Promise<LogSnapshot>
}
