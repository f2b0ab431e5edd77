/**
 * Rebuilds the coordinator's records from the nodes, and restarts shards that cannot elect a leader.
 *
 * Every fence names its replica set. If a quorum of the set in the highest fence answers, no later set can have taken
 * effect, since that would have fenced one of them.
 *
 * Invariants:
 * 1. Each shard's source is chosen alone. A shard that cannot be recovered keeps no other down.
 * 2. Such a shard has a record before the cluster has one. Otherwise a node would create it empty.
 * 3. A shard that has yet to begin, because it is on standby or being restored, is left as it is.
 * 4. No shard is forced while one of its voters is alive and has not been heard.
 * 5. A shard that has gone back to old copies is forced too.
 */

import { second } from '@orbitkv/base'
import { type ClusterRecord, coordinatorErrors, type ShardRecord } from '@orbitkv/coordination'
import { historyRevisionStep } from '@orbitkv/engine'
import {
  compareEntries,
  electLeader,
  type Fence,
  hasGoneBack,
  isQuorum,
  nodeOf,
  type ReplicaStatus,
} from '@orbitkv/replication'
import { SlotMap } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import { type ClusterClient, isStandby, voterNodes } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { clusterErrors } from '../errors.ts'
import { lacksCopies } from '../replica-change.ts'
import type { NewSource } from './copies.ts'
import { cutTogether } from './cut-together.ts'
import { type Discovery, discover } from './discover.ts'
import { type ForcedPlan, type ForcedStart, type LostShard, planForcedStart } from './forced.ts'
import { planInheritance } from './inherit.ts'
import { newestConfig, restoreConfig, restoreNodeRecords } from './restore-records.ts'

/** A recovery skips this many epochs, because nodes that did not answer may have seen later, unfinished elections. */
const epochGap = 1000
/** It differs from the step of a restore, whose backup may not have seen the recovery. */
const revisionStep = 10 * historyRevisionStep
/** A shard that starts empty may have had any revision, so it skips this many above the highest of the cluster. */
const emptyRevisionStep = 100 * historyRevisionStep
/** How long a recovery waits for the leases of silent nodes to expire, and then for the shards to serve. */
const waitMsMax = 60 * second
const pollMs = 250
/** The record of a shard whose replicas are unknown. Every fence is newer. */
const vacant: ShardRecord = { epoch: 0, election: '', members: [], learners: [], forming: false }
const actionOf = { replica: 'forced', backup: 'restored', nothing: 'emptied' } as const

export interface RecoverOptions {
  /** Peer addresses to start from; the nodes there know the others. */
  readonly peers: readonly Address[]
  readonly acceptDataLoss: boolean
  /** The shards to start from their newest backup or from nothing, instead of from a replica. */
  readonly sources?: ReadonlyMap<number, NewSource>
  /** Called with what the forced shards would lose, before anything changes and even without `acceptDataLoss`. */
  readonly onForced?: (plans: readonly ForcedPlan[]) => unknown
  /** Called with the shards that have nothing to start from, before anything changes. */
  readonly onLost?: (shards: readonly LostShard[]) => unknown
  /** Called for each shard once it is recovered, even if the recovery then fails for another. */
  readonly onRecovered?: (shard: ShardRecovery) => unknown
}

export interface ShardRecovery {
  readonly id: number
  /** Every action after the first two starts a new history, and may lose acknowledged writes. */
  readonly action: 'unchanged' | 'rebuilt' | 'forced' | 'restored' | 'emptied'
  readonly nodes: readonly string[]
}

export interface Survey extends Discovery {
  readonly client: ClusterClient
  readonly config: ClusterRecord
  /** The nodes that have not joined. */
  readonly waiting: readonly string[]
}

export interface Decision {
  readonly id: number
  readonly action: 'unchanged' | 'rebuilt' | 'forced'
  readonly stored: ShardRecord | undefined
  readonly fence: Fence
  readonly replicas: readonly ReplicaStatus[]
  /** Whether it is forced because its voters are old copies. */
  readonly isGoneBack?: boolean
}

/**
 * Recovers every shard that it can, and waits until those serve. It then throws `cluster.node_alive`, or
 * `cluster.majority_lost` if others wait for `acceptDataLoss`, or `cluster.cannot_recover` if they have nothing to start
 * from.
 */
