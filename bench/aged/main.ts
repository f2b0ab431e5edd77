/**
 * Whether a store stays fast and small under long-running work, against lmdb-js and Valkey. `--keys` sets the number of
 * operations. The part `get` compares with lmdb-js, or with the OrbitKV entry module that BENCH_BASELINE names.
 * `bullmq` runs a job for every 50 operations, and `stalls` has an element for every 10; `--peers` names their backends.
 */

import { execFileSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { MiB } from '@orbitkv/base'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { type Comparison, type Findings, joinFindings } from '../harness/report.ts'
import { median, ratiosOf, spreadOf } from '../harness/statistics.ts'
import { type Aged, type WorkloadName, workloadNames } from './ageing.ts'
import { ageServer, runJobs } from './served.ts'
import { pingP99ByWorkload } from './stalls.ts'

const backends = ['mmap', 'lsm_tree', 'rocksdb', 'btree']

interface Rounds<Result> {
  readonly ours: Result[]
  readonly theirs: Result[]
}

type Part = (options: BenchOptions, size: number) => Promise<Partial<Findings>>

const parts: Record<string, Part> = {
  embedded: (options, size) =>
    compareAged(options, { part: 'embedded', other: 'lmdb-js' }, (isOurs, workload) =>
      runChild(isOurs ? 'orbitkv' : 'lmdb', workload, size),
    ),
  served: (options, size) =>
    compareAged(options, { part: 'served', other: 'Valkey' }, (isOurs, workload) =>
      ageServer(isOurs ? 'orbit' : 'valkey', workload, size),
    ),
  async bullmq(options, size) {
    const count = 200 * Math.ceil(size / 10_000)
    const comparisons: Comparison[] = []
    for (const backend of options.peers ?? ['mmap']) {
      const rounds = await alternate(options, (isOurs) => runJobs(isOurs ? 'orbit' : 'valkey', count, backend))
      const name = `server CPU per job on ${backend}`
      comparisons.push(compare(rounds, 'jobNs', { part: 'bullmq', name, other: 'Valkey', target: 0.33 }))
    }
    return { comparisons }
  },
  async stalls(options, size) {
    const limits = []
    for (const backend of options.peers ?? backends) {
      for (const [workload, value] of Object.entries(
        await pingP99ByWorkload(backend, 1000 * Math.ceil(size / 10_000)),
      )) {
        const name = `PING p99 during ${workload} on ${backend}`
        limits.push({ part: 'stalls', name, unit: 'ms', value, bound: 20, isAtMost: true })
      }
    }
    return { limits }
  },
  async scan(options, size) {
    const rounds = await alternate(options, (isOurs) =>
      runChild<{ entryNs: number }>(isOurs ? 'orbitkv' : 'lmdb', 'scan', size),
    )
    const name = 'scan of 1,000 after overwrites, per entry'
    return { comparisons: [compare(rounds, 'entryNs', { part: 'scan', name, other: 'lmdb-js', target: 4 })] }
  },
  async get(options, size) {
    const baseline = process.env.BENCH_BASELINE
    const rounds = await alternate(options, (isOurs) =>
      runChild<{ writtenNs: number; reopenedNs: number }>(isOurs ? 'orbitkv' : (baseline ?? 'lmdb'), 'get', size),
    )
    const labels = {
      part: 'get',
      ...(baseline === undefined ? { other: 'lmdb-js' } : { other: 'baseline', target: 0.9 }),
    }
    return {
      comparisons: [
        compare(rounds, 'writtenNs', { ...labels, name: 'warm get' }),
        compare(rounds, 'reopenedNs', { ...labels, name: 'warm get after reopening' }),
      ],
    }
  },
}

export const aged: Bench = {
  name: 'aged',
  question: 'Do the cost and memory of queues, leaderboards and hot keys stay flat as history grows?',
  parts: Object.keys(parts),
  keysMin: 1000,
  peers: backends,
  async run(options): Promise<Findings> {
    const size = options.keys ?? (options.quick ? 50_000 : 1_000_000)
    const settings = {
      size: `${size} operations or keys`,
      durability: 'every write reaches the operating system and none is synced, on both sides; otherwise defaults',
      cost: 'embedded: elapsed time, one commit per write; served: server CPU time, pipelines of 100',
    }
    const found: Partial<Findings>[] = [{ settings }]
    for (const [name, run] of Object.entries(parts)) if (isSelected(options, name)) found.push(await run(options, size))
    return joinFindings(found)
  },
}

async function compareAged(
  options: BenchOptions,
  { part, other }: Pick<Comparison, 'part' | 'other'>,
  run: (isOurs: boolean, workload: WorkloadName) => Promise<Aged>,
): Promise<Findings> {
  const found: Partial<Findings>[] = []
  for (const name of workloadNames) {
    options.note(`${part}: ${name}`)
    const rounds = await alternate(options, (isOurs) => run(isOurs, name))
    const slowdown = median(rounds.ours.map(({ youngNs, oldNs }) => oldNs / youngNs))
    const privateMiB = Math.max(...rounds.ours.map(({ privateBytes }) => privateBytes / MiB))
    const withTarget = part === 'embedded' && name === 'queue' ? { target: 2 } : {}
    found.push({
      comparisons: [compare(rounds, 'oldNs', { part, name, other, ...withTarget })],
      limits: [
        {
          part,
          name: `${name}, slowdown after ten times the operations`,
          unit: 'x',
          value: slowdown,
          bound: 1.5,
          isAtMost: true,
        },
        { part, name: `${name}, private memory`, unit: 'MiB', value: privateMiB, bound: 400, isAtMost: true },
      ],
    })
  }
  return joinFindings(found)
}

async function alternate<Result>(
  { quick, rounds = quick ? 1 : 3 }: BenchOptions,
  run: (isOurs: boolean) => Promise<Result>,
): Promise<Rounds<Result>> {
  const results: Rounds<Result> = { ours: [], theirs: [] }
  for (let round = 0; round < rounds; round++) {
    for (const isOurs of [round % 2 === 0, round % 2 !== 0]) results[isOurs ? 'ours' : 'theirs'].push(await run(isOurs))
  }
  return results
}

function compare<Field extends string>(
  rounds: Rounds<Record<NoInfer<Field>, number>>,
  field: Field,
  labels: Pick<Comparison, 'part' | 'name' | 'other' | 'target'>,
): Comparison {
  const ours = rounds.ours.map((result) => result[field])
  const theirs = rounds.theirs.map((result) => result[field])
  const ratios = ratiosOf(ours, theirs, true)
  return {
    ...labels,
    unit: 'ns/op',
    lessIsBetter: true,
    ours: spreadOf(ours),
    theirs: spreadOf(theirs),
    ratios,
    ratio: spreadOf(ratios),
  }
}

async function runChild<Result>(module: string, workload: string, size: number): Promise<Result> {
  const child = fileURLToPath(new URL('embedded-child.ts', import.meta.url))
  return JSON.parse(
    execFileSync(process.execPath, [...sourceFlags, child, module, workload, String(size)], { encoding: 'utf8' }),
  )
}
