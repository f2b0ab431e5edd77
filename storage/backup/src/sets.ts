/**
 * Backup sets: the stores that make up one sharded directory or cluster. Spec: docs/formats/backup-v1.md
 *
 * Each shard is backed up to its own directory of the target. A member record at the top ties a store to its set. It is
 * written before the store's first backup, so a restore can tell which shards are missing. A replicated shard has one
 * member for each replica that has led it.
 */

import { OrbitError } from '@orbitkv/base'
import type { HistoryStart } from '@orbitkv/engine'
import { tryDelete } from '@orbitkv/objects/write-once'
import { backupErrors } from './errors.ts'
import { hasSoundFull } from './evidence.ts'
import { historyOf } from './log-parts.ts'
import type { StoreBackups } from './manifest.ts'
import { assertNoneNewer, endsOf, type Moment, planRestore, type RestorePlan, reaches, seenIn } from './plan.ts'
import { anchorsOf, readEnds } from './prune.ts'
import type { BackupRepository } from './repository.ts'

export interface SetMember {
  readonly set: string
  readonly shard: number
  /** The shard's subdirectory, both in the target and in a restored directory. */
  readonly directory: string
  readonly storeId: string
  /** The slot map when the record was written. Absent if the set's keys are in a single top-level store. */
  readonly slots?: {
    readonly version: number
    readonly ranges: readonly { readonly first: number; readonly last: number; readonly shard: number }[]
  }
}

export const setsPrefix = 'sets/'

export function memberKey({ set, shard, storeId }: SetMember): string {
  return `${setsPrefix}${set}-${shard}-${storeId}`
}

/**
 * The key of a member record's second copy, in the shard's directory. Records are stored twice because a restore needs
 * every one of them.
 */
export function memberCopyKey({ directory, storeId }: Pick<SetMember, 'directory' | 'storeId'>): string {
  return `${directory}/members/${storeId}`
}

/** Validates a member record. Its directory becomes part of a path, so it must be a plain name. */
export function isMember(value: unknown, key: string): value is SetMember {
  const member = Object(value) as SetMember
  const hasSlots = member.slots === undefined || Array.isArray(member.slots?.ranges)
  const hasDirectory = typeof member.directory === 'string' && /^[a-z][a-z0-9-]*$/.test(member.directory)
  return (
    hasSlots &&
    hasDirectory &&
    Number.isSafeInteger(member.shard) &&
    [memberKey(member), memberCopyKey(member)].includes(key)
  )
}

/** The backups of one replica, as seen from a restore point. */
interface Candidate extends StoreBackups {
  /** The histories that had started at the restore point. */
  readonly started: readonly HistoryStart[]
  /** The replica abandoned the history of the restore point here. */
  readonly parting: HistoryStart['parent'] | undefined
  /** How far its backups reach in the history of the restore point. */
  readonly revision: number
}

/**
 * Plans the restore of one shard from the backups of its replicas. It follows the history that the shard was in at the
 * restore point, however far an abandoned one reaches.
 */
export function planReplicas(stores: readonly StoreBackups[], moment: Moment, where: string): RestorePlan {
  const backedUp = stores.map((store) => (store.manifests.length > 0 ? store : { ...store, parts: [] }))
  const all = backedUp.map((store) => candidateOf(store, moment)).flatMap(withAbandonedParts)
  const positionOf = ({ manifests }: StoreBackups): number => Math.max(0, ...manifests.map(({ end }) => end.position))
  const newestFirst = all
    .filter((one) => !all.some((other) => supersedes(other.started, one.started)))
    .sort((a, b) => b.revision - a.revision || Number(!b.parting) - Number(!a.parting) || positionOf(b) - positionOf(a))
  // A replica whose backups end before the restore point may lack the last writes up to it.
  const reaching = newestFirst.filter(
    (one) => endsOf(one).some((end) => reaches(end, moment)) && (!one.parting || reaches(one.parting, moment)),
  )
  // Every replica of a later history knows where this one ended, but only some have backups from before.
  const isTime = moment !== undefined && 'time' in moment
  const furthest = newestFirst.filter(({ revision }, i) => i === 0 || (isTime && revision === newestFirst[0].revision))
  let failure: unknown
  for (const store of reaching.length > 0 ? reaching : furthest) {
    try {
      const plan = planRestore(store, moment, where)
      for (const other of all) assertNoneNewer(other, plan.last, moment, where)
      return { ...plan, ...seenIn(all) }
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      // A replica that ends at the same revision does not make up for the lost end of another.
      if (reaching.length === 0 && error.code !== 'backup.not_covered') throw error
      failure ??= error
    }
  }
  throw failure ?? backupErrors.none({ where })
}

