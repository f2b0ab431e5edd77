/** `orbit cluster transfer` and `reset-time`. */

import { minute } from '@orbitkv/base'
import { type ClusterClient, clusterStatus, requestTransfer, resetShardTime } from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { etcdShard } from '@orbitkv/routing'
import type { Context } from '../../context.ts'
import { shardName } from './summary.ts'

const pollMs = 250

export async function transfer(
  context: Context,
  client: ClusterClient,
): Promise<{ document: object; lines: string[] }> {
  const { args, clock } = context
  const shard = shardOperand(context)
  const node = args.operand(2)
  if (node === undefined)
    throw nodeErrors.missing_argument({ action: 'transfer', argument: 'a shard and the id of a node' })
  const deadlineMs = clock.monotonic() + (args.number('wait') ?? minute)
  await requestTransfer(client, shard, node)
  while ((await clusterStatus(client)).shards.find(({ id }) => id === shard)?.leader !== node) {
    if (clock.monotonic() >= deadlineMs) throw nodeErrors.still_transferring({ node, shard: shardName(shard) })
    await clock.sleep(pollMs)
  }
  return { document: { shard, leader: node }, lines: [`${node} leads shard ${shardName(shard)}`] }
}

export async function resetTime(
  context: Context,
  client: ClusterClient,
): Promise<{ document: object; lines: string[] }> {
  const shard = shardOperand(context)
  const aheadMs = await resetShardTime(client, shard)
  const result = aheadMs === 0 ? 'is not ahead' : `was set back by ${Math.round(aheadMs / 1000)} s`
  return { document: { shard, aheadMs }, lines: [`the time of shard ${shardName(shard)} ${result}`] }
}

export function parseShard(text: string): number | undefined {
  if (text === shardName(etcdShard)) return etcdShard
  return /^\d{1,5}$/.test(text) ? Number(text) : undefined
}

function shardOperand({ args }: Context): number {
  const shard = parseShard(args.operand(1) ?? '')
  if (shard !== undefined) return shard
  throw nodeErrors.missing_argument({ action: args.operand(0), argument: 'the number of a shard, or etcd' })
}
