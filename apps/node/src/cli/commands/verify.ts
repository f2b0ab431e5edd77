/** `orbit verify`: checks every byte of a data directory, or asks a running server to check its own. */

import { formatBytes } from '@orbitkv/base'
import type { VerifyReport } from '@orbitkv/engine'
import { entriesOf } from '@orbitkv/log/layout'
import { realDisk } from '@orbitkv/runtime'
import { ServerLink } from '@orbitkv/transfer/targets'
import { serverErrors } from '../../directory/errors.ts'
import { pathOf, readDirectory, total } from '../../directory/stores.ts'
import { cliErrors } from '../../errors.ts'
import type { VerifyResult, VerifyStatus } from '../../server/verify-requests.ts'
import { counted, thousands } from '../../text.ts'
import type { Context } from '../context.ts'
import { credentialsOf } from '../credentials.ts'
import { exitCodes } from '../exit-codes.ts'
import { stoppedError } from '../interrupts.ts'
import { folderError, folderOptions, serverUnlessLocal } from '../open-target.ts'
import { Progress } from '../terminal/progress.ts'

const pollMs = 100

export async function verify(context: Context): Promise<number> {
  const { output, json } = context
  const url = serverUnlessLocal(context, 'redis')
  const { path, reports } = await (url === undefined ? verifyDirectory(context) : verifyServer(context, url))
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
  const { verifyStore } = await import('orbitkv')
  const { path, stores, sharded } = await readDirectory(context.config, { isDamaged: true })
  const reports: VerifyReport[] = []
  for (const location of stores) {
    // Report a missing shard directory as such, not as a mistyped path.
    if (sharded !== undefined && entriesOf(realDisk(), pathOf(path, location)).length === 0) {
      throw serverErrors.shard_missing({ path: pathOf(path, location) })
    }
    const { backend: _backend, createIfMissing: _create, ...options } = await folderOptions(context.config, location)
    const label = `checking ${pathOf(path, location)}`
    let progress: Progress | undefined
    const report = await verifyStore(pathOf(path, location), {
      ...options,
      progress(bytesDone, total) {
        progress ??= new Progress({ surface: context.progress, clock: context.clock, label, unit: 'bytes', total })
        progress.update(bytesDone, bytesDone)
      },
    }).catch((error: unknown) => Promise.reject(folderError(context, location, error)))
    progress?.finish()
    reports.push(report)
  }
  return { path, reports }
}

async function verifyServer({ clock, env, interrupts }: Context, url: string): Promise<VerifyResult> {
  const link = await ServerLink.connect(url, clock, credentialsOf(env))
  const ask = async (action: string): Promise<VerifyStatus> =>
    JSON.parse(link.text(await link.call('ORBIT.VERIFY', action)))
  try {
    for (let status = await ask('START'); ; status = await ask('STATUS')) {
      if (status.state === 'done') return status.result
      if (status.state === 'failed') throw cliErrors.verify_failed({ url: link.url, reason: status.message })
      if (interrupts.signal.aborted) throw stoppedError(interrupts, 'the server continues the check')
      await clock.sleep(pollMs)
    }
  } finally {
    await link.close()
  }
}
