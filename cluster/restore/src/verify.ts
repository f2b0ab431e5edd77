/** Checks that every listed restore point of a backup set can be restored. */

import { type BackupFault, type BackupVerifyReport, verifyBackups } from '@orbitkv/backup'
import { type BackupSet, expectedDirectories } from './catalog.ts'
import type { BackupTarget } from './target.ts'

export type StoreReport = BackupVerifyReport & { readonly directory: string }

export interface SetReport {
  readonly reports: readonly StoreReport[]
  readonly faults: readonly BackupFault[]
}

export interface StoreProgress {
  update(bytesDone: number, bytesTotal: number): void
  finish(): void
}

/** The caller checks the cold objects that the reports list. `startProgress` is called for each store. */
export async function verifySet(
  repository: BackupTarget,
  set: BackupSet,
  startProgress?: (where: string) => StoreProgress,
): Promise<SetReport> {
  const reports: StoreReport[] = []
  for (const { directory, storeId } of set.members) {
    const vault = repository.at(directory)
    // A leader that was replaced during its first backup leaves a store with no backups.
    if ((await vault.manifestKeys(storeId)).length === 0) continue
    const progress = startProgress?.(vault.where)
    reports.push({ ...(await verifyBackups(vault, storeId, progress?.update)), directory })
    progress?.finish()
  }
  return { reports, faults: faultsOf(set, reports) }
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
