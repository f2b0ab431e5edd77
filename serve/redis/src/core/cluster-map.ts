/** The topology reported to Redis Cluster clients. Each worker appears as a node. */

import type { SlotMap } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'

export interface ClusterNode {
  readonly id: string
  /** The address of the node's Redis listener. */
  readonly address: Address
  readonly isLive: boolean
  /** Whether this entry is one of several workers of a cluster node. */
  readonly isWorker?: boolean
}

export interface ClusterShard {
  readonly id: number
  readonly epoch: number
  readonly leader: string | undefined
  /** The IDs of the nodes that hold a replica of the shard, including the leader. */
  readonly replicas: readonly string[]
}

export interface ClusterMap {
  readonly self: string
  /** Whether this node can reach only a minority of the others, in which case the map may be stale. */
  readonly isCutOff?: boolean
  readonly slots: SlotMap
  readonly nodes: readonly ClusterNode[]
  readonly shards: readonly ClusterShard[]
}

/** Returns the node that leads a shard, or undefined while the shard has no live leader. */
export function leaderOf({ nodes, shards }: ClusterMap, shard: number): ClusterNode | undefined {
  const leader = shards.find(({ id }) => id === shard)?.leader
  return nodes.find(({ id, isLive }) => id === leader && isLive)
}
