/** Chooses the log parts that lead across a recovery to a restore point. Spec: docs/formats/backup-log-v1.md */

import {
  backupErrors,
  type History,
  historyOf,
  holds,
  type LogPart,
  type Moment,
  partsAfter,
  reaches,
} from '@orbitkv/backup'
import type { LogBase } from '@orbitkv/log'

export interface ChosenBranch {
  readonly first: LogPart
  /** Whether every other plan would give a history that had been abandoned at the restore point. */
  readonly isRequired: boolean
}

export interface Start {
  readonly revision: number
  readonly time: number
  readonly parentRevision: number
}

/**
 * Returns undefined unless a branch comes closer to the point than the plan without one, which ends at `directEnd`.
 * Throws `backup.log_gap` if the first part of a required branch is lost.
 */
export function chooseBranch(
  histories: readonly History[],
  moment: Moment,
  directEnd: LogBase | undefined,
): ChosenBranch | undefined {
  const parts = histories.flatMap((history) => history.parts ?? [])
  const manifests = histories.flatMap((history) => history.manifests)
  const starts = startsIn(histories)
  const current = historyAt(starts, moment)
  const own = parts.filter(({ history }) => history === current).sort((a, b) => a.after - b.after)
  const first = own.find(({ branch }) => branch !== undefined)
  const hasBase =
    current === 0 ||
    own.some(({ isFork }) => isFork) ||
    manifests.some((manifest) => manifest.histories?.some(({ revision }) => revision === current))
  if (hasBase && directEnd !== undefined && reaches(directEnd, moment)) return undefined
  const runEnd = first && (partsAfter(own, current, first.end.position).at(-1)?.part ?? first).end
  if (first !== undefined && reaches(runEnd!, moment)) return { first, isRequired: !hasBase }

  const ends = [...own, ...manifests.filter((one) => historyOf(one.histories ?? []) === current)].map(({ end }) => end)
  const held = ends.reduce((most, { revision }) => Math.max(most, revision), 0)
  // The branch of a later history begins with what its replica had of this one beyond the archive.
  const wanted = moment !== undefined && 'revision' in moment ? moment.revision : held + 1
  const [later] = parts
    .filter(({ branch }) => branch !== undefined && branch.from < wanted && wanted <= branch.parent)
    .sort((a, b) => b.branch!.parent - a.branch!.parent)
  if (later !== undefined && later.history !== current && !ends.some((end) => reaches(end, moment)))
    return { first: later, isRequired: !hasBase }

  // A recovery from a backup starts two histories, and the branch of the second has the only batch of the first.
  const next = starts.find(({ parentRevision }) => parentRevision === current)
  const through = parts.find(({ history, branch }) => history === next?.revision && branch && branch.from < current)
  const isAsked = moment !== undefined && ('time' in moment || moment.revision === current)
  if (through !== undefined && isAsked && directEnd === undefined) return { first: through, isRequired: false }

  if (hasBase) return first && directEnd && held > directEnd.revision ? { first, isRequired: false } : undefined
  if (first !== undefined) return { first, isRequired: true }
  throw backupErrors.log_gap({ first: own[0].after, last: own[0].after, where: own[0].vault.where })
}

/** Oldest first. A part that is no branch tells only that its history had begun by its end. */
export function startsIn(histories: readonly History[]): Start[] {
  const starts = new Map<number, Start>()
  const parts = histories.flatMap((history) => history.parts ?? []).filter(({ history }) => history > 0)
  for (const { history: revision, end, branch } of parts.sort((a, b) => b.after - a.after))
    starts.set(revision, { revision, time: branch?.time ?? end.time, parentRevision: branch?.parent ?? 0 })
  for (const manifest of histories.flatMap((history) => history.manifests)) {
    for (const { revision, time, parent, keepsPositions } of manifest.histories ?? [])
      if (!keepsPositions) starts.set(revision, { revision, time, parentRevision: parent.revision })
  }
  return [...starts.values()].sort((a, b) => a.revision - b.revision)
}

/** If neither of two histories descends from the other, the later one counts. */
function historyAt(starts: readonly Start[], moment: Moment): number {
  let current = { revision: 0, time: 0 }
  for (const start of starts) {
    if (holds(start, moment) && (start.parentRevision >= current.revision || start.time > current.time)) current = start
  }
  return current.revision
}
