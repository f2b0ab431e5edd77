/** The calls between the replicas of a shard, and what a replica needs from its node. Spec: docs/formats/peer-v1.md */

import type { EpochStart } from '@orbitkv/engine'
import type { BatchCopy, Remains } from '@orbitkv/log'
import type { Clock, Disk } from '@orbitkv/runtime'
import type { ShardHost } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import type { AppendBody, AppendCaller } from '@orbitkv/transport'
import type { Entry, Fence, LogHead } from './core/epochs.ts'
import type { ReplicaId } from './core/quorum.ts'
import type { Throttle } from './throttle.ts'

export interface ReplicaStatus {
  readonly fence: Fence
  readonly head: LogHead
  readonly revision: number
  /** Whether it leads, or has just heard from a leader, in the epoch of its fence. */
  readonly hasLeader: boolean
  /** The replica has entered the epoch of its fence, and may still be appointed its leader. */
  readonly isCandidate?: boolean | undefined
  readonly isDiskFull?: boolean | undefined
  /** Present on the leader. */
  readonly followers: readonly FollowerStatus[] | undefined
}

export interface FollowerStatus {
  readonly node: string
  readonly replica: ReplicaId | undefined
  readonly state: 'unreachable' | 'snapshot' | 'catching-up' | 'in-sync'
  readonly lagBatches: number
  readonly lagMs: number
  /** The fraction of a running snapshot transfer that has been sent. */
  readonly snapshotProgress: number | undefined
}

export interface Acknowledged {
  readonly replica: ReplicaId
  readonly position: number
}

/** A position before the start of every log. A damaged replica answers `attach` with it to get a snapshot. */
export const snapshotWanted = -1

/** The best copy of a shard on one node. */
export interface SalvagedCopy {
  readonly head: Entry & { readonly replica: ReplicaId }
  readonly revision: number
  /** When that revision was written, if the copy is an open store. */
  readonly time?: number | undefined
  /** The end of an open store's log, which may be later than what it knows to be committed. */
  readonly revisionLogged?: number | undefined
  /** What is missing from it, in words. */
  readonly losses: readonly string[]
  /** Why a copy that reaches further cannot be used. */
  readonly problem: string | undefined
}

export interface AttachRequest {
  readonly fence: Fence
  readonly leader: ReplicaId
  readonly epochs: readonly EpochStart[]
  /** The leader's last position. */
  readonly head: number
  /** What this node's replica last acknowledged to this leader. */
  readonly acknowledged: Acknowledged | undefined
  /** How long after each `append` the replica must stay out of newer epochs. Absent or 0: the leader takes no lease. */
  readonly holdMs?: number | undefined
}

export interface ReplicaProtocol {
  status(): ReplicaStatus
  /**
   * Enters the fence's epoch and returns the log's head. Callers set `heedsLoss`, without which a replica of 0.10.0
   * refuses to return a head that has `lost` or `damage`.
   */
  fence(fence: Fence, heedsLoss: true): Promise<LogHead>
  /** Appoints this replica as the winner of an election. */
  lead(election: string): Promise<void>
  /** Makes the replica's log a durable prefix of the leader's. */
  attach(request: AttachRequest): Promise<Acknowledged>
  /**
   * Appends batches and returns the durable position. Without batches it is a heartbeat. `batches` is valid only until
   * the call first waits. With `isDormant`, the next may take `dormantTicks`.
   */
  append(election: string, committed: number, batches?: Uint8Array, isDormant?: boolean): Promise<number>
  /** Ends the hold, because this election's leader has given up its lease. */
  release(election: string): void
  /** Has a follower fetch a snapshot through `chunk` and replace its store. Returns its new head. */
  install(election: string, transfer: string): Promise<number>
  /** The next chunk of a snapshot, or undefined at its end. */
  chunk(node: string, transfer: string): Promise<Uint8Array | undefined>
  /**
   * Returns this replica's copy of a batch, for a peer with a hole in its log. Returns nothing if this replica's
   * identity is not `replica`.
   */
  batch(position: number, replica: ReplicaId): BatchCopy | undefined
  /** Valid batches of a damaged replica from a position on, if its log still ends with `head`. */
  batches(position: number, head: LogHead): Uint8Array | undefined
  /** Searches a damaged replica's files for intact copies of a peer's damaged records. */
  records(wanted: readonly Remains[]): Promise<(Uint8Array | undefined)[]>
  /** For a forced recovery: describes its best copy and, unless it is a dry run, makes that its store. */
  salvage(options: { readonly dryRun: boolean }): Promise<SalvagedCopy>
}

