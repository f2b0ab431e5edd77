/** Three nodes on this machine, compared with a three-member etcd and a standalone server. Every write is synced. */

import { MiB } from '@orbitkv/base'
import { missingEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import { type Bench, isSelected } from '../harness/bench.ts'
import { type Comparison, type Findings, joinFindings } from '../harness/report.ts'
import { latency, mixed } from './latency.ts'
import { atMost, compare, type Part } from './parts.ts'
import { region } from './region.ts'
import { failover, reads, rebuild, stall, writes } from './replication.ts'
import { restore } from './restore.ts'
import { shards } from './shards.ts'
import { snapshots, sums } from './snapshots.ts'
import { split } from './split.ts'
import { bytesForOpen, runTransactions, transactionSenders } from './transactions.ts'
import { workers } from './workers.ts'

const transactions: Part = async (scope, { quick, rounds = quick ? 1 : 3 }) => {
  const cluster = await new TestCluster(scope).start()
  const leaders = await Promise.all([0, 1, 2].map((shard) => cluster.leaderOf(shard)))
  const { close, ...senders } = await transactionSenders(leaders)
  scope.after(close)
  const comparisons: Comparison[] = []
  for (const [name, send] of Object.entries(senders)) {
    const label = { part: 'transactions', name: `two shards, ${name}`, other: 'one shard', target: 0.3 }
    comparisons.push(await compare(label, rounds, [() => runTransactions(send, 2), () => runTransactions(send, 1)]))
  }
  const openMiB = (await bytesForOpen(cluster, leaders[0], 10_000)) / MiB
  return { comparisons, limits: [atMost('transactions', 'memory for 10,000 open transactions', openMiB, 200, 'MiB')] }
}

const parts = {
  writes,
  reads,
  latency,
  failover,
  rebuild,
  stall,
  mixed,
  transactions,
  snapshots,
  sums,
  split,
  shards,
  workers,
  restore,
  region,
}

export const cluster: Bench = {
  name: 'cluster',
  question: 'What do quorum writes, strong reads, transactions, splits and failures cost?',
  parts: Object.keys(parts),
  keysMin: 1000,
  async run(options) {
    if (missingEtcd) throw new Error(missingEtcd)
    const found: Partial<Findings>[] = [
      {
        settings: {
          load: '10,000 keys of 1 KiB, 384 requests in flight, sent to the leaders; the fixed-rate parts use 100,000 keys',
        },
      },
    ]
    for (const [name, part] of Object.entries(parts).filter(([name]) => isSelected(options, name))) {
      const cleanups: (() => Promise<void>)[] = []
      options.note(name)
      try {
        found.push(await part({ after: (cleanup) => cleanups.unshift(cleanup) }, options))
      } finally {
        for (const cleanup of cleanups) await cleanup()
      }
    }
    return joinFindings(found)
  },
}
