/**
 * Elections: take an epoch from the coordinator, fence a quorum, appoint the most advanced replica (rules 1 to 3).
 *
 * Any node may run one at any time without harm to safety. `needsElection` only keeps a node that is sick, or cut
 * off from its leader, from deposing it again and again.
 */

import { hasCode } from '@orbitkv/base'
import type { ShardRecord } from '@orbitkv/coordination'
import {
  electionTicks,
  electLeader,
  hasGoneBack,
  isQuorum,
  type LogHead,
  nodeOf,
  type ReplicaId,
  type ReplicaStatus,
  votersOf,
} from '@orbitkv/replication'
import type { Clock } from '@orbitkv/runtime'
import { type ClusterClient, voterNodes } from './client.ts'
import { clusterErrors } from './errors.ts'

export interface ShardScope {
  readonly client: ClusterClient
  readonly shard: number
  readonly tickMs: number
}

const probeTicks = electionTicks / 4
const fenceTicks = 2 * electionTicks
/**
 * How long an election with a fenced quorum waits for the preferred leader, or for a replica without an obstacle. It is
 * longer than a replica's hold.
 */
const graceTicks = electionTicks / 2

/** What the voters of a shard say of themselves. */
export interface Poll {
  /** The statuses of the voters that answered in time. */
  readonly statuses: readonly ReplicaStatus[]
  /** The leader of the record refuses connections, or neither leads nor is about to. */
  readonly isLeaderGone: boolean
}

/** Asks every voter for its status. It waits for the recorded leader only if the other answers fail `isEnough`. */
export async function pollVoters(
  { client, shard, tickMs }: ShardScope,
  record: ShardRecord,
  isEnough: (poll: Poll) => boolean = () => false,
): Promise<Poll> {
  const leader = record.leader && nodeOf(record.leader)
  const awaited = new Set(voterNodes(record).filter((node) => node !== leader))
  const statuses: ReplicaStatus[] = []
  let isLeaderGone = false
  const probes = voterNodes(record).map(async (node) => {
    try {
      const status = await client.replicasOf(shard)(node, 'status')
      statuses.push(status)
      isLeaderGone ||= node === leader && !status.hasLeader && !status.isCandidate
    } catch (error) {
      isLeaderGone ||= node === leader && hasCode((error as Error).cause, 'network.refused')
    }
    awaited.delete(node)
  })
  const poll = (): Poll => ({ statuses: [...statuses], isLeaderGone })
  await waitFor(client.clock, probes, probeTicks * tickMs, () => awaited.size === 0 && isEnough(poll()))
  return poll()
}

/** Whether a voter answers that it has a leader. The record goes on naming one after all of them are lost. */
export async function isLed(scope: ShardScope, record: ShardRecord): Promise<boolean> {
  const showsLeader = ({ statuses }: Poll): boolean =>
    statuses.some(({ hasLeader, fence }) => hasLeader && fence.epoch >= record.epoch)
  return showsLeader(await pollVoters(scope, record, showsLeader))
}

/** The nodes of the voters that could lead and have no obstacle. */
export function soundNodes(record: ShardRecord, statuses: readonly ReplicaStatus[]): string[] {
  return statuses
    .filter(({ head }) => votersOf(record).includes(head.replica) && (head.obstacle ?? head.damage) === undefined)
    .map(({ head }) => nodeOf(head.replica))
}

/** The replicas that hear no leader in the record's epoch. */
export function leaderless(record: ShardRecord, { statuses }: Poll): ReplicaStatus[] {
  return statuses.filter(({ hasLeader, fence }) => !hasLeader || fence.epoch < record.epoch)
}

/**
 * Whether a quorum has no leader and could elect one. Before the timeout, the leader must also be known to be gone.
 * A replica with an obstacle may be the only one to miss its leader, so it counts only if no sound leader has answered.
 */
export function needsElection(record: ShardRecord, poll: Poll, hasTimedOut: boolean): boolean {
  const heads = poll.statuses.map(({ head }) => head)
  const hasSoundLeader = poll.statuses.some(
    ({ followers, fence, head }) => followers && fence.epoch === record.epoch && head.obstacle === undefined,
  )
  const votes = leaderless(record, poll).flatMap(({ head }) => (hasSoundLeader && head.obstacle ? [] : head.replica))
  const canElect = electLeader(record, heads) !== undefined && !hasGoneBack(record, heads)
  return (hasTimedOut || poll.isLeaderGone) && isQuorum(record, votes) && canElect
}

/** Whether no voter is in a later epoch than the record. Throws `cluster.coordinator_stale` if the coordinator lacks that epoch. */
export async function isCurrent({ client, shard }: ShardScope, record: ShardRecord, poll: Poll): Promise<boolean> {
  const epoch = Math.max(0, ...poll.statuses.map(({ fence }) => fence.epoch))
  if (epoch <= record.epoch) return true
  await client.metadata.refresh()
  if ((client.metadata.get('shards', shard)?.epoch ?? 0) < epoch)
    throw clusterErrors.coordinator_stale({ shard, epoch })
  return false
}

/** Issues the next epoch, with any change to the replica set. Undefined if the record has changed since it was read. */
export function raiseEpoch(
  { client, shard }: ShardScope,
  record: ShardRecord,
  change: Partial<ShardRecord>,
): Promise<ShardRecord | undefined> {
  const raised = { ...record, ...change, epoch: record.epoch + 1, election: client.newId(), leader: undefined }
  return client.metadata.swap('shards', shard, record, raised)
}

/** Completes the election of an epoch that this node issued. Ties go to the earliest node in `preferred`. */
export async function elect(scope: ShardScope, record: ShardRecord, preferred: readonly string[]): Promise<void> {
  const { client, shard, tickMs } = scope
  const call = client.replicasOf(shard)
  const heads: LogHead[] = []
  const fences = voterNodes(record).map(async (node) => {
    heads.push(await call(node, 'fence', record, true))
  })
  const rank = (replica: ReplicaId): number => [...preferred, nodeOf(replica)].indexOf(nodeOf(replica))
  const winner = (): LogHead | undefined => electLeader(record, heads, rank)
  await waitFor(client.clock, fences, fenceTicks * tickMs, () => winner() !== undefined)
  if (winner() === undefined) return
  const isBest = (): boolean => winner()!.obstacle === undefined && heads.some(({ replica }) => rank(replica) === 0)
  await waitFor(client.clock, fences, graceTicks * tickMs, isBest)
  if (hasGoneBack(record, heads)) return
  const leader = winner()!.replica
  if (await client.metadata.swap('shards', shard, record, { ...record, leader })) {
    await call(nodeOf(leader), 'lead', record.election)
  }
}

/** Resolves when `isEnough` holds, all tasks have ended or the time is up. */
export function waitFor(
  clock: Clock,
  tasks: readonly Promise<unknown>[],
  timeoutMs: number,
  isEnough: () => boolean = () => false,
): Promise<void> {
  return new Promise((resolve) => {
    const timer = clock.after(timeoutMs, resolve)
    let pending = tasks.length + 1
    const check = (): void => {
      if (--pending > 0 && !isEnough()) return
      timer.cancel()
      resolve()
    }
    for (const task of tasks) task.then(check, check)
    check()
  })
}
