/**
 * Moves a shard's leadership on request. This records a preference, and the leader hands over once the preferred node
 * has caught up.
 */

import { type ClusterClient, voterNodes } from '../client.ts'
import { clusterErrors } from '../errors.ts'
import { preferLeader } from '../preferred-leaders.ts'
import { askConditions } from './conditions.ts'

/** Throws `cluster.cannot_transfer` or `cluster.no_such_node`. */
export async function requestTransfer(client: ClusterClient, shard: number, node: string): Promise<void> {
  const [problem] = (await askConditions(client)).get(node)?.problems ?? []
  const { metadata, plan } = client
  const record = metadata.get('shards', shard)
  const refuse = (reason: string): Error => clusterErrors.cannot_transfer({ shard, node, reason })
  if (metadata.get('nodes', node) === undefined) throw clusterErrors.no_such_node({ node })
  if (record === undefined) throw refuse(plan.has(shard) ? 'the shard has no leaders yet' : 'there is no such shard')
  if (!voterNodes(record).includes(node)) throw refuse(`its replicas are on ${voterNodes(record).join(', ')}`)
  if (!client.isLive(node)) throw refuse('the node is down')
  if (!plan.get(shard)?.includes(node)) throw refuse('its replica is moving to another node')
  if (problem !== undefined) throw refuse(problem.text)
  await preferLeader(metadata, shard, node)
}
