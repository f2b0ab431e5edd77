/** `orbit export`: writes the plain keys and the keyspaces to a CSV, NDJSON or Parquet file, using `@orbitkv/transfer`. */

import { basename, resolve } from 'node:path'
import { prefixEnd } from '@orbitkv/bytes'
import { codecsOf, partitionedCodec } from '@orbitkv/codecs'
import { KeyspaceView, type RangeTexts } from '@orbitkv/store/stored'
import {
  type ExportSink,
  type KeyspaceDefinition,
  type Keyspaces,
  notExported,
  type Origin,
  openSink,
  tableWriter,
} from '@orbitkv/transfer'
import { exportFormatOf } from '@orbitkv/transfer/basics'
import { type ScanRange, ServerTarget, type Target } from '@orbitkv/transfer/targets'
import { KeyReader } from '@orbitkv/transfer/typed'
import { cliErrors } from '../../errors.ts'
import { counted, escapeText } from '../../text.ts'
import { version } from '../../version.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { stoppedError } from '../interrupts.ts'
import { type OpenDatabase, withDatabase } from '../open-database.ts'
import { encodingOf, naming, rangeOf } from '../range-flags.ts'
import { Progress } from '../terminal/progress.ts'

const bounds = ['prefix', 'gt', 'gte', 'lt', 'lte'] as const
/** A resumed export would read another snapshot than its first part. */
const conflicts = {
  resume: ['force', 'table', 'partition'],
  plain: ['keyspace', 'partition'],
  partition: [...bounds, 'hex', 'base64'],
}
const acceptLoss =
  'pass --plain for only the plain values, or --on-error skip for all that an export can hold; `orbit backup` copies everything'

/** The plain keys or one keyspace. */
interface Part {
  readonly target: Target
  readonly origin: Origin | undefined
  readonly range: ScanRange
}

interface Selection {
  readonly parts: readonly Part[]
  readonly keyspaces: readonly KeyspaceDefinition[]
  /** What a flag has accepted to leave out. */
  readonly omissions: readonly string[]
}

export async function exportFile(context: Context): Promise<number> {
  const { args, output, notes, json, interrupts, clock } = context
  interrupts.outliveLogout(args.on('ignore-hangup'))
  const file = args.operand(0) as string
  const toOutput = file === '-'
  const format = exportFormatOf(file, args.text('format'))
  const foreign =
    format === 'etcd'
      ? ['keyspace', 'plain', 'on-error', 'partition', 'table']
      : ['source', 'source-password', 'bump-revision', 'skip-hash-check']
  const misplaced = foreign.find((flag) => args.typed(flag))
  if (misplaced !== undefined) throw cliErrors.flag_not_here({ flag: `--${misplaced}`, what: `the format ${format}` })
  if (format === 'etcd') return (await import('./export-etcd.ts')).exportEtcd(context)
  const range = { ...rangeOf(args, encodingOf(args)), withExpiry: true }
  if (toOutput && args.on('resume')) throw cliErrors.resume_needs_file({ flag: '--resume' })
  for (const [first, others] of Object.entries(conflicts)) {
    const second = args.typed(first) && others.find((other) => args.typed(other))
    if (second) throw cliErrors.flags_conflict({ first: `--${first}`, second: `--${second}` })
  }
  if (args.on('table') && !args.typed('keyspace'))
    throw cliErrors.flag_needs_flag({ flag: '--table', other: '--keyspace' })
  if (args.on('table') && format !== 'csv')
    throw cliErrors.flag_not_here({ flag: '--table', what: `the format ${format}` })
  if (format === 'parquet' && args.on('resume'))
    throw cliErrors.flag_not_here({ flag: '--resume', what: 'the format parquet, which cannot be resumed' })
  const startedAt = clock.monotonic()
  const existing = args.on('resume') ? 'resume' : args.on('force') ? 'replace' : 'refuse'
  const summary = await withDatabase(context, 'read', async (database) => {
    const { parts, keyspaces, omissions } = await select(context, database, range)
    const accepted = new Set(omissions.map((part) => `not exported: ${part}`))
    if (database.plain instanceof ServerTarget && args.text('on-error') === 'skip')
      database.plain.onPartial = (note) => accepted.add(note)
    const path = resolve(context.folder, file)
    const table = args.on('table') ? await tableWriter(keyspaces[0], parts[0].target.pages(parts[0].range)) : undefined
    const sink = await openSink({ file, path, format, keyspaces, table, output, existing, version })
    try {
      const { records, finished } = await exportInto(context, parts, sink)
      await sink.finish(finished)
      const { label: target, keysLeftOut: left_out } = database.plain
      return { target, records, finished, left_out, notes: [...accepted], advice: [], resumed_at: sink.kept.records }
    } finally {
      await sink.close()
    }
  })
  const seconds = Math.round(clock.monotonic() - startedAt) / 1000
  // If the records go to standard output, the summary goes to standard error.
  const document = { file, format, ...summary, seconds }
  if (json) await (toOutput ? notes.line(JSON.stringify(document)) : output.json(document))
  else if (summary.finished) {
    notes.line(
      `exported ${counted(summary.records, 'record')} of ${summary.target} to ${toOutput ? 'standard output' : file} in ${seconds} s`,
    )
    if (summary.left_out > 0) notes.line(`${counted(summary.left_out, 'key')} without a plain value skipped`)
    for (const note of summary.notes) notes.line(escapeText(note))
  }
  if (summary.finished) return exitCodes.ok.code
  if (format === 'parquet') throw stoppedError(interrupts, `${file} was not written; run the same command again`)
  const next = toOutput
    ? '-; standard output cannot be resumed'
    : `${file}.partial; run the same command with --resume to continue`
  throw stoppedError(interrupts, `${counted(summary.records, 'record')} written to ${next}`)
}

