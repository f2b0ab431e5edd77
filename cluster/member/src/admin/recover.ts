/**
 * Rebuilds the coordinator's records from the nodes, and restarts shards that cannot elect a leader.
 *
 * Every fence names its replica set. If a quorum of the set in the highest fence answers, no later set can have taken
 * effect, since that would have fenced one of them. Nothing is written unless every shard can be recovered.
 */

import { coordinatorErrors, type ShardRecord } from '@orbitkv/coordination'
import { electLeader, type Fence, isQuorum, nodeOf, type ReplicaStatus } from '@orbitkv/replication'
import { SlotMap } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import { type ClusterClient, voterNodes } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { clusterErrors } from '../errors.ts'
import { type ForcedPlan, type ForcedStart, planForcedStart } from './forced.ts'
import { newestConfig, restoreConfig, restoreNodeRecords } from './restore-records.ts'

/** A recovery skips this many epochs, because nodes that did not answer may have seen later, unfinished elections. */
const epochGap = 1000

export interface RecoverOptions {
  /** Peer addresses to start from; the nodes there know the others. */
  readonly peers: readonly Address[]
  readonly acceptDataLoss: boolean
  /** Called with what the forced shards would lose, before anything changes and even without `acceptDataLoss`. */
  readonly onForced?: (plans: readonly ForcedPlan[]) => unknown
}

export interface ShardRecovery {
  readonly id: number
  /** `forced`: restarted from one copy, so acknowledged writes may be lost. */
  readonly action: 'unchanged' | 'rebuilt' | 'forced'
  readonly nodes: readonly string[]
}

export async function recoverCluster(client: ClusterClient, options: RecoverOptions): Promise<ShardRecovery[]> {
  const { metadata } = client
  await metadata.refresh()
  const nodes = await discover(client, options.peers)
  await metadata.refresh()
  const config = newestConfig(metadata.cluster, nodes)
  const shards = new Set([
    ...config.slots.ranges.map(({ shard }) => shard),
    ...nodes.flatMap(({ replicas, record }) => [...replicas.keys(), ...record.serviceShards]),
  ])
  // The copies that a split makes do not count as a shard until their first election.
  const child = config.split?.child ?? new SlotMap(config.slots).shards.length
  if (!nodes.some(({ replicas }) => replicas.get(child)?.fence.epoch)) shards.delete(child)
  const waiting = await waitingNodes(client, nodes)
  const decisions = Array.from(shards, (id) => {
    const stored = metadata.get('shards', id)
    const replicas = nodes.flatMap((node) => node.replicas.get(id) ?? [])
    return { id, stored, replicas, ...decide(id, stored, replicas, waiting) }
  })
  const forced = decisions.filter(({ action }) => action === 'forced')
  const starts = new Map<number, ForcedStart>()
  for (const { id, fence } of forced) starts.set(id, await planForcedStart(client, id, fence, nodes))
  if (forced.length > 0) {
    await options.onForced?.(Array.from(starts.values(), ({ plan }) => plan))
    const [{ id: shard, fence }] = forced
    if (!options.acceptDataLoss) throw clusterErrors.majority_lost({ shard, nodes: voterNodes(fence).join(', ') })
  }
  for (const decision of forced) {
    const { id, fence } = decision
    const members = [await starts.get(id)!.prepare()]
    decision.fence = { ...fence, members, next: undefined, forming: false, forcedAt: fence.epoch + epochGap }
  }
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
  await restoreConfig(client, config)
  return decisions.map(({ id, action, fence }) => ({ id, action, nodes: voterNodes(fence) }))
}

function decide(
  shard: number,
  stored: ShardRecord | undefined,
  replicas: readonly ReplicaStatus[],
  waiting: readonly string[],
): { action: ShardRecovery['action']; fence: Fence } {
  if (replicas.length === 0) {
    throw clusterErrors.cannot_recover({
      reason: `no replica of shard ${shard} is reachable; start one of its nodes, or restore a backup`,
    })
  }
  // If two elections share an epoch, the one with a leader wins, because a quorum has entered it.
  const [{ fence: highest }] = replicas.toSorted(
    (a, b) => b.fence.epoch - a.fence.epoch || Number(b.hasLeader) - Number(a.hasLeader),
  )
  const isStoredCurrent = stored !== undefined && (stored.epoch > highest.epoch || stored.election === highest.election)
  const fence = isStoredCurrent ? stored : highest
  const heads = replicas.map(({ head }) => head)
  const ids = heads.map(({ replica }) => replica)
  // Damaged replicas repair each other only once their record is back and their nodes have joined.
  const hasTriedRepair = isStoredCurrent && !ids.some((id) => waiting.includes(nodeOf(id)))
  const canElect = hasTriedRepair ? electLeader(fence, heads) !== undefined : isQuorum(fence, ids)
  if (!canElect) return { action: 'forced', fence }
  return { action: isStoredCurrent ? 'unchanged' : 'rebuilt', fence }
}

/** The nodes whose replicas are open but answer no calls, since they have not joined. */
async function waitingNodes({ peers }: ClusterClient, nodes: readonly NodeDescription[]): Promise<string[]> {
  const probes = nodes.map(async ({ node, record, replicas }) => {
    const [shard] = replicas.keys()
    if (shard === undefined) return []
    return peers.call(record.endpoints.peer, 'status', [shard]).then(
      () => [],
      () => [node],
    )
  })
  return (await Promise.all(probes)).flat()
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
