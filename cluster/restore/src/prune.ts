/** Removes the backups of a set that no point within the retention period needs. */

import { type PruneOptions, type PruneReport, pruneBackups, removeSuperseded } from '@orbitkv/backup'
import type { BackupSet } from './catalog.ts'
import type { BackupTarget } from './target.ts'

/** Resolves to a report for each store that remains. */
export async function pruneSet(
  repository: BackupTarget,
  set: BackupSet,
  options: Pick<PruneOptions, 'clock' | 'keepMs' | 'signal'>,
): Promise<Required<PruneReport>[]> {
  const reports: Required<PruneReport>[] = []
  for (const [directory, members] of Map.groupBy(set.members, (member) => member.directory)) {
    const vault = repository.at(directory)
    const keepFrom = options.clock.now() - options.keepMs
    for (const { storeId } of await removeSuperseded({ top: repository.top, vault }, members, keepFrom)) {
      reports.push({ backupsRetained: 0, piecesRetained: 0, ...(await pruneBackups({ ...options, vault, storeId })) })
    }
  }
  return reports
}
