/** The summary and the rejects path common to all imports. */

import { resolve } from 'node:path'
import type { ImportCounts } from '@orbitkv/transfer'
import { cliErrors } from '../../../errors.ts'
import { counted, escapeText, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'

export const noCounts: ImportCounts = { stored: 0, replaced: 0, rejected: 0, expired: 0 }

export interface ImportSummary extends ImportCounts {
  readonly file: string
  readonly target: string
  readonly finished: boolean
  /** The number of source records processed, including those of earlier runs, which `resumed_at` counts. */
  readonly records: number
  readonly resumed_at: number
  readonly rejects_file: string | null
  readonly seconds: number
  /** Notes about what was detected or omitted. */
  readonly notes: readonly string[]
  /** Hints that are no omission of the source's records. Without --json they go to standard error. */
  readonly advice?: readonly string[]
}

/** The rejects file for the source `name`; undefined if the first invalid record stops the import. */
export function rejectsPathOf({ args, folder }: Context, name: string): string | undefined {
  if (args.text('on-error') === 'skip') return resolve(folder, args.text('rejects') ?? `${name}.rejects.ndjson`)
  if (args.text('rejects') !== undefined)
    throw cliErrors.flag_needs_flag({ flag: '--rejects', other: '--on-error skip' })
  return undefined
}

/** Formats the summary for a terminal. `unit` names what is counted: records for a file, keys for a server. */
export function summaryLines(summary: ImportSummary, unit: string): string[] {
  const { file, target, records, stored, replaced, rejected, expired, rejects_file, seconds } = summary
  const lines = [`imported ${thousands(stored)} of ${counted(records, unit)} of ${file} into ${target} in ${seconds} s`]
  if (replaced > 0) lines.push(`${thousands(replaced)} replaced an earlier value`)
  if (expired > 0) lines.push(`${thousands(expired)} skipped as expired`)
  if (rejected > 0) lines.push(`${thousands(rejected)} rejected; see ${rejects_file}`)
  return [...lines, ...summary.notes].map(escapeText)
}

export function printAdvice({ notes, json }: Context, { finished, advice = [] }: ImportSummary): void {
  if (finished && !json) for (const line of advice) notes.line(escapeText(line))
}
