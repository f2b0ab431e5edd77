/** Chooses the import or export format: from --format if given, otherwise from the name or the directory's contents. */

import { join } from 'node:path'
import { cliErrors } from './errors.ts'
import type { Format } from './formats/exported.ts'
import { pathExists } from './path-exists.ts'

export const importFormats = ['csv', 'tsv', 'ndjson', 'json', 'level', 'lmdb', 'redis', 'etcd'] as const
export type ImportFormat = (typeof importFormats)[number]

export const exportFormats = ['csv', 'ndjson', 'parquet', 'etcd'] as const
export type ExportFormat = (typeof exportFormats)[number]

const lineEndings: Readonly<Record<string, Format>> = { csv: 'csv', ndjson: 'ndjson', jsonl: 'ndjson' }
const importEndings: Readonly<Record<string, ImportFormat>> = {
  ...lineEndings,
  tsv: 'tsv',
  tab: 'tsv',
  txt: 'csv',
  json: 'json',
  mdb: 'lmdb',
  db: 'etcd',
  lmdb: 'lmdb',
}
const exportEndings: Readonly<Record<string, ExportFormat>> = { ...lineEndings, parquet: 'parquet', db: 'etcd' }

/** Determines the format of an import source. Throws `cli.unknown_format` if it cannot. */
export async function importFormatOf(name: string, path: string, flag: string | undefined): Promise<ImportFormat> {
  const found =
    flag ??
    /^(redis|etcd)s?:\/\//.exec(name)?.[1] ??
    (await folderFormat(path)) ??
    byEnding(name.replace(/\.gz$/i, ''), importEndings)
  if (found === undefined && /\.(parquet|xlsx?|ods)$/i.test(name))
    throw cliErrors.not_utf8_file({ file: name, problem: 'Parquet or a workbook', advice: 'save it as CSV' })
  if (found === undefined) throw unknown(name, importFormats)
  return found as ImportFormat
}

/** Determines the format of an export file. Throws `cli.unknown_format` if it cannot. */
export function exportFormatOf(name: string, flag: string | undefined): ExportFormat {
  const found = flag ?? byEnding(name, exportEndings)
  if (found === undefined) throw unknown(name, exportFormats)
  return found as ExportFormat
}

async function folderFormat(path: string): Promise<ImportFormat | undefined> {
  for (const [file, format] of [
    ['CURRENT', 'level'],
    ['data.mdb', 'lmdb'],
  ] as const) {
    if (await pathExists(join(path, file))) return format
  }
  return undefined
}

function byEnding<Found>(name: string, endings: Readonly<Record<string, Found>>): Found | undefined {
  const ending = /\.([a-z]+)$/i.exec(name)?.[1]?.toLowerCase() ?? ''
  return Object.hasOwn(endings, ending) ? endings[ending] : undefined
}

function unknown(name: string, formats: readonly string[]): Error {
  return cliErrors.unknown_format({
    file: name === '-' ? 'standard input or output' : name,
    formats: formats.join(', '),
  })
}
