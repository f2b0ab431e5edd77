/**
 * The life of one node's share of ten billion keys, beside that of a store with a tenth as many. Each step is a process
 * of its own (cold/upkeep-child.ts), and starts with the store's files out of the page cache. It needs root.
 * The part `served` measures latency at a chosen share of misses (misses.ts).
 */

import { createReadStream, rmSync } from 'node:fs'
import { totalmem } from 'node:os'
import { join } from 'node:path'
import { finished } from 'node:stream/promises'
import { GiB, MiB } from '@orbitkv/base'
import { evictFiles, makeColdGroup } from '../cold/limits.ts'
import { runStep } from '../cold/upkeep.ts'
import type { Cost, Plan, Step } from '../cold/upkeep-child.ts'
import { type Bench, isSelected } from '../harness/bench.ts'
import { filesIn } from '../harness/folders.ts'
import type { MemoryGroup } from '../harness/memory-group.ts'
import { type Findings, type Grid, joinFindings, type Limit } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { scan } from '../redis/node-targets.ts'
import { startServer } from '../redis/servers.ts'
import { peakRate, type Target } from '../steady/load.ts'
import { measureLatency, measureMisses } from './misses.ts'

const subjects = [
  { backend: 'mmap', keys: 100_000_000, limitBytes: totalmem(), perSecond: 0 },
  { backend: 'lsm_tree', keys: 30_000_000, limitBytes: 2 * GiB, perSecond: 5000 },
] as const
const served = { keys: 100_000_000, perSecond: 20_000 }

interface Life extends Omit<(typeof subjects)[number], 'keys'> {
  readonly keys: number
  /** How long the steady load runs. With 0, the store is not served. */
  readonly seconds: number
  readonly note: (text: string) => void
}

/** The share of the keys that is read at random, and then overwritten. */
const touchedShare = 1 / 200
const openShareMax = 1 / 15
const growthMax = 2

export const size: Bench = {
  name: 'size',
  question: 'Does a key cost more in a store of ten times the size?',
  parts: [...subjects.map(({ backend }) => backend), 'served'],
  keysMin: 20_000,
  async run(options) {
    const { quick, note, seconds = quick ? 2 : 60 } = options
    const data = 'keys of 50 bytes in random order, with values of 100; `served` has sorted runs, and values of 8'
    const found: Partial<Findings>[] = [{ settings: { data } }]
    for (const subject of subjects.filter(({ backend }) => isSelected(options, backend))) {
      const keys = options.keys ?? (quick ? 200_000 : subject.keys)
      const tenth = await live({ ...subject, keys: Math.ceil(keys / 10), seconds: 0, note })
      const whole = await live({ ...subject, keys, seconds, note })
      found.push(compare(subject.backend, whole.costs, tenth.costs), { grids: whole.served })
    }
    if (isSelected(options, 'served')) {
      const keys = options.keys ?? (quick ? 200_000 : served.keys)
      found.push({ grids: await measureMisses({ ...served, keys, seconds }, totalmem(), note) })
    }
    return joinFindings(found)
  },
}

async function live(life: Life): Promise<{ costs: Map<string, Cost>; served: Grid[] }> {
  const { backend, keys, note } = life
  const folder = temporaryFolder('orbit-size-')
  const group = makeColdGroup(life.limitBytes, folder.path)
  const path = join(folder.path, 'data')
  const data = { path, keys, overwrittenKeys: keys, hasServedKeys: true, valueBytes: 100, batchKeys: 5000 }
  const costs = new Map<string, Cost>()
  const measure = async (name: string, step: Step, overwrites = Math.ceil(keys * touchedShare)): Promise<void> => {
    const plan: Plan = { ...data, overwrites, options: { backend, historyMs: 0 } }
    await evictFiles(folder.path)
    costs.set(name, await runStep(step, plan, group))
    note(`${backend}, ${keys} keys, ${name}: ${JSON.stringify({ ...costs.get(name), samples: undefined })}`)
  }
  try {
    await measure('load', 'loadAndKill')
    await measure('open after a kill', 'open', 0)
    await measure('read', 'read')
    await measure('overwrite', 'update')
    await measure('verify', 'verify')
    await measure('compact', 'compact')
    await measure('back up', 'backUp')
    rmSync(path, { recursive: true })
    await measure('restore', 'restore')
    await measure('open after the restore', 'open')
    rmSync(`${path}-backup`, { recursive: true })
    return { costs, served: life.seconds > 0 ? await serve(life, folder.path, group) : [] }
  } finally {
    folder.remove()
    group.remove()
  }
}

/** Sends the steady load if it has a rate, and then as many requests as the server takes. Writes have 1 KB, and are synced. */
async function serve({ backend, keys, perSecond, seconds }: Life, folder: string, group: MemoryGroup): Promise<Grid[]> {
  const variables = { ORBIT_PERSISTENCE_BACKEND: backend }
  const server = await startServer('orbit', {
    folder,
    group,
    variables,
    durable: true,
    isProbed: false,
    hasMetrics: true,
  })
  try {
    if (backend === 'mmap') await cacheSegments(folder)
    const target: Target = { ports: [server.port], keys, sizes: 'fixed' }
    const shortSeconds = Math.ceil(seconds / 6)
    const latency = perSecond > 0 ? await measureLatency(backend, server, { keys, perSecond, seconds }) : []
    const rows = [
      { name: 'reads', values: [await peakRate(target, 'reads', shortSeconds)] },
      { name: 'scanned keys', values: [await scan(server, shortSeconds)] },
      { name: 'writes', values: [await peakRate(target, 'writes', shortSeconds)] },
    ]
    return [...latency, { part: backend, title: 'Rate', columns: ['per second'], rows }]
  } finally {
    await server.stop()
  }
}

/** Fills the page cache, as the requests of a server's first hour would. */
async function cacheSegments(folder: string): Promise<void> {
  for (const path of filesIn(folder)) {
    if (!path.includes('checkpoint')) await finished(createReadStream(path, { highWaterMark: MiB }).resume())
  }
}

function compare(part: string, whole: Map<string, Cost>, tenth: Map<string, Cost>): Partial<Findings> {
  const cpuOf = (name: string, costs = whole): number => costs.get(name)?.cpuSeconds ?? Number.NaN
  const limit = (name: string, unit: string, value: number, bound: number): Limit => {
    return { part, name, unit, value, bound, isAtMost: true }
  }
  const limits = [
    limit('opening beside loading', 'x the CPU time', cpuOf('open after a kill') / cpuOf('load'), openShareMax),
    ...Array.from(whole.keys(), (name) =>
      limit(name, 'x the CPU time of a key in a tenth', cpuOf(name) / cpuOf(name, tenth) / 10, growthMax),
    ),
  ]
  const rows = Array.from(whole, ([name, cost]) => ({
    name,
    values: [cost.seconds, cost.cpuSeconds, cost.reads, cost.readBytes / 1e6, cost.writtenBytes / 1e6],
  }))
  return { limits, grids: [{ part, title: 'Cost', columns: ['s', 'CPU s', 'reads', 'MB read', 'MB written'], rows }] }
}