export async function recoverCluster(client: ClusterClient, options: RecoverOptions): Promise<ShardRecovery[]> {
  const { metadata } = client
  const { survey, decisions } = await surveyShards(client, options)
  const { config, nodes } = survey
  const { starts, lost } = await planForced(survey, decisions, options)
  const accepted = options.acceptDataLoss ? starts : new Map<Decision, ForcedStart>()
  const late = lateStarts(accepted)
  const recovered: ShardRecovery[] = []
  const report = (shard: ShardRecovery): void => {
    recovered.push(shard)
    options.onRecovered?.(shard)
  }
  if (accepted.size > 0 || decisions.some(({ action }) => action !== 'forced')) {
    await restoreNodeRecords(client, nodes)
    for (const decision of decisions) {
      const { id, action, stored, fence } = decision
      const start = accepted.get(decision)
      // The first record of a split's new shard comes from the split, so that its copies can still return.
      const needsRecord = stored === undefined && !(id === config.split?.child && fence.epoch === 0)
      if (action === 'rebuilt') await writeRecord(client, decision, { ...fence, epoch: fence.epoch + epochGap })
      if (action !== 'forced') report({ id, action, nodes: voterNodes(fence) })
      else if (start !== undefined && !late.has(decision)) report(await force(survey, decision, start))
      else if (needsRecord) await metadata.swap('shards', id, undefined, vacant)
    }
    await restoreConfig(client, config)
    for (const [decision, start] of late) report(await forceFromNew(survey, decision, start))
  }
  await untilServing(client, recovered)
  for (const decision of decisions) {
    const [node] = unheardVoters(survey, decision)
    if (node === undefined) continue
    const { refusal } = survey.alive.get(node)!
    const evidence = refusal === undefined ? 'it holds its lease' : `it refuses this command (${refusal})`
    throw clusterErrors.node_alive({ shard: decision.id, node, evidence })
  }
  const [refused] = options.acceptDataLoss ? [] : starts.keys()
  if (refused !== undefined) {
    throw clusterErrors.majority_lost({ shard: refused.id, nodes: voterNodes(refused.fence).join(', ') || 'its nodes' })
  }
  if (lost.length > 0) throw clusterErrors.cannot_recover({ reason: adviceFor(lost) })
  return decisions.map(({ id }) => recovered.find((shard) => shard.id === id)!)
}

/** The starts that wait for a copy or a download, in order. Those may take long, so the other shards serve first. */
function lateStarts(starts: ReadonlyMap<Decision, ForcedStart>): Map<Decision, ForcedStart> {
  const all = [...starts]
  const heirs = all.filter(([, { plan }]) => plan.source === 'replica' && plan.parent !== undefined)
  const parents = all.filter(([{ id }]) => heirs.some(([, { plan }]) => plan.parent === id))
  return new Map([...heirs, ...parents, ...all.filter(([, { plan }]) => plan.source !== 'replica')])
}

/** A node that has just failed still holds its lease, so the survey is repeated until that has expired. */
async function surveyShards(
  client: ClusterClient,
  { peers, sources }: RecoverOptions,
): Promise<{ survey: Survey; decisions: Decision[] }> {
  const { clock, metadata } = client
  for (const deadlineMs = clock.monotonic() + waitMsMax; ; await clock.sleep(pollMs)) {
    const { nodes, alive } = await discover(client, peers)
    const config = newestConfig(metadata.cluster, nodes)
    const survey = { client, config, nodes, alive, waiting: await waitingNodes(client, nodes) }
    const decisions = shardsOf(survey).map((id) => decide(survey, id, sources?.has(id) === true))
    const unheard = decisions.flatMap((decision) => unheardVoters(survey, decision))
    const mayExpire = unheard.some((node) => alive.get(node)!.refusal === undefined)
    if (!mayExpire || clock.monotonic() > deadlineMs) return { survey, decisions }
  }
}

/** The living nodes that may complete the majority of a shard that seems lost, or hold a better copy of it. */
function unheardVoters({ alive }: Survey, { action, fence }: Decision): string[] {
  const voters = voterNodes(fence)
  return action === 'forced' ? [...alive.keys()].filter((node) => voters.length === 0 || voters.includes(node)) : []
}

/** Throws `cluster.not_serving`. A rebuilt shard whose replicas are damaged may need a second, forced recovery. */
async function untilServing(client: ClusterClient, shards: readonly ShardRecovery[]): Promise<void> {
  const { clock, metadata } = client
  const deadlineMs = clock.monotonic() + waitMsMax
  const serves = async (shard: number): Promise<boolean> => {
    const leader = metadata.get('shards', shard)?.leader
    if (leader === undefined) return false
    return (await client.replicasOf(shard)(nodeOf(leader), 'status')).followers !== undefined
  }
  for (const { id, action } of shards.filter((shard) => shard.action !== 'unchanged')) {
    while (!(await serves(id).catch(() => false))) {
      if (clock.monotonic() > deadlineMs && action === 'rebuilt') break
      if (clock.monotonic() > deadlineMs) throw clusterErrors.not_serving({ shard: id })
      await clock.sleep(pollMs)
      await metadata.refresh()
    }
  }
}

