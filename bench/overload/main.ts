/**
 * Three nodes with 30 shards, and ever more callers of one kind of work. Each caller starts its next call when the last has
 * ended, and gives up after 15 s. Every kind gets a new cluster.
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { MiB } from '@orbitkv/base'
import { missingEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import { freePort } from '../../tests/support/ports.ts'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { residentMemory } from '../harness/process-stats.ts'
import { type Comparison, type Findings, joinFindings, type Limit } from '../harness/report.ts'
import { spreadOf } from '../harness/statistics.ts'
import { StepChild } from '../harness/steps.ts'
import type { Load, Outcome } from './child.ts'
import { type Endpoints, kinds } from './kinds.ts'

type After = (cleanup: () => Promise<void>) => void

interface Point extends Outcome {
  readonly callers: number
  readonly slowestGetMs: number
  readonly privateMiB: number
}

const child = join(import.meta.dirname, 'child.ts')
const fewCallers = 256
const recoveryMs = 3000
const shareOfPeak = 0.7

export const overload: Bench = {
  name: 'overload',
  question: 'Does a cluster keep its rate under more callers than it can serve?',
  parts: Object.keys(kinds),
  keysMin: 1,
  note: 'Each bar is the acknowledged rate, as a share of the best rate with fewer callers.',
  async run(options) {
    if (missingEtcd) throw new Error(missingEtcd)
    const found: Partial<Findings>[] = []
    for (const part of Object.keys(kinds).filter((name) => isSelected(options, name))) {
      const cleanups: (() => Promise<void>)[] = []
      try {
        found.push(await measure(part, (cleanup) => cleanups.unshift(cleanup), options))
      } finally {
        for (const cleanup of cleanups) await cleanup()
      }
    }
    return joinFindings(found)
  },
}

async function startCluster(after: After): Promise<{ cluster: TestCluster; endpoints: Endpoints }> {
  const cluster = new TestCluster({ after }, { env: { ORBIT_CLUSTER_SHARDS: '30' } })
  const ordersFile = join(cluster.directory, 'orders.toml')
  writeFileSync(ordersFile, '[instruments."*"]\ntick = "1"\nlot = "1"\n')
  const products = ['--actors', join(import.meta.dirname, '../actors/counter.ts'), '--orders', ordersFile]
  const ports: { etcd: number; orders: number }[] = []
  while (ports.length < 3) ports.push({ etcd: await freePort(), orders: await freePort() })
  const { nodes } = await cluster.start((index) => ({
    args: [...products, `--etcd-port=${ports[index].etcd}`, `--orders-port=${ports[index].orders}`],
  }))
  const endpoints = {
    http: nodes.map(({ url }) => url),
    redis: nodes.map((node) => node.ports.redis),
    etcd: ports.map(({ etcd }) => `http://127.0.0.1:${etcd}`),
    orders: ports.map(({ orders }) => `http://127.0.0.1:${orders}`),
  }
  return { cluster, endpoints }
}

async function measure(part: string, after: After, options: BenchOptions): Promise<Partial<Findings>> {
  const { quick, seconds = 20, note } = options
  const { title, callersMax = 30_000 } = kinds[part]
  const { cluster, endpoints } = await startCluster(after)
  const [reader, steady] = [new StepChild(child, ['reader']), new StepChild(child, ['steady'])]
  after(() => reader.end())
  after(() => steady.end())
  async function pointOf(callers: StepChild, load: Load): Promise<Point> {
    await reader.run('startReading', endpoints.http[0])
    const outcome = await callers.run<Outcome>('load', load)
    const slowestGetMs = await reader.run<number>('stopReading')
    const privateMiB = Math.max(...cluster.nodes.map(({ pid }) => residentMemory(pid).anonymousBytes)) / MiB
    const point = { callers: load.callers, ...outcome, slowestGetMs, privateMiB }
    note(`${part}: ${JSON.stringify(point, (_, value) => (typeof value === 'number' ? Math.round(value) : value))}`)
    return point
  }
  const few = { callers: fewCallers, durationMs: 4000 }
  await steady.run('connect', { kind: part, endpoints, callers: fewCallers })
  await steady.run('load', few)
  const epochs = await epochsOf(cluster)
  const points = [await pointOf(steady, few)]
  for (const callers of quick ? [callersMax] : [2048, 8192, callersMax]) {
    const crowd = new StepChild(child, ['crowd'])
    after(() => crowd.end())
    await crowd.run('connect', { kind: part, endpoints, callers })
    points.push(await pointOf(crowd, { callers, durationMs: (callers > 2048 ? 1000 : 250) * seconds }))
    await crowd.end()
    await sleep(recoveryMs)
  }
  const later = await pointOf(steady, few)
  return findingsOf(part, title, points, later, (await epochsOf(cluster)) - epochs)
}

/** It grows whenever a shard gets a new leader. */
async function epochsOf(cluster: TestCluster): Promise<number> {
  return (await cluster.status()).shards.reduce((sum, { epoch }) => sum + epoch, 0)
}

function findingsOf(
  part: string,
  title: string,
  points: readonly Point[],
  later: Point,
  leaderChanges: number,
): Partial<Findings> {
  const nameOf = ({ callers }: Point): string => `${callers.toLocaleString('en')} callers`
  // More callers often raise the rate, and so does optimized code, which only the last point is sure to have.
  const comparisons = points.slice(1).map((point, index): Comparison => {
    const peak = Math.max(...[...points.slice(0, index + 1), later].map(({ perSecond }) => perSecond))
    const ratios = [point.perSecond / peak]
    const sides = { ours: spreadOf([point.perSecond]), theirs: spreadOf([peak]), ratios, ratio: spreadOf(ratios) }
    return {
      part,
      name: nameOf(point),
      other: 'fewer',
      unit: 'op/s',
      lessIsBetter: false,
      target: shareOfPeak,
      ...sides,
    }
  })
  const slowestMs = Math.max(...points.map(({ slowestGetMs }) => slowestGetMs))
  const recovered = later.perSecond / points[0].perSecond
  const limits: Limit[] = [
    { part, name: 'slowest get of another process', unit: 'ms', value: slowestMs, bound: 1000, isAtMost: true },
    { part, name: 'changes of leader', unit: 'changes', value: leaderChanges, bound: 0, isAtMost: true },
    { part, name: 'rate 3 s after the load', unit: 'of before', value: recovered, bound: shareOfPeak, isAtMost: false },
  ]
  const rows = [...points, later].map((point) => ({
    name: point === later ? `${nameOf(point)}, afterwards` : nameOf(point),
    values: [
      point.perSecond,
      Object.values(point.errors).reduce((sum, count) => sum + count, 0),
      point.slowestGetMs,
      point.privateMiB,
    ],
  }))
  const columns = ['acknowledged a second', 'failed', 'slowest get, ms', 'private MiB of a node']
  return { comparisons, limits, grids: [{ part, title, columns, rows }] }
}
