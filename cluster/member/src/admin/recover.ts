/**
 * Rebuilds the coordinator's records from the nodes, and restarts shards that have lost their majority.
 *
 * Every fence names its replica set. If a quorum of the set in the highest fence answers, no later set can have taken
 * effect, since that would have fenced one of them. Nothing is written unless every shard can be recovered.
 */

import { type ClusterRecord, coordinatorErrors, type ShardRecord } from '@orbitkv/coordination'
import { chooseLeader, type Fence, isQuorum, nodeOf, type ReplicaStatus } from '@orbitkv/replication'
import { SlotMap } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import { type ClusterClient, voterNodes } from '../client.ts'
import { clusterErrors } from '../errors.ts'
import { newestShared } from '../membership.ts'
import type { NodeDescription } from '../node.ts'

/** Nodes that did not answer may have seen later, unfinished elections. */
const epochGap = 1000

export interface RecoverOptions {
  /** Peer addresses to start from; the nodes there know the others. */
  readonly peers: readonly Address[]
  readonly acceptDataLoss: boolean
}

export interface ShardRecovery {
  readonly id: number
  /** `forced`: restarted from a minority, so acknowledged writes may be lost. */
  readonly action: 'unchanged' | 'rebuilt' | 'forced'
  readonly nodes: readonly string[]
}

export async function recoverCluster(client: ClusterClient, options: RecoverOptions): Promise<ShardRecovery[]> {
  const { metadata } = client
  await metadata.refresh()
  const nodes = await discover(client, options.peers)
  // A restored coordinator, or a node that was cut off, may have missed a split.
  const known = [metadata.cluster ?? [], nodes.map(({ cluster }) => cluster!)].flat()
  const [config] = known.filter(({ id }) => id === known[0].id).sort(newestFirst)
  const stranger = nodes.find(({ cluster }) => cluster?.id !== config.id)
  if (stranger !== undefined) {
    throw clusterErrors.cannot_recover({
      reason: `node ${stranger.node} belongs to cluster ${stranger.cluster?.id}, not ${config.id}`,
    })
  }
  await metadata.refresh()
  const shards = new Set([
    ...config.slots.ranges.map(({ shard }) => shard),
    ...nodes.flatMap(({ replicas, record }) => [...replicas.keys(), ...record.serviceShards]),
  ])
  // The copies of a split are no shard before their first election.
  const child = config.split?.child ?? new SlotMap(config.slots).shards.length
  if (!nodes.some(({ replicas }) => replicas.get(child)?.fence.epoch)) shards.delete(child)
  const decisions = Array.from(shards, (id) => {
    const stored = metadata.get('shards', id)
    const replicas = nodes.flatMap((node) => node.replicas.get(id) ?? [])
    return { id, stored, replicas, ...decide(id, stored, replicas, options.acceptDataLoss) }
  })
  await restoreNodeRecords(client, nodes)
  for (const { id, stored, replicas, action, fence } of decisions) {
    if (action === 'unchanged') continue
    const learners = replicas
      .map(({ head }) => nodeOf(head.replica))
      .filter((node) => !voterNodes(fence).includes(node))
    const record = { ...fence, epoch: fence.epoch + epochGap, election: client.newId(), leader: undefined, learners }
    if (!(await metadata.swap('shards', id, stored, record)))
      throw coordinatorErrors.contended({ key: `shards/${id}`, attempts: 1 })
  }
  // Last, because nodes ignore the coordinator until it has this record.
  if (metadata.cluster === undefined || newestFirst(config, metadata.cluster) < 0)
    await metadata.swap('cluster', 'config', metadata.cluster, config)
  return decisions.map(({ id, action, fence }) => ({ id, action, nodes: voterNodes(fence) }))
}

function newestFirst(a: ClusterRecord, b: ClusterRecord): number {
  const attempt = ({ split }: ClusterRecord): number => (split?.origin ? -1 : (split?.attempt ?? 0))
  const cancelled = ({ cancelledAttempt = 0 }: ClusterRecord): number => cancelledAttempt
  return b.slots.version - a.slots.version || cancelled(b) - cancelled(a) || attempt(b) - attempt(a)
}

function decide(
  shard: number,
  stored: ShardRecord | undefined,
  replicas: readonly ReplicaStatus[],
  acceptDataLoss: boolean,
): { action: ShardRecovery['action']; fence: Fence } {
  if (replicas.length === 0) {
    throw clusterErrors.cannot_recover({
      reason: `no replica of shard ${shard} is reachable; start one of its nodes, or restore a backup`,
    })
  }
  const [highest] = replicas.map(({ fence }) => fence).sort((a, b) => b.epoch - a.epoch)
  const isStoredCurrent = stored !== undefined && (stored.epoch > highest.epoch || stored.election === highest.election)
  const fence = isStoredCurrent ? stored : highest
  const heads = replicas.map(({ head }) => head)
  if (
    isQuorum(
      fence,
      heads.map(({ replica }) => replica),
    )
  )
    return { action: isStoredCurrent ? 'unchanged' : 'rebuilt', fence }
  if (!acceptDataLoss) throw clusterErrors.majority_lost({ shard, nodes: voterNodes(fence).join(', ') })
  return {
    action: 'forced',
    fence: { ...fence, members: [chooseLeader(heads, () => 0)], next: undefined, forming: false },
  }
}

/** Asks the given nodes, those that the coordinator lists, and all that any of them know. */
async function discover(client: ClusterClient, peers: readonly Address[]): Promise<NodeDescription[]> {
  const found = new Map<string, NodeDescription>()
  const asked = new Set<string>()
  let problem = 'name at least one with --peers'
  const ask = async (address: Address): Promise<void> => {
    const key = `${address.host}:${address.port}`
    if (asked.has(key)) return
    asked.add(key)
    const node = await client.peers.call<NodeDescription>(address, 'describe').catch((error: Error) => {
      problem = ((error.cause ?? error) as Error).message
    })
    if (node?.cluster === undefined) return
    found.set(node.node, node)
    await askAll(node.nodes)
  }
  const askAll = (records: NodeDescription['nodes']): Promise<unknown> =>
    Promise.all(records.filter(({ state }) => state !== 'removed').map(({ endpoints }) => ask(endpoints.peer)))
  await Promise.all([...peers.map(ask), askAll([...client.metadata.all('nodes').values()])])
  if (found.size === 0) throw clusterErrors.cannot_recover({ reason: `no node answered: ${problem}` })
  return [...found.values()]
}

async function restoreNodeRecords({ metadata }: ClusterClient, nodes: readonly NodeDescription[]): Promise<void> {
  // What a node says of itself overrides what others remember of it.
  for (const record of [...nodes.map((node) => node.record), ...nodes.flatMap((node) => node.nodes)]) {
    if (metadata.get('nodes', record.id) === undefined) await metadata.swap('nodes', record.id, undefined, record)
  }
  for (const [name, record] of newestShared(nodes.flatMap(({ shared }) => shared))) {
    const stored = metadata.get('shared', name)
    if (record.sequence > (stored?.sequence ?? 0)) await metadata.swap('shared', name, stored, record)
  }
}
