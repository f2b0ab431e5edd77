/** What a node reports of itself for a recovery or a split. Spec: docs/formats/peer-v1.md */

import { isOlder, type NodeRecord } from '@orbitkv/coordination'
import type { ReplicaStatus } from '@orbitkv/replication'
import type { Ownership } from '@orbitkv/shard'
import type { NodeState } from './membership.ts'

/** All that a node knows without the coordinator. */
export interface NodeDescription extends NodeState {
  readonly record: NodeRecord
  readonly replicas: ReadonlyMap<number, ReplicaStatus>
  /** The ownership of each replica that has been part of a split. */
  readonly ownership: ReadonlyMap<number, Ownership>
  readonly elections: number
  readonly hasCoordinator: boolean
}

/** Merges the workers' descriptions, which must be in worker order. */
export function mergeDescriptions(workers: readonly NodeDescription[]): NodeDescription {
  const [first] = workers
  // Each worker follows the coordinator by itself, and one may have acted on a split that worker 0 has not seen.
  const newest = workers.reduce((best, one) => (isOlder('cluster', best.cluster, one.cluster) ? one : best))
  return {
    ...first,
    cluster: newest.cluster,
    replicas: new Map(workers.flatMap(({ replicas }) => [...replicas])),
    ownership: new Map(workers.flatMap(({ ownership = [] }) => [...ownership])),
    elections: workers.reduce((sum, { elections }) => sum + elections, 0),
    hasCoordinator: workers.every(({ hasCoordinator }) => hasCoordinator),
  }
}
