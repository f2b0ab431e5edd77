/**
 * YCSB A, B, C and E in an embedded program, through the asynchronous calls of each store. Every contestant has its own
 * process and cgroup, and they take turns. ORBIT_BENCH_DATA names a folder that keeps the filled stores between runs.
 */

import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isSelected } from '../harness/bench.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import type { Comparison, Findings, Grid } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { StepChild } from '../harness/steps.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type ColdOptions, type ColdParts, limitBytesFor, throttledReadsPerSecond } from './data.ts'
import { type ColdGroup, diskBytesRead, evictFiles, makeColdGroup, untilIdle } from './limits.ts'
import type { Mix, Ran, Run } from './ycsb-child.ts'

const childFile = fileURLToPath(new URL('ycsb-child.ts', import.meta.url))
const backends = ['mmap', 'lsm_tree']
const peers = ['rocksdb-js', 'lmdb-js']
export const contestantNames = [...backends, ...peers]

const mixes: Readonly<Record<string, Mix>> = {
  c: { read: 'get', write: 'update', writeShare: 0 },
  b: { read: 'get', write: 'update', writeShare: 0.05 },
  e: { read: 'scan', write: 'insert', writeShare: 0.05 },
  a: { read: 'get', write: 'update', writeShare: 0.5 },
}
const parts = Object.entries(mixes).flatMap(([letter, mix]) => [
  { part: `ycsb-${letter}`, mix, readsPerSecond: 0, hasTarget: letter === 'b' || letter === 'c' },
  { part: `throttled-${letter}`, mix, readsPerSecond: throttledReadsPerSecond, hasTarget: false },
])
const inFlight = 64
const roundMs = 1000
const warmUpMs = 1500
const fillDeadlineMs = 30 * 60_000
const measures = ['operations/s', 'CPU µs each', 'KiB read each', '% of those read by the loop']

interface Contestant {
  readonly name: string
  readonly child: StepChild
  readonly group: ColdGroup
}

export const ycsbParts: ColdParts = { names: parts.map(({ part }) => part), run }

async function run(options: ColdOptions): Promise<Partial<Findings>> {
  const { keys, note, peers: names = contestantNames } = options
  const folder = temporaryFolder('orbit-cold-')
  const contestants: Contestant[] = []
  // Both peers read on libuv's threads, of which there would be four.
  process.env['UV_THREADPOOL_SIZE'] = String(inFlight)
  try {
    for (const name of names) {
      const path = join(process.env['ORBIT_BENCH_DATA'] ?? folder.path, `${name}-${keys}`)
      if (!existsSync(path)) {
        note(`filling ${name}`)
        mkdirSync(path, { recursive: true })
        const filler = new StepChild(childFile, [name, path])
        await filler.run('fill', keys, fillDeadlineMs).finally(() => filler.end())
      }
      await evictFiles(path)
      const group = makeColdGroup(limitBytesFor(keys), path)
      // V8 sizes its young generation when it starts, before the process has joined the group.
      const child = new StepChild(childFile, [name, path], ['--max-semi-space-size=2'])
      contestants.push({ name, child, group })
      // Compiling the sources takes memory that an installed package does not need.
      await child.run('import')
      group.add(child.pid)
      await child.run('open', limitBytesFor(keys))
      await untilIdle(child.pid)
    }
    const comparisons: Comparison[] = []
    const grids: Grid[] = []
    for (const part of parts.filter(({ part }) => isSelected(options, part))) {
      for (const distribution of ['uniform', 'zipfian'] as const) {
        const found = await measure(contestants, part, distribution, options)
        comparisons.push(...found.comparisons)
        grids.push(found.grid)
      }
    }
    const method = `${inFlight} operations in flight; writes are logged and not synced; scans of 1 to 100 keys, for which the peers have only blocking calls`
    return { settings: { YCSB: method }, comparisons, grids }
  } finally {
    for (const { child, group } of contestants) {
      group.throttle(0)
      await child.run('close').catch(() => {})
      await child.end()
      group.remove()
    }
    folder.remove()
  }
}

async function measure(
  contestants: readonly Contestant[],
  { part, mix, readsPerSecond, hasTarget }: (typeof parts)[number],
  distribution: Run['distribution'],
  { keys, rounds, note }: ColdOptions,
): Promise<{ comparisons: Comparison[]; grid: Grid }> {
  const samples = new Samples()
  for (let round = 0; round <= rounds; round++) {
    for (const { name, child, group } of contestants) {
      const { pid } = child
      const counters = (): number[] => [cpuSeconds(pid), diskBytesRead(pid), diskBytesRead(pid, pid)]
      // The first round fills the caches, at the disk's full speed.
      group.throttle(round === 0 ? 0 : readsPerSecond)
      const before = counters()
      const plan: Run = { mix, distribution, keys, inFlight, ms: round === 0 ? warmUpMs : roundMs }
      const { operations, seconds } = await child.run<Ran>('run', plan)
      const [cpu, bytes, loopBytes] = counters().map((count, i) => count - before[i])
      const values = [
        operations / seconds,
        (1e6 * cpu) / operations,
        bytes / 1024 / operations,
        (100 * loopBytes) / (bytes || 1),
      ]
      note(`${part}, ${distribution}, ${name}: ${values.map((value) => value.toFixed(1)).join(', ')}`)
      if (round > 0) for (const [i, value] of values.entries()) samples.add(`${name} ${measures[i]}`, value)
    }
  }
  const names = contestants.map(({ name }) => name)
  const rate = (name: string): string => `${name} ${measures[0]}`
  const [other] = peers
    .filter((name) => names.includes(name))
    .sort((a, b) => median(samples.of(rate(b))) - median(samples.of(rate(a))))
  const comparisons = backends
    .filter((name) => other !== undefined && names.includes(name))
    .map((name) => {
      const labels = {
        part,
        name: `${name}, ${distribution}`,
        unit: measures[0],
        other,
        ...(hasTarget && { target: 1.2 }),
      }
      return samples.compare({ ...labels, lessIsBetter: false, ours: rate(name), theirs: rate(other) })
    })
  const rows = measures.map((row) => ({ name: row, values: names.map((name) => median(samples.of(`${name} ${row}`))) }))
  return { comparisons, grid: { part, title: `${distribution} keys`, columns: names, rows } }
}
