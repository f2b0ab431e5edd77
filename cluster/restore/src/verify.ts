/** Checks that every listed restore point of a backup set can be restored, and finds the state that a restore would give. */

import { type BackupFault, type BackupVerifyReport, endOf, verifyBackups } from '@orbitkv/backup'
import { hasCode, OrbitError } from '@orbitkv/base'
import { serviceShardMin, shardName } from '@orbitkv/routing'
import { type BackupSet, expectedDirectories } from './catalog.ts'
import { cutAlone, describeLoss, type Loss } from './cut.ts'
import { planStore } from './plan.ts'
import { PlannedShard } from './planned-shard.ts'
import { slotMapOf } from './slots.ts'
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
  /** What a restore of the newest state leaves out. */
  readonly losses?: readonly Loss[]
  readonly warnings?: readonly string[]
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
 * A crash ends the shards' archives at different moments, so writes within `lagMs` of the newest archived one never count.
 */
export async function verifySet(
  repository: BackupTarget,
  set: BackupSet,
  startProgress?: (where: string) => StoreProgress,
  archivedBy: number = Number.POSITIVE_INFINITY,
  lagMs?: number,
): Promise<SetReport> {
  const { reports, faults } = await verifyStores(repository, set, startProgress)
  const missing = [...expectedDirectories(set)].filter((name) => reports.every(({ directory }) => directory !== name))
  for (const name of missing)
    faults.push({ object: name || set.id, file: '', problem: 'there is no backup of this shard' })
  if (faults.length > 0) return { reports, faults, points: [] }
  try {
    const { points, losses, warnings, newestTime } = await planNewest(repository, set)
    const dueBy = lagMs === undefined ? archivedBy : Math.min(archivedBy, newestTime - lagMs)
    // A shard that a restore would leave out altogether gets no such allowance.
    const overdue = losses.filter(
      ({ shard, since }) => since < (points.some((point) => point.shard === shard) ? dueBy : archivedBy),
    )
    return { reports, faults: overdue.map((loss) => dropFault(loss, points)), points, losses, warnings }
  } catch (error) {
    if (!(error instanceof OrbitError) || !error.code.startsWith('backup.')) throw error
    return { reports, faults: [{ object: set.id, file: '', problem: error.message }], points: [] }
  }
}

/** Reads every backup of a set's stores, but does not ask whether they fit together. */
export async function verifyStores(
  repository: BackupTarget,
  set: BackupSet,
  startProgress?: (where: string) => StoreProgress,
): Promise<{ reports: StoreReport[]; faults: BackupFault[] }> {
  const reports: StoreReport[] = []
  for (const { directory, storeId } of set.members) {
    const vault = repository.at(directory)
    // A leader that was replaced during its first backup leaves a store with no backups.
    const isEmpty = async (): Promise<boolean> =>
      (await vault.manifestKeys(storeId)).length === 0 && (await vault.parts(storeId)).length === 0
    if (await isEmpty()) continue
    const progress = startProgress?.(vault.where)
    const report = await verifyBackups(vault, storeId, progress?.update).catch((error: unknown) => {
      if (!hasCode(error, 'backup.none')) throw error
    })
    progress?.finish()
    // Pruning may have deleted all backups of a former leader meanwhile.
    if (report === undefined || (report.faults.length > 0 && (await isEmpty()))) continue
    reports.push({ ...report, directory })
  }
  return { reports, faults: faultsOf(set, reports) }
}

async function planNewest(
  repository: BackupTarget,
  set: BackupSet,
): Promise<Required<Pick<SetReport, 'points' | 'losses' | 'warnings'>> & { readonly newestTime: number }> {
  const source = { repository, set, moment: undefined }
  const base = slotMapOf(set)
  const directories = new Map(set.members.map(({ shard, directory }) => [shard, directory]))
  const ofKeys = [...directories.keys()].filter((shard) => base !== undefined && shard < serviceShardMin)
  const planned = new Map(ofKeys.map((shard) => [shard, new PlannedShard(source, shard)]))
  const cut = base && (await cutAlone([...planned.values()], base, repository.where))
  const points: RestorePoint[] = []
  let newestTime = 0
  for (const [shard, directory] of directories) {
    if (!planned.has(shard)) {
      const { revision, time } = endOf((await planStore(source, shard, [shard]))!.plan)
      points.push({ shard, directory, revision, time, revisionHeld: revision })
    } else if (cut?.revisions.has(shard)) {
      const tail = await planned.get(shard)!.tail()
      const { revision, time } = tail.pointAt(cut.revisions.get(shard)!)
      newestTime = Math.max(newestTime, tail.pointAt(tail.revisionMax).time)
      const loss = cut.losses.find((one) => one.shard === shard)
      const revisionHeld = cut.held.get(shard)!
      points.push({ shard, directory, revision, time, revisionHeld, ...(loss && { droppedFrom: loss.since }) })
    }
  }
  return { points, losses: cut?.losses ?? [], warnings: cut?.warnings ?? [], newestTime }
}

function dropFault(loss: Loss, points: readonly RestorePoint[]): BackupFault {
  const point = points.find(({ shard }) => shard === loss.shard)
  if (point === undefined)
    return { object: shardName(loss.shard), file: '', problem: `${describeLoss(loss)}; back up again` }
  const { directory, revision, revisionHeld, droppedFrom } = point
  const problem =
    `a restore would drop revisions ${revision + 1} to ${revisionHeld}, with the writes since ` +
    `${new Date(droppedFrom!).toISOString()}, because the backup of another shard is behind; back up again`
  return { object: directory, file: '', problem }
}

function faultsOf(set: BackupSet, reports: readonly StoreReport[]): BackupFault[] {
  return [
    ...set.unreadable.map(({ key, error }) => ({ object: key, file: '', problem: error.message })),
    ...reports.flatMap(({ faults, directory }) =>
      faults.map((fault) => (directory === '' ? fault : { ...fault, object: `${directory}/${fault.object}` })),
    ),
  ]
}
