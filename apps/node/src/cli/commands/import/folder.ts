/** `orbit import` of a LevelDB or LMDB directory, using `@orbitkv/transfer`. */

import { basename } from 'node:path'
import {
  decodeProgress,
  encodeProgress,
  type FolderPosition,
  FolderRecords,
  type FolderSource,
  type ImportCounts,
  type KeyFault,
  openLevel,
  openLmdb,
  type ProgressRecord,
  pathExists,
  progressKey,
  Rejects,
  runImport,
} from '@orbitkv/transfer'
import { jsonFromBytes } from '@orbitkv/transfer/basics'
import type { Target } from '@orbitkv/transfer/targets'
import { cliErrors } from '../../../errors.ts'
import { counted, shortText, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { stoppedError } from '../../interrupts.ts'
import { withTarget } from '../../open-target.ts'
import { Progress } from '../../terminal/progress.ts'
import { type ImportSummary, noCounts, rejectsPathOf, summaryLines } from './summary.ts'

interface FolderProgress extends ProgressRecord {
  /** The absolute path of the directory. */
  readonly folder: string
  /** `FolderSource.state` when the progress was saved. */
  readonly state: string
  /** The key of the last record stored or skipped, in base64. */
  readonly lastKey: string
  readonly rejectsBytes: number
}

interface Plan {
  readonly name: string
  readonly path: string
  readonly database: string | undefined
  readonly options: string
  readonly rejects: string | undefined
}

export async function importFolder(context: Context, format: 'level' | 'lmdb', path: string): Promise<number> {
  const { args, output, json, interrupts } = context
  const name = args.operand(0) as string
  const database = args.text('database')
  if (!(await pathExists(path))) throw cliErrors.file_missing({ file: name, reason: 'ENOENT' })
  const source =
    format === 'level' ? await openLevel(name, path, interrupts.signal) : await openLmdb(name, path, database)
  try {
    const onError = args.text('on-error') ?? 'stop'
    const options = [`--format ${format}`, ...(database === undefined ? [] : [`--database ${database}`])]
    const rejects = rejectsPathOf(context, name)
    const plan = { name, path, database, options: [...options, `--on-error ${onError}`].join(' '), rejects }
    const summary = await withTarget(context, 'create', (target) => importInto(context, plan, source, target))
    if (json) await output.json(summary)
    else if (summary.finished) await output.lines(summaryLines(summary, 'record'))
    if (summary.finished) return exitCodes.ok.code
    throw stoppedError(
      interrupts,
      `${counted(summary.records, 'record')} of ${name} imported; run the same command to continue`,
    )
  } finally {
    await source.close()
  }
}

async function importInto(context: Context, plan: Plan, source: FolderSource, target: Target): Promise<ImportSummary> {
  const { clock, interrupts } = context
  const startedAt = clock.monotonic()
  const key = progressKey(`${plan.path}\0${plan.database ?? ''}`)
  const earlier = await earlierProgress(context, plan, source, target, key)
  const position: FolderPosition = {
    records: earlier?.records ?? 0,
    lastKey: earlier === undefined ? undefined : Buffer.from(earlier.lastKey, 'base64'),
    done: 0,
  }
  const reader = new FolderRecords(source, target.valueBytesMax, position)
  const rejects =
    plan.rejects === undefined
      ? undefined
      : await Rejects.open<KeyFault>(
          plan.rejects,
          ({ key: faulty, problem }) => ({ file: plan.name, key: jsonFromBytes(faulty), problem }),
          earlier?.rejectsBytes ?? 0,
        )
  const doneBefore = position.lastKey === undefined ? 0 : await source.progressAfter(position.lastKey, position.records)
  const progress = new Progress({
    surface: context.progress,
    clock,
    label: `importing ${basename(plan.name)}`,
    unit: 'records',
    total: source.total,
    countBefore: position.records,
    doneBefore,
  })
  try {
    const result = await runImport<FolderPosition, KeyFault>({
      reader,
      refuse: ({ key: faulty, problem }) => cliErrors.bad_entry({ source: plan.name, key: shortText(faulty), problem }),
      target,
      clock,
      signal: interrupts.signal,
      rejects,
      counts: earlier === undefined ? noCounts : countsOf(earlier),
      progressEntry: ({ records, lastKey = new Uint8Array(0) }, counts, rejectsBytes) => ({
        key,
        value: encodeProgress<FolderProgress>({
          version: 1,
          folder: plan.path,
          state: source.state,
          options: plan.options,
          records,
          lastKey: Buffer.from(lastKey).toString('base64'),
          rejectsBytes,
          ...counts,
        }),
        expiresAt: 0,
      }),
      report: ({ records, done }) => progress.update(records, done),
    })
    if (result.finished) await target.delete([key])
    return {
      file: plan.name,
      target: target.label,
      finished: result.finished,
      records: result.position.records,
      resumed_at: position.records,
      ...result.counts,
      rejects_file: result.counts.rejected > 0 ? (rejects?.path ?? null) : null,
      notes: source.notes,
      seconds: Math.round(clock.monotonic() - startedAt) / 1000,
    }
  } finally {
    progress.finish()
    await rejects?.close()
    await reader.close()
  }
}

/** Loads the progress of an interrupted import, and verifies that the source and options are unchanged. */
async function earlierProgress(
  { args, notes, json }: Context,
  { name, options }: Plan,
  source: FolderSource,
  target: Target,
  key: Uint8Array,
): Promise<FolderProgress | undefined> {
  if (args.on('restart')) return undefined
  const value = await target.get(key)
  if (value === undefined) return undefined
  const record = decodeProgress<FolderProgress>(value, name, options)
  if (record.state !== source.state)
    throw cliErrors.file_changed({ file: name, what: `it is at ${source.state}, was at ${record.state}` })
  if (!json) notes.line(`continuing ${name} after record ${thousands(record.records)}`)
  return record
}

function countsOf({ stored, replaced, rejected, expired }: FolderProgress): ImportCounts {
  return { stored, replaced, rejected, expired }
}
