/** The table and the bars of the benchmark of overload. */

import { format } from './cells.ts'
import type { Bar, CellsByRun, Table } from './tables.ts'

const kinds = {
  puts: 'Puts',
  batches: 'Batches of 20 keys',
  transact: 'Transactions on 2 keys',
  mset: 'MSET of 20 keys',
  unique: 'Puts with a unique index',
  lookups: 'Look-ups in that index',
  snapshots: 'Snapshots',
  actors: 'Actor calls',
  orders: 'Order placements',
  etcd: 'etcd transactions',
}
const mostCallers: Readonly<Record<string, number>> = { puts: 190_000, mset: 15_000 }

const crowdsOf = (part: string): string[] =>
  [8192, mostCallers[part] ?? 30_000].map((count) => `${count.toLocaleString('en')} callers`)

export const overloadBars: readonly Bar[] = Object.entries(kinds).flatMap(([part, title]) =>
  crowdsOf(part).map((crowd) => ({
    workload: `${title}, ${crowd}`,
    peer: 'fewer callers',
    run: 'overload',
    comparison: `${part} | ${crowd} | fewer`,
  })),
)

export function overloadTable({ overload }: CellsByRun): Table {
  const rows = Object.entries(kinds).map(([part, title]) => {
    const crowds = ['256 callers', '2,048 callers', ...crowdsOf(part), '256 callers, afterwards']
    return [
      title,
      ...crowds.map((crowd) => overload.value(`${part} | * | ${crowd} | acknowledged a second`)),
      overload.value(`${part} | * | ${crowdsOf(part)[1]} | failed`),
      overload.value(`${part} | slowest get of another process`, 'ms'),
    ]
  })
  const [puts, mset] = [mostCallers.puts, mostCallers.mset].map((count) => format(count, ''))
  return {
    caption: `Acknowledged calls a second, by the number of callers. The most are 30,000, but ${puts} for puts and ${mset} for MSET.`,
    rows: [
      [
        'Work',
        '256',
        '2,048',
        '8,192',
        'The most',
        '256 again',
        'Calls that failed with the most',
        'Slowest unrelated get',
      ],
      ...rows,
    ],
  }
}