function shardsOf({ config, nodes }: Survey): number[] {
  const shards = new Set([
    ...config.slots.ranges.map(({ shard }) => shard),
    ...nodes.flatMap(({ replicas, record }) => [...replicas.keys(), ...record.serviceShards]),
  ])
  // The copies that a split makes do not count as a shard until their first election, unless it cannot take place.
  const child = config.split?.child ?? new SlotMap(config.slots).shards.length
  const copies = nodes.flatMap(({ replicas }) => replicas.get(child) ?? [])
  const ids = copies.map(({ head }) => head.replica)
  const isLost = config.split?.origin !== undefined && !isQuorum(config.split.origin, ids)
  if (!isLost && copies.every(({ fence }) => fence.epoch === 0)) shards.delete(child)
  return [...shards]
}

function decide({ client, config, nodes, waiting }: Survey, id: number, hasNewSource: boolean): Decision {
  const stored = client.metadata.get('shards', id)
  const replicas = nodes.flatMap((node) => node.replicas.get(id) ?? [])
  // If two elections share an epoch, the one with a leader wins, because a quorum has entered it.
  const [{ fence: highest } = { fence: vacant }] = replicas.toSorted(
    (a, b) => b.fence.epoch - a.fence.epoch || Number(b.hasLeader) - Number(a.hasLeader),
  )
  const isStoredCurrent = stored !== undefined && (stored.epoch > highest.epoch || stored.election === highest.election)
  const fence = isStoredCurrent ? stored : highest
  const found = { id, stored, fence, replicas }
  const isFollowing = isStandby(config) && stored === undefined
  // A restore gives its own id to the seed and to the first election of each shard.
  const isSeeding = client.metadata.cluster?.seed?.shards.includes(id) && (stored?.election ?? config.id) === config.id
  if (highest.epoch === 0 && (isFollowing || (isSeeding && !hasNewSource))) return { ...found, action: 'unchanged' }
  const heads = replicas.map(({ head }) => head)
  const ids = heads.map(({ replica }) => replica)
  // Damaged replicas repair each other only once their record is back and their nodes have joined.
  const hasTriedRepair = isStoredCurrent && !ids.some((id) => waiting.includes(nodeOf(id)))
  const canElect = hasTriedRepair ? electLeader(fence, heads) !== undefined : isQuorum(fence, ids)
  if (hasGoneBack(fence, heads)) return { ...found, action: 'forced', isGoneBack: true }
  if (!canElect) return { ...found, action: 'forced' }
  return { ...found, action: isStoredCurrent ? 'unchanged' : 'rebuilt' }
}

/** Finds a start for each shard that cannot elect a leader, and tells the caller. */
async function planForced(
  survey: Survey,
  decisions: readonly Decision[],
  { sources, onForced, onLost }: Pick<RecoverOptions, 'sources' | 'onForced' | 'onLost'>,
): Promise<{ starts: Map<Decision, ForcedStart>; lost: LostShard[] }> {
  const { client, nodes } = survey
  for (const [shard, source] of sources ?? []) {
    const { action, stored } = decisions.find(({ id }) => id === shard) ?? {}
    // A command that is run again finds the shard as its first run left it.
    if (action === 'forced' || stored?.forcedFrom === source) continue
    const reason =
      action === undefined ? `it has no shard ${shard}` : `shard ${shard} is not lost, so it keeps its data`
    throw clusterErrors.cannot_recover({ reason })
  }
  const ownStarts = new Map<Decision, ForcedStart | LostShard>()
  for (const decision of decisions.filter(({ action }) => action === 'forced')) {
    if (unheardVoters(survey, decision).length > 0) continue
    const { id: shard, fence } = decision
    ownStarts.set(decision, await planForcedStart({ client, shard, fence, nodes }, sources?.get(shard)))
  }
  const plans = [...ownStarts.values()].flatMap((start) => ('plan' in start ? start.plan : []))
  const starts = new Map<Decision, ForcedStart>()
  const lost: LostShard[] = []
  for (const [decision, own] of ownStarts) {
    const start = sources?.has(decision.id) ? own : (planInheritance(survey, own, plans, decision.isGoneBack) ?? own)
    if ('plan' in start) starts.set(decision, start)
    else lost.push(start)
  }
  const { shards } = new SlotMap(survey.config.slots)
  const recovered = new Map<number, number>()
  for (const { id, action, stored } of decisions) {
    if (action !== 'forced' && sources?.get(id) === 'backup' && shards.includes(id))
      recovered.set(id, stored?.forcedRevision ?? 0)
  }
  const together = await cutTogether({ client, nodes, shards, recovered }, [...starts.values()])
  for (const [index, decision] of [...starts.keys()].entries()) starts.set(decision, together[index])
  if (starts.size > 0) await onForced?.(Array.from(starts.values(), ({ plan }) => plan))
  if (lost.length > 0) await onLost?.(lost)
  return { starts, lost }
}

