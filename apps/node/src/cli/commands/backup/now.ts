/** `orbit backup now`: backs up a data directory, or asks a running server to back itself up. */

import { backUp, backupErrors } from '@orbitkv/backup'
import { formatBytes, hasCode } from '@orbitkv/base'
import { describeBackup, type StoreBackup } from '@orbitkv/restore'
import { realDisk } from '@orbitkv/runtime'
import { ServerLink } from '@orbitkv/transfer/targets'
import type { Repository } from '../../../directory/backup/repository.ts'
import { pathOf, readDirectory, total } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import type { BackupResult, BackupStatus } from '../../../server/backup/requests.ts'
import { thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { credentialsOf } from '../../credentials.ts'
import { stoppedError } from '../../interrupts.ts'
import { eachStore } from '../../open-target.ts'
import { backupDocument, byteProgress } from './output.ts'

const pollMs = 100

export async function backUpDirectory(context: Context, repository: Repository): Promise<BackupResult> {
  const { args, config, clock, interrupts } = context
  const rate = config.effective('backup.bytes_per_second')
  const directory = await readDirectory(config)
  const { path, sharded } = directory
  let set = sharded?.nodeId
  const stores = await eachStore(context, directory, 'change', async (store, location) => {
    const hold = await store.holdFiles()
    await hold.release()
    const { storeId } = hold
    set ??= storeId
    const slots = sharded && { slots: sharded.slots.toJSON() }
    if (location.directory !== '') await repository.top.writeMember({ set, ...location, storeId, ...slots })
    const progress = byteProgress(context, `backing up ${store.path}`)
    const report = await backUp(store, {
      vault: repository.at(location.directory),
      disk: realDisk(),
      clock,
      kind: args.on('full') ? 'full' : 'incremental',
      // Ignore the default rate limit. It protects a server's clients, and this process has none.
      bytesPerSecond: rate.origin.kind === 'default' ? 0 : Number(rate.value),
      signal: interrupts.signal,
      progress: (done, all) => progress.update(done, all),
    }).catch((error: unknown) => {
      if (!hasCode(error, 'backup.stopped')) throw error
      throw stoppedError(interrupts, 'the next backup reuses what was copied')
    })
    progress.finish()
    return describeBackup(location.directory, report)
  })
  return { path, target: repository.where, stores }
}

export async function backUpServer({ args, clock, env, interrupts }: Context, url: string): Promise<BackupResult> {
  const local = ['to', 'rate', 'key-file'].find((name) => args.typed(name))
  if (local !== undefined) throw cliErrors.flags_conflict({ first: `--${local}`, second: '--url' })
  const link = await ServerLink.connect(url, clock, credentialsOf(env))
  const ask = async (...words: string[]): Promise<BackupStatus> =>
    JSON.parse(link.text(await link.call('ORBIT.BACKUP', ...words)))
  try {
    for (let status = await ask('START', ...(args.on('full') ? ['FULL'] : [])); ; status = await ask('STATUS')) {
      if (status.state === 'done') return status.result
      if (status.state === 'failed') throw backupErrors.request_failed({ url: link.url, reason: status.message })
      if (interrupts.signal.aborted) throw stoppedError(interrupts, 'the server continues the backup')
      await clock.sleep(pollMs)
    }
  } finally {
    await link.close()
  }
}

export function printResult({ output, json }: Context, { path, target, stores }: BackupResult): Promise<void> {
  if (json) {
    const all = stores.map(({ directory, manifest }) => backupDocument(directory, manifest))
    const totals = { bytesCopied: total(all, 'bytesCopied'), bytesTotal: total(all, 'bytesTotal') }
    return output.json({ path, target, ...all[0], ...totals, ...(all.length > 1 ? { stores: all } : {}) })
  }
  const line = (store: StoreBackup): string => {
    const { kind, sequence, bytesCopied, bytesTotal, end } = store.manifest
    const reason = store.because === '' ? '' : ` (${store.because})`
    return `${output.styles.good('backed up')}: ${pathOf(path, store)} to ${target}, ${kind} backup ${sequence}${reason}, ${formatBytes(bytesCopied)} copied of ${formatBytes(bytesTotal)}, up to revision ${thousands(end.revision)}`
  }
  return output.lines(stores.map(line))
}