/** Throws `cli.left_out` if the target has data that the export cannot hold, and that no flag has deselected. */
async function select({ args }: Context, database: OpenDatabase, range: ScanRange): Promise<Selection> {
  const { plain } = database
  const [name, partition] = [args.text('keyspace'), args.text('partition')]
  await database.pin(partition !== undefined || args.on('table'))
  if (partition !== undefined) return selectPartition(database, partition, name)
  const plainPart = { target: plain, origin: undefined, range }
  if (name === undefined && (args.on('plain') || bounds.some((bound) => range[bound] !== undefined))) {
    if (!args.on('plain') && args.text('on-error') !== 'skip') await refuseRangeOfNothing(database, range)
    return { parts: [plainPart], keyspaces: [], omissions: [] }
  }
  const { omissions, reachesKeyspaces } =
    name === undefined ? await notExported(plain, await database.client()) : { omissions: [], reachesKeyspaces: true }
  if (omissions.length > 0 && args.text('on-error') !== 'skip')
    throw cliErrors.left_out({ what: 'the export', parts: omissions.join(', and '), advice: acceptLoss })
  if (!reachesKeyspaces) return { parts: [plainPart], keyspaces: [], omissions }
  const all = await database.keyspaces()
  const keyspaces = await all.list(name)
  if (name !== undefined && keyspaces.length === 0) throw cliErrors.no_keyspace({ keyspace: name })
  const texts = Object.fromEntries(bounds.map((bound) => [bound, args.text(bound)]))
  const isTyped = name !== undefined && encodingOf(args) === 'text'
  const { prefix: _, ...rest } = range
  const own = isTyped ? { ...rest, ...(await typedRange(database, keyspaces[0], texts)) } : range
  const parts = keyspaces.map((keyspace) => partOf(all, keyspace, own))
  return { parts: name === undefined ? [plainPart, ...parts] : parts, keyspaces, omissions }
}

async function selectPartition(
  database: OpenDatabase,
  partition: string,
  name: string | undefined,
): Promise<Selection> {
  const all = await database.keyspaces()
  const listed = await all.list(name)
  const keyspaces = listed.filter(({ keyCodec }) => keyCodec === partitionedCodec)
  if (keyspaces.length === 0 || partition.trimStart()[0] === '[') {
    const fault =
      keyspaces.length > 0
        ? 'must be one element, such as acme or "7"'
        : `there is no partitioned keyspace ${name ?? 'here'}`
    throw cliErrors.flag_invalid({ flag: '--partition', given: partition, fault, command: 'export' })
  }
  const parts: Part[] = []
  for (const keyspace of keyspaces)
    parts.push(
      partOf(all, keyspace, { ...(await typedRange(database, keyspace, { prefix: partition })), withExpiry: true }),
    )
  const omissions = listed
    .filter((one) => !keyspaces.includes(one))
    .map((one) => `${one.name}, which has no partitions`)
  return { parts, keyspaces, omissions }
}