/**
 * Makes one copy the shard's only member, unless its voters can elect the best copy. Its first leader starts the new history that
 * the record names.
 */
async function force(
  { client, nodes }: Survey,
  decision: Decision,
  { plan, prepare }: ForcedStart,
): Promise<ShardRecovery> {
  const { id, stored, fence, replicas } = decision
  const heads = replicas.map(({ head }) => head)
  const winner = plan.source === 'replica' && plan.parent === undefined ? electLeader(fence, heads) : undefined
  const keepsVoters = winner !== undefined && heads.every((one) => compareEntries(winner, one) >= 0)
  const { head, revision } = keepsVoters
    ? { head: winner, revision: plan.revisionLogged ?? plan.revision }
    : await prepare()
  // If nothing is left of the shard, the other shards also show how far it had come.
  const isEmpty = revision === 0
  const isOwnCopy = plan.source === 'replica' && plan.parent === undefined && !isEmpty
  const known = isOwnCopy ? replicas : nodes.flatMap((node) => [...node.replicas.values()])
  const epoch = known.reduce((max, one) => Math.max(max, one.fence.epoch), Math.max(fence.epoch, head.epoch)) + epochGap
  const issued = known.reduce(
    (max, one) => Math.max(max, one.revision, one.fence.forcedRevision ?? 0),
    Math.max(revision, stored?.forcedRevision ?? 0, plan.backup?.revision ?? 0, plan.standby?.revision ?? 0),
  )
  const forcedRevision = issued + (isEmpty ? emptyRevisionStep : revisionStep)
  const voters = keepsVoters ? { members: fence.members, next: fence.next } : { members: [head.replica] }
  await writeRecord(client, decision, {
    epoch,
    ...voters,
    lacksCopies: lacksCopies(voters.members, client.config.replicas),
    forming: false,
    forcedAt: epoch,
    forcedRevision,
    ...(plan.source !== 'replica' && { forcedFrom: plan.source }),
  })
  return { id, action: actionOf[plan.source], nodes: [plan.node] }
}

/** Names the chosen node in the shard's record first, so that it keeps the replica that it makes. */
async function forceFromNew(survey: Survey, decision: Decision, start: ForcedStart): Promise<ShardRecovery> {
  const { metadata } = survey.client
  const { id, stored = vacant } = decision
  const current = metadata.get('shards', id)
  const record = current ?? vacant
  const learners = [...new Set([...stored.learners, start.plan.node])]
  const claimed = { ...record, learners, claim: survey.client.newId() }
  // An election since the survey would show that the shard is not lost.
  const named = record.election === stored.election && (await metadata.swap('shards', id, current, claimed))
  if (!named) throw coordinatorErrors.contended({ key: `shards/${id}`, attempts: 1 })
  return force(survey, { ...decision, stored: named }, start)
}

async function writeRecord(
  client: ClusterClient,
  { id, stored, replicas }: Decision,
  fence: Omit<Fence, 'election'> & Pick<ShardRecord, 'forcedFrom'>,
): Promise<void> {
  const learners = replicas.map(({ head }) => nodeOf(head.replica)).filter((node) => !voterNodes(fence).includes(node))
  const record = { ...fence, election: client.newId(), leader: undefined, learners }
  if (!(await client.metadata.swap('shards', id, stored, record)))
    throw coordinatorErrors.contended({ key: `shards/${id}`, attempts: 1 })
}

function adviceFor(lost: readonly LostShard[]): string {
  const shards = lost.map(({ id }) => id).join(',')
  const problems = [...new Set(lost.flatMap((shard) => shard.problems))].map((problem) => ` (${problem})`).join('')
  return (
    `no replica of shard ${shards} is reachable${problems}; start one of its nodes, or run orbit cluster recover ` +
    `--accept-data-loss with --restore ${shards} to use its backup, or with --empty ${shards} to give up its data`
  )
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
