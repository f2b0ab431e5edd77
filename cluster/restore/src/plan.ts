/** Chooses the backups from which the shards of a set are restored, and finds the slots that the restored shards own. */

import {
  type BackupRepository,
  backupErrors,
  endOf,
  endsOf,
  type History,
  historyOf,
  holds,
  type LogPart,
  type Moment,
  planFork,
  planShard,
  type RestorePlan,
  reaches,
  seenIn,
} from '@orbitkv/backup'
import { hasCode, OrbitError } from '@orbitkv/base'
import { highestCut } from '@orbitkv/regions'
import { type SlotAssignment, SlotMap, type SlotMapData, serviceShardMin, shardName, slotCount } from '@orbitkv/routing'
import { readOwnership } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import type { BackupSet } from './catalog.ts'
import { chooseBranch, type Start, startsIn } from './choose-branch.ts'
import { lastOwning } from './last-owning.ts'
import type { BackupTail } from './tail.ts'
import type { BackupTarget } from './target.ts'
import { assertNoLostNeeds, suspectEndOf, withoutAbandoned } from './unrecorded.ts'

/** What is restored. */
export interface RestoreSource {
  readonly repository: BackupTarget
  readonly set: BackupSet
  readonly moment: Moment
  /** If set, no shard is planned from the backups of one that was split off it. */
  readonly ignoresChildren?: boolean
}

export interface PlannedStore {
  readonly shard: number
  readonly directory: string
  readonly vault: BackupRepository
  readonly plan: RestorePlan
  /** Set if the plan uses the backups of a shard that was split off this one. It ends where the two part. */
  readonly fork?: Fork
  /** All histories that the shard's backups know, also those after the restore point. */
  readonly starts?: readonly Start[]
}

export interface Fork {
  readonly child: SlotAssignment
  /** Of the last batch that the two shards share. */
  readonly revision: number
  readonly time: number
}

/** @deprecated Use `cutAlone`, which also chooses the backups and lists the losses. */
export function cutOfTails(tails: readonly BackupTail[], where: string): Map<number, number> {
  const suspects = new Map(tails.map((tail) => [tail.shard, suspectEndOf(tail)]))
  for (const tail of tails) assertNoLostNeeds(tail, (shard) => suspects.get(shard), where)
  return highestCut(new Map(tails.map((tail) => [tail.shard, tail])))
}

/** The slots that a restored shard owns by its own records. */
export function claimsOf(shard: number, { owner }: Store, base: SlotMap): SlotAssignment[] {
  const owned = readOwnership(owner)
  if (owned === undefined) return base.rangesOf(shard)
  return [{ shard, first: owned.freeze?.child === shard ? owned.freeze.first : owned.first, last: owned.last }]
}

/**
 * Builds the slot map from the range that each restored shard owns. Until a split completes, the parent shard's range
 * still includes the new shard's, so the wider range wins.
 */
export function slotsOf(claims: readonly SlotAssignment[], where: string): SlotMap {
  const ranges: SlotAssignment[] = []
  let next = 0
  for (const claim of claims.toSorted((a, b) => a.first - b.first || b.last - a.last || a.shard - b.shard)) {
    if (claim.first !== next) continue
    ranges.push(claim)
    next = claim.last + 1
  }
  if (next < slotCount) throw backupErrors.shard_missing({ where, shard: `with slot ${next}` })
  return new SlotMap({ version: 1, ranges })
}

/**
 * Reconstructs the slot map from before any split, because the backup may hold a map that is newer than the restore
 * point. Each split incremented the version and gave the end of a range to the next shard id.
 */
export function slotMapOf({ members }: BackupSet): SlotMap | undefined {
  const recorded = members.find(({ slots }) => slots !== undefined)?.slots
  if (recorded === undefined) return undefined
  const shardCount = recorded.ranges.length - (recorded.version - 1)
  const originals = recorded.ranges.filter(({ shard }) => shard < shardCount)
  const ranges = originals.map((range, i) => ({ ...range, last: (originals[i + 1]?.first ?? slotCount) - 1 }))
  return new SlotMap({ version: 1, ranges })
}

/** Throws if a set lacks a shard or the record of one, or cannot be restored to this kind of point. */
export function checkSet(set: BackupSet, moment: Moment, where: string): void {
  const [lost] = set.unreadable.filter(({ key }) => !set.members.some(({ storeId }) => key.endsWith(storeId)))
  if (lost !== undefined) throw lost.error
  const shards = new Set(set.members.map(({ shard }) => shard))
  if (shards.size > 1 && moment !== undefined && 'revision' in moment) {
    throw backupErrors.needs_time({ where, directory: set.members.at(-1)!.directory })
  }
  const missing = (slotMapOf(set)?.shards ?? [0]).find((shard) => !shards.has(shard))
  if (missing !== undefined) throw backupErrors.shard_missing({ where, shard: missing })
}

export function newestSlotsOf({ members }: BackupSet): SlotMapData | undefined {
  return members.flatMap(({ slots }) => slots ?? []).sort((a, b) => b.version - a.version)[0]
}