function partOf(all: Keyspaces, keyspace: KeyspaceDefinition, range: ScanRange): Part {
  return { target: all.targetOf(keyspace), origin: { name: keyspace.name, codecs: codecsOf(keyspace) }, range }
}

function typedRange({ scan }: OpenDatabase, keyspace: KeyspaceDefinition, texts: RangeTexts): Promise<ScanRange> {
  return naming(`the range of ${keyspace.name}`, () =>
    new KeyReader(new KeyspaceView(keyspace as never), scan).range(texts),
  )
}

/** A range selects plain values, so in a database that has only keyspaces it would always give an empty file. */
async function refuseRangeOfNothing(database: OpenDatabase, range: ScanRange): Promise<void> {
  // The Redis protocol lists no keyspaces.
  if (database.plain instanceof ServerTarget) return
  // The range comes first, since a user may have the right to read only that.
  for (const within of [range, {}])
    for await (const page of database.plain.pages({ ...within, limit: 1, keysOnly: true })) if (page.length > 0) return
  const names = (await (await database.keyspaces()).list()).map(({ name }) => name)
  if (names.length === 0) return
  throw cliErrors.left_out({
    what: 'the export',
    parts: `the keyspace${names.length > 1 ? 's' : ''} ${names.join(', ')}`,
    advice:
      'name the keyspace of the range with --keyspace, or pass --plain for the plain values, of which there are none',
  })
}

async function exportInto(
  { args, clock, interrupts, progress: surface }: Context,
  parts: readonly Part[],
  sink: ExportSink,
): Promise<{ records: number; finished: boolean }> {
  const { last, records: before } = sink.kept
  const file = args.operand(0) as string
  const limit = args.number('limit') ?? Number.POSITIVE_INFINITY
  const label = `exporting ${file === '-' ? 'to standard output' : basename(file)}`
  const total = await totalOf(parts, limit)
  const progress = new Progress({
    surface,
    clock,
    label,
    unit: 'records',
    total,
    countBefore: before,
    doneBefore: before,
  })
  const acceptsCollections = args.on('plain') || args.text('on-error') === 'skip'
  // It is checked before a page is written, so that a resumed export meets the same key again.
  function refuseCollections({ keysLeftOut }: Target): void {
    if (keysLeftOut > 0 && !acceptsCollections)
      throw cliErrors.left_out({
        what: 'the export',
        parts: 'the keys that hold Redis collections',
        advice: acceptLoss,
      })
  }
  const resumedIn =
    last === undefined ? -1 : parts.findIndex(({ origin }) => origin?.name === last.destination?.definition.name)
  if (last !== undefined && resumedIn < 0) throw cliErrors.export_changed({ file })
  let records = before
  try {
    for (const [index, { target, origin, range }] of parts.entries()) {
      if (index < resumedIn) continue
      const rest = index === resumedIn ? rangeAfter(range, last!.key) : range
      const left = limit === Number.POSITIVE_INFINITY ? {} : { limit: Math.max(limit - records, 0) }
      for await (const page of target.pages({ ...rest, ...left })) {
        refuseCollections(target)
        await sink.add(page, origin)
        records += page.length
        progress.update(records, records)
        if (interrupts.signal.aborted) return { records, finished: false }
      }
      refuseCollections(target)
    }
    return { records, finished: true }
  } finally {
    progress.finish()
  }
}

/** The expected number of records; undefined if a range has bounds, or if the target does not count cheaply. */
async function totalOf(parts: readonly Part[], limit: number): Promise<number | undefined> {
  if (parts.some(({ target, range }) => 'client' in target || bounds.some((bound) => range[bound]))) return undefined
  const counts = await Promise.all(parts.map(({ target }) => target.count()))
  return Math.min(
    counts.reduce((sum, count) => sum + count, 0),
    limit,
  )
}

/** The part of the range that remains to be exported. */
function rangeAfter({ prefix, gte: _gte, ...rest }: ScanRange, lastKey: Uint8Array): ScanRange {
  const end = prefix === undefined ? undefined : prefixEnd(prefix)
  return { ...rest, gt: lastKey, ...(end === undefined ? {} : { lt: end }) }
}
