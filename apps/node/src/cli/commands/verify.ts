/** `orbit verify`: checks every byte of a data directory, or asks a running server to check its own. */

import { formatBytes } from '@orbitkv/base'
import type { VerifyReport } from '@orbitkv/engine'
import { entriesOf } from '@orbitkv/log/layout'
import { realDisk } from '@orbitkv/runtime'
import { serverErrors } from '../../directory/errors.ts'
import { folderOptions } from '../../directory/folder-options.ts'
import { pathOf, readDirectory, total } from '../../directory/stores.ts'
import { cliErrors } from '../../errors.ts'
import type { VerifyResult } from '../../server/jobs.ts'
import { counted, thousands } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { folderError, serverUnlessLocal } from '../open-target.ts'
import { checkOutdatedStore } from '../outdated-store.ts'
import { ownNodeUrl, ownUrlAfter } from '../own-server.ts'
import { askOwner } from '../owner.ts'
import { runServerJob } from '../server-job.ts'
import { byteProgress } from '../terminal/progress.ts'

export async function verify(context: Context): Promise<number> {
  const { output, json } = context
  const url = serverUnlessLocal(context, 'redis') ?? ownNodeUrl(context, 'redis')
  const ask = (server: string): Promise<VerifyResult> =>
    runServerJob(context, server, ['ORBIT.VERIFY'], cliErrors.verify_failed)
  const { path, reports } = await (url === undefined
    ? verifyDirectory(context).catch((error) => ask(ownUrlAfter(context, error, 'redis')))
    : ask(url))
  const faults = reports.flatMap((report) => report.faults)
  const unchecked = [...new Set(reports.flatMap((report) => report.unchecked ?? []))]
  const batchesChecked = total(reports, 'batchesChecked')
  const recordsChecked = total(reports, 'recordsChecked')
  const bytesChecked = total(reports, 'bytesChecked')
  if (json) {
    const ok = faults.length === 0
    const parts = unchecked.map((part) => ({ part }))
    await output.json({ path, ok, faults, unchecked: parts, batchesChecked, recordsChecked, bytesChecked })
    return ok ? exitCodes.ok.code : exitCodes.damage.code
  }
  for (const { file, offset, problem } of faults) output.add(`${file}: damaged at byte ${offset}: ${problem}\n`)
  for (const part of unchecked) output.add(`not checked: ${part}\n`)
  const checked = `${counted(recordsChecked, 'record')} in ${thousands(batchesChecked)} ${batchesChecked === 1 ? 'batch' : 'batches'}, ${formatBytes(bytesChecked)}`
  if (faults.length > 0) {
    await output.flush()
    throw cliErrors.damage_found({ faults: faults.length, path })
  }
  const verdict = unchecked.length === 0 ? output.styles.good('valid') : 'no damage found'
  await output.lines([`${verdict}: ${path}, ${checked}`])
  return exitCodes.ok.code
}

async function verifyDirectory(context: Context): Promise<VerifyResult> {
  checkOutdatedStore(context)
  const { verifyStore } = await import('orbitkv')
  const { path, stores, sharded } = await readDirectory(context.config, { isDamaged: true })
  const reports: VerifyReport[] = []
  for (const location of stores) {
    // Report a missing shard directory as such, not as a mistyped path.
    if (sharded !== undefined && entriesOf(realDisk(), pathOf(path, location)).length === 0) {
      throw serverErrors.shard_missing({ path: pathOf(path, location) })
    }
    const { backend: _backend, createIfMissing: _create, ...options } = await folderOptions(context.config, location)
    const progress = byteProgress(context, `checking ${pathOf(path, location)}`)
    const report = await verifyStore(pathOf(path, location), {
      ...options,
      progress: progress.update,
    }).catch((error: unknown) => askOwner<VerifyReport>(context, folderError(context, location, error), 'verify'))
    progress.finish()
    reports.push(report)
  }
  return { path, reports }
}
