/** `orbit backup now`: backs up a data directory, or asks a running server to back itself up. */

import { access, constants } from 'node:fs/promises'
import { assertNotBehind, backUp, backupErrors, Chain, SignOfLife } from '@orbitkv/backup'
import { formatBytes, hasCode } from '@orbitkv/base'
import { describeBackup, holdShard, type StoreBackup } from '@orbitkv/restore'
import { placeOf, realDisk } from '@orbitkv/runtime'
import { type Repository, storeIdOf } from '../../../directory/backup/repository.ts'
import { isClusterNode, nodeDirectoryError } from '../../../directory/cluster.ts'
import { storeRecord, validOptions } from '../../../directory/recorded.ts'
import { pathOf, readDirectory, total } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import type { BackupResult } from '../../../server/jobs.ts'
import { thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { stoppedError } from '../../interrupts.ts'
import { eachStore } from '../../open-target.ts'
import { runServerJob } from '../../server-job.ts'
import { byteProgress } from '../../terminal/progress.ts'
import { backupDocument } from './output.ts'

export async function backUpDirectory(context: Context, repository: Repository): Promise<BackupResult> {
  const { args, config, clock, interrupts } = context
  const rate = config.effective('backup.bytes_per_second')
  const data = config.get('persistence.mmap.data_dir')
  // Any standalone store in it is the one from before the cluster.
  if (isClusterNode(data)) throw nodeDirectoryError({ path: data })
  const directory = await readDirectory(config)
  const { path, sharded } = directory
  let set = sharded?.nodeId
  let claimed: Promise<unknown> | undefined
  const purpose = (await isWritable(path)) ? 'change' : 'read'
  const claimFor = async (owner: string): Promise<unknown> => {
    // A read-only snapshot has no writes of its own.
    const writer = { disk: realDisk(), directory: path, place: placeOf(path) }
    if (purpose === 'change') await new SignOfLife(repository.top, clock, writer).check(owner)
    return repository.ownership.claim(owner)
  }
  const chains = new Map<string, Chain>()
  // An old copy may be behind in one shard only, and must write to none.
  if (directory.stores.length > 1) {
    await eachStore(context, directory, purpose, async (store, location) => {
      const vault = repository.at(location.directory)
      const chain = await Chain.read(vault, await storeIdOf(store))
      chains.set(location.directory, chain)
      const hold = await store.holdFiles()
      await assertNotBehind(vault, realDisk(), hold, chain.newest).finally(() => hold.release())
    })
  }
  const stores = await eachStore(context, directory, purpose, async (store, location) => {
    const storeId = await storeIdOf(store)
    set ??= storeId
    const claim = (): Promise<unknown> => (claimed ??= claimFor(set!))
    if (location.directory !== '') await claim()
    const slots = sharded && { slots: sharded.slots.toJSON() }
    if (location.directory !== '') await repository.top.writeMember({ set, ...location, storeId, ...slots })
    const progress = byteProgress(context, `backing up ${store.path}`)
    const hasSlots = sharded?.slots.shards.includes(location.shard)
    const source = hasSlots ? { holdFiles: () => holdShard(location.shard, store, sharded!.slots) } : store
    const report = await backUp(source, {
      vault: repository.at(location.directory),
      disk: realDisk(),
      clock,
      claim,
      chain: chains.get(location.directory),
      marksStore: purpose === 'change',
      kind: args.on('full') ? 'full' : undefined,
      settings: validOptions(storeRecord(config)),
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

/** Opening the store reports any other failure. */
function isWritable(path: string): Promise<boolean> {
  return access(path, constants.W_OK).then(
    () => true,
    ({ code }) => code !== 'EROFS',
  )
}

export async function backUpServer(context: Context, url: string): Promise<BackupResult> {
  const { args } = context
  const local = ['to', 'rate', 'key-file'].find((name) => args.typed(name))
  if (local !== undefined) throw cliErrors.flags_conflict({ first: `--${local}`, second: '--url' })
  return runServerJob(context, url, ['ORBIT.BACKUP', ...(args.on('full') ? ['FULL'] : [])], backupErrors.request_failed)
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
