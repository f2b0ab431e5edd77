/** The forced recovery of a shard that cannot elect a leader: which copy it starts from, and what that loses (rule 10). */

import { hasCode, messageOf } from '@orbitkv/base'
import { compareEntries, type Fence, nodeOf, type SalvagedCopy, votersOf } from '@orbitkv/replication'
import type { ClusterClient } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { clusterErrors } from '../errors.ts'
import type { ShardPoint } from '../options.ts'
import type { NewSource } from './copies.ts'

/** How many nodes are asked for a shard's backup. */
const backupNodesMax = 3
/** After any other error, the target may hold a backup that cannot be read just now. */
const noBackupCodes = ['backup.none', 'backup.no_such_store', 'backup.shard_missing']

export const standbyCopyMethod = 'standby-copy'

/** The furthest copy of a shard that a standby region has reported to a node of its primary. */
export interface StandbyCopy {
  /** The standby's node. */
  readonly node: string
  readonly revision: number
}

/** What a shard would start from. */
export interface ForcedPlan {
  readonly id: number
  readonly source: 'replica' | NewSource
  readonly node: string
  /** Present if the source is that of another shard, from before this one was split off it. */
  readonly parent?: number
  readonly revision: number
  /** When that revision was written, if it is known. */
  readonly time?: number | undefined
  /** Present if the replica's log goes on beyond what is known to be committed. The shard keeps all of it. */
  readonly revisionLogged?: number
  /** What is lost, in words. */
  readonly losses: readonly string[]
  /** The shards that are not cut together with this one, so that a transaction with them may stay half applied. */
  readonly tornWith?: readonly number[]
  /** The newest backup, if it reaches further than the source. */
  readonly backup?: ShardPoint | undefined
  /** Why no backup was found. A target that is wrong, or is not mounted, looks like one without backups. */
  readonly noBackupReason?: string
  /** Present if it reaches further than the source. */
  readonly standby?: StandbyCopy
}

/** A shard that has nothing to start from, unless the operator chooses a source. */
export interface LostShard {
  readonly id: number
  /** Why each source cannot be used, in words. */
  readonly problems: readonly string[]
  readonly backup?: ShardPoint | undefined
  readonly standby?: StandbyCopy
}

export interface ForcedStart {
  readonly plan: ForcedPlan
  /** Makes the copy ready to lead. */
  prepare(): Promise<SalvagedCopy>
}

export interface ForcedScope {
  readonly client: ClusterClient
  readonly shard: number
  readonly fence: Fence
  readonly nodes: readonly NodeDescription[]
}

/** Chooses the copy that a shard would restart from. Nothing changes until the caller calls `prepare`. */
export async function planForcedStart(scope: ForcedScope, source?: NewSource): Promise<ForcedStart | LostShard> {
  const start = await chooseStart(scope, source)
  const { standby, problems } = await findStandby(scope)
  if (!('plan' in start)) return { ...start, ...(standby && { standby }), problems: [...start.problems, ...problems] }
  const plan = { ...start.plan, losses: [...start.plan.losses, ...problems] }
  return { ...start, plan: standby !== undefined && standby.revision > plan.revision ? { ...plan, standby } : plan }
}

/** Only a node that serves regions has the call. Any other failure is reported, but must not keep the shard down. */
async function findStandby(scope: ForcedScope): Promise<{ standby?: StandbyCopy; problems: string[] }> {
  const { client, shard, nodes } = scope
  const problems: string[] = []
  const ask = async ({ node, record }: NodeDescription): Promise<StandbyCopy | undefined> => {
    try {
      return await client.peers.call(record.endpoints.peer, standbyCopyMethod, shard)
    } catch (error) {
      if (!hasCode(error, 'peer.no_such_method'))
        problems.push(`a standby may have a better copy, but ${node} could not be asked: ${messageOf(error)}`)
      return undefined
    }
  }
  const copies = (await Promise.all(nodes.map(ask))).filter((copy) => copy !== undefined)
  return { standby: copies.sort((a, b) => b.revision - a.revision)[0], problems }
}

