/** `orbit import` of a CSV, TSV, NDJSON or JSON file, using `@orbitkv/transfer`. */

import { basename, resolve } from 'node:path'
import { KiB } from '@orbitkv/base'
import {
  DatabaseWriter,
  Destinations,
  encodeProgress,
  type FileProgress,
  type MappingFlags,
  parseColumnTypes,
  progressKey,
  type RecordFault,
  RecordReader,
  Rejects,
  recordError,
  runImport,
  type Shape,
  type Source,
  shapeOf,
  textOf,
  untilAborted,
  zoneOf,
} from '@orbitkv/transfer'
import { cliErrors } from '../../../errors.ts'
import { counted, escapeBytes, exactText, thousands } from '../../../text.ts'
import type { Arguments } from '../../args/parse.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { stoppedError } from '../../interrupts.ts'
import { type OpenDatabase, withDatabase } from '../../open-database.ts'
import { Progress } from '../../terminal/progress.ts'
import { type ImportSummary, noCounts, printAdvice, rejectsPathOf, summaryLines } from './summary.ts'

/** A longer record is truncated in the rejects file, where its line number locates the original. */
const rejectBytesMax = 4096 * KiB
const progressVersion = 3
/** The flags that decide which entries the records become. */
const decidingTexts = [
  'key',
  'key-template',
  'separator',
  'value',
  'delimiter',
  'encoding',
  'keyspace',
  'types',
  'null',
  'time-zone',
  'date-order',
  'columns',
  'array',
]
const decidingSwitches = ['exact-keys', 'quoting', 'no-quoting', 'backslash-escapes', 'replace']

type FileFormat = 'csv' | 'tsv' | 'ndjson' | 'json'
type Text = Awaited<ReturnType<typeof textOf>>

interface Plan {
  readonly file: string
  readonly path: string
  readonly source: Source
  readonly format: FileFormat
  readonly delimiter: string | undefined
  readonly mapping: MappingFlags
  /** The deciding flags, as one string. */
  readonly options: string
  /** The rejects file; undefined to stop at the first invalid record. */
  readonly rejects: string | undefined
  /** The key of the progress record. It is undefined for a pipe, which cannot be resumed. */
  readonly key: Uint8Array | undefined
}

interface Reading {
  readonly reader: RecordReader
  readonly destinations: Destinations
}

export async function importFile(context: Context, format: FileFormat, source: Source): Promise<number> {
  const { args, output, json, interrupts } = context
  const plan = planOf(context, format, source)
  if (plan.key === undefined && args.on('restart')) throw cliErrors.resume_needs_file({ flag: '--restart' })
  const text = await unlessStopped(context, textOf(source, args.text('encoding')))
  const summary = await withDatabase(context, 'create', (database) => importInto(context, plan, text, database))
  if (json) await output.json(summary)
  else if (summary.finished) await output.lines(summaryLines(summary, 'record'))
  printAdvice(context, summary)
  if (summary.finished) return exitCodes.ok.code
  const next = plan.key === undefined ? `${source.name} cannot be resumed` : 'run the same command to continue'
  throw stoppedError(interrupts, `${counted(summary.records, 'record')} of ${plan.file} imported; ${next}`)
}

/** Awaits `work`, or throws if the command is interrupted first. A read from a pipe can block forever. */
async function unlessStopped<Result>({ interrupts }: Context, work: Promise<Result>): Promise<Result> {
  const result = await untilAborted(work, interrupts.signal)
  if (result === undefined) throw stoppedError(interrupts, 'nothing was imported by this run')
  return result
}

