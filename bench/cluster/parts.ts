/** Helpers of the cluster benchmark. */

import { randomBytes } from 'node:crypto'
import { open } from 'orbitkv'
import { TestCluster } from '../../tests/cluster/harness.ts'
import { eventually } from '../../tests/support/wait.ts'
import type { BenchOptions } from '../harness/bench.ts'
import type { Comparison, Findings, Limit } from '../harness/report.ts'
import { ratiosOf, spreadOf } from '../harness/statistics.ts'
import { keys, runLoad, value } from './load.ts'

export type Part = (
  scope: ConstructorParameters<typeof TestCluster>[0],
  options: BenchOptions,
) => Promise<Partial<Findings>>

export const writing = { inFlight: 384, durationMs: 1500, writeShare: 1 }

/** Starts a cluster with one shard that holds `count` values of 1 KiB. */
export async function seededCluster(scope: Parameters<Part>[0], count: number): Promise<TestCluster> {
  const cluster = new TestCluster(scope)
  const store = await open(`${cluster.directory}/n1`, { durability: 'none' })
  for (let index = 0; index < count; index++) await store.put(`k:${index}`, randomBytes(value.length))
  await store.close()
  await cluster.startCoordinator()
  while (cluster.nodes.length < 3) await (await cluster.addNode()).start()
  await cluster.untilHealthy()
  return cluster
}

/** Waits until each node leads one shard, so that no handover falls into a measurement. */
export function leaderPorts(cluster: TestCluster): Promise<number[]> {
  return eventually(async () => {
    const ports = await Promise.all([0, 1, 2].map(async (shard) => (await cluster.leaderOf(shard)).ports.redis))
    return new Set(ports).size === ports.length ? ports : undefined
  })
}

/** Writes until every key has been set. */
export async function fill(ports: readonly number[]): Promise<void> {
  let { durationMs } = writing
  while ((await runLoad({ ...writing, ports, durationMs })).latenciesMs.length < 2 * keys.length) durationMs *= 2
}

/** Alternates between the two sides, after a warm-up round that is not counted. */
export async function compare(
  label: Pick<Comparison, 'part' | 'name' | 'other' | 'target'>,
  rounds: number,
  sides: readonly (() => Promise<{ perSecond: number }>)[],
): Promise<Comparison> {
  const samples: number[][] = [[], []]
  for (let round = 0; round <= rounds; round++)
    for (const side of [0, 1]) samples[side].push((await sides[side]()).perSecond)
  const [ours, theirs] = samples.map((side) => side.slice(1))
  const ratios = ratiosOf(ours, theirs, false)
  return {
    ...label,
    unit: 'op/s',
    lessIsBetter: false,
    ours: spreadOf(ours),
    theirs: spreadOf(theirs),
    ratios,
    ratio: spreadOf(ratios),
  }
}

export function atMost(part: string, name: string, measured: number, bound: number, unit: string): Limit {
  return { part, name, unit, value: measured, bound, isAtMost: true }
}
