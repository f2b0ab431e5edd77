/** The tables of docs/targets.md. A verdict follows from a recorded value, and a target without one says so. */

import { format, notRecorded, type Unit } from './cells.ts'
import type { RunName } from './runs.ts'
import type { CellsByRun, Table } from './tables.ts'

/** A rate must reach its goal, and a time must stay within it. */
type Target = readonly [what: string, goal: number, unit: Unit, run: RunName, key: string]

const mixedGoalsUs = {
  Read: { p50: 500, p95: 1000, p99: 2000, 'p99.9': 10_000 },
  Write: { p50: 2000, p95: 5000, p99: 10_000, 'p99.9': 50_000 },
}

const embedded = (name: string): [RunName, string] => ['embedded', `core | ${name} | lmdb-js | ours`]
const redis = (test: string): [RunName, string] => ['redis', `${test}, wall clock | valkey | ours`]
const backend = (step: string, name: string): [RunName, string] => ['backends', `* | * | ${step}, keys/s | ${name}`]

const targets: Readonly<Record<string, readonly Target[]>> = {
  latency: [
    ...Object.entries(mixedGoalsUs).flatMap(([kind, goals]) =>
      Object.entries(goals).map(([rank, goal]): Target => {
        const key = `5% misses | Latency in ms | ${kind.toLowerCase()}s | ${rank}`
        return [`${kind} ${rank}, one server`, goal / 1000, 'ms', 'misses', key]
      }),
    ),
    ...Object.entries(mixedGoalsUs.Write).map(
      ([rank, goal]): Target => [`Quorum write ${rank}`, goal / 1000, 'ms', 'cluster', `writes | ${rank} at half load`],
    ),
    ['etcd put p99', 5, 'ms', 'etcd', 'requests | Put p99 | etcd | ours'],
    ['etcd range p99', 5, 'ms', 'etcd', 'requests | Range p99 | etcd | ours'],
    ['Batch of orders p99, at 50,000 orders/s', 10, 'ms', 'orders', 'network | * | 50000 placements/s | p99 ms'],
    ["Embedded actor's call with its lease p99, unsynced", 50, 'µs', 'queries', 'lease | *, p99'],
    ['Query of 10,000 actors', 500, 'ms', 'queries', 'scale | query of * by prefix'],
    ['Embedded read among a million keys, p99', 10_000, 'ns', 'reads', 'reads | Time in ns | get | p99'],
    ['Embedded read, mean', 1051, 'ns', ...embedded('get')],
    ['Embedded read without a copy, mean', 716, 'ns', ...embedded('view')],
    ['Embedded insert, mean', 3970, 'ns', 'embedded', 'core | Time per operation, * | insert | OrbitKV'],
    ['Embedded mix with 20% writes, mean', 2268, 'ns', ...embedded('mixed 80/20')],
    ['Embedded read among 10 million keys, mean', 2100, 'ns', 'large', 'reads | Time in ns | get | mean'],
  ],
  throughput: [
    ['Reads of 1 KB, pipelines of 16', 100_000, '/s', ...redis('strings | 1 KB GET -P 16')],
    ['The same without pipelines', 100_000, '/s', ...redis('strings | 1 KB GET -P 1')],
    ['Pipelined reads of 100 bytes among 100 million keys', 100_000, '/s', 'size', 'mmap | Rate | reads | *'],
    ['Pipelined, synced writes of 1 KB among them', 50_000, '/s', 'size', 'mmap | Rate | writes | *'],
    [
      'Quorum writes of 1 KB, three nodes on one machine',
      50_000,
      '/s',
      'cluster',
      'writes | quorum writes | etcd | ours',
    ],
    ['Reads of a petabyte node, pipelines of 16', 500_000, '/s', ...redis('strings | 1 KB GET -P 16')],
    ['Synced writes of a petabyte node, pipelines of 16', 100_000, '/s', ...redis('durable | 1 KB SET -P 16')],
    ['Keys in batches', 1_000_000, '/s', 'node', 'node | keys in batches of 100'],
    ['Keys from 1,000 scans at once', 100_000, '/s', 'size', 'mmap | Rate | scanned keys | *'],
    ['etcd puts', 10_000, '/s', 'etcd', 'requests | Put | etcd | ours'],
    ['etcd ranges of one key', 50_000, '/s', 'etcd', 'requests | Range | etcd | ours'],
    ['Orders over gRPC', 100_000, '/s', 'orders', 'network | placements | mariadb | ours'],
    ['Embedded inserts on `mmap`', 220_270, '/s', ...backend('insert', 'mmap')],
    ['Embedded reads on `mmap`', 791_370, '/s', ...backend('read', 'mmap')],
    ['Embedded scanned keys', 3_420_800, '/s', ...embedded('scan of 1,000')],
    ...Object.entries({ btree: 50_000, lsm_tree: 100_000, rocksdb: 200_000 }).flatMap(([name, goal]) =>
      ['insert', 'read'].map(
        (step): Target => [`Embedded ${step}s on \`${name}\``, goal, '/s', ...backend(step, name)],
      ),
    ),
  ],
  recovery: [
    ['Detecting a failure, measured with its failover', 5000, 'ms', 'failures', 'failover | worst of *'],
    ['Failover', 30_000, 'ms', 'failures', 'failover | worst of *'],
    [
      'Opening 0.5 GB of values after a kill, at 10 s per GB',
      5,
      's',
      'reopen',
      'reopen | 5,000,000 * with a checkpoint *',
    ],
    [
      'Replaying them without a checkpoint, at 10 GB a minute',
      3,
      's',
      'reopen',
      'reopen | 5,000,000 * without a checkpoint',
    ],
    ['Opening 100 million keys after a kill', 60, 's', 'size', 'mmap | Cost | open after a kill | s'],
    ['Replication lag p99, over one minute', 100, 'ms', 'lag', 'mixed | replication lag p99'],
    ['Lag of a standby region p99', 1, 's', 'region', 'region | lag p99'],
    ['Promoting a standby region that holds 100 MB', 3600, 's', 'region', 'region | promotion with *'],
  ],
}

