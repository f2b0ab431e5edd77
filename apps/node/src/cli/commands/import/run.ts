/** `orbit import`: detects the source format and dispatches to file.ts, folder.ts, redis.ts or etcd.ts. */

import { resolve } from 'node:path'
import { type ImportFormat, importFormatOf } from '@orbitkv/transfer/basics'
import { cliErrors } from '../../../errors.ts'
import type { Context } from '../../context.ts'

const files: readonly ImportFormat[] = ['csv', 'tsv', 'ndjson', 'json']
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
  quoting: ['csv', 'tsv'],
  'no-quoting': ['csv', 'tsv'],
  'backslash-escapes': ['csv', 'tsv'],
  columns: ['csv', 'tsv'],
  types: files,
  null: files,
  'time-zone': files,
  'date-order': files,
  array: ['json', 'ndjson'],
  database: ['lmdb'],
  follow: ['redis'],
  replace: [...files, 'redis'],
  'bump-revision': ['etcd'],
  'mark-compacted': ['etcd'],
  'skip-hash-check': ['etcd'],
  'source-password': ['redis', 'etcd'],
}

export async function importSource(context: Context): Promise<number> {
  const { args, folder, interrupts } = context
  const name = args.operand(0) as string
  const path = resolve(folder, name)
  const format = await importFormatOf(name, path, args.text('format'))
  refuseFlags(context, format)
  for (const flag of ['key-codec', 'value-codec'])
    if (args.typed(flag) && !args.typed('keyspace'))
      throw cliErrors.flag_not_here({ flag: `--${flag}`, what: 'an import without --keyspace' })
  if (format === 'csv' || format === 'tsv' || format === 'ndjson' || format === 'json') {
    const { fileSource, inputSource } = await import('@orbitkv/transfer')
    const source = name === '-' ? inputSource(context.input) : await fileSource(name, path)
    // The hangup may end the writer of a pipe, which looks like the end of the data.
    if (source.bytes !== undefined) interrupts.outliveLogout(args.on('ignore-hangup'))
    else if (args.on('ignore-hangup'))
      throw cliErrors.flag_not_here({ flag: '--ignore-hangup', what: 'an import from a pipe' })
    return (await import('./file.ts')).importFile(context, format, source)
  }
  interrupts.outliveLogout(args.on('ignore-hangup'))
  if (format === 'etcd') return (await import('./etcd.ts')).importEtcd(context)
  if (format === 'redis') return (await import('./redis.ts')).importRedis(context)
  return (await import('./folder.ts')).importFolder(context, format, path)
}

/** Rejects flags that do not apply to the format, instead of silently ignoring them. */
function refuseFlags({ args }: Context, format: ImportFormat): void {
  const others = Object.entries(flagsOf).filter(([, formats]) => !formats.includes(format))
  for (const [name] of others)
    if (args.typed(name)) throw cliErrors.flag_not_here({ flag: `--${name}`, what: `the format ${format}` })
}
