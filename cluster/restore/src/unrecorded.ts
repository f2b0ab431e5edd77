/**
 * Finds the forced recoveries in backups whose manifests list no histories. Such a recovery left no record and issued
 * revisions twice, so the logs are the only evidence. Spec: docs/formats/histories-v1.md
 */

import { type BackupRepository, backupErrors, type History, type Moment, planShard, readLog } from '@orbitkv/backup'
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
 * Leaves out the replicas whose history had been abandoned at the restore point. Their logs reach further than that of
 * the replica that was backed up last, although they end in an earlier epoch.
 */
export async function withoutAbandoned(
  vault: BackupRepository,
  replicas: readonly History[],
  moment: Moment,
): Promise<History[]> {
  const backedUp = replicas.filter(({ manifests }) => manifests.length > 0)
  const [latest] = backedUp.sort((a, b) => b.manifests.at(-1)!.startedAt - a.manifests.at(-1)!.startedAt)
  const last = latest?.manifests.at(-1)
  if (last === undefined || last.histories !== undefined) return [...replicas]
  const abandoned: History[] = []
  for (const replica of backedUp.slice(1)) {
    const { end, startedAt } = replica.manifests.at(-1)!
    if (end.position <= last.end.position && end.revision <= last.end.revision) continue
    const succeededAt = latest.manifests.find((one) => one.startedAt >= startedAt)!.startedAt
    if (moment !== undefined && 'time' in moment && moment.time < succeededAt) continue
    const own = await lastEpochOf(vault, replica)
    const other = await lastEpochOf(vault, latest)
    if (own === undefined || other === undefined ? end.time < last.end.time : own < other) abandoned.push(replica)
  }
  return replicas.filter((replica) => !abandoned.includes(replica))
}

/** Undefined if the end of the log is compacted or damaged. */
async function lastEpochOf(vault: BackupRepository, { manifests }: History): Promise<number | undefined> {
  let epoch: number | undefined
  try {
    const { storeId, files } = planShard([manifests], undefined, vault.where)
    for await (const batches of readLog(vault, { storeId, files: files.slice(-1) })) {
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
