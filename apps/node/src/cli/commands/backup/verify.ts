/**
 * `orbit backup verify`: checks that every listed restore point of a store, a sharded directory or a cluster can be
 * restored.
 */

import { type BackupFault, type BackupVerifyReport, verifyBackups } from '@orbitkv/backup'
import { formatBytes } from '@orbitkv/base'
import type { HeldColdObject } from '@orbitkv/engine'
import { openObjects, waitingOutFailures } from '@orbitkv/objects'
import { realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { checkColdObjects } from '@orbitkv/tiering'
import { storeOptions } from '../../../config/store-options.ts'
import { type BackupSet, expectedDirectories, pickSet } from '../../../directory/backup/catalog.ts'
import type { Repository } from '../../../directory/backup/repository.ts'
import { total } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import { counted } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { byteProgress } from './output.ts'

type StoreReport = BackupVerifyReport & { readonly directory: string }

export async function verify(context: Context, repository: Repository): Promise<number> {
  const { output, json, args } = context
  const target = repository.where
  const set = await pickSet(repository, args.text('store'))
  const reports = await verifyStores(context, repository, set)
  const coldObjects = new Map(reports.flatMap((report) => report.coldObjects.map((object) => [object.id, object])))
  const cold = await verifyCold(context, [...coldObjects.values()])
  const faults = [...faultsOf(set, reports), ...cold.faults]
  const unchecked = cold.unchecked
  const backupsUnchecked = total(reports, 'backupsUnchecked')
  if (backupsUnchecked > 0) {
    unchecked.push(
      `any table files and cold objects of ${counted(backupsUnchecked, 'older backup')}: a restore checks them`,
    )
  }
  const backupsChecked = total(reports, 'backupsChecked')
  const piecesChecked = total(reports, 'piecesChecked')
  const bytesChecked = total(reports, 'bytesChecked')
  if (json) {
    const ok = faults.length === 0
    const notes = unchecked.length > 0 ? { unchecked } : {}
    await output.json({ target, store: set.id, ok, faults, ...notes, backupsChecked, piecesChecked, bytesChecked })
    return ok ? exitCodes.ok.code : exitCodes.damage.code
  }
  await output.lines([
    ...faults.map(({ object, file, problem }) => `${object}${file && ` (of ${file})`}: ${problem}`),
    ...reports.flatMap(({ directory, lost }) =>
      lost.length === 0
        ? []
        : `cannot be restored in full: backup ${lost.join(', ')}${directory && ` of ${directory}`}`,
    ),
    ...unchecked.map((what) => `not checked: ${what}`),
  ])
  if (faults.length > 0) throw cliErrors.backup_damaged({ faults: faults.length, target })
  const verdict = unchecked.length === 0 ? output.styles.good('valid') : 'no damage found'
  await output.lines([
    `${verdict}: ${target}, ${counted(backupsChecked, 'backup')}, ${counted(piecesChecked, 'object')}, ${formatBytes(bytesChecked)}`,
  ])
  return exitCodes.ok.code
}

async function verifyStores(context: Context, repository: Repository, set: BackupSet): Promise<StoreReport[]> {
  const reports = []
  for (const { directory, storeId } of set.members) {
    const vault = repository.at(directory)
    // A leader that was replaced during its first backup leaves a store with no backups.
    if ((await vault.manifestKeys(storeId)).length === 0) continue
    const progress = byteProgress(context, `checking ${vault.where}`)
    reports.push({ ...(await verifyBackups(vault, storeId, progress.update)), directory })
    progress.finish()
  }
  return reports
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

export async function verifyCold(
  { config, clock }: Context,
  objects: readonly HeldColdObject[],
): Promise<{ faults: BackupFault[]; unchecked: string[] }> {
  if (objects.length === 0) return { faults: [], unchecked: [] }
  const { coldTarget = '', s3 = {} } = storeOptions(config).tiering ?? {}
  if (coldTarget === '') {
    return { faults: [], unchecked: [`${counted(objects.length, 'cold object')}: data_tiering.cold_bucket is not set`] }
  }
  const parts = { clock, randomUint32: realRandomUint32 }
  const bucket = await openObjects(coldTarget, { disk: realDisk(), ...parts, s3 })
  const faults = await checkColdObjects(waitingOutFailures(bucket, parts), objects).finally(() => bucket.close())
  return { faults: faults.map((fault) => ({ ...fault, file: '' })), unchecked: [] }
}
