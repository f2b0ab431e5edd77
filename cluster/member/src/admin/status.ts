/** The state of a cluster, from the coordinator's records and from what the nodes and each shard's leader report. */

import { minute } from '@orbitkv/base'
import { type NodeRecord, versionOfCluster } from '@orbitkv/coordination'
import { type FollowerStatus, nodeOf, type ReplicaStatus, votersOf } from '@orbitkv/replication'
import { type SlotRange, workerCountOf } from '@orbitkv/routing'
import { type ClusterClient, isStandby, voterNodes } from '../client.ts'
import type { NodeCondition } from '../condition.ts'
import { crashLoop } from '../health/crashes.ts'
import type { NodeProblem } from '../health/problems.ts'
import { isOutdated, versionOfNode } from '../version.ts'
import { askConditions } from './conditions.ts'
import { isSplitKnown } from './splits.ts'

/** From best to worst. `degraded`: everything is served and replicated, but a node or a shard has a problem. */
export const healthLevels = [
  'healthy',
  'standby',
  'moving',
  'degraded',
  'under-replicated',
  'forming',
  'unavailable',
] as const
export type Health = (typeof healthLevels)[number]

/** A shard whose time is ahead by less than this is reported, but still counts as healthy. */
const timeAheadMsMax = 5 * minute

export interface ReplicaSummary extends Partial<Pick<FollowerStatus, 'lagBatches' | 'lagMs' | 'snapshotProgress'>> {
  readonly node: string
  readonly role: 'leader' | 'follower' | 'learner'
  readonly state: FollowerStatus['state'] | 'standby' | 'unknown'
}

export interface ShardStatus {
  readonly id: number
  readonly health: Health
  readonly epoch: number
  readonly leader: string | undefined
  readonly revision: number | undefined
  readonly replicas: readonly ReplicaSummary[]
  /** What is wrong with it, or why the leader could not be asked. */
  readonly problem?: string
}

export interface ClusterStatus {
  readonly id: string
  readonly health: Health
  /** The newest cluster version that every node knows. */
  readonly version: number
  readonly size: number
  readonly replicas: number
  /** The nodes' `cluster.replicas`, if the cluster keeps fewer. */
  readonly replicasWanted?: number
  readonly nodes: readonly (Pick<NodeRecord, 'id' | 'zone' | 'state' | 'lost' | 'endpoints'> & {
    readonly live: boolean
    readonly workers: number
    /** The newest cluster version that this node knows. Undefined while the node is down. */
    readonly version: number | undefined
    readonly problems: readonly NodeProblem[]
    /** Absent if the node has none. */
    readonly warnings?: readonly string[] | undefined
  })[]
  readonly shards: readonly ShardStatus[]
  /** The slots that no shard serves now. */
  readonly unservedSlots: readonly SlotRange[]
  /** The shard that is being split. */
  readonly splitting?: number
  /**
   * The time before which a restore has every write, which is the earliest over all shards. It is 0 if some shard has no
   * known backup, and absent if no node makes backups.
   */
  readonly restorableUpTo?: number
}

export async function clusterStatus(client: ClusterClient): Promise<ClusterStatus> {
  const conditions = await askConditions(client)
  const claims = await Promise.all(Array.from(client.plan.keys(), (shard) => askLeader(client, shard)))
  // A caller that goes on to read the records must not find them older than this status.
  if (claims.some(({ id, epoch }) => epoch > (client.metadata.get('shards', id)?.epoch ?? 0)))
    await client.metadata.refresh()
  const { id, size, replicas, split } = client.config
  const { health: ofService, shards, unservedSlots, ...backups } = summarize(client, claims, conditions)
  // A node serves without its lease, but its replicas are replaced if it stays without one.
  const isRegistered = shards.every(({ replicas }) => replicas.every(({ node }) => client.isLive(node)))
  const health = worst([ofService, isRegistered ? 'healthy' : 'degraded'])
  // A node of a healthy cluster is within its peers' reach, and so only busy.
  const silence = (node: string, { peer }: NodeRecord['endpoints']): NodeProblem[] => {
    if (isOutdated(client.metadata, node))
      return [{ kind: 'link', text: 'its release is too old for this cluster; upgrade it' }]
    const text = `it is registered, but does not answer at ${peer.host}:${peer.port}; if it runs, check its cluster.advertise and the firewall`
    return ofService === 'healthy' ? [] : [{ kind: 'link', text }]
  }
  const nodes = [...client.metadata.all('nodes').values()]
    .filter(({ state }) => state !== 'removed')
    .map(({ id, zone, state, lost, endpoints, run }) => ({
      id,
      zone,
      state,
      live: client.isLive(id),
      lost,
      endpoints,
      workers: workerCountOf(endpoints),
      version: versionOfNode(client.metadata, id),
      problems: conditions.get(id)?.problems ?? (client.isLive(id) ? silence(id, endpoints) : problemsWhileDown(run)),
      ...(conditions.get(id)?.warnings?.length && { warnings: conditions.get(id)!.warnings }),
    }))
  const replicasWanted = Math.max(...Array.from(conditions.values(), (condition) => condition.replicasWanted ?? 0))
  const version = versionOfCluster(client.config)
  return {
    id,
    health,
    version,
    size,
    replicas,
    ...(replicasWanted > replicas && { replicasWanted }),
    nodes,
    shards,
    unservedSlots,
    ...backups,
    ...(split && { splitting: split.parent }),
  }
}

