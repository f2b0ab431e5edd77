/**
 * The recovery that nodes run themselves when a shard's voters are old copies, and the operator's confirmation of it.
 *
 * Example: the disks are copied at 1:00, shard 0 is split at 2:00, and the copies are put back. Shard 1 has no copy, and that of
 * shard 0 has the keys of both. The first node of shard 0 starts shard 1 from that copy, and only then shard 0, which deletes them.
 *
 * It takes the steps of recover.ts, and leaves to the operator whatever an absent node could change:
 * 1. A shard starts from a copy that is not an elected voter's only once every node of the cluster has answered.
 * 2. A shard without a copy is recovered by the shard whose copy it inherits, and is never started empty.
 * 3. A copy keeps the keys of a shard that was split off it until that shard has a start.
 */

import type { ShardRecord } from '@orbitkv/coordination'
import { compareEntries, electLeader, hasGoneBack, nodeOf } from '@orbitkv/replication'
import { SlotMap, serviceShardMin } from '@orbitkv/routing'
import { type ClusterClient, voterNodes } from '../client.ts'
import { pollVoters, type ShardScope } from '../election.ts'
import { discover } from './discover.ts'
import { hasSlotsOf } from './inherit.ts'
import { type Decision, decide, force, forceFromNew, planForced, type ShardRecovery, type Survey } from './recover.ts'

/** Recovers the shard and its heirs if it has gone back, and `node` is the first of its old copies. Resolves to those shards. */
export async function leaveOldCopies(scope: ShardScope, node: string, record: ShardRecord): Promise<ShardRecovery[]> {
  const { client, shard } = scope
  const heads = (await pollVoters(scope, record)).statuses.map(({ head }) => head)
  const oldNodes = heads.filter(({ oldCopyAt }) => oldCopyAt !== undefined).map(({ replica }) => nodeOf(replica))
  if (!hasGoneBack(record, heads) || voterNodes(record).find((one) => oldNodes.includes(one)) !== node) return []
  const found = await discover(client, [])
  const survey: Survey = { ...found, client, config: client.config, waiting: [] }
  const own = decide(survey, shard, false)
  if (!isReady(survey, own) || (!hasCopy(own) && isSplitOff(survey, shard))) return []
  const children = childrenIn(survey, own).map((id) => decide(survey, id, false))
  const lost = children.filter(({ action }) => action === 'forced')
  // A child that can elect a leader may do so only because its empty replicas have yet to learn that they are old copies.
  if (children.some((child) => (lost.includes(child) ? !isReady(survey, child) : !hasCopy(child)))) return []
  const { starts } = await planForced(survey, [own, ...lost])
  const start = starts.get(own)
  if (start === undefined || lost.some((child) => !starts.has(child))) return []
  if (!hasCopy(own) && start.plan.backup !== undefined) return []
  if (lost.some((child) => !hasCopy(child) && starts.get(child)!.plan.parent === undefined)) return []
  const recovered: ShardRecovery[] = []
  for (const [heir, inherited] of starts)
    if (inherited.plan.parent === shard) recovered.push(await forceFromNew(survey, heir, inherited))
  return [...recovered, await force(survey, own, start)]
}

function isReady({ client, nodes }: Survey, { isGoneBack, fence, replicas }: Decision): boolean {
  const members = [...client.metadata.all('nodes').values()].filter(({ state }) => state !== 'removed')
  const haveAllAnswered = members.every(({ id }) => nodes.some(({ node }) => node === id))
  const winner = electLeader(
    fence,
    replicas.map(({ head }) => head),
  )
  return isGoneBack === true && (haveAllAnswered || (winner?.position ?? 0) > 0)
}

function hasCopy({ replicas }: Decision): boolean {
  return replicas.some(({ head }) => head.position > 0)
}

/** The shards whose slots the most advanced copy of this one still has. */
function childrenIn({ config, nodes }: Survey, { id, replicas }: Decision): number[] {
  const [best] = replicas.toSorted((a, b) => compareEntries(b.head, a.head))
  const owned = nodes.find(({ node }) => node === nodeOf(best.head.replica))!.ownership.get(id)
  return new SlotMap(config.slots).shards.filter((child) => hasSlotsOf(child, id, owned, config.slots))
}

/** Whether the shard was split off another. If no copy is left to inherit from, only the operator may give up its data. */
function isSplitOff({ config }: Survey, shard: number): boolean {
  const { ranges, version } = config.slots
  return shard < serviceShardMin && shard >= ranges.length - (version - 1)
}

/** What the status says of these shards' loss until an operator confirms it. Undefined if no shard has gone back. */
export function goneBackText({ metadata }: ClusterClient): string | undefined {
  const shards = [...metadata.all('shards')].filter(([, { wentBackTo }]) => wentBackTo !== undefined)
  if (shards.length === 0) return undefined
  const isSharded = metadata.cluster!.slots.ranges.length > 1
  const mayBeTorn = isSharded && shards.some(([name]) => Number(name) < serviceShardMin)
  const transactions = mayBeTorn
    ? 'transactions across shards may be half applied, unless the copies were taken of a stopped cluster'
    : 'no transaction is half applied'
  return `the cluster has gone back to old copies of its disks, and has lost any later writes; ${transactions}; check the data, and then run orbit cluster confirm`
}

/** Ends the warning about the shards that have gone back, and resolves to them. */
export async function confirmGoneBack({ metadata }: ClusterClient): Promise<number[]> {
  await metadata.refresh()
  const shards = [...metadata.all('shards')].flatMap(([name, { wentBackTo }]) =>
    wentBackTo === undefined ? [] : Number(name),
  )
  for (const shard of shards)
    await metadata.update('shards', shard, (record) => ({ ...record!, wentBackTo: undefined }))
  return shards.sort((a, b) => a - b)
}
