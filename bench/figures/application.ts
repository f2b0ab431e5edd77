/** The tables and the chart of an application's calls, beside PostgreSQL and SQLite. */

import { type CallName, callNames } from '../application/shop.ts'
import { formatRatio } from '../harness/chart.ts'
import type { Cells } from './cells.ts'
import type { RunName } from './runs.ts'
import type { Bar, CellsByRun, Table } from './tables.ts'

const labels: Readonly<Record<CallName, string>> = {
  get: 'Get a record',
  'look-up': 'Look up a unique value',
  page: 'Read a page of 20 from an index',
  count: 'Count all entries of an index',
  overwrite: 'Overwrite a record',
  insert: 'Insert with two indexes',
  merge: 'Read and change a record',
  increment: 'Increment a counter',
  'hot increment': 'Increment one hot counter',
  transfer: 'Transfer in a transaction',
  batch: 'Write a batch of ten',
}

type Column = readonly [heading: string, run: RunName, part: string]

const served: Column = ['PostgreSQL, 32 callers', 'application', 'served']
const alone: Column = ['PostgreSQL, one caller', 'application', 'one-caller']
const embedded: Column = ['SQLite, 32 callers', 'application', 'embedded']

const sharded: readonly Column[] = [
  ['Two workers', 'shards', 'two-workers'],
  ['Two workers, partitioned', 'shards', 'two-workers-partitioned'],
  ['16 shards, partitioned', 'shards', '16-shards-partitioned'],
  ['Three nodes', 'shards', 'three-nodes'],
  ['Three nodes, partitioned', 'shards', 'three-nodes-partitioned'],
]

export const applicationBars: readonly Bar[] = callNames.flatMap((name) =>
  [served, alone, embedded].map(([peer, run, part]) => ({
    workload: labels[name],
    peer,
    run,
    comparison: `${part} | ${name} | *`,
  })),
)

function ratioRows(cells: CellsByRun, columns: readonly Column[]): string[][] {
  return [
    ['Call', ...columns.map(([heading]) => heading)],
    ...callNames.map((name) => [
      labels[name],
      ...columns.map(([, run, part]) => cells[run].ratio(`${part} | ${name} | *`)),
    ]),
    ['Geometric mean, without the count', ...columns.map(([, run, part]) => meanOf(cells[run], part))],
  ]
}

function meanOf(cells: Cells, part: string): string {
  const mean = cells.number(`${part} | geometric mean`)
  if (mean === undefined) return ''
  const text = formatRatio(mean)
  return Number.parseFloat(text) < 1 ? `**${text}**` : text
}

export const applicationTables: Readonly<Record<string, (cells: CellsByRun) => Table>> = {
  application: (cells) => ({
    caption: `A server with one worker runs beside PostgreSQL, and the embedded store beside SQLite. Each holds ${cells.application.keys} records, and syncs every write.`,
    rows: ratioRows(cells, [served, alone, embedded]),
  }),

  'application-rates': ({ application }) => ({
    caption: "Each server has 32 callers. The p99 is taken at half of each side's own peak rate.",
    rows: [
      ['Call', 'OrbitKV', 'Its p99', 'PostgreSQL', 'Its p99', 'Embedded', 'SQLite'],
      ...callNames.map((name) => {
        const p99 = (side: string): string => application.value(`served | * | ${name} | ${side} p99 ms`, 'ms')
        const [ours, theirs] = application.sides(`served | ${name} | *`, '/s')
        const inProcess = application.sides(`embedded | ${name} | *`, '/s').slice(0, 2)
        return [labels[name], ours, p99('OrbitKV'), theirs, p99('PostgreSQL'), ...inProcess]
      }),
    ],
  }),

  'application-shards': (cells) => ({
    caption:
      'Every ratio is to one PostgreSQL server without replicas. The workers and nodes share its two cores, and have 32 callers. The 16 shards are on two workers.',
    rows: ratioRows(cells, [['One worker, 128 callers', 'shards', 'many-callers'], ...sharded]),
  }),

  'application-costs': (cells) => {
    const columns: Column[] = [['One worker', 'application', 'served'], ...sharded]
    return {
      caption: 'This is the CPU time that all servers together spend on one call, with 32 callers.',
      rows: [
        ['Call', ...columns.map(([heading]) => heading)],
        ...callNames.map((name) => [
          labels[name],
          ...columns.map(([, run, part]) => cells[run].value(`${part} | * | ${name} | OrbitKV server µs`, 'µs')),
        ]),
      ],
    }
  },
}