/** The shard from which one was split off: the nearest older one before it. Undefined for an original shard. */
export function parentOf(shard: number, { version, ranges }: SlotMapData): number | undefined {
  if (shard <= ranges.length - version) return undefined
  const index = ranges.findIndex((range) => range.shard === shard)
  return ranges.slice(0, Math.max(0, index)).findLast((range) => range.shard < shard)?.shard
}

/** A shard's parent, that one's parent, and so on. Each once owned `slot`, the shard's first. */
export function* ancestorsOf(
  shard: number,
  slots: SlotMapData | undefined,
): Iterable<{ ancestor: number; slot: number }> {
  const range = slots?.ranges.find((one) => one.shard === shard)
  if (slots === undefined || range === undefined) return
  for (let ancestor = parentOf(shard, slots); ancestor !== undefined; ancestor = parentOf(ancestor, slots))
    yield { ancestor, slot: range.first }
}

/** The shards that were split off one, the latest first. */
export function childrenOf(shard: number, set: BackupSet): SlotAssignment[] {
  const slots = newestSlotsOf(set)
  return slots?.ranges.filter((range) => parentOf(range.shard, slots) === shard) ?? []
}

/** The backups of each replica that has led a shard. */
export function historiesOf({ repository, set }: Omit<RestoreSource, 'moment'>, shard: number): Promise<History[]> {
  const members = set.members.filter((member) => member.shard === shard)
  return Promise.all(members.map(({ directory, storeId }) => repository.at(directory).history(storeId)))
}

/** The log part with which a shard that was split off begins, if that was before the restore point. */
export function forkOf(histories: readonly History[], moment: Moment): LogPart | undefined {
  return histories.flatMap(({ parts = [] }) => parts).find(({ isFork, end }) => isFork && holds(end, moment))
}

/** Whether an error says that no backup was made of a point, rather than that one is damaged. */
export function isAbsent(error: unknown): boolean {
  return hasCode(error, 'backup.none') || hasCode(error, 'backup.not_covered')
}

/** Plans the restore of a shard of the set. Resolves to undefined if it is not `required` and has no such backup. */
export async function planStore(
  source: RestoreSource,
  shard: number,
  required: readonly number[],
): Promise<PlannedStore | undefined> {
  const { repository, set, moment } = source
  const directory = set.members.find((member) => member.shard === shard)?.directory
  if (directory === undefined) return undefined
  const vault = repository.at(directory)
  const histories = await withoutAbandoned(vault, await historiesOf(source, shard), moment)
  const inherited = await planFromChild(source, shard, seenIn(histories).revisionSeen)
  if (inherited !== undefined) return { shard, directory, ...inherited }
  let planned: Pick<PlannedStore, 'vault' | 'plan'> | undefined
  let failure: unknown
  try {
    planned = { vault, plan: planReplicas(histories, moment, vault) }
  } catch (error) {
    if (!isAbsent(error) && !hasCode(error, 'backup.log_gap')) throw error
    failure = error
  }
  // A gap does no harm if it lies in what a recovery has abandoned.
  const hasGap = hasCode(failure, 'backup.log_gap')
  if (!hasGap) planned = (await planFromParent(source, shard, histories, planned?.plan)) ?? planned
  const branch = chooseBranch(histories, moment, planned && endOf(planned.plan))
  if (hasGap && branch === undefined) throw failure
  try {
    if (branch !== undefined) planned = await planBranch(source, shard, histories, branch.first)
  } catch (error) {
    if (!isAbsent(error) || hasGap) throw error
    if (branch?.isRequired) [planned, failure] = [undefined, error]
  }
  if (planned) {
    const plan = { ...planned.plan, ...seenIn(histories) }
    return { shard, directory, vault: planned.vault, plan, starts: startsIn(histories) }
  }
  // A cut that is being agreed on, or a recovery, may take a new shard back into the log of its parent.
  if (required.includes(shard) && moment !== undefined && 'revision' in moment) {
    const parent = await planShared({ ...source, moment }, shard, histories)
    if (parent) return { shard, directory, vault: parent.vault, plan: { ...parent.plan, ...seenIn(histories) } }
  }
  // A shard that a later split created has no backup for this time, and can be skipped. If it is needed after all,
  // `slotsOf` fails because its slots have no owner.
  if (required.includes(shard) || shard >= serviceShardMin) throw failure
  return undefined
}

/** Plans a revision from before a shard was split off. Resolves to undefined unless the backups show it to be one. */
async function planShared(
  source: RestoreSource & { readonly moment: { readonly revision: number } },
  shard: number,
  histories: readonly History[],
): Promise<PlannedStore | undefined> {
  const { revision } = source.moment
  const slots = newestSlotsOf(source.set)
  const forkedAt = forkOf(histories, undefined)?.end.revision ?? 0
  for (const { ancestor, slot } of ancestorsOf(shard, slots)) {
    const planned = await planStore(source, ancestor, [])
    if (planned === undefined) continue
    // After the split, the two shards use the same revisions for different writes.
    const isBeforeFork = revision < forkedAt && ancestor === parentOf(shard, slots!)
    if (isBeforeFork || (await lastOwning(planned, slot, revision))?.revision === revision) return planned
  }
  return undefined
}

