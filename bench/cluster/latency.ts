/** Latency under a mixed load at a fixed rate: against the floor, with a slow disk, and for ten minutes. */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { TestCluster } from '../../tests/cluster/harness.ts'
import { compile } from '../harness/compile.ts'
import { PauseLog } from '../harness/pauses.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import { median, ratiosOf } from '../harness/statistics.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type Floor, startFloor } from './floor.ts'
import { quantile } from './load.ts'
import { type Latencies, newLatencies, PacedLoad, percentileMs } from './paced-load.ts'
import { atMost, leaderPorts, type Part } from './parts.ts'

const defaultPerSecond = 20_000
const slowSyncUs = 2000
const columns = ['read p50', 'read p99', 'read p99.9', 'write p50', 'write p99', 'write p99.9']
/** The highest allowed latency, as a multiple of the floor's. */
const floorFactors = { 'read p50': 1.5, 'read p99': 1.3, 'write p50': 1.3, 'write p99': 1.3 }
const slowDiskFactor = 1.2

interface Side {
  readonly name: string
  readonly load: PacedLoad
  readonly pids: readonly number[]
  readonly syncUs: number
  /** For each round, the columns and then the CPU time. */
  readonly rounds: number[][]
}

export const latency: Part = async (scope, options) => {
  const { quick, rounds = quick ? 3 : 5, rate = defaultPerSecond, note } = options
  const roundMs = quick ? 2000 : 5000
  const warmUpMs = quick ? 15_000 : 30_000
  const disk = slowDisk(scope)
  const floor = options.floor === undefined ? undefined : await startFloor(scope, options.floor, disk.env)
  const cluster = await new TestCluster(scope, { env: disk.env }).start()
  const sides: Side[] = []
  const add = async (name: string, { ports, pids }: Floor): Promise<Side[]> => {
    const load = await filledLoad(scope, ports)
    await load.run(rate, warmUpMs)
    const fast: Side = { name, load, pids, syncUs: 0, rounds: [] }
    sides.push(fast, { ...fast, name: `${name} with 2 ms syncs`, syncUs: slowSyncUs, rounds: [] })
    return sides.slice(-2)
  }
  const nodes = { ports: await leaderPorts(cluster), pids: cluster.nodes.map(({ pid }) => pid) }
  const [ours, oursSlow] = await add('OrbitKV', nodes)
  const [theirs] = floor === undefined ? [] : await add('floor', floor)
  for (let round = 0; round < rounds; round++) {
    for (const { name, load, pids, syncUs, rounds: results } of sides) {
      disk.setSyncUs(syncUs)
      const cpuUs = (): number => pids.reduce((sum, pid) => sum + 1e6 * cpuSeconds(pid), 0)
      const beforeUs = cpuUs()
      const values = [...valuesOf(await load.run(rate, roundMs)), (cpuUs() - beforeUs) / ((rate * roundMs) / 1000)]
      results.push(values)
      note(`${name}: ${values.map((value) => value.toFixed(2)).join(' ')}`)
    }
  }
  const ratio = (side: Side, base: Side, column: string, bound: number) => {
    const [ourValues, baseValues] = [side, base].map((one) => one.rounds.map((row) => row[columns.indexOf(column)]))
    const measured = median(ratiosOf(ourValues, baseValues, false))
    return atMost('latency', `${column}: ${side.name} / ${base.name}`, measured, bound, 'x')
  }
  const rows = sides.map(({ name, rounds }) => ({
    name,
    values: rounds[0].map((_, column) => median(rounds.map((row) => row[column]))),
  }))
  const title = `70% reads at ${rate}/s, in ms: medians of ${rounds} alternating rounds`
  return {
    grids: [{ part: 'latency', title, columns: [...columns, 'CPU µs/op'], rows }],
    limits: [
      ...Object.entries(theirs ? floorFactors : {}).map(([column, bound]) => ratio(ours, theirs, column, bound)),
      ratio(oursSlow, ours, 'read p50', slowDiskFactor),
    ],
  }
}

/** With a floor, the two sides take turns, so that each gets the whole duration. */
export const mixed: Part = async (scope, options) => {
  const { quick, rate = defaultPerSecond / 2, seconds = quick ? 10 : 600, floor: command } = options
  const floor = command === undefined ? undefined : await startFloor(scope, command)
  const folder = temporaryFolder('orbit-pauses-')
  scope.after(async () => folder.remove())
  const pauses = new PauseLog(folder.path)
  const cluster = await new TestCluster(scope, { env: pauses.env }).start()
  const sides = [{ name: 'OrbitKV', load: await filledLoad(scope, await leaderPorts(cluster)), all: newLatencies() }]
  if (floor !== undefined)
    sides.push({ name: 'floor', load: await filledLoad(scope, floor.ports), all: newLatencies() })
  const turns = quick ? 2 : Math.ceil(seconds / 60)
  const turnMs = (1000 * seconds) / turns
  for (const { load } of sides) await load.run(rate, quick ? 5000 : 30_000)
  pauses.clear()
  const lagsMs: number[] = []
  for (let turn = 0; turn < turns; turn++) {
    for (const { load, all } of sides) {
      const running = load.run(rate, turnMs)
      while ((await Promise.race([running, sleep(1000)])) === undefined && load === sides[0].load) {
        for (const { replicas } of (await cluster.status()).shards)
          lagsMs.push(...replicas.flatMap(({ lagMs }) => lagMs ?? []))
      }
      const { get, set } = await running
      all.get.add(get)
      all.set.add(set)
    }
  }
  const rows = sides.map(({ name, all }) => ({ name, values: valuesOf(all) }))
  const title = `70% reads at ${rate}/s for ${seconds} s, in ms`
  return {
    grids: [{ part: 'mixed', title, columns, rows }, pauses.grid('mixed')],
    limits: [atMost('mixed', 'replication lag p99', quantile(lagsMs, 0.99), 100, 'ms')],
  }
}

function valuesOf({ get, set }: Latencies): number[] {
  return [get, set].flatMap((histogram) => [50, 99, 99.9].map((percent) => percentileMs(histogram, percent)))
}

async function filledLoad(scope: Parameters<Part>[0], ports: readonly number[]): Promise<PacedLoad> {
  const load = new PacedLoad(ports)
  scope.after(async () => load.close())
  await load.fill()
  return load
}

/** In processes started with `env`, each sync is delayed by the time given to `setSyncUs`. */
function slowDisk(scope: Parameters<Part>[0]): { env: Record<string, string>; setSyncUs(us: number): void } {
  const folder = temporaryFolder('orbit-slow-sync-')
  scope.after(async () => folder.remove())
  const built = compile({
    path: join(folder.path, 'slow-sync.so'),
    sources: [join(import.meta.dirname, 'slow-sync.c')],
    compiler: 'gcc',
    flags: ['-shared', '-fPIC', '-pthread'],
    debian: 'gcc libc6-dev',
  })
  if ('missing' in built) throw new Error(built.missing)
  const file = join(folder.path, 'duration')
  writeFileSync(file, Uint32Array.of(0))
  return {
    env: { LD_PRELOAD: built.path, SLOW_SYNC_FILE: file },
    setSyncUs: (us) => writeFileSync(file, Uint32Array.of(us), { flag: 'r+' }),
  }
}