export const replicaMethods: readonly (keyof ReplicaProtocol)[] = [
  'status',
  'fence',
  'lead',
  'attach',
  'append',
  'release',
  'install',
  'chunk',
  'batch',
  'batches',
  'records',
  'salvage',
]

/** Calls the same shard's replica on a node. Calls to one node arrive in order. */
export type CallReplica = <Method extends keyof ReplicaProtocol>(
  node: string,
  method: Method,
  ...parameters: Parameters<ReplicaProtocol[Method]>
) => Promise<Awaited<ReturnType<ReplicaProtocol[Method]>>>

/** One shard's part of a merged heartbeat (heartbeats.ts) to one follower, for a round that has started. */
export interface Beat {
  readonly shard: number
  readonly election: string
  /** The shard's next beat may take `dormantTicks`. */
  readonly isDormant?: boolean | undefined
  /** False once the leader has stepped down, which may happen within the tick. */
  isWanted(): boolean
  onAnswer(isConfirmed: boolean): void
  onError(error: unknown): void
}

export interface SalvageReport {
  /** The damage that was found. */
  readonly faults?: readonly unknown[]
  readonly lost: readonly { readonly file: string; readonly offset: number; readonly bytes: number }[]
  readonly isWritten: boolean
}

/** The storage backend. */
export interface ReplicaStorage {
  readonly disk: Disk
  /** Opens a store as a follower. */
  open(shard: number, path: string, createIfMissing: boolean): Promise<Store>
  install(path: string, chunks: AsyncIterable<Uint8Array>): Promise<unknown>
  /** Copies what is intact of a damaged store to `target`. Writes nothing in a dry run, or if it finds no damage. */
  salvage?(path: string, options: { readonly target: string; readonly dryRun: boolean }): Promise<SalvageReport>
  /** Removes a directory with its contents. */
  remove(path: string): Promise<void>
}

export type Report = (level: 'info' | 'warn', event: string, fields: Readonly<Record<string, string | number>>) => void

export interface ReplicaContext {
  readonly shard: number
  readonly node: string
  readonly path: string
  readonly storage: ReplicaStorage
  readonly host: Pick<ShardHost, 'attach' | 'detach' | 'drain' | 'router' | 'narrowOwnership' | 'retainLog'>
  readonly clock: Clock
  readonly tickMs: number
  readonly throttle: Throttle
  readonly call: CallReplica
  /** Works like `call` for `append`, but copies the batches at once and calls back. Without it, `call` is used. */
  readonly append?: ((node: string, body: AppendBody, caller: AppendCaller) => void) | undefined
  /** Merges the heartbeats of the worker's shards. Without it, each shard sends its own. */
  readonly heartbeats?: { add(node: string, beat: Beat): void } | undefined
  /** Runs a function at the end of this turn of the event loop, before the turn's calls go out. */
  readonly beforeSend: (run: () => void) => void
  readonly newId: () => string
  /** Why this node should not lead the shard now, given its voters. */
  readonly nodeObstacle?: ((fence: Fence) => string | undefined) | undefined
  /** Whether a leader should take a read lease. Asked once for each epoch. */
  readonly wantsLease?: (() => boolean) | undefined
  /** Whether a node has announced work that keeps it from answering now. */
  readonly isBusy?: ((node: string) => boolean) | undefined
  readonly report: Report
  /** Receives failures of background work, which is retried. */
  readonly onError: (error: unknown) => void
}
