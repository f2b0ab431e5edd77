/** The results file of `npm run figures`. It has an entry for each run, with every value of the run's report. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Findings } from '../harness/report.ts'
import type { RunName } from './runs.ts'

export interface Result {
  readonly command: string
  /** With the suffix `-dirty` if the tree had changes. */
  readonly commit: string
  readonly date: string
  readonly seconds?: number
  readonly machine: string
  /** Their versions, by name. */
  readonly peers: Readonly<Record<string, string>>
  /** Why the values must not be published. A released manual has no such result. */
  readonly flaw?: string
  readonly values: Readonly<Record<string, number>>
}

export type Results = Partial<Record<RunName, Result>> & Record<`fleet-${number}`, Result>

export const resultsPath: string = join(import.meta.dirname, 'results.json')

export function readResults(path: string): Results {
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}
}

export function writeResults(path: string, results: Results): void {
  writeFileSync(path, `${JSON.stringify(results, undefined, 2)}\n`)
}

/**
 * Names each value by its labels, joined with ` | `:
 *
 * - a comparison by its part, name and peer, and then `ours`, `theirs`, `ratio`, `min` or `max`;
 * - a limit by its part and name;
 * - a grid's cell by its part, title, row and column.
 */
export function valuesOf({ comparisons, limits = [], grids = [] }: Findings): Record<string, number> {
  const values: Record<string, number> = {}
  const add = (labels: readonly string[], value: number | undefined): void => {
    if (value !== undefined && Number.isFinite(value)) values[labels.join(' | ')] = Number(value.toPrecision(4))
  }
  for (const { part, name, other, ours, theirs, ratio } of comparisons) {
    const fields = { ours: ours.median, theirs: theirs.median, ratio: ratio.median, min: ratio.min, max: ratio.max }
    for (const [field, value] of Object.entries(fields)) add([part, name, other, field], value)
  }
  for (const { part, name, value } of limits) add([part, name], value)
  for (const { part, title, columns, rows } of grids) {
    for (const row of rows)
      for (const [i, column] of columns.entries()) add([part, title, row.name, column], row.values[i])
  }
  return values
}
