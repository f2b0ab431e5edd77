/** An election that does not wait for the leader to fall silent. Safety must not depend on when elections start. */

import { electLeader, type LogHead, nodeOf, votersOf } from '@orbitkv/replication'
import type { SimulatedCluster } from './cluster.ts'
import type { Machine } from './machine.ts'

/** Runs an election that only these machines hear of. */
export async function electAmong(
  { admin }: SimulatedCluster,
  shard: number,
  machines: readonly Machine[],
): Promise<void> {
  const { metadata } = admin
  const call = admin.replicasOf(shard)
  await metadata.refresh()
  const current = metadata.get('shards', shard)!
  const raised = { ...current, epoch: current.epoch + 1, election: admin.newId(), leader: undefined }
  const record = await metadata.swap('shards', shard, current, raised)
  if (record === undefined) return
  const nodes = votersOf(record)
    .map(nodeOf)
    .filter((node) => machines.some(({ name }) => name === node))
  const heads: LogHead[] = []
  await Promise.allSettled(nodes.map(async (node) => heads.push(await call(node, 'fence', record, true))))
  const leader = electLeader(record, heads)?.replica
  if (leader !== undefined && (await metadata.swap('shards', shard, record, { ...record, leader })))
    await call(nodeOf(leader), 'lead', record.election)
}
