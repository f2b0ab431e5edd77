/** `orbit export`: writes entries to a CSV, NDJSON or Parquet file, using `@orbitkv/transfer`. */

import { access } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import { prefixEnd } from '@orbitkv/bytes'
import {
  type ExportSink,
  type Format,
  fileSource,
  findEnd,
  type Kept,
  notExported,
  openLines,
  openParquet,
} from '@orbitkv/transfer'
import { exportFormatOf } from '@orbitkv/transfer/basics'
import { type ScanRange, ServerTarget, type Target } from '@orbitkv/transfer/targets'
import { cliErrors } from '../../errors.ts'
import { counted, escapeText } from '../../text.ts'
import { version } from '../../version.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { stoppedError } from '../interrupts.ts'
import { withTarget } from '../open-target.ts'
import { encodingOf, rangeOf } from '../range-flags.ts'
import { Progress } from '../terminal/progress.ts'

const nothingKept: Kept = { bytes: 0, records: 0, lastKey: undefined }

export async function exportFile(context: Context): Promise<number> {
  const { args, output, notes, json, interrupts, clock } = context
  if (args.on('ignore-hangup')) interrupts.ignoreHangup()
  const file = args.operand(0) as string
  const toOutput = file === '-'
  const format = exportFormatOf(file, args.text('format'))
  const isTyped = args.typed('keyspace')
  if (format === 'etcd' && isTyped) throw cliErrors.flag_not_here({ flag: '--keyspace', what: 'the format etcd' })
  if (format === 'etcd') return (await import('./export-etcd.ts')).exportEtcd(context)
  const etcdFlag = ['source', 'source-password', 'bump-revision', 'skip-hash-check'].find((flag) => args.typed(flag))
  if (etcdFlag !== undefined) throw cliErrors.flag_not_here({ flag: `--${etcdFlag}`, what: `the format ${format}` })
  const range = { ...rangeOf(args, encodingOf(args)), withExpiry: true }
  if (toOutput && args.on('resume')) throw cliErrors.resume_needs_file({ flag: '--resume' })
  if (args.on('resume') && args.on('force')) throw cliErrors.flags_conflict({ first: '--resume', second: '--force' })
  const startedAt = clock.monotonic()
  const path = resolve(context.folder, file)
  if (format === 'parquet' && args.on('resume')) {
    throw cliErrors.flag_not_here({ flag: '--resume', what: 'the format parquet, which cannot be resumed' })
  }
  const kept = args.on('resume') && format !== 'parquet' ? await keptOf(file, path, format) : undefined
  const plan = { file, path, output, replaces: args.on('force') }
  const summary = await withTarget(context, 'read', async (target) => {
    const partial = new Set<string>()
    const advice: string[] = []
    if (target instanceof ServerTarget) target.onPartial = (note) => partial.add(note)
    const sink = format === 'parquet' ? await openParquet(plan, version) : await openLines(plan, format, kept)
    try {
      const { records, finished } = await exportInto(context, { file, range, kept: kept ?? nothingKept }, target, sink)
      await sink.finish(finished)
      return {
        target: target.label,
        records,
        finished,
        left_out: target.keysLeftOut,
        notes: [...partial, ...(isTyped ? [] : await notExported(target, advice))],
        advice,
      }
    } finally {
      await sink.close()
    }
  })
  const seconds = Math.round(clock.monotonic() - startedAt) / 1000
  // If the records go to standard output, the summary goes to standard error.
  const document = { file, format, ...summary, resumed_at: kept?.records ?? 0, seconds }
  if (json) await (toOutput ? notes.line(JSON.stringify(document)) : output.json(document))
  else if (summary.finished) {
    notes.line(
      `exported ${counted(summary.records, 'record')} of ${summary.target} to ${toOutput ? 'standard output' : file} in ${seconds} s`,
    )
    if (summary.left_out > 0) notes.line(`${counted(summary.left_out, 'key')} without a plain value skipped`)
    for (const note of [...summary.notes, ...summary.advice]) notes.line(escapeText(note))
  }
  if (summary.finished) return exitCodes.ok.code
  if (format === 'parquet') throw stoppedError(interrupts, `${file} was not written; run the same command again`)
  const next = toOutput ? 'standard output cannot be resumed' : 'run the same command with --resume to continue'
  throw stoppedError(interrupts, `${counted(summary.records, 'record')} written to ${file}; ${next}`)
}

interface ExportPlan {
  readonly file: string
  readonly range: ScanRange
  readonly kept: Kept
}

async function exportInto(
  context: Context,
  plan: ExportPlan,
  target: Target,
  sink: ExportSink,
): Promise<{ records: number; finished: boolean }> {
  const { clock, interrupts } = context
  const { file, range, kept } = plan
  const progress = new Progress({
    surface: context.progress,
    clock,
    label: `exporting ${file === '-' ? 'to standard output' : basename(file)}`,
    unit: 'records',
    total: context.args.typed('keyspace') ? undefined : await totalOf(target, range),
    countBefore: kept.records,
    doneBefore: kept.records,
  })
  let records = kept.records
  let finished = true
  try {
    for await (const page of target.pages(rangeAfter(range, kept))) {
      await sink.add(page)
      records += page.length
      progress.update(records, records)
      finished = !interrupts.signal.aborted
      if (!finished) break
    }
  } finally {
    progress.finish()
  }
  return { records, finished }
}

/** The expected number of records; undefined if the range has bounds. */
async function totalOf(target: Target, { prefix, gt, gte, lt, lte, limit }: ScanRange): Promise<number | undefined> {
  if ([prefix, gt, gte, lt, lte].some((bound) => bound !== undefined)) return undefined
  return Math.min(await target.count(), limit ?? Number.POSITIVE_INFINITY)
}

async function keptOf(file: string, path: string, format: Format): Promise<Kept> {
  try {
    await access(path)
  } catch {
    // A missing file is not an error, so that scripts can always pass --resume.
    return nothingKept
  }
  const source = await fileSource(file, path)
  try {
    return await findEnd(source, format)
  } finally {
    await source.close()
  }
}

/** The part of the range that remains to be exported. */
function rangeAfter(range: ScanRange, { lastKey, records }: Kept): ScanRange {
  if (lastKey === undefined) return range
  const { prefix, gte: _gte, gt: _gt, limit, ...rest } = range
  const end = prefix === undefined ? undefined : prefixEnd(prefix)
  return {
    ...rest,
    gt: lastKey,
    ...(end === undefined ? {} : { lt: end }),
    ...(limit === undefined ? {} : { limit: Math.max(limit - records, 0) }),
  }
}
