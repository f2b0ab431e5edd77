/**
 * Raises the cluster's version: to the oldest that this release supports before a node serves, and then to the lowest
 * among its nodes. Spec: docs/formats/cluster-v1.md
 *
 * A node announces its version in its `live` record, which each process writes afresh. The `nodes` record would
 * mislead: an older release preserves the fields that a newer one left there. So the version of a node that is down
 * is unknown, and holds the cluster back until the node returns or is removed.
 */

import { coordinatorErrors, type Metadata, versionOfCluster } from '@orbitkv/coordination'
import { clusterVersionMin } from '@orbitkv/routing'
import { clusterErrors } from './errors.ts'

/** The newest cluster version that a node knows. Undefined while it is down. */
export function versionOfNode(metadata: Metadata, node: string): number | undefined {
  const live = metadata.get('live', node)
  return live && (live.clusterVersionMax ?? 1)
}

/** Whether a node runs a release that cannot read what the cluster writes. Such a node is given no replicas. */
export function isOutdated(metadata: Metadata, node: string): boolean {
  return (versionOfNode(metadata, node) ?? Infinity) < versionOfCluster(metadata.cluster)
}

/**
 * Raises a version below `clusterVersionMin`, and returns the new one if it did. Nodes that are down do not hold this
 * back, since they refuse the raised version until they are upgraded. Throws `cluster.older_node_running`.
 */
export async function migrateVersion(metadata: Metadata): Promise<number | undefined> {
  const isDue = (): boolean => versionOfCluster(metadata.cluster) < clusterVersionMin
  if (isDue()) await metadata.refresh()
  if (!isDue()) return undefined
  for (const node of metadata.all('live').keys())
    if (versionOfNode(metadata, node)! < clusterVersionMin) throw clusterErrors.older_node_running({ node })
  const version = await swapVersion(metadata, clusterVersionMin)
  if (isDue()) throw coordinatorErrors.contended({ key: 'cluster/config', attempts: 1 })
  return version
}

/** Returns the new version if this call raised it. */
export async function raiseVersion(metadata: Metadata): Promise<number | undefined> {
  const isDue = (): boolean => lowestVersion(metadata) > versionOfCluster(metadata.cluster)
  // The cache may still show a process that an older release has since replaced.
  if (isDue()) await metadata.refresh()
  return isDue() ? swapVersion(metadata, lowestVersion(metadata)) : undefined
}

async function swapVersion(metadata: Metadata, clusterVersion: number): Promise<number | undefined> {
  const cluster = metadata.cluster!
  return (await metadata.swap('cluster', 'config', cluster, { ...cluster, clusterVersion }))?.clusterVersion
}

/** 0 while the version of some node is unknown. */
function lowestVersion(metadata: Metadata): number {
  const registered = metadata.all('nodes')
  if (registered.size < (metadata.cluster?.size ?? Infinity)) return 0
  const members = [...registered.values()].filter(({ state }) => state !== 'removed').map(({ id }) => id)
  // A node that is joining is live before it has registered.
  const versions = [...members, ...metadata.all('live').keys()].map((node) => versionOfNode(metadata, node) ?? 0)
  return versions.length === 0 ? 0 : Math.min(...versions)
}