async function chooseStart(scope: ForcedScope, source?: NewSource): Promise<ForcedStart | LostShard> {
  const { client, shard: id, fence } = scope
  // The order is fixed, so that among equal choices the recovery uses the one that the operator was shown.
  const nodes = scope.nodes.toSorted((a, b) => (a.node < b.node ? -1 : 1))
  const hosts = nodes.toSorted((a, b) => a.replicas.size - b.replicas.size)
  const { host = hosts[0], backup, problem, mayExist } = await findBackup(client, id, hosts)
  const { best, problems } = await bestCopy({ ...scope, nodes }, mayExist)
  const revisionLogged = best?.revisionLogged ?? best?.revision ?? 0
  const unread = backup === undefined && mayExist ? [`a backup may reach further, but cannot be read: ${problem}`] : []
  const unfound = problem !== undefined && !mayExist && { noBackupReason: problem }
  if (source === 'nothing' || (source === 'backup' && backup !== undefined)) {
    const point = source === 'backup' ? backup! : { revision: 0 }
    const losses = [source === 'backup' ? 'all later writes' : 'all of its data', ...problems, ...unread]
    if (best !== undefined && revisionLogged > point.revision)
      losses.push(`the copy on ${best.holder.node}, which reaches revision ${revisionLogged}`)
    return {
      plan: {
        id,
        source,
        node: host.node,
        ...point,
        losses,
        ...unfound,
        backup: source === 'nothing' ? backup : undefined,
      },
      prepare: () => client.peers.call(host.record.endpoints.peer, 'restart', [id, source]),
    }
  }
  if (best !== undefined && best.head.position > 0 && source !== undefined) {
    const advice = mayExist
      ? `its backup cannot be read (${problem}); run the command again once it can, or leave out --restore`
      : `no backup (${problem}); check backup.target, or leave out --restore`
    throw clusterErrors.cannot_recover({
      reason: `shard ${id} is not lost, so it keeps its data: it has a copy on ${best.holder.node}, and ${advice}`,
    })
  }
  if (best === undefined || source !== undefined) {
    return { id, backup, problems: problem === undefined ? problems : [...problems, `no backup: ${problem}`] }
  }
  const heads = nodes.flatMap(({ replicas }) => replicas.get(id)?.head ?? [])
  const missing = votersOf(fence).filter((voter) => !heads.some(({ replica, lost }) => replica === voter && !lost))
  const tail = missing.length === 0 ? [] : [`any later writes that reached only ${missing.map(nodeOf).join(', ')}`]
  return {
    plan: {
      id,
      source: 'replica',
      node: best.holder.node,
      revision: best.revision,
      time: best.time,
      ...(revisionLogged > best.revision && { revisionLogged }),
      losses: [...(best.head.position === 0 ? ['all of its data'] : tail), ...best.losses, ...problems, ...unread],
      ...unfound,
      backup: backup !== undefined && backup.revision > best.revision ? backup : undefined,
    },
    prepare: () => salvage(client, best.holder, id, false),
  }
}

type HeldCopy = SalvagedCopy & { readonly holder: NodeDescription }

/** The copy that reaches furthest, and why others cannot be used. */
async function bestCopy(
  { client, shard, fence, nodes }: ForcedScope,
  mayHaveBackup: boolean,
): Promise<{ best?: HeldCopy; problems: string[] }> {
  const problems: string[] = []
  const copies: HeldCopy[] = []
  for (const holder of nodes.filter(({ replicas }) => replicas.has(shard))) {
    try {
      const copy = await salvage(client, holder, shard, true)
      copies.push({ ...copy, holder })
      if (copy.problem !== undefined) problems.push(`${holder.node}: ${copy.problem}`)
    } catch (error) {
      if (!hasCode(error, 'replication.cannot_salvage')) throw error
      problems.push(`${holder.node}: ${(error as Error).message}`)
    }
  }
  const [furthest] = copies.sort((a, b) => compareEntries(b.head, a.head))
  // Of equal logs, the one that is known to have committed most tells best what the recovery keeps.
  const [best] = copies
    .filter(({ head }) => compareEntries(head, furthest.head) === 0)
    .sort((a, b) => a.losses.length - b.losses.length || b.revision - a.revision)
  // A node that has lost its disk has an empty replica, which is used only if the data cannot be anywhere else.
  const mayBeEmpty = problems.length === 0 && (!mayHaveBackup || fence.members.includes(best?.head.replica))
  const isCopy = best?.head.position > 0 || mayBeEmpty
  if (!isCopy || best === undefined) return { problems }
  // A power cut may erase what a copy knew of its commits, and the backups would then seem to reach further.
  const witnesses = copies.filter((other) => other === best || hasCommitsOf(best, other, shard))
  const [{ revision, time }] = witnesses.sort((a, b) => b.revision - a.revision)
  return { best: { ...best, revision, time }, problems }
}

/** Within a history, the log of an open store holds all that was committed up to its own last entry. */
function hasCommitsOf(copy: HeldCopy, other: HeldCopy, shard: number): boolean {
  const [own, theirs] = [copy, other].map(({ holder }) => holder.replicas.get(shard)!.fence)
  const areOpen = copy.time !== undefined && other.time !== undefined
  if (!areOpen || own.forcedAt !== theirs.forcedAt) return false
  // A log starts its last epoch with all that earlier epochs have committed, or that this one will.
  return other.head.epoch === copy.head.epoch
    ? other.head.position <= copy.head.position
    : theirs.epoch <= copy.head.epoch
}

/** Asks the nodes in turn, because some may have no backup target. */
async function findBackup(
  { peers }: ClusterClient,
  shard: number,
  nodes: readonly NodeDescription[],
): Promise<{ host?: NodeDescription; backup?: ShardPoint; problem?: string; mayExist: boolean }> {
  let mayExist = false
  let problem = 'no node answers'
  for (const host of nodes.slice(0, backupNodesMax)) {
    try {
      const backup = await peers.call<ShardPoint | undefined>(host.record.endpoints.peer, 'backup-point', shard)
      if (backup !== undefined) return { host, backup, mayExist: true }
      if (!mayExist) problem = `backup.target is not set on ${host.node}`
    } catch (error) {
      if (!mayExist) problem = messageOf(error)
      mayExist ||= !noBackupCodes.some((code) => hasCode(error, code))
    }
  }
  return { problem, mayExist }
}

function salvage(client: ClusterClient, node: NodeDescription, shard: number, dryRun: boolean): Promise<SalvagedCopy> {
  return client.peers.call(node.record.endpoints.peer, 'salvage', [shard, { dryRun }])
}
