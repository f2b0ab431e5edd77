/**
 * Makes the manual's figures from the results: the charts, and the text between `<!--figures:NAME-->` and `<!--/figures-->`
 * in the pages. The rest of a page is written by hand, and must hold whichever way a ratio falls.
 */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../../tools/toolchain.mjs'
import { drawChart } from '../harness/chart.ts'
import { drawTimeline } from '../steady/timeline.ts'
import { applicationBars } from './application.ts'
import { Cells } from './cells.ts'
import { fleetBlock, fleetChart, fleetChartPath } from './fleet.ts'
import { overloadBars } from './overload.ts'
import type { Result, Results } from './results.ts'
import { type RunName, runs } from './runs.ts'
import { type Bar, type CellsByRun, coldBars, headlines, type Table, tables } from './tables.ts'

export const pages: readonly string[] = ['docs/performance.md', 'docs/scale.md', 'docs/targets.md']
export const generatedBlock: RegExp = /<!--figures:([\w-]+)-->\n.*?<!--\/figures-->/gs

interface Chart {
  readonly title: string
  readonly bars: readonly Bar[]
  /** How to read the ratios, if they do not compare OrbitKV with a peer. */
  readonly note?: string
}

const charts: Readonly<Record<string, Chart>> = {
  'docs/charts/application.svg': {
    title: "An application's calls, against PostgreSQL and SQLite",
    bars: applicationBars,
  },
  'docs/charts/headlines.svg': { title: 'OrbitKV against its peers', bars: headlines },
  'docs/charts/cold.svg': {
    title: 'Data larger than memory, uniform keys: each backend against the faster peer',
    bars: coldBars,
  },
  'docs/charts/overload.svg': {
    title: 'Three nodes under overload',
    bars: overloadBars,
    note: 'Each bar is the acknowledged rate, as a share of the best rate with fewer callers.',
  },
}

export interface Rendered {
  /** The text of each file, by its path in the repository. */
  readonly files: ReadonlyMap<string, string>
  /** The values that a table quotes and a run's result lacks. */
  readonly missing: readonly string[]
}

export function render(results: Results): Rendered {
  const missing = new Set<string>()
  const cellsOf = (name: RunName): Cells => new Cells(results[name], (key) => missing.add(`${name}: ${key}`))
  const cells = Object.fromEntries(Object.keys(runs).map((name) => [name, cellsOf(name as RunName)])) as CellsByRun
  const blockOf = (name: string): string => {
    if (name === 'origin') return warningsOf(results) + originOf(results)
    if (name === 'fleet') return fleetBlock(results, markdownOf)
    if (!Object.hasOwn(tables, name)) throw new Error(`there is no table ${name}`)
    return (
      (name === 'application' || name === 'headlines' || name === 'latency-targets' ? warningsOf(results) : '') +
      markdownOf(tables[name](cells))
    )
  }
  const files = new Map<string, string>()
  for (const page of pages) {
    const text = readFileSync(join(root, page), 'utf8')
    files.set(
      page,
      text.replace(generatedBlock, (_, name) => `<!--figures:${name}-->\n\n${blockOf(name)}\n\n<!--/figures-->`),
    )
  }
  for (const [path, spec] of Object.entries(charts)) {
    const chart = chartOf(spec, results, cells)
    if (chart !== undefined) files.set(path, chart)
  }
  if (results.steady !== undefined) {
    const { values, flaw, commit, machine } = results.steady
    const origin =
      flaw === undefined ? `npm run figures, at ${commit}; ${machine}` : `Do not rely on this chart: ${flaw}`
    files.set('docs/charts/steady.svg', drawTimeline(values, origin))
  }
  const ofFleets = fleetChart(results)
  if (ofFleets !== undefined) files.set(fleetChartPath, ofFleets)
  return { files, missing: [...missing] }
}

/** A row without a figure is left out. */
function markdownOf({ caption, rows: [heading, ...rows] }: Table): string {
  const hasFigure = (cell: string): boolean => /^\**\d/.test(cell)
  const shown = rows.filter((row) => row.slice(1).some(hasFigure))
  const rule = heading.map((_, column) => (column > 0 && shown.some((row) => hasFigure(row[column])) ? '--:' : '---'))
  const line = (row: readonly string[]): string => `|${row.map((cell) => (cell === '' ? ' ' : ` ${cell} `)).join('|')}|`
  return [
    ...(caption === undefined ? [] : [caption, '']),
    line(heading),
    `|${rule.join('|')}|`,
    ...shown.map(line),
  ].join('\n')
}

function warningsOf(results: Results): string {
  const warnings = groupsOf(results, ({ flaw }) => flaw)
  return warnings
    .map(([flaw, names]) => `**Do not rely on these figures.** The result of ${names} is ${flaw}.\n\n`)
    .join('')
}

function originOf(results: Results): string {
  const withRuns = (groups: readonly (readonly [string, string])[]): string =>
    groups.map(([text, names], index) => (index === 0 ? text : `for ${names}, ${text}`)).join('; ')
  const peers = Object.values(results).flatMap((result) => Object.entries(result.peers).map((peer) => peer.join(' ')))
  return [
    `- **Commit:** ${withRuns(groupsOf(results, ({ commit, date }) => `\`${commit}\` on ${date}`))}.`,
    `- **Machine:** ${withRuns(groupsOf(results, ({ machine }) => machine))}.`,
    `- **Peers:** ${[...new Set(peers)].join(', ')}.`,
  ].join('\n')
}

/** Each text that a result has, with the names of the runs that share it. The most common text comes first. */
function groupsOf(results: Results, textOf: (result: Result) => string | undefined): [string, string][] {
  const groups = new Map<string, string[]>()
  for (const [name, result] of Object.entries(results)) {
    const text = textOf(result)
    if (text !== undefined) groups.set(text, [...(groups.get(text) ?? []), `\`${name}\``])
  }
  return [...groups].sort(([, a], [, b]) => b.length - a.length).map(([text, names]) => [text, names.join(', ')])
}

function chartOf({ title, bars, note }: Chart, results: Results, cells: CellsByRun): string | undefined {
  const comparisons = bars.flatMap(({ workload, peer, run, comparison }) => {
    const ratio = cells[run].spread(comparison)
    return ratio === undefined ? [] : [{ part: '', name: workload, other: peer, ratio }]
  })
  if (comparisons.length === 0) return undefined
  const sources = bars.flatMap(({ run }) => results[run] ?? [])
  const distinct = (texts: readonly string[]): string => [...new Set(texts)].join(', ')
  const flaws = distinct(sources.flatMap(({ flaw }) => flaw ?? []))
  const machines = [...new Set(sources.map(({ machine }) => machine))]
  return drawChart(title, {
    comparisons,
    ...(note !== undefined && { note }),
    command:
      flaws === ''
        ? `npm run figures, at ${distinct(sources.map(({ commit }) => commit))}`
        : `Do not rely on this chart: ${flaws}`,
    // The line has room for the whole description of only one machine.
    machine: { cpu: machines.length === 1 ? machines[0] : distinct(machines.map((machine) => machine.split(',')[0])) },
  })
}
