/** Removes the backups of a set that no point within the retention period needs. */

import { type PruneOptions, type PruneReport, pruneBackups, removeSuperseded, type SetMember } from '@orbitkv/backup'
import { hour } from '@orbitkv/base'
import { type SlotMapData, shardName } from '@orbitkv/routing'
import type { BackupSet } from './catalog.ts'
import { newestSlotsOf, parentOf } from './plan.ts'
import type { BackupTarget } from './target.ts'

/** The period is counted from a later moment than the one at which it was worked out. */
const forkMarginMs = hour

/** Resolves to a report for each store that remains. */
export async function pruneSet(
  repository: BackupTarget,
  set: BackupSet,
  options: Pick<PruneOptions, 'clock' | 'keepMs' | 'signal'>,
): Promise<Required<PruneReport>[]> {
  const reports: Required<PruneReport>[] = []
  for (const [directory, members] of Map.groupBy(set.members, (member) => member.directory)) {
    const vault = repository.at(directory)
    const keepMs = await keepMsOf(repository, members[0], newestSlotsOf(set), options)
    const keepFrom = options.clock.now() - keepMs
    for (const { storeId } of await removeSuperseded({ top: repository.top, vault }, members, keepFrom)) {
      reports.push({
        backupsRetained: 0,
        piecesRetained: 0,
        ...(await pruneBackups({ ...options, keepMs, vault, storeId })),
      })
    }
  }
  return reports
}

/**
 * A shard's retention period. It reaches back to the fork of each shard that was split off it, and that has no full
 * backup of its own for the start of its period.
 */
export async function keepMsOf(
  repository: BackupTarget,
  member: SetMember,
  slots: SlotMapData | undefined,
  options: Pick<PruneOptions, 'clock' | 'keepMs'>,
): Promise<number> {
  let { keepMs } = options
  for (const { shard } of slots?.ranges.filter((range) => parentOf(range.shard, slots) === member.shard) ?? []) {
    const child = { ...member, shard }
    const vault = repository.at(shardName(shard))
    const histories = await Promise.all((await repository.top.storesOf(child)).map((id) => vault.history(id)))
    const fork = histories.flatMap(({ parts = [] }) => parts).find(({ isFork }) => isFork)
    if (fork === undefined) continue
    const keepFrom = options.clock.now() - (await keepMsOf(repository, child, slots, options))
    const hasBase = histories.some(({ manifests }) => manifests[0]?.finishedAt <= keepFrom)
    if (!hasBase) keepMs = Math.max(keepMs, options.clock.now() - fork.end.time + forkMarginMs)
  }
  return keepMs
}
