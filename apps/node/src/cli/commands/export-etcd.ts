/**
 * `orbit export --format etcd`: writes the etcd data as a snapshot that etcd can restore. The file appears only once it
 * is complete.
 */

import { existsSync } from 'node:fs'
import { rename } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { etcdErrors, type Loaded, noPassword, type Page, writeEtcdSnapshot } from '@orbitkv/etcd'
import { realDisk } from '@orbitkv/runtime'
import { cliErrors } from '../../errors.ts'
import { counted, escapeText } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { stoppedError } from '../interrupts.ts'
import { serverOf } from '../open-target.ts'
import { contentNotes, createPrivateFile, etcdSource } from './import/etcd-source.ts'

const recordFlags = ['prefix', 'gt', 'gte', 'lt', 'lte', 'limit', 'resume']

export async function exportEtcd(context: Context): Promise<number> {
  const { args, config, clock, output, notes } = context
  const file = args.operand(0) as string
  const hasServer = args.text('source') === undefined && serverOf(context) !== undefined
  const unusable = hasServer ? 'url' : recordFlags.find((flag) => args.typed(flag))
  if (unusable !== undefined) throw cliErrors.flag_not_here({ flag: `--${unusable}`, what: 'the format etcd' })
  if (file === '-') throw cliErrors.flag_not_here({ flag: '-', what: 'the format etcd, which needs a file' })
  const path = resolve(context.folder, file)
  if (existsSync(path) && !args.on('force')) throw etcdErrors.file_exists({ file })
  const startedMs = clock.monotonic()
  const operand = args.text('source') ?? config.get('persistence.mmap.data_dir')
  const source = etcdSource(context, operand, `${path}.source-${process.pid}`)
  const loaded = await writeFile(context, source.pages, path)
  const seconds = Math.round(clock.monotonic() - startedMs) / 1000
  const lines = [...contentNotes(loaded), ...passwordNotes(loaded)]
  if (context.json) {
    const counts = { records: loaded.keys, left_out: 0, resumed_at: 0 }
    await output.json({ file, format: 'etcd', target: source.name, finished: true, ...counts, notes: lines, seconds })
  } else {
    const first = `exported ${counted(loaded.keys, 'key')} of ${source.name} to ${file} in ${seconds} s`
    for (const line of [first, ...lines]) notes.line(escapeText(line))
  }
  return exitCodes.ok.code
}

async function writeFile({ args, interrupts }: Context, pages: AsyncIterable<Page>, path: string): Promise<Loaded> {
  const partialPath = `${path}.part-${process.pid}`
  const file = await createPrivateFile(partialPath)
  try {
    const scratch = await createPrivateFile(`${path}.keys-${process.pid}`)
    const options = { bumpRevision: args.number('bump-revision') }
    const loaded = await writeEtcdSnapshot({ file, scratch }, pages, options).finally(() => scratch.discard())
    await rename(partialPath, path)
    await realDisk().syncDirectory(dirname(path))
    return loaded
  } catch (error) {
    throw interrupts.signal.aborted ? stoppedError(interrupts, 'nothing exported') : error
  } finally {
    await file.discard()
  }
}

function passwordNotes({ accounts }: Loaded): string[] {
  if (accounts === undefined) return []
  const lacksHash = accounts.users.filter(([, { password, bcrypt }]) => password !== noPassword && !bcrypt)
  const names = lacksHash.map(([name]) => name).join(', ')
  const remedy = 'for a user of this API, run `etcdctl user passwd` and export again'
  return [
    ...(lacksHash.length > 0 ? [`etcd cannot check the passwords of ${names}; ${remedy}`] : []),
    ...(accounts.isEnabled && accounts.users.length === 0 ? ['no user can log in: take the snapshot as root'] : []),
  ]
}