async function importInto(context: Context, plan: Plan, text: Text, database: OpenDatabase): Promise<ImportSummary> {
  const { clock, interrupts } = context
  const { file, path, options, key } = plan
  const startedAt = clock.monotonic()
  const target = new DatabaseWriter(database)
  const read = (from: Text, shape?: Shape): Promise<Reading> =>
    openReading(context, plan, from, database, target, shape)
  const { reader, destinations, earlier } = await unlessStopped(context, resumed(context, plan, text, database, read))
  const rejects =
    plan.rejects === undefined
      ? undefined
      : await Rejects.open(plan.rejects, rejectOf(file), earlier?.rejectsBytes ?? 0)
  const { stored, replaced, rejected, expired } = earlier ?? noCounts
  const before = reader.position
  const progress = new Progress({
    surface: context.progress,
    clock,
    label: `importing ${basename(plan.source.name)}`,
    unit: 'records',
    total: text.bytes,
    countBefore: before.records,
    doneBefore: before.offset,
  })
  try {
    const { finished, position, counts } = await runImport({
      reader,
      refuse: (fault: RecordFault) => recordError(file, fault),
      target,
      clock,
      signal: interrupts.signal,
      rejects,
      counts: { stored, replaced, rejected, expired },
      progressEntry:
        key &&
        (({ records, digest }, now, rejectsBytes) => {
          const record = { version: progressVersion, file: path, records, digest, ...now, options, rejectsBytes }
          return { key, value: encodeProgress<FileProgress>({ ...record, shape: destinations.shape }), expiresAt: 0 }
        }),
      report: ({ records, offset }) => progress.update(records, offset),
    })
    if (finished) await target.finish(destinations.all)
    if (finished && key !== undefined) await database.plain.delete([key])
    return {
      file,
      target: database.plain.label,
      finished,
      records: position.records,
      resumed_at: before.records,
      ...counts,
      rejects_file: counts.rejected > 0 ? (rejects?.path ?? null) : null,
      notes: [...reader.notes, ...(finished ? destinations.all.flatMap(rebuildNotes) : [])],
      advice: reader.advice,
      seconds: Math.round(clock.monotonic() - startedAt) / 1000,
    }
  } finally {
    progress.finish()
    await rejects?.close()
    // A pipe may be waiting for its writer.
    reader.close().catch(() => undefined)
  }
}

function rebuildNotes({ name, indexes }: Destinations['all'][number]): string[] {
  return indexes.flatMap((index) => (index.fields ? [] : `the application builds the index ${index.name} of ${name}`))
}

async function openReading(
  { args }: Context,
  { file, format, delimiter, mapping, rejects }: Plan,
  text: Text,
  database: OpenDatabase,
  writer: DatabaseWriter,
  earlier: Shape | undefined,
): Promise<Reading> {
  const keyspace = args.text('keyspace')
  const flags = { keyspace, keyCodec: args.text('key-codec'), valueCodec: args.text('value-codec') }
  const destinations = await Destinations.open(
    flags,
    async () => (await database.keyspaces()).list(keyspace),
    async (stored) => earlier ?? shapeOf(stored, database.scan),
  )
  const reader = await RecordReader.open(
    {
      file,
      format: format === 'tsv' ? 'csv' : format,
      delimiter,
      headerLine: args.number('header-line'),
      quoting: args.on('no-quoting') ? 'none' : args.on('quoting') ? 'cells' : undefined,
      hasEscapes: args.on('backslash-escapes'),
      columns: args.text('columns')?.split(','),
      arrayPath: args.text('array'),
      mapping,
      destinations,
      valueBytesMax: writer.valueBytesMax,
      replaces: args.on('replace'),
      skips: rejects !== undefined,
      storedValues: (entries) => writer.storedValues(entries),
    },
    text.blocks,
  )
  return { reader, destinations }
}

/**
 * Continues an interrupted import if its records still give the same entries. If they differ because a flag has been added, as
 * errors advise, the file starts over.
 */
async function resumed(
  { args, notes, json }: Context,
  { file, options, key, source }: Plan,
  text: Text,
  { plain }: OpenDatabase,
  read: (text: Text, shape?: Shape) => Promise<Reading>,
): Promise<Reading & { readonly earlier?: FileProgress }> {
  const value = key === undefined || args.on('restart') ? undefined : await plain.get(key)
  if (value === undefined) return read(text)
  const earlier: FileProgress = JSON.parse(Buffer.from(value).toString())
  const reading = await read(text, earlier.shape)
  const tell = (line: string): void => (json ? undefined : notes.line(line))
  if (earlier.version !== progressVersion) {
    tell(`starting ${file} over, since another release has begun it`)
    return reading
  }
  const flagsOf = (all: string): string[] => all.split(/ (?=--)/).filter((flag) => !/^--(types|null) /.test(flag))
  const isExtended = flagsOf(earlier.options).every((flag) => flagsOf(options).includes(flag))
  if (isExtended) await reading.reader.skip(earlier.records)
  const { records, digest } = reading.reader.position
  if (isExtended && records === earlier.records && digest === earlier.digest) {
    tell(`continuing ${file} after record ${thousands(records)}`)
    return { ...reading, earlier }
  }
  await reading.reader.close()
  if (!isExtended) throw cliErrors.import_options_changed({ file, was: earlier.options })
  if (options === earlier.options)
    throw cliErrors.file_changed({ file, what: `its first ${counted(earlier.records, 'record')} differ` })
  tell(`starting ${file} over, since the new flag changes how it is read`)
  return read(await textOf(source, args.text('encoding')), earlier.shape)
}

