/** The tables of the manual. Each is named after the marker that places it in a page, and quotes the values of runs.ts. */

import { median } from '../harness/statistics.ts'
import { timelineTitle } from '../steady/trial.ts'
import { applicationTables } from './application.ts'
import { type Cells, format, notRecorded, type Unit } from './cells.ts'
import { overloadTable } from './overload.ts'
import type { RunName } from './runs.ts'
import { concurrencyTable, targetTables } from './targets.ts'

export interface Table {
  readonly caption?: string
  /** The heading comes first. */
  readonly rows: readonly (readonly string[])[]
}

export type CellsByRun = Readonly<Record<RunName, Cells>>

/** A ratio of a chart. */
export interface Bar {
  readonly workload: string
  readonly peer: string
  readonly run: RunName
  readonly comparison: string
}

const lifeSteps = {
  load: 'Load in random order',
  'open after a kill': 'Open after a kill',
  read: 'Read one key in 200',
  overwrite: 'Overwrite one key in 200',
  verify: 'Open and verify',
  compact: 'Open and compact',
  'back up': 'Open and back up',
  restore: 'Restore',
  'open after the restore': 'Open the restored store',
}

function lifeTable(cells: Cells, caption: string): Table {
  const units = { s: 's', 'CPU s': 's', reads: '', 'MB read': 'MB', 'MB written': 'MB' } as const
  const rows = Object.entries(lifeSteps).map(([step, label]) => [
    label,
    ...Object.entries(units).map(([column, unit]) => cells.value(`* | Cost | ${step} | ${column}`, unit)),
    cells.value(`* | ${step}`),
  ])
  return { caption, rows: [['Step', 'Time', 'CPU time', 'Reads', 'Read', 'Written', 'Growth'], ...rows] }
}

function bar(workload: string, peer: string, run: RunName, comparison: string): Bar {
  return { workload, peer, run, comparison }
}

const coldPeers = 'lmdb-js or rocksdb-js'

/** Each kind of use has a workload that suits OrbitKV and one that does not. They are chosen before they are measured. */
export const headlines: readonly Bar[] = [
  bar('Embedded reads', 'lmdb-js', 'embedded', 'core | get | lmdb-js'),
  bar('Embedded synced batches', 'RocksDB from C++', 'embedded', 'core | synced, 100 per commit | RocksDB from C++'),
  bar('Embedded scans', 'LMDB from C', 'embedded', 'core | scan of 1,000 | LMDB from C'),
  bar('Starting a process', 'lmdb-js', 'start', 'start | plain | lmdb'),
  bar('Reads of data larger than memory', coldPeers, 'cold', 'ycsb-c | mmap, uniform | *'),
  bar('Scans of data larger than memory', coldPeers, 'cold', 'ycsb-e | mmap, uniform | *'),
  bar('Redis GET of 100 B, by CPU time', 'Valkey', 'redis', 'strings | 100 B GET -P 1 | valkey'),
  bar('Pipelined, logged SET of 1 KB, by CPU time', 'Valkey', 'redis', 'logged | 1 KB SET -P 16 | valkey'),
  bar('BullMQ jobs, by CPU time', 'Valkey', 'bullmq', 'bullmq | * | Valkey'),
  bar('etcd puts on one server', 'etcd', 'etcd', 'requests | Put | etcd'),
  bar('Durable actor calls', 'workerd', 'actors', 'http | durable counter, 32 actors | workerd'),
]

const ycsbParts = {
  'ycsb-c': 'C: reads',
  'throttled-c': 'C at 3,000 disk reads/s',
  'ycsb-a': 'A: half updates',
  'ycsb-e': 'E: short scans',
}

export const coldBars: readonly Bar[] = Object.entries(ycsbParts).flatMap(([part, name]) =>
  ['mmap', 'lsm_tree'].map((backend) => bar(name, backend, 'cold', `${part} | ${backend}, uniform | *`)),
)

function halfRateOf(cluster: Cells): string {
  return cluster.value('writes | Below the peak | half | writes/s', '/s')
}

const latencyHeading = ['Latency', 'p50', 'p99', 'p99.9']

function latencyRows(cells: Cells, label: string, peer: string, comparison: string, unit: Unit): string[][] {
  const sides = Object.entries({ ours: 'OrbitKV', theirs: peer, ratio: 'ratio' })
  return sides.map(([field, side]) => [`${label}, ${side}`, ...cells.percentiles(`${comparison} | ${field}`, unit)])
}