/** A clean stop removes `run`. If a node is down and still has it, that run crashed too and is added to the count. */
function problemsWhileDown(run: NodeRecord['run']): NodeProblem[] {
  const problem = run && crashLoop(run.crashes + 1)
  return problem ? [problem] : []
}

/** Checks each shard's status from `shardStatus` against the nodes' conditions, which are keyed by node id. */
export function summarize(
  client: ClusterClient,
  claims: readonly ShardStatus[],
  conditions: ReadonlyMap<string, NodeCondition>,
): Pick<ClusterStatus, 'health' | 'shards' | 'unservedSlots' | 'restorableUpTo'> {
  const { slots, split } = client.config
  const unservedSlots: SlotRange[] = []
  const rangesOf = Map.groupBy(slots.ranges, ({ shard }) => shard)
  const shards = claims.map((claim): ShardStatus => {
    const shard = claim.epoch === 0 ? asStandby(client, claim, conditions) : withHandover(client, claim, conditions)
    const own = conditions.get(shard.leader ?? '')?.replicas.get(shard.id)
    const isDown = shard.health === 'unavailable' || shard.health === 'forming'
    for (const { first, last } of rangesOf.get(shard.id) ?? []) {
      const { last: lastServed = last, freeze } = own?.ownership ?? {}
      const isStuck = freeze !== undefined && !isSplitKnown(client.config, freeze)
      if (isDown) unservedSlots.push({ first, last })
      else if (isStuck || lastServed < last) {
        const lost = { first: isStuck ? first : lastServed + 1, last }
        unservedSlots.push(lost)
        const problem = `it does not serve slots ${lost.first} to ${last}, after a split that the coordinator does not know; run orbit cluster recover`
        return { ...shard, health: 'unavailable', problem }
      }
    }
    if (!own?.timeAheadMs) return isDown ? shard : withUsers(client, shard, conditions)
    const problem = `its time is ${Math.round(own.timeAheadMs / 1000)} s ahead; run orbit cluster reset-time ${shard.id}`
    const isUrgent = own.timeAheadMs > timeAheadMsMax
    return { ...shard, health: worst([shard.health, isUrgent ? 'degraded' : 'healthy']), problem }
  })
  const hasProblem = [...conditions.values()].some(({ problems }) => problems.length > 0)
  const health = worst([
    split ? 'moving' : 'healthy',
    hasProblem ? 'degraded' : 'healthy',
    ...shards.map((shard) => shard.health),
  ])
  return { health, unservedSlots, ...withBackups(client, shards, conditions) }
}

/** A node reads the stored users from the shard of slot 0. A standby may have to wait for its primary, and must still restart. */
function withUsers(
  { config }: ClusterClient,
  shard: ShardStatus,
  conditions: ReadonlyMap<string, NodeCondition>,
): ShardStatus {
  if (shard.id !== config.slots.ranges[0].shard || isStandby(config)) return shard
  const [node] = [...conditions].find(([, { lacksUsers }]) => lacksUsers) ?? []
  if (node === undefined) return shard
  const problem = `${node} has not read the stored users from it yet, and tells them to try again`
  return { problem, ...shard, health: worst([shard.health, 'degraded']) }
}

