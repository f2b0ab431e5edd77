/**
 * Finds the path through a lineage to one restore point of one shard. It reads and changes nothing.
 *
 * Example: shard 0 has a backup up to revision 100. Shard 1 was split off it at 80, and archived its log up to 120. It was
 * then recovered from a replica at 110, into history 5000. Shard 1 has no backup, so the search for its newest state goes
 * back along the branch to its revision 110, and along the fork to revision 80 of shard 0. The path is that shard's backup
 * up to 80, the fork's log up to 110, and the branch's log. ../scenarios has this case and others.
 *
 * Invariants:
 * 1. Each step back leads to an older shard or a lower revision, so the search ends.
 * 2. A path starts at a backup that is not newer than the restore point.
 */

import {
  type BackupRepository,
  backupErrors,
  describeMoment,
  endOf,
  historyOf,
  holds,
  type Moment,
  partsAfter,
  planFork,
  planReplicas,
  type RestorePlan,
  reaches,
  seenIn,
} from '@orbitkv/backup'
import { assert, hasCode, OrbitError } from '@orbitkv/base'
import type { SlotAssignment } from '@orbitkv/routing'
import { type Edge, hasBase, historyAt, type Lineage, type ShardLineage, type Start } from './lineage.ts'
import { jumpsBefore } from './orphans.ts'
import { ancestorsOf, childrenOf } from './slots.ts'