/** Plans the newest state of a shard before a revision. Resolves to undefined if its backups have none. */
export async function planBefore(
  source: Omit<RestoreSource, 'moment'>,
  shard: number,
  before: number,
): Promise<(PlannedStore & { readonly revision: number }) | undefined> {
  const ends = (await historiesOf(source, shard)).flatMap(endsOf)
  const archived = ends.reduce((most, { revision }) => (revision < before ? Math.max(most, revision) : most), -1)
  for (const revision of [before - 1, archived]) {
    const planned = await planStore({ ...source, moment: { revision } }, shard, [])
    if (planned !== undefined) return { ...planned, revision }
  }
  return undefined
}

/** Whether a gap in the log parts after a fork does not matter, because the shard's own backups take over by the restore point. */
function isPause(error: unknown, histories: readonly History[], fork: LogPart, moment: Moment): boolean {
  if (!(error instanceof OrbitError) || error.code !== 'backup.log_gap') return false
  return histories
    .flatMap(({ manifests }) => manifests)
    .filter((manifest) => historyOf(manifest.histories ?? []) === fork.history)
    .some(({ oldest, end }) => holds(oldest, moment) && end.position >= Number(error.details.last))
}

function planReplicas(histories: readonly History[], moment: Moment, { where }: BackupRepository): RestorePlan {
  const replicas = histories.map(({ manifests }) => manifests)
  const unreadable = histories.map((history) => history.unreadable)
  const parts = histories.map((history) => history.parts ?? [])
  return planShard(replicas, moment, where, unreadable, parts)
}

/**
 * A new shard starts as a copy of its parent, so its first backup may hold the parent's state at the split. Resolves to
 * undefined unless it does, and the parent's own backups, which end at `revisionSeen`, lack the split.
 */
async function planFromChild(
  source: RestoreSource,
  shard: number,
  revisionSeen: number,
): Promise<Pick<PlannedStore, 'vault' | 'plan' | 'fork'> | undefined> {
  const { repository, set, moment } = source
  const wanted = moment !== undefined && 'revision' in moment ? moment.revision : undefined
  for (const child of source.ignoresChildren ? [] : childrenOf(shard, set)) {
    const histories = await historiesOf(source, child.shard)
    const end = forkOf(histories, wanted === undefined ? moment : undefined)?.end
    if (end === undefined || end.revision < revisionSeen) continue
    const revision = wanted ?? end.revision
    if (revision > end.revision || (revision < end.revision && revision <= revisionSeen)) continue
    const vault = repository.at(shardName(child.shard))
    try {
      const plan = planReplicas(histories, { revision }, vault)
      if (plan.base.oldest.revision < end.revision) return { vault, plan, fork: { child, ...end } }
    } catch (error) {
      // The parent does not depend on these backups, and the new shard's own plan reports their damage.
      if (!(error instanceof OrbitError)) throw error
    }
  }
  return undefined
}

/** Resolves to undefined unless the parent's backups and the shard's log parts come closer to the point than `own`. */
async function planFromParent(
  source: RestoreSource,
  shard: number,
  histories: readonly History[],
  own: RestorePlan | undefined,
): Promise<Pick<PlannedStore, 'vault' | 'plan'> | undefined> {
  const { set, moment } = source
  const fork = forkOf(histories, moment)
  const parentShard = fork && parentOf(shard, newestSlotsOf(set)!)
  if (fork === undefined || parentShard === undefined) return undefined
  const parts = histories.flatMap((history) => (forkOf([history], moment) ? history.parts! : []))
  const isFurther = (plan: RestorePlan): boolean =>
    parts.some(({ history, end }) => history === fork.history && end.revision > endOf(plan).revision)
  if (own !== undefined && (reaches(endOf(own), moment) || !isFurther(own))) return undefined
  const parent = await planStore({ ...source, moment: { revision: fork.end.revision } }, parentShard, [])
  try {
    return parent && { vault: parent.vault, plan: planFork(parent.plan, fork, parts, moment) }
  } catch (error) {
    if (!isAbsent(error) && !(own === undefined && isPause(error, histories, fork, moment))) throw error
    return undefined
  }
}

/** Plans an earlier history up to where a recovery left it, and the log parts from `first` on. */
async function planBranch(
  source: RestoreSource,
  shard: number,
  histories: readonly History[],
  first: LogPart,
): Promise<Pick<PlannedStore, 'vault' | 'plan'>> {
  const { vault, plan } = (await planStore({ ...source, moment: { revision: first.branch!.from } }, shard, [shard]))!
  const parts = histories.flatMap((history) => history.parts ?? [])
  return { vault, plan: planFork(plan, first, parts, source.moment) }
}
