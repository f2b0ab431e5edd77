/** How many replicas a node can hold, and how it divides its disk quota among them. Pure functions. */

import { KiB } from '@orbitkv/base'
import { serviceShardMin } from '@orbitkv/routing'
import { clusterErrors } from './errors.ts'

/** What the process may use, before it has opened any replica. */
export interface Resources {
  readonly descriptors: number
  readonly memoryBytes: number
  /** The descriptors without which a replica of the node's backend cannot open. */
  readonly descriptorsPerReplica: number
}

export interface ClusterShape {
  readonly size: number
  readonly shards: number
  readonly replicas: number
}

/** Less than an empty replica takes (docs/scale.md), so that no count is refused that could work. */
const replicaBytesMin = 192 * KiB

/** Throws `cluster.too_many_shards` if a node cannot hold its part of a new cluster even while that is empty. */
export function assertCanHold(resources: Resources, { size, shards, replicas }: ClusterShape): void {
  const held = Math.floor((shards * Math.min(replicas, size)) / size)
  const limits = {
    'limit on open files (ulimit -n)': Math.floor(resources.descriptors / resources.descriptorsPerReplica),
    memory: Math.floor(resources.memoryBytes / replicaBytesMin),
  }
  for (const [limit, max] of Object.entries(limits)) {
    if (held > max) throw clusterErrors.too_many_shards({ shards, held, limit, max })
  }
}

/**
 * For each shard, the number of parts into which the quota is divided: the shards on the fullest of its nodes. All its
 * replicas thus have one limit, whichever leads. A service's shard gets a part on top, as on a single server.
 *
 * There are never more parts than the configured shape gives, so that a split or a lost node does not stop a shard's
 * writes.
 */
export function quotaSharesOf(
  plan: ReadonlyMap<number, readonly string[]>,
  { size, shards, replicas }: ClusterShape,
): Map<number, number> {
  const partsMax = Math.ceil((shards * Math.min(replicas, size)) / size)
  const held = new Map<string, number>()
  for (const [shard, nodes] of plan) {
    if (shard < serviceShardMin) for (const node of nodes) held.set(node, Math.min(partsMax, (held.get(node) ?? 0) + 1))
  }
  return new Map(
    Array.from(plan, ([shard, nodes]) => [shard, Math.max(1, ...nodes.map((node) => held.get(node) ?? 0))]),
  )
}
