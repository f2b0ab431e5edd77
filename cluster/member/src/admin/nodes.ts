/** Draining and removing nodes. These only change a node's record; the shards' leaders then move the replicas. */

import type { NodeRecord } from '@orbitkv/coordination'
import { isQuorum, nodeOf, votersOf } from '@orbitkv/replication'
import { type ClusterClient, isStandby, voterNodes } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { clusterErrors } from '../errors.ts'

/** Throws `cluster.too_few_nodes` if its replicas would have nowhere to go. */
export async function drainNode(client: ClusterClient, node: string): Promise<void> {
  await checkNode(client, node)
  const { replicas } = client.config
  const nodes = [...client.metadata.all('nodes').values()]
  const remaining = nodes.filter(({ id, state, lost }) => id !== node && state === 'active' && !lost).length
  if (remaining < replicas) throw clusterErrors.too_few_nodes({ node, remaining, replicas })
  await setState(client, node, 'draining')
}

export async function undrainNode(client: ClusterClient, node: string): Promise<void> {
  await checkNode(client, node)
  await setState(client, node, 'active')
}

/** Permanently bars the node's data directory. Throws `cluster.majority_lost` if a quorum still needs the node. */
export async function removeNode(client: ClusterClient, node: string): Promise<void> {
  await checkNode(client, node)
  const canStore = (id: string): boolean => client.isLive(id) && !client.metadata.get('nodes', id)?.lost
  for (const shard of shardsOn(client, node)) {
    const record = client.metadata.get('shards', shard)!
    const others = votersOf(record).filter((id) => nodeOf(id) !== node && canStore(nodeOf(id)))
    if (!isQuorum(record, others)) throw clusterErrors.majority_lost({ shard, nodes: voterNodes(record).join(', ') })
  }
  await setState(client, node, 'removed')
  await client.metadata.deleteCounter(client.metadata.get('nodes', node)!.directory)
}

/** The shards that have a voting replica on a node. */
export function shardsOn(client: ClusterClient, node: string): number[] {
  return [...client.metadata.all('shards')].flatMap(([id, record]) =>
    voterNodes(record).includes(node) ? Number(id) : [],
  )
}

/**
 * The shards for which a drain has yet to wait. A standby's shards have no records, so its node is asked instead. It
 * deletes each copy once other nodes have the data.
 */
export async function shardsLeftOn(client: ClusterClient, node: string): Promise<number[]> {
  if (!isStandby(client.config) || !client.isLive(node)) return shardsOn(client, node)
  return client.call<NodeDescription>(node, 'describe').then(
    ({ replicas }) => [...replicas].flatMap(([shard, { head }]) => (head.epoch > 0 ? shard : [])),
    () => [...client.plan.keys()],
  )
}

async function checkNode({ metadata }: ClusterClient, node: string): Promise<void> {
  await metadata.refresh()
  if (metadata.cluster === undefined) throw clusterErrors.not_found()
  if (metadata.get('nodes', node) === undefined) throw clusterErrors.no_such_node({ node })
}

async function setState(client: ClusterClient, node: string, state: NodeRecord['state']): Promise<void> {
  await client.metadata.update('nodes', node, (record) => {
    if (record === undefined) throw clusterErrors.no_such_node({ node })
    if (record.state === 'removed' && state !== 'removed') throw clusterErrors.node_removed({ node })
    return { ...record, state, sequence: (record.sequence ?? 0) + 1 }
  })
}