/** These runs hold at most a hundredth of their targets' keys: 100 million or more on a node, and a million for etcd. */
const undersizedRuns: readonly RunName[] = ['redis', 'node', 'etcd', 'cluster', 'lag', 'region']

function rowOf(cells: CellsByRun, [what, goal, unit, run, key]: Target): string[] {
  const value = cells[run].number(key)
  const shown = (number: number): string => format(number, unit, 3)
  const source = `\`${run}\``
  if (value === undefined) return [what, shown(goal), '', notRecorded, source]
  const isMet = unit === '/s' ? value >= goal : value <= goal
  const success = undersizedRuns.includes(run) ? 'unproven' : 'met'
  return [what, shown(goal), shown(value), isMet ? success : '**missed**', source]
}

const goalsAtOnce = [
  ['Connections', 10_000, 'connections'],
  ['The same, each with 10 reads and 5 writes in flight', 10_000, 'busy connections'],
  ['Open transactions', 10_000, 'open transactions'],
  ['Reads', 100_000, 'reads'],
  ['Writes', 50_000, 'writes'],
] as const

export function concurrencyTable({ 'at-once': cells }: CellsByRun): Table {
  const verdictOf = (part: string, name: string, goal: number): string => {
    const correct = cells.number(`${part} | ${name}`)
    if (correct === undefined) return notRecorded
    if (correct < goal) return `**missed**: ${format(goal - correct, '')} failed`
    const cost = (column: string, unit: Unit): string => cells.value(`${part} | Cost | ${name} | ${column}`, unit)
    return `met in ${cost('seconds', 's')}, within ${cost('peak MiB', 'MiB')}`
  }
  const rows = goalsAtOnce.map(([what, goal, name]) => [
    what,
    format(goal, ''),
    ...['server', 'cluster'].map((part) => verdictOf(part, name, goal)),
  ])
  return { rows: [['At once', 'Target', 'One server', 'Three nodes'], ...rows] }
}

export const targetTables: Readonly<Record<string, (cells: CellsByRun) => Table>> = Object.fromEntries(
  Object.entries(targets).map(([name, list]) => [
    `${name}-targets`,
    (cells: CellsByRun) => ({
      rows: [['Measure', 'Target', 'Today', 'Verdict', 'Run'], ...list.map((one) => rowOf(cells, one))],
    }),
  ]),
)
