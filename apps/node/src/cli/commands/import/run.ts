/** `orbit import`: detects the source format and dispatches to file.ts, folder.ts, redis.ts or etcd.ts. */

import { resolve } from 'node:path'
import { type ImportFormat, importFormatOf } from '@orbitkv/transfer/basics'
import { cliErrors } from '../../../errors.ts'
import type { Context } from '../../context.ts'

const files: readonly ImportFormat[] = ['csv', 'tsv', 'ndjson', 'json']
const redisOnly: readonly ImportFormat[] = ['redis']
/** The formats that each flag applies to. Unlisted flags apply to all. */
const flagsOf: Readonly<Record<string, readonly ImportFormat[]>> = {
  key: files,
  keyspace: files,
  'key-template': files,
  'exact-keys': files,
  separator: files,
  value: files,
  delimiter: files,
  encoding: files,
  'header-line': ['csv', 'tsv'],
  'no-quoting': ['csv', 'tsv'],
  'backslash-escapes': ['csv', 'tsv'],
  columns: ['csv', 'tsv'],
  types: ['csv', 'tsv'],
  array: ['json', 'ndjson'],
  database: ['lmdb'],
  follow: redisOnly,
  replace: redisOnly,
  'bump-revision': ['etcd'],
  'mark-compacted': ['etcd'],
  'skip-hash-check': ['etcd'],
  'source-password': ['redis', 'etcd'],
}

export async function importSource(context: Context): Promise<number> {
  const { args, folder, interrupts } = context
  const name = args.operand(0) as string
  if (args.on('ignore-hangup')) {
    // The hangup may end the writer of a pipe, which looks like the end of the data.
    if (name === '-') throw cliErrors.flag_not_here({ flag: '--ignore-hangup', what: 'an import from standard input' })
    interrupts.ignoreHangup()
  }
  const path = resolve(folder, name)
  const format = await importFormatOf(name, path, args.text('format'))
  refuseFlags(context, format)
  if (args.typed('key-codec') && !args.typed('keyspace'))
    throw cliErrors.flag_not_here({ flag: '--key-codec', what: 'an import without --keyspace' })
  if (format === 'level' || format === 'lmdb') return (await import('./folder.ts')).importFolder(context, format, path)
  if (format === 'etcd') return (await import('./etcd.ts')).importEtcd(context)
  if (format === 'redis') return (await import('./redis.ts')).importRedis(context)
  return (await import('./file.ts')).importFile(context, format)
}

/** Rejects flags that do not apply to the format, instead of silently ignoring them. */
function refuseFlags({ args }: Context, format: ImportFormat): void {
  const others = Object.entries(flagsOf).filter(([, formats]) => !formats.includes(format))
  for (const [name] of others)
    if (args.typed(name)) throw cliErrors.flag_not_here({ flag: `--${name}`, what: `the format ${format}` })
}
