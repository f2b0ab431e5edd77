/** Where shards and other servers are, and how to reach them. A target is a shard id, or a number that stands for a server. */

import type { Topology } from '@orbitkv/routing'
import { type Router, SlotMap, shardCountMax } from '@orbitkv/routing'
import type { Connection } from '@orbitkv/runtime'
import type { ClientCount } from '../connection/client-count.ts'
import type { ClusterMap } from '../core/cluster-map.ts'
import type { LaneConnection } from './lane.ts'

export interface Placement {
  /** Whether shards have replicas and change leaders. */
  readonly isCluster: boolean
  readonly slots: SlotMap
  /** Reaches the shards' services. Without it no command can span shards. */
  readonly router: Router | undefined
  /** The target that stands for this server. */
  readonly self: number
  /** The servers of this process. */
  readonly workers: readonly number[]
  /** This server's client ids are `index` modulo `count`, and so unique in the process. */
  readonly numbering: { readonly index: number; readonly count: number }
  /** Shared by the servers of this process, for the connection limit. */
  readonly clientCount: ClientCount | undefined
  /** All other servers, in this process or the cluster. */
  peers(): readonly number[]
  /** The connection may be used at once. It closes with `NotRun` if the target is unreachable for `waitMs`. */
  connect(target: number, waitMs: number): LaneConnection
  /** The target for eventually consistent reads of a shard whose replica is in another worker of this node. */
  nearbyReplica(shard: number): number | undefined
  map(): ClusterMap
  /** Whether this node is partitioned, so that waiting for another node is futile and clients should connect elsewhere. */
  isCutOff(): boolean
}

/** The options of a server that is one of several workers. */
export interface WorkerOptions {
  /** The server's first shard. */
  readonly shard: number
  /** The addresses are known only once all workers are listening. */
  readonly topology: () => Topology
  readonly connect: (shard: number) => Connection
  /** Shared by all workers, for the connection limit. */
  readonly clientCount?: ClientCount
}

/** Within a process, a server is reached through its first shard. */
export function workerPlacement(
  { shard, topology, connect, clientCount }: WorkerOptions,
  layout: 'server-per-shard' | 'server-per-worker',
  router?: Router,
): Placement {
  const slots = router?.slots ?? SlotMap.even(topology().shardCount)
  const workers = layout === 'server-per-shard' ? slots.shards : topology().workers.map(({ shards }) => shards[0]!)
  const peers = workers.filter((other) => other !== shard)
  return {
    isCluster: false,
    slots,
    router,
    self: shard,
    workers,
    numbering: { index: shard, count: topology().shardCount },
    clientCount,
    peers: () => peers,
    connect,
    nearbyReplica: () => undefined,
    isCutOff: () => false,
    map: () => mapOf(topology(), slots, shard),
  }
}

/** A SCAN cursor modulo this is its shard, however many shards a split adds meanwhile. */
export function cursorStepOf({ isCluster, slots }: Placement): number {
  return isCluster ? shardCountMax : slots.shards.length
}

export function mapOf({ workers }: Topology, slots: SlotMap, ownShard: number): ClusterMap {
  return {
    self: workers.find(({ shards }) => shards.includes(ownShard))!.id,
    slots,
    nodes: workers.map(({ id, address }) => ({ id, address, isLive: true })),
    shards: workers.flatMap(({ id: leader, shards }) =>
      shards.map((id) => ({ id, epoch: 0, leader, replicas: [leader] })),
    ),
  }
}
