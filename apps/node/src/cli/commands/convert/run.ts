/** `orbit convert`: changes the backend of every store in a data directory. */

import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { hasCode } from '@orbitkv/base'
import { retainsHistory } from '@orbitkv/engine'
import { manifestName } from '@orbitkv/log/layout'
import { type Backend, type ConvertReport, convert as convertStore } from 'orbitkv'
import { storeSettings } from '../../../config/keys.ts'
import { storeOptions } from '../../../config/store-options.ts'
import { hasTiers } from '../../../config/tier-keys.ts'
import { compressionWarning, optionsFromRecord, serverRecord } from '../../../directory/recorded.ts'
import { cliErrors } from '../../../errors.ts'
import { counted } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { folderInUse } from '../../open-target.ts'
import { Progress } from '../../terminal/progress.ts'
import { divide } from './divide.ts'

/** The maximum depth of shards, service stores and replicas below the data directory. */
const depthMax = 4

export async function convert(context: Context): Promise<number> {
  const { args, config, output, notes, json } = context
  const rival = args.on('keep-id') && ['shards', 'into'].find((name) => args.typed(name))
  if (rival) throw cliErrors.flags_conflict({ first: '--keep-id', second: `--${rival}` })
  if (args.typed('shards') || args.typed('into')) return divide(context)
  const backend = args.text('to') as Backend | undefined
  if (backend === undefined) throw cliErrors.missing_argument({ argument: '--to BACKEND', command: 'convert' })
  const root = config.get('persistence.mmap.data_dir')
  const paths = storesIn(root)
  // The record of a sharded directory or a node is not in the directories of its stores.
  if (!args.on('drop-history') && retainsHistory(serverRecord(config)) && paths.some((path) => path !== root))
    throw cliErrors.drops_history({ path: root })
  if (storeOptions(config).tiering !== undefined && !hasTiers(backend)) {
    notes.line(
      `${notes.styles.bold('warning')}: ${backend} has no tiers: all data moves to ${root}, and [data_tiering] must be removed from the configuration before it is served`,
    )
  }
  const stores = []
  for (const path of paths) {
    const report = await convertOne(context, path, backend)
    stores.push({ path, ...report })
    if (json) continue
    const done = `${output.styles.good('converted')}: ${path} from ${report.from} to ${backend}, ${counted(report.records, 'record')} verified`
    await output.lines([report.from === backend ? `${path} already uses ${backend}` : done])
  }
  const ofCompression = stores.some(({ from }) => from !== backend) && compressionWarning(config, backend, root)
  if (ofCompression) notes.line(`${notes.styles.bold('warning')}: ${ofCompression}`)
  if (json) await output.json({ path: root, backend, stores })
  else await output.lines([`serve it with: orbit serve --data ${root} --backend ${backend}`])
  return exitCodes.ok.code
}

async function convertOne(context: Context, path: string, backend: Backend): Promise<ConvertReport> {
  const { args, config, clock } = context
  let bar: { step: string; progress: Progress } | undefined
  const progress = (step: string, done: number, total: number): void => {
    if (bar?.step !== step) {
      bar?.progress.finish()
      const label = `${step === 'copy' ? 'copying' : 'verifying'} ${path}`
      bar = { step, progress: new Progress({ surface: context.progress, clock, label, unit: 'records', total }) }
    }
    bar.progress.update(done, done)
  }
  try {
    const { tiering } = storeOptions(config)
    return await convertStore(path, {
      ...storeSettings(config.get),
      ...optionsFromRecord(config),
      backend,
      tiering,
      dropHistory: args.on('drop-history'),
      progress,
    })
  } catch (error) {
    throw hasCode(error, 'disk.locked') ? folderInUse(path, args, error) : error
  } finally {
    bar?.progress.finish()
  }
}

/** Returns every store in a data directory. Throws `cli.no_store` if there is none. */
export function storesIn(root: string): string[] {
  const paths = existsSync(root) ? findStores(root, depthMax) : []
  if (paths.length === 0) throw cliErrors.no_store({ path: root })
  return paths
}

/**
 * Finds the stores in and below a directory. A store is recognized by its manifest file, which may be in `convert/`
 * after an interrupted conversion.
 */
function findStores(directory: string, depth: number): string[] {
  const isStore = [manifestName, `convert/${manifestName}`].some((name) => existsSync(join(directory, name)))
  const children = depth === 0 ? [] : readdirSync(directory, { withFileTypes: true })
  // A replica directory may also hold damaged or partly installed stores. Use only the one that replica.json names.
  const replica = children.some(({ name }) => name === 'replica.json') && readFileSync(join(directory, 'replica.json'))
  const nested = children
    .filter((child) => child.isDirectory() && child.name !== 'convert' && child.name !== 'lost+found')
    .filter((child) => replica === false || replica.includes(`"${child.name}"`))
    .flatMap((child) => findStores(join(directory, child.name), depth - 1))
  return isStore ? [directory, ...nested] : nested
}
