/** What a cluster node is given. Everything that touches the outside world is here, so a simulation can replace it. */

import type { Coordinator } from '@orbitkv/coordination'
import type { ReplicaStorage, Report } from '@orbitkv/replication'
import type { SlotMap, SlotMapData } from '@orbitkv/routing'
import type { Address, Clock, DiskMonitor, Network, RandomUint32 } from '@orbitkv/runtime'
import type { ShardHost } from '@orbitkv/shard'
import type { Resources } from './capacity.ts'
import type { GuardedClock } from './guarded-clock.ts'
import type { SplitThresholds } from './split/plan.ts'
import type { WorkerState } from './worker-state.ts'

export interface ClientOptions {
  readonly coordinator: Coordinator
  readonly network: Network
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  readonly secret: string
  /** A second secret that is accepted while the secret is being rotated. */
  readonly previousSecret?: string | undefined
  /** How long a leader or a connection may be silent. The other intervals derive from it. */
  readonly electionTimeoutMs: number
}

/** A standalone data directory that a new cluster starts from. */
export interface Seed {
  readonly shards: readonly number[]
  /** Default: equal ranges. */
  readonly slots?: SlotMap | undefined
  /** The chunks of a snapshot. */
  read(shard: number): AsyncIterable<Uint8Array>
}

/** A shard's state, and when it was written. */
export interface ShardPoint {
  readonly revision: number
  readonly time: number
}

export interface CutRequest {
  readonly shards: readonly number[]
  /** The shards that an interrupted run of the command has restored, each with the first revision of its new history. */
  readonly recovered: ReadonlyMap<number, number>
}

export interface CutPoint extends ShardPoint {
  /** False if the shard's backups cannot be cut before every transaction that another of the shards lacks. */
  readonly isWhole: boolean
}

/**
 * The cluster's backups, from which a recovery can restore shards. The methods throw the errors of a restore. `slots`
 * is the cluster's slot map, which names the parent of a shard that the backups do not know yet.
 */
export interface ShardBackups {
  /** `parent` is set if the state comes from the backups of that shard, because this one has none. */
  newest(cluster: string, shard: number, slots?: SlotMapData): Promise<ShardPoint & { readonly parent?: number }>
  /** The newest states of several shards in which each transaction among them is whole or absent. */
  cut?(cluster: string, request: CutRequest, slots?: SlotMapData): Promise<Map<number, CutPoint>>
  /** Writes a revision, by default the newest, as a closed store at `path`. It resumes an interrupted call. */
  restore(cluster: string, shard: number, path: string, slots?: SlotMapData, revision?: number): Promise<void>
}

export interface NodeOptions extends ClientOptions {
  readonly nodeId: string
  readonly zone: string
  /** Set if the node has several workers. All have the same options, except `listen`, `host` and the connections. */
  readonly worker?: { readonly index: number; readonly state: WorkerState } | undefined
  readonly listen: Address
  readonly advertisedHost: string
  /** Nodes to ask, before creating a cluster, whether they already have one. */
  readonly peers: readonly Address[]
  /** Used only by the node that creates the cluster. */
  readonly initial: { readonly size: number; readonly shards: number; readonly replicas: number }
  /** Called before the node creates a cluster. It rejects if the backup target belongs to other data. */
  readonly checkCreation?: (() => Promise<void>) | undefined
  /** Called once the coordinator's records are read, before the node announces itself and so may raise the version. It throws to refuse. */
  readonly checkJoin?: (() => void) | undefined
  /** The configured number of replicas, which the cluster may not have granted. */
  readonly replicasWanted?: number | undefined
  /** Why the node would fail after a restart. */
  readonly restartProblem?: (() => string | undefined) | undefined
  /** Why this worker's replica of a standby's shard gets no writes from the primary. */
  readonly standbyProblem?: ((shard: number) => string | undefined) | undefined
  /** What the status reports of the node without changing the cluster's health. */
  readonly warnings?: (() => readonly string[]) | undefined
  /** Whether this worker still has to read the stored users. */
  readonly lacksUsers?: (() => boolean) | undefined
  /** Default: unlimited. */
  readonly resources?: Resources | undefined
  readonly serviceShards: readonly number[]
  readonly seed?: Seed | undefined
  readonly path: string
  readonly storage: ReplicaStorage
  /** Absent if the node has no backup target. */
  readonly backups?: ShardBackups | undefined
  /** The monitor that watches the disk of `storage`. Without one, the node does not see the disk's errors. */
  readonly diskMonitor?: DiskMonitor | undefined
  /** The clock that `storage` gives to the stores. The node keeps it at the cluster's time. */
  readonly storeClock?: GuardedClock | undefined
  readonly host: ShardHost
  readonly joinTimeoutMs: number
  /** How long a node may be down, or unable to store anything, before its replicas are rebuilt elsewhere. */
  readonly replaceAfterMs: number
  readonly moveBytesPerSecond: number
  /** Default: shards split only on request. */
  readonly split?: SplitThresholds | undefined
  /** Whether its leaders take read leases. Default: yes, unless the cluster was created at version 1. */
  readonly readLeases?: boolean | undefined
  /** Default: the newest. A simulation lowers it to stand for the last release. */
  readonly clusterVersionMax?: number | undefined
  readonly report: Report
  /** The node was removed or its id was taken, and it must stop. */
  readonly onFatal: (error: Error) => void
}
