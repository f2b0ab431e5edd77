/**
 * Finds the forced recoveries in backups whose manifests list no histories. Such a recovery left no record and issued
 * revisions twice, so the logs are the only evidence. Spec: docs/formats/histories-v1.md
 */

import {
  type BackupRepository,
  backupErrors,
  planReplicas,
  readLog,
  retryMisses,
  type StoreBackups,
} from '@orbitkv/backup'
import { OrbitError, second } from '@orbitkv/base'
import type { BackupTail } from './tail.ts'

/** Every recovery raises a shard's epoch by at least this much. */
const recoveredEpochMin = 1000
/** Allows for the difference between two nodes' clocks. */
const clockOffsetMsMax = 3 * second

/** The end of a backup that may follow an unrecorded recovery. */
export interface SuspectEnd {
  readonly revision: number
  readonly backedUpAt: number
}

/**
 * Resolves to the time at which each store's history was abandoned, if it was. The log of such a store reaches further
 * than that of the store that was backed up last, although it ends in an earlier epoch.
 */
export async function findAbandoned(
  repository: BackupRepository,
  stores: readonly StoreBackups[],
): Promise<(number | undefined)[]> {
  const startOf = ({ manifests }: StoreBackups): number => manifests.at(-1)?.startedAt ?? -1
  const [latest] = stores.toSorted((a, b) => startOf(b) - startOf(a))
  const last = latest.manifests.at(-1)
  if (last === undefined || last.histories !== undefined) return []
  const abandonedAt = async (store: StoreBackups): Promise<number | undefined> => {
    const { end, startedAt } = store.manifests.at(-1) ?? last
    if (end.position <= last.end.position && end.revision <= last.end.revision) return undefined
    const own = await lastEpochOf(repository, store)
    const other = await lastEpochOf(repository, latest)
    if (own === undefined || other === undefined ? end.time >= last.end.time : own >= other) return undefined
    const { manifests } = await retryMisses(() => latest.all?.() ?? latest)
    return manifests.find((one) => one.startedAt >= startedAt)?.startedAt
  }
  return Promise.all(stores.map(abandonedAt))
}

/** Undefined if the end of the log is compacted or damaged. */
async function lastEpochOf(repository: BackupRepository, store: StoreBackups): Promise<number | undefined> {
  let epoch: number | undefined
  try {
    const { storeId, files } = await retryMisses(() => planReplicas([store], undefined, repository.where))
    for await (const batches of readLog(repository, { storeId, files: files.slice(-1) })) {
      for (const batch of batches) epoch = batch.epoch
    }
  } catch (error) {
    if (!(error instanceof OrbitError) || error.retry !== 'no') throw error
  }
  return epoch
}

export function suspectEndOf({ plan: { last }, epoch }: BackupTail): SuspectEnd | undefined {
  if (last.histories !== undefined || epoch < recoveredEpochMin) return undefined
  return { revision: last.end.revision, backedUpAt: last.startedAt }
}

/**
 * Throws `backup.unrecorded_recovery` if a shard needs a revision of another that a later backup of that one still
 * lacks. A cut would take the shard back to before the recovery, although it lost nothing.
 */
export function assertNoLostNeeds(
  tail: BackupTail,
  suspectEnd: (shard: number) => SuspectEnd | undefined,
  where: string,
): void {
  for (const need of tail.needs) {
    const end = suspectEnd(need.shard)
    if (end === undefined || need.revision <= end.revision) continue
    if (end.backedUpAt <= tail.timeOf(need) + clockOffsetMsMax) continue
    const time = new Date(tail.timeOf(need)).toISOString()
    throw backupErrors.unrecorded_recovery({ where, shard: tail.shard, other: need.shard, time })
  }
}
