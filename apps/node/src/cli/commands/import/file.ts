/** `orbit import` of a CSV, TSV, NDJSON or JSON file, using `@orbitkv/transfer`. */

import { basename, resolve } from 'node:path'
import { KiB } from '@orbitkv/base'
import {
  decodedSource,
  decodeProgress,
  encodeProgress,
  type FileProgress,
  type Format,
  fileSource,
  hashPrefix,
  type ImportResult,
  inputSource,
  type MappingFlags,
  type Position,
  parseColumnTypes,
  progressKey,
  type RecordFault,
  RecordReader,
  Rejects,
  type Resumption,
  recordError,
  runImport,
  type Source,
  untilAborted,
} from '@orbitkv/transfer'
import type { Target } from '@orbitkv/transfer/targets'
import { cliErrors } from '../../../errors.ts'
import { counted, escapeBytes, exactText, thousands } from '../../../text.ts'
import type { Arguments } from '../../args/parse.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { stoppedError } from '../../interrupts.ts'
import { withTarget } from '../../open-target.ts'
import { Progress } from '../../terminal/progress.ts'
import { fitKey } from './keys.ts'
import { type ImportSummary, noCounts, printAdvice, rejectsPathOf, summaryLines } from './summary.ts'

const rowHint = '; add {row} to the key to keep every record'
/** A longer record is truncated in the rejects file, where its line number locates the original. */
const rejectBytesMax = 4096 * KiB

type FileFormat = Format | 'tsv' | 'json'

function fileLines(summary: ImportSummary, { key, keyTemplate }: MappingFlags): string[] {
  return summaryLines(summary, 'record').map((line) =>
    (key ?? keyTemplate) !== undefined && line.includes(' replaced an earlier ') ? `${line}${rowHint}` : line,
  )
}

interface Plan {
  readonly file: string
  readonly path: string
  readonly format: Format
  readonly delimiter: string | undefined
  readonly mapping: MappingFlags
  /** The flags that determine how records map to entries, as one string. */
  readonly options: string
  /** The rejects file; undefined to stop at the first invalid record. */
  readonly rejects: string | undefined
}

export async function importFile(context: Context, format: FileFormat): Promise<number> {
  const { args, output, json, interrupts } = context
  const plan = planOf(context, format)
  const fromInput = plan.file === '-'
  if (fromInput && args.on('restart')) throw cliErrors.resume_needs_file({ flag: '--restart' })
  const raw = fromInput ? inputSource(context.input) : await fileSource(plan.file, plan.path)
  try {
    const source = await unlessStopped(context, decodedSource(raw, args.text('encoding')))
    const summary = await withTarget(context, 'create', (target) => importInto(context, plan, source, target))
    if (json) await output.json(summary)
    else if (summary.finished) await output.lines(fileLines(summary, plan.mapping))
    printAdvice(context, summary)
    if (summary.finished) return exitCodes.ok.code
    const next = fromInput ? 'standard input cannot be resumed' : 'run the same command to continue'
    throw stoppedError(interrupts, `${counted(summary.records, 'record')} of ${plan.file} imported; ${next}`)
  } finally {
    await raw.close()
  }
}

/** Awaits `work`, or throws if the command is interrupted first. Format detection can block forever on a pipe. */
async function unlessStopped<Result>({ interrupts }: Context, work: Promise<Result>): Promise<Result> {
  const result = await untilAborted(work, interrupts.signal)
  if (result === undefined) throw stoppedError(interrupts, 'nothing was imported by this run')
  return result
}

async function importInto(context: Context, plan: Plan, source: Source, target: Target): Promise<ImportSummary> {
  const { clock, interrupts } = context
  const startedAt = clock.monotonic()
  const key = plan.file === '-' ? undefined : progressKey(plan.path)
  const earlier = await earlierProgress(context, plan, source, target)
  const { keyspace } = target
  const opening = RecordReader.open(
    {
      file: plan.file,
      format: plan.format,
      delimiter: plan.delimiter,
      headerLine: context.args.number('header-line'),
      hasNoQuoting: context.args.on('no-quoting'),
      hasBackslashEscapes: context.args.on('backslash-escapes'),
      columns: context.args.text('columns')?.split(','),
      arrayPath: context.args.text('array'),
      mapping: plan.mapping,
      valueBytesMax: target.valueBytesMax,
      fitKey: keyspace && ((key, isEncoded) => fitKey(keyspace.keyCodec, key, isEncoded)),
    },
    (offset) => source.blocks(offset),
    earlier?.resumption,
  )
  const reader = await unlessStopped(context, opening)
  const counts = earlier?.record ?? noCounts
  const rejects =
    plan.rejects === undefined
      ? undefined
      : await Rejects.open(plan.rejects, rejectOf(plan.file), earlier?.record.rejectsBytes ?? 0)
  const before = reader.position
  const progress = new Progress({
    surface: context.progress,
    clock,
    label: `importing ${basename(source.name)}`,
    unit: 'records',
    total: source.bytes,
    countBefore: before.records,
    doneBefore: before.offset,
  })
  let result: ImportResult<Position>
  try {
    result = await runImport({
      reader,
      refuse: (fault) => recordError(plan.file, fault),
      target,
      clock,
      signal: interrupts.signal,
      rejects,
      counts: { stored: counts.stored, replaced: counts.replaced, rejected: counts.rejected, expired: counts.expired },
      progressEntry:
        key === undefined
          ? undefined
          : (position, now, rejectsBytes) => {
              const { options, path } = plan
              const digest = reader.digest(position)
              return {
                key,
                value: encodeProgress<FileProgress>({
                  version: 1,
                  file: path,
                  ...position,
                  ...now,
                  digest,
                  options,
                  rejectsBytes,
                }),
                expiresAt: 0,
              }
            },
      report: (position) => progress.update(position.records, position.offset),
    })
    if (result.finished && key !== undefined) await target.delete([key])
  } finally {
    progress.finish()
    await rejects?.close()
    await reader.close()
  }
  return {
    file: plan.file,
    target: target.label,
    finished: result.finished,
    records: result.position.records,
    resumed_at: before.records,
    ...result.counts,
    rejects_file: result.counts.rejected > 0 ? (rejects?.path ?? null) : null,
    notes: [...lossNotes(result, plan), ...reader.notes],
    advice: reader.advice,
    seconds: Math.round(clock.monotonic() - startedAt) / 1000,
  }
}

