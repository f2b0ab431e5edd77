/**
 * `orbit backup verify`: checks that every listed restore point of a store, a sharded directory or a cluster can be
 * restored.
 */

import { type BackupFault, markDamaged } from '@orbitkv/backup'
import { formatBytes } from '@orbitkv/base'
import type { HeldColdObject } from '@orbitkv/engine'
import { waitingOutFailures } from '@orbitkv/objects'
import { describeLoss, listSets, pickSet, type RestorePoint, verifySet, verifyStores } from '@orbitkv/restore'
import { realRandomUint32 } from '@orbitkv/runtime'
import { checkColdObjects } from '@orbitkv/tiering'
import { openColdTier, type Repository, scheduleConfig } from '../../../directory/backup/repository.ts'
import { total } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import { counted } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { byteProgress } from '../../terminal/progress.ts'

export async function verify(context: Context, repository: Repository): Promise<number> {
  const { output, json, args } = context
  const target = repository.where
  const set = await pickSet(repository, args.text('store'))
  // Shards archive their logs at different moments, so the newest transactions of a running server are incomplete.
  const lagMs = 2 * scheduleConfig(context.config).archiveEvery
  const startProgress = (where: string) => byteProgress(context, `checking ${where}`)
  const verified = await verifySet(repository, set, startProgress, context.clock.now() - lagMs, lagMs)
  const { points, losses = [], warnings = [] } = verified
  const reports = [...verified.reports]
  const faults = [...verified.faults]
  const unchecked: string[] = []
  const others = args.typed('store') ? [] : (await listSets(repository)).filter(({ id }) => id !== set.id)
  const { owner, predecessors = [] } = (others.length > 0 && (await repository.ownership.read())) || {}
  for (const other of others) {
    if (other.id !== owner && !predecessors.includes(other.id)) {
      unchecked.push(`the backups of store ${other.id}, which has never owned the target: name it with --store`)
      continue
    }
    // The end of a former owner's backups is as its last moment left it, and a new owner's have only begun.
    const former = await verifyStores(repository, other, startProgress)
    reports.push(...former.reports)
    faults.push(...former.faults)
  }
  for (const { directory, damaged } of reports) await markDamaged(repository.at(directory), damaged)
  const coldObjects = new Map(reports.flatMap((report) => report.coldObjects.map((object) => [object.id, object])))
  const cold = await verifyCold(context, [...coldObjects.values()])
  faults.push(...cold.faults)
  unchecked.push(...cold.unchecked)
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
    await output.json({
      target,
      store: set.id,
      ok,
      faults,
      points,
      ...(losses.length > 0 && { losses }),
      ...(warnings.length > 0 && { warnings }),
      ...notes,
      backupsChecked,
      piecesChecked,
      bytesChecked,
    })
    return ok ? exitCodes.ok.code : exitCodes.damage.code
  }
  const plan = [...points.map(pointLine), ...losses.map(describeLoss), ...warnings]
  const isOnlyBehind = faults.length > 0 && points.length > 0 && faults.length === verified.faults.length
  await output.lines([
    ...(faults.length > 0 ? plan : []),
    ...faults.map(({ object, file, problem }) => `${object}${file && ` (of ${file})`}: ${problem}`),
    ...reports.flatMap(({ directory, lost }) =>
      lost.length === 0
        ? []
        : `cannot be restored in full: backup ${lost.join(', ')}${directory && ` of ${directory}`}`,
    ),
    ...unchecked.map((what) => `not checked: ${what}`),
    ...(isOnlyBehind
      ? ['Only objects with the end of a log are missing. The others are intact, and restore to the points above.']
      : []),
  ])
  if (faults.length > 0) throw cliErrors.backup_damaged({ faults: faults.length, target })
  const verdict = unchecked.length === 0 ? output.styles.good('valid') : 'no damage found'
  await output.lines([
    `${verdict}: ${target}, ${counted(backupsChecked, 'backup')}, ${counted(piecesChecked, 'object')}, ${formatBytes(bytesChecked)}`,
    ...plan,
  ])
  return exitCodes.ok.code
}

function pointLine({ directory, revision, time, revisionHeld }: RestorePoint): string {
  const point = time === 0 ? `revision ${revision}` : `revision ${revision} of ${new Date(time).toISOString()}`
  const rest = revisionHeld > revision ? `; the backup holds up to revision ${revisionHeld}` : ''
  return `${directory || 'the store'} restores to ${point}${rest}`
}

export async function verifyCold(
  { config, clock }: Context,
  objects: readonly HeldColdObject[],
): Promise<{ faults: BackupFault[]; unchecked: string[] }> {
  if (objects.length === 0) return { faults: [], unchecked: [] }
  const bucket = await openColdTier(config, clock)
  if (bucket === undefined) {
    return { faults: [], unchecked: [`${counted(objects.length, 'cold object')}: data_tiering.cold_bucket is not set`] }
  }
  const parts = { clock, randomUint32: realRandomUint32 }
  const faults = await checkColdObjects(waitingOutFailures(bucket, parts), objects).finally(() => bucket.close())
  return { faults: faults.map((fault) => ({ ...fault, file: '' })), unchecked: [] }
}
