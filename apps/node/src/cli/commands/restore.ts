/** `orbit restore`: restores a store, a sharded directory or a cluster, and verifies each store. */

import { resolve } from 'node:path'
import { type Moment, WithheldObjects } from '@orbitkv/backup'
import { formatBytes, messageOf } from '@orbitkv/base'
import { describeLoss, type Loss, pickSet } from '@orbitkv/restore'
import { countUserKeys } from '@orbitkv/store'
import { type Store, tiersOf } from 'orbitkv'
import { storeOptions } from '../../config/store-options.ts'
import { openColdTier, Repository } from '../../directory/backup/repository.ts'
import { type RestoredStore, restoreSet } from '../../directory/backup/restore-set.ts'
import { pathOf, readDirectory, type StoreLocation, total } from '../../directory/stores.ts'
import { cliErrors } from '../../errors.ts'
import { counted, thousands } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { eachStore, openFolder } from '../open-target.ts'
import { byteProgress } from '../terminal/progress.ts'
import { assertMayTakeOver, takeOver } from './backup/adopt.ts'
import { timeText } from './backup/output.ts'
import { clusterServeFlags } from './cluster/flags.ts'

export async function restore(context: Context): Promise<number> {
  const { args, config, clock, output, json } = context
  if (config.get('persistence.backend') === 'memory') throw cliErrors.memory_backend()
  const path = config.get('persistence.mmap.data_dir')
  const moment = momentOf(args.text('at'))
  const sequence = args.number('backup')
  const rival = sequence === undefined ? undefined : ['at', 'cluster'].find((name) => args.typed(name))
  if (rival !== undefined) throw cliErrors.flags_conflict({ first: '--backup', second: `--${rival}` })
  if (args.typed('force') && !args.typed('take-over'))
    throw cliErrors.flag_needs_flag({ flag: '--force', other: '--take-over' })
  if (args.typed('cluster')) return (await import('./backup/restore-cluster.ts')).restoreCluster(context, moment)
  const stray = clusterServeFlags.find(({ name }) => args.typed(name))
  if (stray !== undefined)
    throw cliErrors.flag_not_here({ flag: `--${stray.name}`, what: 'orbit restore without --cluster' })
  const startedMs = clock.monotonic()
  const withheld = new WithheldObjects()
  const repository = await Repository.open(context, '--from', { isPatient: true, onWithheld: withheld.add })
  const coldTier = await openColdTier(config, clock)
  const target = repository.where
  const progress = byteProgress(context, `restoring ${path}`)
  const open = (location: StoreLocation): Promise<Store> => openFolder(context, 'change', location)
  const losses: Loss[] = []
  const onLoss = (loss: Loss): number => losses.push(loss)
  const warnings: string[] = []
  const onWarning = (warning: string): number => warnings.push(warning)
  const stores = await pickSet(repository, args.text('store'), moment)
    .then(async (set) => {
      if (args.on('take-over')) await assertMayTakeOver(context, repository)
      const options = { repository, set, moment, sequence, path, clock, coldTier, open, onLoss, onWarning }
      const restored = await restoreSet({ ...options, progress: progress.update })
      const id = (await readDirectory(config)).sharded?.nodeId ?? restored[0].storeId
      if (args.on('take-over')) await takeOver(context, repository, id, set.id)
      else if (isConfigured(config, 'persistence.mmap.data_dir') && isConfigured(config, 'backup.target'))
        warnings.push(
          `a server with this configuration will not start, since its backup target belongs to another store; give it another target or, if it replaces the original, run \`orbit backup adopt --store ${id}\``,
        )
      return restored
    })
    .finally(() => {
      coldTier?.close()
      repository.close()
    })
  progress.finish()
  warnings.push(...withheld.warnings)
  for (const line of [...losses.map(describeLoss), ...warnings]) context.progress.write(`${line}\n`)
  const checks = await eachStore(context, { path, stores }, 'change', (store) => check(context, store))
  const keys = checks.map((one) => one.keys)
  const unchecked = [...new Set(checks.flatMap((one) => one.unchecked))]
  if (json) {
    const all = stores.map((store, index) => documentOf(store, keys[index]))
    const totals = { keys: total(all, 'keys'), bytes: total(all, 'bytes'), files: total(all, 'files') }
    const seconds = (clock.monotonic() - startedMs) / 1000
    const { directory: _, ...first } = all[0]
    await output.json({
      path,
      target,
      ...first,
      ...totals,
      ...(all.length > 1 ? { stores: all } : {}),
      ...(unchecked.length > 0 ? { unchecked } : {}),
      ...(losses.length > 0 && { losses }),
      ...(warnings.length > 0 && { warnings }),
      seconds,
    })
    return exitCodes.ok.code
  }
  const line = (store: RestoredStore, index: number): string => {
    const state = `revision ${thousands(store.revision)}${store.time === 0 ? '' : ` of ${timeText(store.time)}`}`
    return `${output.styles.good('restored')}: ${pathOf(path, store)} from ${target}, ${state}, ${counted(keys[index], 'key')}, ${formatBytes(store.bytes)}; it continues from revision ${thousands(store.revisionNext)}`
  }
  await output.lines([...stores.map(line), ...unchecked.map((what) => `not checked: ${what}`)])
  return exitCodes.ok.code
}

/** Whether the key has this value without the command's flags too. */
function isConfigured(config: Context['config'], key: 'persistence.mmap.data_dir' | 'backup.target'): boolean {
  const { value, origin, replaced } = config.effective(key)
  return (
    origin.kind !== 'flag' || (replaced?.value !== '' && resolve(String(replaced?.value)) === resolve(String(value)))
  )
}

function documentOf(
  { directory, sourceId, storeId, revision, time, revisionNext, bytes, files }: RestoredStore,
  keys: number,
): { directory: string; keys: number; bytes: number; files: number } {
  const state = { from: sourceId, store: storeId, revision, time: timeText(time), revisionNext }
  return { directory, ...state, keys, bytes, files }
}

async function check(context: Context, store: Store): Promise<{ keys: number; unchecked: string[] }> {
  const progress = byteProgress(context, `checking ${store.path}`)
  const { faults, unchecked: skipped = [] } = await store.verify(progress.update)
  progress.finish()
  const { status, reason } = store.health
  if (status !== 'ok' || faults.length > 0) {
    throw cliErrors.restored_damaged({ path: store.path, reason: reason || `${faults[0].file}: ${faults[0].problem}` })
  }
  const unchecked = [...skipped]
  if (storeOptions(context.config).tiering?.coldTarget) {
    // Record in the bucket which cold objects this store needs. A failure is only reported, because a restore may have
    // read-only credentials and the store tries again whenever it is opened.
    await tiersOf(store)
      .claim()
      .catch((error: unknown) => unchecked.push(`that the cold objects are kept for this store: ${messageOf(error)}`))
  }
  return { keys: countUserKeys(store), unchecked }
}

/**
 * Parses --at: a revision number, or a time. The time zone is required, since a wrong guess restores the wrong state.
 */
function momentOf(given: string | undefined): Moment {
  if (given === undefined) return undefined
  if (/^\d{1,15}$/.test(given)) return { revision: Number(given) }
  const isTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d{1,3})?)?(Z|[+-]\d\d:\d\d)$/.test(given)
  // `Date.parse` takes 31 February for a day in March.
  const date = given.slice(0, 10)
  const time = isTime && new Date(date).toJSON()?.startsWith(date) ? Date.parse(given) : Number.NaN
  if (Number.isNaN(time)) throw cliErrors.bad_moment({ given })
  return { time }
}
