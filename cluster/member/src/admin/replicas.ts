/** Changes the number of replicas. This only changes the cluster's record; the shards' leaders then add the copies. */

import type { ClusterClient } from '../client.ts'
import { clusterErrors } from '../errors.ts'

export async function setReplicas(client: ClusterClient, replicas: number): Promise<void> {
  const { metadata } = client
  await metadata.refresh()
  await metadata.update('cluster', 'config', () => {
    const { config } = client
    const refusal = (reason: string): Error => clusterErrors.cannot_replicate({ replicas, reason })
    const nodes = [...metadata.all('nodes').values()].filter(({ id, state }) => state === 'active' && client.isLive(id))
    if (config.split !== undefined) throw clusterErrors.split_running({ shard: config.split.parent })
    const most = Math.max(
      0,
      ...[...metadata.all('shards').values()].map(({ members, next }) => (next ?? members).length),
    )
    if (replicas < Math.min(most, config.replicas)) throw refusal(`a shard has ${most}, and that number cannot fall`)
    if (nodes.length < replicas) throw refusal(`each needs an active node, and the cluster has ${nodes.length}`)
    return { ...config, replicas }
  })
}

export function fewerReplicasText(kept: number, wanted: number, possible: number = wanted): string {
  const remedy = `with ${possible} nodes up, run orbit cluster rebalance --replicas ${possible}`
  return `cluster.replicas is ${wanted}, but the cluster keeps only ${kept} of each shard; ${remedy}`
}
