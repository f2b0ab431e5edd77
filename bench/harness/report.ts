/** Benchmark results. `formatReport` formats them for the terminal, and `formatJson` for `--json`. */

import type { Machine } from './machine.ts'
import { formatNumber } from './numbers.ts'
import type { Spread } from './statistics.ts'
import { formatTable, type Table } from './table.ts'

/** One metric, measured on both sides in alternating rounds. */
export interface Comparison {
  readonly part: string
  /** What was measured, such as `get`. */
  readonly name: string
  /** The unit of both sides' values, such as `ns/op`. */
  readonly unit: string
  readonly lessIsBetter: boolean
  readonly ours: Spread
  readonly theirs: Spread
  /** The name of the other side, such as `lmdb` or `redis`. */
  readonly other: string
  /** One ratio per round, in order. Above 1, OrbitKV is better by that factor. */
  readonly ratios: readonly number[]
  readonly ratio: Spread
  /** The target ratio, if there is one. */
  readonly target?: number
}

/** A measurement of OrbitKV alone, with an upper or lower bound. */
export interface Limit {
  readonly part: string
  readonly name: string
  readonly unit: string
  /** Absent if it could not be measured. `why` then gives the reason. */
  readonly value?: number
  readonly bound: number
  readonly isAtMost: boolean
  readonly why?: string
}

/** A table of values for several contestants. An absent value was not measured. */
export interface Grid {
  readonly part: string
  readonly title: string
  readonly columns: readonly string[]
  readonly rows: readonly { readonly name: string; readonly values: readonly (number | undefined)[] }[]
}

/** A comparison of resource use, such as memory or disk space. */
export interface Figure {
  readonly part: string
  readonly name: string
  readonly unit: string
  readonly ours: number
  readonly theirs: number
  readonly other: string
}

export interface Findings {
  /** Descriptions of the method, by topic. */
  readonly settings: Readonly<Record<string, string>>
  readonly comparisons: readonly Comparison[]
  readonly figures: readonly Figure[]
  readonly limits?: readonly Limit[]
  readonly grids?: readonly Grid[]
}

/** Merges the results of several parts. */
export function joinFindings(found: readonly Partial<Findings>[]): Findings {
  return {
    settings: Object.assign({}, ...found.map(({ settings }) => settings)),
    comparisons: found.flatMap(({ comparisons = [] }) => comparisons),
    figures: found.flatMap(({ figures = [] }) => figures),
    limits: found.flatMap(({ limits = [] }) => limits),
    grids: found.flatMap(({ grids = [] }) => grids),
  }
}

export interface Report extends Findings {
  readonly bench: string
  readonly reportVersion: 1
  /** ISO 8601. */
  readonly startedAt: string
  readonly command: string
  readonly standard: boolean
  readonly note?: string
  readonly machine: Machine
}

export function comparisonTable(comparisons: readonly Comparison[]): Table {
  const rows = comparisons.map((one) => [
    one.name,
    one.unit,
    formatNumber(one.ours.median),
    `${formatNumber(one.theirs.median)} ${one.other}`,
    `${one.ratio.median.toFixed(2)}x`,
    `${one.ratio.min.toFixed(2)} - ${one.ratio.max.toFixed(2)}`,
    one.target === undefined ? '' : `${one.target}x`,
    one.target === undefined ? '' : one.ratio.median >= one.target ? 'met' : 'missed',
  ])
  return {
    columns: ['metric', 'unit', 'OrbitKV', 'baseline', 'ratio', 'min - max', 'target', ''],
    numeric: [false, false, true, true, true, true, true, false],
    rows,
  }
}

export function figureTable(figures: readonly Figure[]): Table {
  return {
    columns: ['metric', 'unit', 'OrbitKV', 'baseline'],
    numeric: [false, false, true, true],
    rows: figures.map((one) => [
      one.name,
      one.unit,
      formatNumber(one.ours),
      `${formatNumber(one.theirs)} ${one.other}`,
    ]),
  }
}

export function limitTable(limits: readonly Limit[]): Table {
  return {
    columns: ['metric', 'unit', 'measured', 'target', '', 'note'],
    numeric: [false, false, true, true, false, false],
    rows: limits.map((one) => [
      one.name,
      one.unit,
      one.value === undefined ? '' : formatNumber(one.value),
      `${one.isAtMost ? 'at most' : 'at least'} ${formatNumber(one.bound)}`,
      stateOf(one),
      one.why ?? '',
    ]),
  }
}

function stateOf(limit: Limit): string {
  if (limit.value === undefined) return 'not measured'
  return meetsLimit(limit) ? 'met' : 'missed'
}

function meetsLimit({ value, bound, isAtMost }: Limit): boolean {
  return value !== undefined && (isAtMost ? value <= bound : value >= bound)
}

export function gridTable({ columns, rows }: Grid): Table {
  return {
    columns: ['', ...columns],
    numeric: [false, ...columns.map(() => true)],
    rows: rows.map(({ name, values }) => [
      name,
      ...values.map((value) => (value === undefined ? '' : formatNumber(value))),
    ]),
  }
}

/** Whether every target was measured and met. */
export function meetsEveryTarget({ comparisons, limits = [] }: Findings): boolean {
  return (
    comparisons.every(({ target, ratio }) => target === undefined || ratio.median >= target) && limits.every(meetsLimit)
  )
}

/** The parts that have results, in the order in which they ran. */
export function partsOf({ comparisons, figures, limits = [], grids = [] }: Findings): string[] {
  return [...new Set([...comparisons, ...figures, ...limits, ...grids].map(({ part }) => part))]
}

/** The tables of a part, with those that have targets first. */
export function tablesOf(findings: Findings, part: string): { readonly title?: string; readonly table: Table }[] {
  const of = <One extends { readonly part: string }>(all: readonly One[] = []) => all.filter((one) => one.part === part)
  const comparisons = of(findings.comparisons)
  const limits = of(findings.limits)
  const figures = of(findings.figures)
  return [
    ...(comparisons.length > 0 ? [{ table: comparisonTable(comparisons) }] : []),
    ...(limits.length > 0 ? [{ table: limitTable(limits) }] : []),
    ...(figures.length > 0 ? [{ table: figureTable(figures) }] : []),
    ...of(findings.grids).map((grid) => ({ title: grid.title, table: gridTable(grid) })),
  ]
}

/** Version 1 of the JSON report calls a comparison's target `bar`. */
export function formatJson(report: Report): string {
  const comparisons = report.comparisons.map(({ target, ...comparison }) => ({ ...comparison, bar: target }))
  return JSON.stringify({ ...report, comparisons }, undefined, 2)
}

export function formatReport(report: Report): string {
  const lines = [`bench ${report.bench}, ${report.startedAt}`, '']
  for (const [name, value] of Object.entries(report.machine)) lines.push(`${name}: ${value}`)
  for (const [name, value] of Object.entries(report.settings)) lines.push(`${name}: ${value}`)
  for (const part of partsOf(report)) {
    const rounds = report.comparisons.find((one) => one.part === part)?.ratios.length
    const how = rounds === undefined ? '' : `: medians of ${rounds} alternating rounds; a ratio above 1 favours OrbitKV`
    lines.push('', `${part}${how}`)
    for (const { title, table } of tablesOf(report, part)) {
      if (title !== undefined) lines.push('', title)
      lines.push(formatTable(table), '')
    }
  }
  return lines.join('\n')
}