/** A path: a backup, and the log that leads from it to the restore point. */
export interface PlannedStore {
  readonly shard: number
  readonly directory: string
  /** The repository of the backup, which may be another shard's. */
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

export interface PathOptions {
  /** If set, no shard is planned from the backups of one that was split off it. */
  readonly ignoresChildren?: boolean | undefined
  /** If set, the revisions of an ancestor from before the split count as the shard's own. */
  readonly inherits?: boolean
}

/** Returns the path, or the reason why no backup was made of the point. Throws if the path is damaged, or a `Miss`. */
export function pathTo(
  lineage: Lineage,
  shard: number,
  moment: Moment,
  options: PathOptions = {},
): PlannedStore | OrbitError {
  const own = lineage.of(shard, moment)
  if (own === undefined) return backupErrors.none({ where: `shard ${shard}` })
  const { directory, repository, stores, starts } = own
  const fromChild = options.ignoresChildren ? undefined : pathFromChild(lineage, own, moment)
  if (fromChild !== undefined) return fromChild
  const pathOf = (vault: BackupRepository, plan: RestorePlan): PlannedStore => {
    assert(plan.base.oldest.revision <= revisionOf(moment), 'a path starts before its restore point')
    return { shard, directory, vault, plan: { ...plan, ...seenIn(stores) }, starts }
  }

  const direct = planDirect(own, moment)
  let reason: OrbitError | undefined
  for (const edge of edgesTo(lineage, own, moment, direct)) {
    const { from, first, parts } = edge
    assert(from.shard < shard || from.revision < revisionOf(moment), 'an edge leads back')
    const origin = pathTo(lineage, from.shard, { revision: from.revision }, { ...options, inherits: !first.isFork })
    if (origin instanceof OrbitError && !first.isFork) reason ??= origin
    if (origin instanceof OrbitError) continue
    const plan = planOrReason(() => planFork(origin.plan, first, parts, moment))
    if (!(plan instanceof OrbitError)) return pathOf(origin.vault, plan)
    if (!isAbsent(plan) && !(isAbsent(direct) && isBridged(own, edge, plan, moment))) throw plan
  }
  if (!(direct instanceof OrbitError)) return pathOf(repository, direct)
  if (!isAbsent(direct)) throw direct

  // A cut or a recovery may take a new shard back to before its split.
  const revision = revisionOf(moment)
  const ancestors = options.inherits && Number.isFinite(revision) ? ancestorsOf(shard, lineage.slots) : []
  for (const { ancestor, slot } of ancestors) {
    const path = pathTo(lineage, ancestor, moment, { ...options, inherits: false })
    if (path instanceof OrbitError) continue
    // After the split, the two shards use the same revisions for different writes.
    const isBeforeFork = own.fork?.from.shard === ancestor && revision < own.fork.from.revision
    if (isBeforeFork || lineage.owns(path, slot, revision)) return { ...pathOf(path.vault, path.plan), starts: [] }
  }
  return reason ?? direct
}

/** Plans from the shard's own backups. For a history that they do not know, they would give an abandoned state. */
function planDirect(own: ShardLineage, moment: Moment): RestorePlan | OrbitError {
  const { where } = own.repository
  const plan = planOrReason(() => planReplicas(own.stores, moment, where))
  // A gap does no harm if a branch leads around it.
  if (plan instanceof OrbitError && !isAbsent(plan) && !hasCode(plan, 'backup.log_gap')) throw plan
  const history = historyAt(own, moment)
  if (hasBase(own, history)) return plan
  const parts = own.parts.filter((part) => part.history === history)
  assert(parts.length > 0, 'a history is known from a manifest or a log part')
  if (parts.every(({ branch }) => branch === undefined))
    return backupErrors.log_gap({ first: parts[0].after, last: parts[0].after, where })
  return backupErrors.not_covered({ asked: describeMoment(moment), where, ranges: 'no backup of its own' })
}

/** The edges that come closer to the restore point than the shard's own backups, the closest first. */
function edgesTo(lineage: Lineage, own: ShardLineage, moment: Moment, direct: RestorePlan | OrbitError): Edge[] {
  const end = direct instanceof OrbitError ? undefined : endOf(direct)
  if (end !== undefined && reaches(end, moment)) return []
  const history = historyAt(own, moment)
  const next = own.starts.find(({ revision }) => revision > history)?.revision ?? Number.POSITIVE_INFINITY
  const isUseful = (edge: Edge, reach: number): boolean => {
    if (reach <= (end?.revision ?? -1)) return false
    if (edge.first.isFork) return holds(edge.first.end, moment) && !hasCode(direct, 'backup.log_gap')
    if (reach === Number.MAX_SAFE_INTEGER) return true
    // A branch that ends early must not stand in for a backup that is missing.
    if (edge.first.history === history) return end !== undefined || !hasBase(own, history)
    if (moment !== undefined && 'revision' in moment)
      return edge.from.revision < moment.revision && moment.revision <= reach
    // The branch of a later history serves a time after this one's archive, if it goes on from there.
    const last = lineage.endBefore(own.shard, next, history)
    const archived = last === undefined || last.revision < history ? { revision: history, time: 0 } : last
    return !reaches(archived, moment) && edge.from.revision <= archived.revision && archived.revision <= reach
  }
  return [...own.branches, ...(own.fork ? [own.fork] : [])]
    .map((edge) => ({ edge, reach: reachOf(own, edge, history, moment) }))
    .filter(({ edge, reach }) => isUseful(edge, reach))
    .sort((a, b) => b.reach - a.reach)
    .map(({ edge }) => edge)
}

/** The highest revision of a history in an edge's log, or -1. It is the highest possible if the log passes the restore point. */
function reachOf(own: ShardLineage, { from, first, parts }: Edge, history: number, moment: Moment): number {
  if (first.history === history || (first.isFork && hasBase(own, history))) {
    const { end } = partsAfter(parts, first.history, first.end.position).at(-1)?.part ?? first
    if (first.history === history && reaches(end, moment)) return Number.MAX_SAFE_INTEGER
    // The parts beyond a gap count, so that the restore fails instead of leaving them out.
    return parts.reduce((most, part) => (part.history === first.history ? Math.max(most, part.end.revision) : most), -1)
  }
  if (first.branch === undefined) return -1
  // A branch begins with what its replica had of earlier histories beyond the archive.
  const exits = [first.branch.parent, ...jumpsBefore(own.starts, first.history).map(({ after }) => after)]
  return exits.find((revision) => revision > from.revision && historyAt(own, { revision }) === history) ?? -1
}

/** A new shard starts as a copy of its parent, so its first backup may hold the state that the parent's backups lack. */
function pathFromChild(
  lineage: Lineage,
  { shard, directory, stores }: ShardLineage,
  moment: Moment,
): PlannedStore | undefined {
  const { revisionSeen } = seenIn(stores)
  for (const child of childrenOf(shard, lineage.slots)) {
    const end = lineage.forkOf(child.shard)?.first.end
    if (end === undefined || end.revision < revisionSeen) continue
    const revision = moment !== undefined && 'revision' in moment ? moment.revision : end.revision
    const isShared = revision === end.revision ? holds(end, moment) : revisionSeen < revision && revision < end.revision
    const copy = isShared ? lineage.of(child.shard) : undefined
    if (copy === undefined) continue
    // The parent does not depend on these backups, and the new shard's own path reports their damage.
    const plan = planOrReason(() => planReplicas(copy.stores, { revision }, copy.repository.where))
    if (!(plan instanceof OrbitError) && plan.base.oldest.revision < end.revision)
      return { shard, directory, vault: copy.repository, plan, fork: { child, ...end } }
  }
  return undefined
}

/** Whether a gap in an edge's log is no damage, because the shard's own backups had taken over by the restore point. */
function isBridged({ stores }: ShardLineage, { first }: Edge, gap: OrbitError, moment: Moment): boolean {
  return stores
    .flatMap((store) => (store.all?.() ?? store).manifests)
    .filter(({ histories = [] }) => historyOf(histories) === first.history)
    .some(({ oldest, end }) => holds(oldest, moment) && end.position >= Number(gap.details.last))
}

/** Whether an error says that no backup was made of a point, rather than that one is damaged. */
export function isAbsent(error: unknown): boolean {
  return hasCode(error, 'backup.none') || hasCode(error, 'backup.not_covered')
}

/** The highest revision that a restore point allows. */
function revisionOf(moment: Moment): number {
  return moment !== undefined && 'revision' in moment ? moment.revision : Number.POSITIVE_INFINITY
}

function planOrReason(plan: () => RestorePlan): RestorePlan | OrbitError {
  try {
    return plan()
  } catch (error) {
    if (error instanceof OrbitError) return error
    throw error
  }
}
