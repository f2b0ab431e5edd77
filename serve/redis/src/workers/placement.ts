/** Where shards and other servers are, and how to reach them. A target is a shard id, or a number that stands for a server. */

import type { Topology } from '@orbitkv/routing'
import { type Router, type SlotMap, shardCountMax } from '@orbitkv/routing'
import type { Connection } from '@orbitkv/runtime'
import type { ClientCount } from '../connection/client-count.ts'
import type { ClusterMap } from '../core/cluster-map.ts'
import type { LaneConnection } from './lane.ts'

export interface Placement {
  /** Whether shards have replicas and change leaders. */
  readonly isCluster: boolean
  readonly slots: SlotMap
  /** The router for calls to the shards' services. */
  readonly router: Router
  /** The target that stands for this server. */
  readonly self: number
  /** The targets of all servers in this process, including this one. */
  readonly workers: readonly number[]
  /** This server's client IDs are congruent to `index` modulo `count`, which makes them unique in the process. */
  readonly numbering: { readonly index: number; readonly count: number }
  /** The client count that the servers of this process share, to enforce the connection limit. */
  readonly clientCount: ClientCount | undefined
  /** Returns the targets of all other servers, in this process or in the cluster. */
  peers(): readonly number[]
  /** Returns the target of the server that has this ID in the map. */
  targetOf(id: string): number
  /** Returns this server and its peers, in an order that all of them share. */
  servers(): readonly number[]
  /**
   * Opens a connection to a target, which may be used at once. It closes with `NotRun` if the target is unreachable for
   * `waitMs`. A server that is only slow to answer gets longer.
   */
  connect(target: number, waitMs: number): LaneConnection
  /** If another worker of this node has a replica of the shard, returns its target, for eventually consistent reads. */
  nearbyReplica(shard: number): number | undefined
  map(): ClusterMap
  /** Whether this node is partitioned, so that waiting for another node is futile and clients should connect elsewhere. */
  isCutOff(): boolean
}

/** The options of a server that is one of several workers. */
export interface WorkerOptions {
  /** The server's first shard. */
  readonly shard: number
  /**
   * Returns the workers and their shards. It is a function because the addresses are known only once all workers are
   * listening.
   */
  readonly topology: () => Topology
  readonly connect: (shard: number) => Connection
  /** Shared by all workers, for the connection limit. */
  readonly clientCount?: ClientCount
}

/**
 * Builds the placement for the workers of one process, outside a cluster. A server's target is the ID of its first
 * shard.
 */
export function workerPlacement({ shard, topology, connect, clientCount }: WorkerOptions, router: Router): Placement {
  const { slots } = router
  const workers = topology().workers.map(({ shards }) => shards[0]!)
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
    targetOf: (id) => workers[topology().workers.findIndex((worker) => worker.id === id)],
    servers: () => workers,
    connect,
    nearbyReplica: () => undefined,
    isCutOff: () => false,
    map: () => mapOf(topology(), slots, shard),
  }
}

/**
 * Returns the step between a shard's SCAN cursors: a cursor modulo the step is its shard. In a cluster it is the
 * maximum shard count, so that cursors stay valid after a split.
 */
export function cursorStepOf({ isCluster, slots }: Pick<Placement, 'isCluster' | 'slots'>): number {
  return isCluster ? shardCountMax : slots.shards.length
}

/** The shard on which a SCAN with this cursor continues. */
export function cursorShard(text: string, placement: Pick<Placement, 'isCluster' | 'slots'>): number {
  if (!/^\d{1,20}$/.test(text)) return 0
  return Number(BigInt(text) % BigInt(cursorStepOf(placement))) % placement.slots.shards.length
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
