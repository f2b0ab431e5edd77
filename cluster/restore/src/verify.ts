/** Checks that every listed restore point of a backup set can be restored, and finds the state that a restore would give. */

import { type BackupFault, type BackupVerifyReport, readLog, verifyBackups } from '@orbitkv/backup'
import { hasCode, OrbitError } from '@orbitkv/base'
import { serviceShardMin } from '@orbitkv/routing'
import { type BackupSet, expectedDirectories } from './catalog.ts'
import { cutOfTails, type PlannedStore, planStore, slotMapOf } from './plan.ts'
import { BackupTail } from './tail.ts'
import type { BackupTarget } from './target.ts'

export type StoreReport = BackupVerifyReport & { readonly directory: string }

/** The state of a shard after a restore of the newest backups. */
export interface RestorePoint {
  readonly shard: number
  readonly directory: string
  readonly revision: number
  readonly time: number
  /** The newest revision in its backups. It is higher if a transaction or split after `revision` is incomplete there. */
  readonly revisionHeld: number
  /** The time of the first user's write that the backups hold and the restore would drop. */
  readonly droppedFrom?: number | undefined
}

export interface SetReport {
  /** Empty if an object is damaged or missing. */
  readonly points: readonly RestorePoint[]
  readonly reports: readonly StoreReport[]
  readonly faults: readonly BackupFault[]
}

export interface StoreProgress {
  update(bytesDone: number, bytesTotal: number): void
  finish(): void
}

/**
 * The caller checks the cold objects that the reports list. `startProgress` is called for each store. It is a fault if a
 * restore would drop a write from before `archivedBy`, the time up to which every shard should have archived its log.
 */
export async function verifySet(
  repository: BackupTarget,
  set: BackupSet,
  startProgress?: (where: string) => StoreProgress,
  archivedBy: number = Number.POSITIVE_INFINITY,
): Promise<SetReport> {
  const reports: StoreReport[] = []
  for (const { directory, storeId } of set.members) {
    const vault = repository.at(directory)
    // A leader that was replaced during its first backup leaves a store with no backups.
    if ((await vault.manifestKeys(storeId)).length === 0) continue
    const progress = startProgress?.(vault.where)
    const report = await verifyBackups(vault, storeId, progress?.update).catch((error: unknown) => {
      if (!hasCode(error, 'backup.none')) throw error
    })
    progress?.finish()
    // Pruning may have deleted all backups of a former leader meanwhile.
    if (report === undefined || (report.faults.length > 0 && (await vault.manifestKeys(storeId)).length === 0)) continue
    reports.push({ ...report, directory })
  }
  const faults = faultsOf(set, reports)
  if (faults.length > 0) return { reports, faults, points: [] }
  try {
    const points = await restorePoints(repository, set)
    const dropping = points.filter(({ droppedFrom }) => droppedFrom !== undefined && droppedFrom < archivedBy)
    return { reports, faults: dropping.map(dropFault), points }
  } catch (error) {
    if (!(error instanceof OrbitError) || !error.code.startsWith('backup.')) throw error
    return { reports, faults: [{ object: set.id, file: '', problem: error.message }], points: [] }
  }
}

/** Plans and cuts as a restore does. */
async function restorePoints(repository: BackupTarget, set: BackupSet): Promise<RestorePoint[]> {
  const planned: PlannedStore[] = []
  for (const shard of new Set(set.members.map(({ shard }) => shard))) {
    const store = await planStore({ repository, set, moment: undefined }, shard, slotMapOf(set)?.shards ?? [0])
    if (store !== undefined) planned.push(store)
  }
  const tails: BackupTail[] = []
  for (const { shard, directory, vault, plan } of planned) {
    if (directory === '' || shard >= serviceShardMin) continue
    const tail = new BackupTail(shard, plan)
    for await (const batches of readLog(vault, plan)) tail.add(batches)
    tails.push(tail)
  }
  const cut = cutOfTails(tails, repository.where)
  return planned.map(({ shard, directory, plan }) => {
    const { revision, time } = plan.last.end
    const isLowered = (cut.get(shard) ?? revision) < revision
    const lowered = isLowered && tails.find((tail) => tail.shard === shard)!.pointAt(cut.get(shard)!)
    return { shard, directory, revision, time, revisionHeld: revision, ...lowered }
  })
}

function dropFault({ directory, revision, revisionHeld, droppedFrom }: RestorePoint): BackupFault {
  const problem =
    `a restore would drop revisions ${revision + 1} to ${revisionHeld}, with the writes since ` +
    `${new Date(droppedFrom!).toISOString()}, because the backup of another shard is behind; back up again`
  return { object: directory, file: '', problem }
}

function faultsOf(set: BackupSet, reports: readonly StoreReport[]): BackupFault[] {
  const missing = [...expectedDirectories(set)].filter((name) => reports.every(({ directory }) => directory !== name))
  return [
    ...set.unreadable.map(({ key, error }) => ({ object: key, file: '', problem: error.message })),
    ...reports.flatMap(({ faults, directory }) =>
      faults.map((fault) => (directory === '' ? fault : { ...fault, object: `${directory}/${fault.object}` })),
    ),
    ...missing.map((name) => ({ object: name || set.id, file: '', problem: 'there is no backup of this shard' })),
  ]
}