/** Says what the counts of records hide. */
function lossNotes({ position, counts }: ImportResult<Position>, { format }: Plan): string[] {
  const { joinedLines = 0, trimmed = 0 } = position
  const notes: string[] = []
  if (joinedLines > 0) {
    const advice = format === 'csv' ? '; look for a missing quote, or pass --no-quoting if all quotes are text' : ''
    notes.push(`the rejected records cover ${counted(counts.rejected + joinedLines, 'line')}${advice}`)
  }
  if (trimmed > 0 && counts.replaced > 0)
    notes.push(
      `spaces were trimmed from ${counted(trimmed, 'key field')}, which may have merged keys; --exact-keys keeps them`,
    )
  return notes
}

/** Returns a function that converts a rejected record to its JSON document in the rejects file. */
function rejectOf(file: string): (fault: RecordFault) => Readonly<Record<string, unknown>> {
  return ({ line, column, problem, raw }) => {
    const kept = raw.subarray(0, rejectBytesMax)
    return { file, line, column, problem, record: exactText(kept) ?? escapeBytes(kept) }
  }
}

/** Loads the progress of an interrupted import, and verifies that the imported part of the file is unchanged. */
async function earlierProgress(
  { args, notes, json }: Context,
  { path, file, options }: Plan,
  source: Source,
  target: Target,
): Promise<{ record: FileProgress; resumption: Resumption } | undefined> {
  if (file === '-' || args.on('restart')) return undefined
  const value = await target.get(progressKey(path))
  if (value === undefined) return undefined
  const { options: before }: FileProgress = JSON.parse(Buffer.from(value).toString())
  if (addsRereadingFlag(before, options)) {
    if (!json) notes.line(`starting ${file} over, since the new flag changes how it is read`)
    return undefined
  }
  const record = decodeProgress<FileProgress>(value, file, options)
  const { offset, line, records, joinedLines, trimmed, digest } = record
  const { hash, found } = await hashPrefix(source, offset)
  if (found < offset) throw cliErrors.file_changed({ file, what: `it has ${found} bytes, ${offset} were imported` })
  if (hash.copy().digest('hex') !== digest)
    throw cliErrors.file_changed({ file, what: `its first ${counted(records, 'record')} differ` })
  if (!json) notes.line(`continuing ${file} after record ${thousands(records)}`)
  return { record, resumption: { position: { offset, line, records, joinedLines, trimmed }, hash } }
}

/** Whether a flag was added that an error about a record advises, and that also applies to the records before it. */
function addsRereadingFlag(before: string, now: string): boolean {
  const flagsOf = (options: string): string[] =>
    options.split(/ (?=--)/).filter((flag) => !flag.startsWith('--on-error '))
  const [earlier, present] = [flagsOf(before), flagsOf(now)]
  const added = present.filter((flag) => !earlier.includes(flag))
  const isAdvised = (flag: string): boolean =>
    /^--(no-quoting$|backslash-escapes$|(encoding|key|types|columns|array) )/.test(flag)
  return added.length > 0 && added.every(isAdvised) && earlier.every((flag) => present.includes(flag))
}

function planOf(context: Context, format: FileFormat): Plan {
  const { args, folder } = context
  const file = args.operand(0) as string
  const path = resolve(folder, file)
  const delimiter = delimiterOf(args) ?? (format === 'tsv' ? '\t' : undefined)
  const types = args.text('types')
  const mapping = {
    key: args.text('key'),
    keyTemplate: args.text('key-template'),
    separator: args.text('separator') ?? ':',
    value: args.text('value'),
    types: types === undefined ? undefined : parseColumnTypes(types),
    hasExactKeys: args.on('exact-keys'),
  }
  for (const name of ['value', 'types']) {
    if (args.text(name) !== undefined && (mapping.key ?? mapping.keyTemplate) === undefined)
      throw cliErrors.flag_needs_flag({ flag: `--${name}`, other: '--key' })
  }
  if (types !== undefined && mapping.value !== undefined)
    throw cliErrors.flags_conflict({ first: '--types', second: '--value' })
  const rejects = rejectsPathOf(context, file === '-' ? 'standard-input' : file)
  const deciding = [
    'key',
    'key-template',
    'separator',
    'value',
    'delimiter',
    'encoding',
    'on-error',
    'keyspace',
    'types',
    'columns',
    'array',
  ] as const
  const headerLine = args.number('header-line')
  const options = [
    `--format ${format}`,
    ...deciding.flatMap((name) => (args.text(name) === undefined ? [] : [`--${name} ${args.text(name)}`])),
    ...(headerLine === undefined ? [] : [`--header-line ${headerLine}`]),
    ...(mapping.hasExactKeys ? ['--exact-keys'] : []),
    ...(args.on('no-quoting') ? ['--no-quoting'] : []),
    ...(args.on('backslash-escapes') ? ['--backslash-escapes'] : []),
  ].join(' ')
  return {
    file,
    path,
    format: format === 'csv' || format === 'tsv' ? 'csv' : 'ndjson',
    delimiter,
    mapping,
    options,
    rejects,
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