/** One stall can decide the p99 of a whole run, so this compares the intervals. */
function intervalsText(steady: Cells, kind: string): string {
  const [ours, theirs] = ['mmap', 'valkey'].map((part) => steady.series(`${part} | ${timelineTitle} | * | ${kind}`))
  if (ours.length === 0 || theirs.length === 0) return ''
  const lower = theirs.filter((ms, index) => ms < ours[index]).length
  const medians = [theirs, ours].map((series) => format(median(series), 'ms')).join(' against ')
  return `\nFor ${kind}, **Valkey's p99 was lower in ${lower} of ${theirs.length} intervals**, with a median of ${medians}.`
}

export const tables: Readonly<Record<string, (cells: CellsByRun) => Table>> = {
  ...applicationTables,
  ...targetTables,
  concurrency: concurrencyTable,
  overload: overloadTable,

  headlines: (cells) => ({
    caption: `A cluster of three nodes on one machine has a write p99 of ${cells.cluster.value('writes | p99 at half load', 'ms')} at ${halfRateOf(cells.cluster)}, which is half its peak rate.`,
    rows: [
      ['Workload', 'Peer', 'Ratio'],
      ...headlines.map(({ workload, peer, run, comparison }) => [workload, peer, cells[run].ratio(comparison)]),
    ],
  }),

  embedded({ embedded, transactions }) {
    const peers = ['lmdb-js', 'LMDB from C', 'RocksDB from C++', 'better-sqlite3']
    const row = (label: string, name: string, unit: Unit): string[] => [
      label,
      embedded.ours(`core | ${name} | lmdb-js`, unit),
      ...peers.map((peer) => embedded.ratio(`core | ${name} | ${peer}`)),
    ]
    const transaction = (peer: string): string => `transactions | * durability none, sequential | ${peer}`
    return {
      caption: `The stores hold ${embedded.keys} random keys with 100-byte values, or ${transactions.keys} for transactions. Writes are unsynced unless stated.`,
      rows: [
        ['Workload', 'OrbitKV', ...peers],
        row('`get`', 'get', 'ns'),
        row('Inserts in batches of 1,000', 'bulk insert', '/s'),
        row('80% reads, 20% writes', 'mixed 80/20', 'ns'),
        row('Synced writes in batches of 100', 'synced, 100 per commit', '/s'),
        row('Keys in scans of 1,000', 'scan of 1,000', '/s'),
        [
          'Transactions on two keys',
          transactions.ours(transaction('lmdb'), '/s'),
          transactions.ratio(transaction('lmdb')),
          '',
          '',
          transactions.ratio(transaction('better-sqlite3')),
        ],
      ],
    }
  },

  start: ({ start, reopen }) => ({
    rows: [
      ['Start-up', 'OrbitKV', 'lmdb-js', 'Ratio'],
      ['A process imports, opens, puts and closes', ...start.sides('start | plain | lmdb', 'ms')],
      [`Opening ${reopen.keys} keys after a kill`, reopen.value('reopen | * with a checkpoint *', 's'), '', ''],
      ['The same without a checkpoint', reopen.value('reopen | * without a checkpoint', 's'), '', ''],
    ],
  }),

  backends({ backends }) {
    const columns = ['mmap', 'lsm_tree', 'rocksdb', 'btree', 'raw rocksdb']
    const row = (label: string, name: string): string[] => [
      label,
      ...columns.map((column) => backends.value(`* | * | ${name} | ${column}`)),
    ]
    return {
      caption: `The stores hold ${backends.keys} random keys with compressible 100-byte values, written in unsynced batches.`,
      rows: [
        ['Measure', '`mmap`', '`lsm_tree`', '`rocksdb`', '`btree`', 'rocksdb-js alone'],
        row('Inserts/s', 'insert, keys/s'),
        row('Overwrites/s', 'overwrite, keys/s'),
        row('Reads/s', 'read, keys/s'),
        row('Scanned keys/s', 'scan of 100, keys/s'),
        row('Private memory, MiB', 'private memory, MiB'),
        row('Compacted bytes per key', 'disk after compaction, B/key'),
      ],
    }
  },

  cold({ cold }) {
    const row = (label: string, part: string, distribution: string): string[] => {
      const rate = (name: string): string => cold.value(`${part} | ${distribution} keys | operations/s | ${name}`)
      const ours = (name: string): string[] => [rate(name), cold.ratio(`${part} | ${name}, ${distribution} | *`)]
      return [label, ...ours('mmap'), ...ours('lsm_tree'), rate('rocksdb-js'), rate('lmdb-js')]
    }
    return {
      caption: `Each store holds ${cold.keys} values of 1 KB, five times its memory limit. It has 64 operations in flight, and does not sync. Ratios are to the faster peer.`,
      rows: [
        ['YCSB operations/s', '`mmap`', 'Ratio', '`lsm_tree`', 'Ratio', 'rocksdb-js', 'lmdb-js'],
        ...Object.entries(ycsbParts).flatMap(([part, name]) => [
          row(name, part, 'uniform'),
          row('The same, Zipfian', part, 'zipfian'),
        ]),
      ],
    }
  },

  served: ({ served }) => ({
    rows: [
      ['Cold Redis GETs on one connection', 'OrbitKV', 'Bare `fs.read`', 'Ratio'],
      ...['mmap', 'lsm_tree'].flatMap((name) => [
        [`\`${name}\``, ...served.sides(`served | ${name}, cold GETs | *`, '/s')],
        ['The first 8,000 of a new process', ...served.sides(`served-first | ${name}, the first 8000 GETs | *`, '/s')],
      ]),
    ],
  }),

  upkeep: ({ size }) => lifeTable(size, `\`mmap\` holds ${size.keys} keys, and may use all of the machine's memory.`),

  'upkeep-lsm': ({ 'size-lsm': size }) => lifeTable(size, `\`lsm_tree\` holds ${size.keys} keys, in 2 GiB of memory.`),

  'served-large'({ size, 'size-lsm': lsm }) {
    const row = (label: string, key: string): string[] => [
      label,
      ...[size, lsm].map((cells) => cells.value(`* | Rate | ${key} | *`, '/s')),
    ]
    return {
      caption:
        'Each store was then served over the Redis protocol, with synced writes of 1 KB. The files of `mmap` were first read into the page cache.',
      rows: [
        ['Measure', '`mmap`', '`lsm_tree`'],
        row('Random reads, 512 in flight', 'reads'),
        row('Random writes, 512 in flight', 'writes'),
      ],
    }
  },

  misses({ misses, 'size-lsm': lsm }) {
    const row = (label: string, cells: Cells, part: string, missShare: string): string[] => [
      label,
      cells.value(`${part} | * | steady load | per second`, '/s'),
      missShare,
      ...['reads | p50', 'reads | p99', 'writes | p50', 'writes | p99'].map((key) =>
        cells.value(`${part} | Latency in ms | ${key}`, 'ms'),
      ),
    ]
    const mmapRow = (label: string, part: string): string[] =>
      row(`\`mmap\`, ${label}`, misses, part, misses.value(`${part} | Load | steady load | misses in %`))
    return {
      caption: `\`mmap\` holds ${misses.keys} keys, and \`lsm_tree\` ${lsm.keys} in 2 GiB of memory.`,
      rows: [
        ['Store', 'Rate', 'Misses in 100 requests', 'Read p50', 'Read p99', 'Write p50', 'Write p99'],
        mmapRow('all in memory', 'cached'),
        mmapRow('the least popular keys on disk', '5% misses'),
        mmapRow('started with an empty page cache', 'cold'),
        row('`lsm_tree`', lsm, 'lsm_tree', notRecorded),
      ],
    }
  },

  redis({ redis, collections }) {
    const row = (cells: Cells, label: string, persistence: string, test: string, depths = [1, 16]): string[] => [
      label,
      persistence,
      ...[1, 16].flatMap((depth) => {
        const comparison = `${test} -P ${depth} | valkey`
        return depths.includes(depth) ? [cells.ours(comparison), cells.ratio(comparison)] : ['', '']
      }),
    ]
    return {
      caption: `Rates are operations per CPU-second of the server, with 50 connections and ${redis.keys} keys. Pipelines have 16 commands.`,
      rows: [
        ['Command', "Valkey's log", 'Unpipelined', 'Ratio', 'Pipelined', 'Ratio'],
        row(redis, 'GET, 100 B', 'none', 'strings | 100 B GET'),
        row(redis, 'GET, 1 KB', 'none', 'strings | 1 KB GET'),
        row(redis, 'SET, 100 B', 'none', 'strings | 100 B SET'),
        row(redis, 'SET, 100 B', 'unsynced', 'logged | 100 B SET'),
        row(redis, 'SET, 100 B', 'synced', 'durable | 100 B SET'),
        row(redis, 'SET, 1 KB', 'none', 'strings | 1 KB SET'),
        row(redis, 'SET, 1 KB', 'unsynced', 'logged | 1 KB SET'),
        row(redis, 'SET, 1 KB', 'synced', 'durable | 1 KB SET', [16]),
        ...['HSET', 'LPUSH', 'SADD', 'ZADD'].map((name) => row(collections, name, 'none', `collections | ${name}`)),
      ],
    }
  },

  latency: ({ steady }) => ({
    caption:
      'A million values of 1 KB are written three times. Then 20,000 requests a second arrive for five minutes, of which 30% are synced writes.\n' +
      `This is one run, whose tail a single stall can decide.${intervalsText(steady, 'reads')}${intervalsText(steady, 'writes')}`,
    rows: [
      latencyHeading,
      ...Object.entries({ Read: 'reads', Write: 'writes' }).flatMap(([label, kind]) => [
        [`${label}, OrbitKV`, ...steady.percentiles(`mmap | Latency in ms | ${kind} | %`, 'ms')],
        [`${label}, Valkey`, ...steady.percentiles(`valkey | Latency in ms | ${kind} | %`, 'ms')],
        [`${label}, the floor`, ...steady.percentiles(`mmap | Latency in ms | floor ${kind} | %`, 'ms')],
      ]),
    ],
  }),

  tails({ tails }) {
    const p99 = (part: string, row: string): string => tails.value(`${part} | Latency in ms | ${row} | p99`, 'ms')
    const row = (label: string, part: string): string[] => [label, p99(part, 'reads'), p99(part, 'writes')]
    const rate = (part: string): string => tails.value(`${part} | Rate | measured | *`, '/s')
    return {
      caption: `Other loads can have [longer tails](decisions/upkeep.md#what-remains). These ran once on ${tails.keys} keys, for 20 s or until their job ended.`,
      rows: [
        ['Load', 'Read p99', 'Write p99'],
        ['The floor', p99('backup', 'floor reads'), p99('backup', 'floor writes')],
        row('During a full backup', 'backup'),
        row('While a third of the keys expires', 'expiry'),
        row(`\`lsm_tree\` at ${rate('lsm_tree')}`, 'lsm_tree'),
        row('Values of mixed sizes, on a tenth of the keys', 'sizes'),
        row('Three nodes, on half of the keys', 'cluster'),
        row('The same during a rebuild', 'rebuild'),
        row(`Orders at ${rate('orders')}, half their peak; reads go to the archive`, 'orders'),
      ],
    }
  },

  'steady-resources': ({ steady }) => ({
    rows: [
      ['Fill included', 'OrbitKV', 'Valkey'],
      ...['Private memory', 'Resident memory', 'Read from the disk', 'Most disk space'].map((name) => [
        name,
        ...['mmap', 'valkey'].map((part) => steady.value(`${part} | * | ${name.toLowerCase()} | MiB`, 'MiB')),
      ]),
    ],
  }),

  bullmq: ({ bullmq }) => ({
    rows: [
      ['Workload', 'OrbitKV', 'Valkey', 'Ratio'],
      ['Server CPU for an unsynced BullMQ job of 10 KB', ...bullmq.sides('bullmq | * | Valkey', 'ns')],
    ],
  }),

  'etcd-latency': ({ etcd }) => ({
    rows: [
      latencyHeading,
      ...['Put', 'Range'].flatMap((name) => latencyRows(etcd, name, 'etcd', `requests | ${name} % | etcd`, 'ms')),
    ],
  }),

  'cluster-latency': ({ cluster }) => ({
    rows: [
      latencyHeading,
      [`Write at ${halfRateOf(cluster)}, half the peak rate`, ...cluster.percentiles('writes | % at half load', 'ms')],
      [
        'The same directly after the peak',
        '',
        cluster.value('writes | Below the peak | after the peak | p99 ms', 'ms'),
        '',
      ],
    ],
  }),

  'orders-latency': ({ orders }) => ({
    rows: [
      latencyHeading,
      ['Batch at 25,000 placements/s', ...orders.percentiles('network | * | 25000 placements/s | % ms', 'ms')],
      ['Batch at 50,000 placements/s', ...orders.percentiles('network | * | 50000 placements/s | % ms', 'ms')],
    ],
  }),

  client({ client }) {
    const row = (label: string, name: string): string[] => [
      label,
      ...['one server', 'three nodes'].flatMap((servers) => {
        const comparison = `* | ${name} in flight, ${servers} | ioredis`
        return [client.ours(comparison, '/s'), client.ratio(comparison)]
      }),
    ]
    return {
      caption:
        '`orbitkv/client` runs against ioredis with auto-pipelining, on the same OrbitKV servers. Values have 1 KiB.',
      rows: [
        ['Calls', 'One server', 'Ratio', 'Three nodes', 'Ratio'],
        row('`get`, 128 in flight', 'get, 128'),
        row('`put`, 128 in flight', 'put, 128'),
        row('`get`, sequential', 'get, 1'),
        row('`put`, sequential', 'put, 1'),
      ],
    }
  },

  etcd: ({ etcd }) => ({
    caption:
      'Both servers sync every write. Puts and ranges have values of 1 KiB, with 100 in flight on one connection.',
    rows: [
      ['Workload', 'OrbitKV', 'etcd', 'Ratio'],
      ['Put', ...etcd.sides('requests | Put | etcd', '/s')],
      ['Range of one key', ...etcd.sides('requests | Range | etcd', '/s')],
      [
        `Page of 500 among ${etcd.keys} keys`,
        ...etcd.sides(`scale | page of 500 among ${etcd.keys.replaceAll(',', '')} keys | etcd`, 'ms'),
      ],
      ['Four unlimited lists of as many', ...etcd.sides('lists | four lists * | etcd', 'ms')],
      ['From a put to 10,000 watchers', ...etcd.sides('watchers | * | etcd', 'ms')],
      ['Resident memory under Kubernetes-like writes', ...etcd.sides('churn | resident memory | etcd', 'MiB')],
    ],
  }),

  cluster({ cluster, failures }) {
    const cpu = (shards: number): string => cluster.value(`shards | * | ${shards} shards | CPU µs/write *`, 'µs')
    return {
      caption:
        'Values have 1 KiB, and a quorum syncs every write. OrbitKV has three shards and a pipelined Redis load; etcd has one Raft group and gRPC.',
      rows: [
        ['Workload', 'OrbitKV', 'Peer', 'Ratio'],
        ['Writes, against three etcd members', ...cluster.sides('writes | quorum writes | etcd', '/s')],
        ['Strong reads, against one OrbitKV server', ...cluster.sides('reads | strong reads | one node', '/s')],
        ['CPU of all nodes per write, at 10,000/s', cpu(3), '', ''],
        ['The same with 48 shards', cpu(48), '', ''],
        ['Slowest failover after a kill or freeze', failures.value('failover | worst of *', 'ms'), '', ''],
        [`Rebuilding a replica of ${failures.keys} values`, failures.value('rebuild | *', 's'), '', ''],
      ],
    }
  },

  actors: ({ actors }) => ({
    caption: 'Each of 32 counters has one synced call in flight.',
    rows: [
      ['Calls', 'OrbitKV', 'Peer', 'Ratio'],
      ['Over HTTP, against workerd', ...actors.sides('http | durable counter, * | workerd', '/s')],
      ['Through the client, against workerd', ...actors.sides('http | * through the client, * | workerd', '/s')],
      ['Embedded, against `store.put`', ...actors.sides('embedded | synced call, 32 callers | store.put', '/s')],
    ],
  }),

  orders({ orders }) {
    return {
      caption: `There are ${orders.keys} open orders. Each synced batch has 200 placements and 180 cancels. MariaDB has the same indexes, and records no events.`,
      rows: [
        ['Workload', 'OrbitKV', 'MariaDB', 'Ratio'],
        ['Placements, 8 batches in flight', ...orders.sides('network | placements | mariadb', '/s')],
        ['Start after a kill', orders.value('network | server start after kill -9', 's'), '', ''],
      ],
    }
  },
}
