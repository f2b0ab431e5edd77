/** Lets other components reach the worker's cluster node without loading the cluster's code. */

import type { ClusterNode } from '@orbitkv/cluster'
import type { Region } from '@orbitkv/regions'
import type { WorkerContext } from '../component.ts'

export function clusterHandle(): { node?: ClusterNode; region?: Region } {
  return {}
}

/** Returns the worker's cluster node, or undefined outside a cluster. */
export function clusterOf(worker: WorkerContext): ClusterNode | undefined {
  return worker.shared(clusterHandle).node
}