/** Backups do not change the health, because a rolling restart that repairs their settings waits for a healthy cluster. */
function withBackups(
  { config }: ClusterClient,
  shards: readonly ShardStatus[],
  conditions: ReadonlyMap<string, NodeCondition>,
): Pick<ClusterStatus, 'shards' | 'restorableUpTo'> {
  if (isStandby(config) || ![...conditions.values()].some(({ hasBackups }) => hasBackups)) return { shards }
  const problems = new Map<number, string>()
  for (const [node, { replicas }] of conditions) {
    for (const [id, { backupProblem, role }] of replicas)
      if (backupProblem && (role === 'leader' || !problems.has(id))) problems.set(id, `on ${node}, ${backupProblem}`)
  }
  const timeOf = ({ id, leader = '' }: ShardStatus): number | undefined =>
    problems.has(id) ? 0 : conditions.get(leader)?.replicas.get(id)?.restorableUpTo
  const withProblem = (shard: ShardStatus): ShardStatus => {
    if (conditions.get(shard.leader ?? '')?.hasBackups === false)
      return { problem: `it is not backed up, because backup.target is not set on ${shard.leader}`, ...shard }
    return timeOf(shard) === 0 ? { problem: problems.get(shard.id) ?? 'it has no known backup yet', ...shard } : shard
  }
  return { shards: shards.map(withProblem), restorableUpTo: Math.min(...shards.map((shard) => timeOf(shard) ?? 0)) }
}

/** A shard is moving until its preferred node leads, unless that node has a problem. */
function withHandover(
  client: ClusterClient,
  shard: ShardStatus,
  conditions: ReadonlyMap<string, NodeCondition>,
): ShardStatus {
  const [preferred] = client.plan.get(shard.id) ?? []
  const isDue = preferred !== shard.leader && conditions.get(preferred)?.problems.length === 0
  return isDue ? { ...shard, health: worst([shard.health, 'moving']) } : shard
}

/** A shard without a record has followers only in a standby region, where they serve reads. */
function asStandby(
  client: ClusterClient,
  shard: ShardStatus,
  conditions: ReadonlyMap<string, NodeCondition>,
): ShardStatus {
  const nodes = [...conditions].filter(([, { replicas }]) => replicas.get(shard.id)?.role === 'follower')
  if (nodes.length === 0) return shard
  // The health stays, because a failover and a restart of the standby must work while the primary is down.
  const [problem] = nodes.flatMap(([node, { replicas }]) => {
    const text = replicas.get(shard.id)!.standbyProblem
    return text === undefined ? [] : `on ${node}, ${text}`
  })
  return {
    ...shard,
    ...(problem !== undefined && { problem }),
    health: nodes.length < client.config.replicas ? 'under-replicated' : 'standby',
    replicas: nodes.map(([node]) => ({ node, role: 'follower', state: 'standby' })),
  }
}

function worst(levels: readonly Health[]): Health {
  return healthLevels[Math.max(...levels.map((level) => healthLevels.indexOf(level)))]
}

/** The status of one shard, by the cached records. It is not checked against the nodes' conditions. */
export async function askLeader(client: ClusterClient, shard: number): Promise<ShardStatus> {
  const leader = client.metadata.get('shards', shard)?.leader
  try {
    return shardStatus(client, shard, leader ? await client.replicasOf(shard)(nodeOf(leader), 'status') : undefined)
  } catch (error) {
    const { message } = ((error as Error).cause ?? error) as Error
    return { ...shardStatus(client, shard, undefined), problem: message }
  }
}

/** `report` is the status of the shard's leader. */
export function shardStatus(client: ClusterClient, id: number, report: ReplicaStatus | undefined): ShardStatus {
  const record = client.metadata.get('shards', id)
  if (report?.followers === undefined) {
    return {
      id,
      health: record?.forming === false ? 'unavailable' : 'forming',
      epoch: record?.epoch ?? 0,
      leader: undefined,
      revision: undefined,
      replicas: (record ? voterNodes(record) : []).map((node) => ({ node, role: 'follower', state: 'unknown' })),
      ...(record?.members.length === 0 && { problem: 'its replicas are unknown; run orbit cluster recover' }),
    }
  }
  const { fence, head, revision, followers } = report
  const leader = nodeOf(head.replica)
  const replicas: ReplicaSummary[] = [{ node: leader, role: 'leader', state: 'in-sync' }]
  for (const { replica, ...follower } of followers) {
    const isVoter = replica ? votersOf(fence).includes(replica) : voterNodes(fence).includes(follower.node)
    replicas.push({ ...follower, role: isVoter ? 'follower' : 'learner' })
  }
  const inSync = replicas.filter(({ role, state }) => role !== 'learner' && state === 'in-sync').map(({ node }) => node)
  let health: Health = 'healthy'
  if (fence.forming) health = 'forming'
  else if (inSync.length < client.config.replicas) health = 'under-replicated'
  else if (fence.next !== undefined || client.plan.get(id)?.some((node) => !inSync.includes(node))) health = 'moving'
  return { id, health, epoch: fence.epoch, leader, revision, replicas }
}