/** Returns a function that converts a rejected record to its JSON document in the rejects file. */
function rejectOf(file: string): (fault: RecordFault) => Readonly<Record<string, unknown>> {
  return ({ line, column, problem, raw }) => {
    const kept = raw.subarray(0, rejectBytesMax)
    return { file, line, column, problem, record: exactText(kept) ?? escapeBytes(kept) }
  }
}

function planOf(context: Context, format: FileFormat, source: Source): Plan {
  const { args, folder } = context
  const file = args.operand(0) as string
  const path = resolve(folder, file)
  const types = args.text('types')
  const mapping = {
    key: args.text('key'),
    keyTemplate: args.text('key-template'),
    separator: args.text('separator'),
    value: args.text('value'),
    types: types === undefined ? undefined : parseColumnTypes(types),
    nulls: args.text('null')?.split(','),
    timeZone: timeZoneOf(args),
    dateOrder: args.text('date-order') as MappingFlags['dateOrder'],
    hasExactKeys: args.on('exact-keys'),
  }
  const hasKey = (mapping.key ?? mapping.keyTemplate) !== undefined
  if (mapping.value !== undefined && !hasKey) throw cliErrors.flag_needs_flag({ flag: '--value', other: '--key' })
  if (types !== undefined && !args.typed('keyspace')) {
    if (!hasKey) throw cliErrors.flag_needs_flag({ flag: '--types', other: '--key or --keyspace' })
    if (mapping.value !== undefined) throw cliErrors.flags_conflict({ first: '--types', second: '--value' })
  }
  if (args.on('quoting') && args.on('no-quoting'))
    throw cliErrors.flags_conflict({ first: '--quoting', second: '--no-quoting' })
  if (args.text('keyspace') === '') throw cliErrors.no_keyspace({ keyspace: '' })
  const headerLine = args.number('header-line')
  const options = [
    `--format ${format}`,
    ...decidingTexts.flatMap((name) => (args.text(name) === undefined ? [] : `--${name} ${args.text(name)}`)),
    ...(headerLine === undefined ? [] : [`--header-line ${headerLine}`]),
    ...decidingSwitches.flatMap((name) => (args.on(name) ? `--${name}` : [])),
    ...(args.text('on-error') === 'skip' ? ['--on-error skip'] : []),
  ].join(' ')
  const isPipe = source.bytes === undefined
  return {
    file,
    path,
    source,
    format,
    delimiter: delimiterOf(args) ?? (format === 'tsv' ? '\t' : undefined),
    mapping,
    options,
    rejects: rejectsPathOf(context, isPipe ? 'standard-input' : file),
    key: isPipe ? undefined : progressKey(path),
  }
}

function timeZoneOf(args: Arguments): string | undefined {
  const given = args.text('time-zone')
  try {
    return given === undefined ? undefined : zoneOf(given).name
  } catch {
    const fault = 'must be a zone such as UTC, Europe/Berlin or +01:00'
    throw cliErrors.flag_invalid({ flag: '--time-zone', given: given as string, fault, command: 'import' })
  }
}

function delimiterOf(args: Arguments): string | undefined {
  const given = args.text('delimiter')
  if (given === undefined) return undefined
  const delimiter = given === 'tab' || given === '\\t' ? '\t' : given
  if (delimiter.length !== 1 || delimiter.charCodeAt(0) > 0x7f || '"\r\n'.includes(delimiter)) {
    throw cliErrors.flag_invalid({
      flag: '--delimiter',
      given,
      fault: 'must be one ASCII character, or tab',
      command: 'import',
    })
  }
  return delimiter
}
