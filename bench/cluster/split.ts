/** What a split costs the requests that run beside it. */

import { requestSplit, shardLoads } from '@orbitkv/cluster'
import { runLoad } from './load.ts'
import { atMost, fill, type Part, seededCluster, writing } from './parts.ts'

/** The split lasts from its request until both shards have deleted each other's keys. */
export const split: Part = async (scope, { quick, keys: count = quick ? 10_000 : 200_000 }) => {
  const cluster = await seededCluster(scope, count)
  const admin = await cluster.admin()
  const ports = [(await cluster.leaderOf(0)).ports.redis]
  const run = (durationMs: number) => runLoad({ ...writing, ports, durationMs, writeShare: 0.3 })
  await fill(ports)
  const before = await run(4000)
  await requestSplit(admin, { parent: 0, first: 8192 })
  const startedMs = performance.now()
  const during: number[][] = []
  const isOver = async (): Promise<boolean> => {
    const loads = await shardLoads(admin).catch(() => [])
    return loads.length === 2 && loads.every(({ isSwept }) => isSwept)
  }
  do during.push((await run(2000)).latenciesMs)
  while (!(await isOver()))
  const seconds = (performance.now() - startedMs) / 1000
  const perSecond = during.flat().length / seconds
  const after = await run(4000)
  const rows = [{ name: `${count} KiB`, values: [seconds, before.perSecond, perSecond, after.perSecond] }]
  return {
    grids: [{ part: 'split', title: '70% reads, 30% writes', columns: ['s', 'op/s before', 'during', 'after'], rows }],
    limits: [
      { ...atMost('split', 'share of the rate kept', perSecond / before.perSecond, 0.8, ''), isAtMost: false },
      atMost(
        'split',
        'longest request',
        during.flat().reduce((a, b) => Math.max(a, b)),
        500,
        'ms',
      ),
    ],
  }
}
