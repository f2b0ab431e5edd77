/** The effect of a split on concurrent requests. Like a cluster client, the load sends each key to its leader. */

import { type ClusterClient, requestSplit, shardLoads } from '@orbitkv/cluster'
import { SlotMap } from '@orbitkv/routing'
import { runLoad } from './load.ts'
import { atMost, fill, type Part, seededCluster, writing } from './parts.ts'

/** The load learns of new leaders between two slices. */
const sliceMs = 1000
const steadySlices = 5
const halves = SlotMap.even(2).ranges

interface Slice {
  readonly requests: number
  readonly ms: number
  readonly longestMs: number
}

/** The split lasts from its request until both shards have deleted each other's keys. */
export const split: Part = async (scope, { quick, note, keys: count = quick ? 10_000 : 200_000 }) => {
  const admin = await (await seededCluster(scope, count)).admin()
  await admin.metadata.watch()
  const runSlice = async (phase: string): Promise<Slice> => {
    const load = { ...writing, ports: leaderPorts(admin), durationMs: sliceMs, writeShare: 0.3 }
    const { perSecond, latenciesMs } = await runLoad(load)
    const longestMs = latenciesMs.reduce((a, b) => Math.max(a, b))
    note(`${phase}: ${Math.round(perSecond)} op/s, longest ${Math.round(longestMs)} ms`)
    return { requests: latenciesMs.length, ms: (1000 * latenciesMs.length) / perSecond, longestMs }
  }
  const steadyRate = async (phase: string): Promise<number> => {
    const slices: Slice[] = []
    while (slices.length < steadySlices) slices.push(await runSlice(phase))
    return meanRate(slices)
  }
  await fill(leaderPorts(admin))
  await runSlice('warm-up')
  const before = await steadyRate('before')
  await requestSplit(admin, { parent: 0, first: halves[1].first })
  const startedMs = performance.now()
  const [copying, sweeping]: Slice[][] = [[], []]
  while (admin.config.split !== undefined) copying.push(await runSlice('copying'))
  while (!(await isSwept(admin))) sweeping.push(await runSlice('sweeping'))
  const seconds = (performance.now() - startedMs) / 1000
  const during = [...copying, ...sweeping]
  const after = await steadyRate('after')
  const columns = ['s', 'op/s before', 'during', 'while copying', 'after']
  const rows = [{ name: `${count} KiB`, values: [seconds, before, meanRate(during), meanRate(copying), after] }]
  return {
    grids: [{ part: 'split', title: '70% reads, 30% writes', columns, rows }],
    limits: [
      {
        ...atMost('split', 'throughput during the split / before it', meanRate(during) / before, 0.8, ''),
        isAtMost: false,
      },
      atMost('split', 'longest request', Math.max(...during.map(({ longestMs }) => longestMs)), 500, 'ms'),
    ],
  }
}

/** The leader's port for each half of the slots. While a shard has no leader, any node forwards. */
function leaderPorts({ config, metadata }: ClusterClient): number[] {
  const slots = new SlotMap(config.slots)
  return halves.map(({ first }) => {
    const leader = metadata.get('shards', slots.shardOfSlot(first))?.leader?.split('/')[0]
    return metadata.get('nodes', leader ?? 'n1')!.endpoints.redis.port
  })
}

async function isSwept(admin: ClusterClient): Promise<boolean> {
  const loads = await shardLoads(admin).catch(() => [])
  return loads.length > 0 && loads.every((load) => load.isSwept)
}

/** Weighted by time, so that a slice lengthened by a stall counts for more. */
function meanRate(slices: readonly Slice[]): number {
  const total = (field: 'requests' | 'ms'): number => slices.reduce((sum, slice) => sum + slice[field], 0)
  return (1000 * total('requests')) / total('ms')
}
