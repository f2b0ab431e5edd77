/** Lets other components reach the worker's cluster node without loading the cluster's code. */

import type { ClusterNode } from '@orbitkv/cluster'
import type { Region } from '@orbitkv/regions'
import type { WorkerContext } from '../component.ts'

/** `lastVersion` is the cluster version that the node's directory had before this start. */
export function clusterHandle(): { node?: ClusterNode; region?: Region; lastVersion?: number } {
  return {}
}

/** Returns the worker's cluster node, or undefined outside a cluster. */
export function clusterOf(worker: WorkerContext): ClusterNode | undefined {
  return worker.shared(clusterHandle).node
}