function candidateOf(store: StoreBackups, moment: Moment): Candidate {
  const recorded = store.manifests.findLast(({ histories }) => histories !== undefined)?.histories ?? []
  const starts = recorded.filter(({ keepsPositions }) => !keepsPositions)
  const isLater = ({ revision, time }: HistoryStart): boolean =>
    moment !== undefined && ('revision' in moment ? revision > moment.revision : time > moment.time)
  const count = starts.findLastIndex((start) => !isLater(start)) + 1
  const parting = starts[count]?.parent
  const revision = parting?.revision ?? endsOf(store).reduce((most, end) => Math.max(most, end.revision), -1)
  return { ...store, started: starts.slice(0, count), parting, revision }
}

/** Other leaders may have continued a replica's archive beyond the point from which that replica was later recovered. */
function withAbandonedParts(candidate: Candidate): Candidate[] {
  const { started, parting } = candidate
  const current = historyOf(started)
  const parts = candidate.parts?.filter(({ history }) => history === current) ?? []
  const revision = parts.reduce((most, { end }) => Math.max(most, end.revision), 0)
  if (parting === undefined || revision <= parting.revision) return [candidate]
  const manifests = (candidate.all?.() ?? candidate).manifests.filter(
    (one) => historyOf(one.histories ?? []) <= current,
  )
  if (manifests.length === 0) return [candidate]
  return [candidate, { manifests, unreadable: [], parts, started, parting: undefined, revision }]
}

/** Whether the shard left the last history of `older` for that of `newer`. */
function supersedes(newer: readonly HistoryStart[], older: readonly HistoryStart[]): boolean {
  const has = (starts: readonly HistoryStart[], start: HistoryStart | undefined): boolean =>
    start === undefined || starts.some(({ revision, time }) => revision === start.revision && time === start.time)
  if (has(older, newer.at(-1))) return false
  // Neither descends from the other if a second recovery started from a copy that had missed the first.
  return has(newer, older.at(-1)) || newer.at(-1)!.time > older.at(-1)!.time
}

/**
 * Deletes the backups of a shard's former leaders once another replica's full backup covers every point from `keepFrom` on.
 * `vault` is the shard's repository, and `members` are its records in the top-level repository `top`. Resolves to the
 * members that remain, among them those whose backups the bucket still retains.
 */
export async function removeSuperseded(
  { top, vault }: { readonly top: BackupRepository; readonly vault: BackupRepository },
  members: readonly SetMember[],
  keepFrom: number,
): Promise<SetMember[]> {
  if (members.length < 2) return [...members]
  const stores = await Promise.all(members.map(({ storeId }) => readEnds(vault, storeId, keepFrom, 0)))
  const manifests = stores.map((store) => store.manifests)
  const anchors = (await Promise.all(manifests.map((own) => anchorsOf(vault, own, keepFrom)))).flat()
  const anchorAt = Math.max(0, ...anchors.map(({ startedAt }) => startedAt))
  const anchor = anchors.find(({ startedAt }) => startedAt === anchorAt)
  const { revisionSeen } = seenIn(stores.filter((_, index) => members[index].storeId === anchor?.storeId))
  const remaining: SetMember[] = []
  let soundness: Promise<boolean> | undefined
  const isAnchorSound = (): Promise<boolean> =>
    (soundness ??= hasSoundFull(vault, manifests.find((own) => own.includes(anchor!))!, anchor!.sequence))
  for (const [index, member] of members.entries()) {
    const own = manifests[index]
    // A member without a manifest may be making its first backup, and an unreadable manifest may be a recent one.
    const isUncertain = own.length === 0 || stores[index].unreadable.length > 0
    // The log that was archived beside the anchor is needed until the anchor's own chain has it.
    const { parts = [] } = stores[index]
    const isAhead = parts.some(({ end }) => end.revision > revisionSeen || end.time >= keepFrom)
    if (own.length === 0 && stores[index].unreadable.length === 0 && !isAhead)
      for (const { key } of parts.toSorted((a, b) => b.after - a.after)) await tryDelete(vault.objects, key)
    const isNeeded = isUncertain || isAhead || own.some(({ finishedAt }) => finishedAt >= anchorAt)
    if (isNeeded || !(await isAnchorSound()) || !(await removeMember({ top, vault }, member))) remaining.push(member)
  }
  return remaining
}

/** Deletes a store's backups, and then its member record. Resolves to false if the bucket still retains a backup. */
export async function removeMember(
  { top, vault }: { readonly top: BackupRepository; readonly vault: BackupRepository },
  member: SetMember,
): Promise<boolean> {
  if (!(await vault.removeStore(member.storeId))) return false
  if (member.directory !== '')
    for (const key of [memberCopyKey(member), memberKey(member)]) await tryDelete(top.objects, key)
  return true
}
