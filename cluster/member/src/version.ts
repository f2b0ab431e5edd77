/**
 * Raises the cluster's version to the lowest among its nodes. Spec: docs/formats/cluster-v1.md
 *
 * A node announces its version in its `live` record, which each process writes afresh. The `nodes` record would
 * mislead: an older release preserves the fields that a newer one left there. So the version of a node that is down
 * is unknown, and holds the cluster back until the node returns or is removed.
 */

import { type ClusterRecord, type Metadata, versionOfCluster } from '@orbitkv/coordination'
import { clusterVersions, earlyShardCountMax, type SlotMapData, shardCountMax } from '@orbitkv/routing'

/** The newest cluster version that a node knows. Undefined while it is down. */
export function versionOfNode(metadata: Metadata, node: string): number | undefined {
  const live = metadata.get('live', node)
  return live && (live.clusterVersionMax ?? clusterVersions.initial)
}

/** Whether a node runs a release that cannot read what the cluster writes. Such a node is given no replicas. */
export function isOutdated(metadata: Metadata, node: string): boolean {
  return (versionOfNode(metadata, node) ?? Infinity) < versionOfCluster(metadata.cluster)
}

/** The most shards that all nodes of a cluster can handle. */
export function shardCountMaxOf(cluster: ClusterRecord): number {
  return versionOfCluster(cluster) < clusterVersions.third ? earlyShardCountMax : shardCountMax
}

/** The version that a new cluster must start at, which keeps older nodes out. Undefined if any node may join. */
export function firstVersionFor({ ranges }: SlotMapData): number | undefined {
  return ranges.length > earlyShardCountMax ? clusterVersions.third : undefined
}

/** Returns the new version if this call raised it. */
export async function raiseVersion(metadata: Metadata): Promise<number | undefined> {
  const isDue = (): boolean => lowestVersion(metadata) > versionOfCluster(metadata.cluster)
  if (!isDue()) return undefined
  // The cache may still show a process that an older release has since replaced.
  await metadata.refresh()
  if (!isDue()) return undefined
  const cluster = metadata.cluster!
  const raised = { ...cluster, clusterVersion: lowestVersion(metadata) }
  return (await metadata.swap('cluster', 'config', cluster, raised))?.clusterVersion
}

function lowestVersion(metadata: Metadata): number {
  const registered = metadata.all('nodes')
  if (registered.size < (metadata.cluster?.size ?? Infinity)) return clusterVersions.initial
  const members = [...registered.values()].filter(({ state }) => state !== 'removed').map(({ id }) => id)
  // A node that is joining is live before it has registered.
  const versions = [...members, ...metadata.all('live').keys()].map((node) => versionOfNode(metadata, node))
  return versions.length === 0
    ? clusterVersions.initial
    : Math.min(...versions.map((one) => one ?? clusterVersions.initial))
}
