/**
 * What a store's upkeep costs when the store is larger than memory, counted in reads and bytes.
 *
 * - `lifecycle`: a store is loaded, overwritten, killed during a compaction, reopened, verified, backed up and compacted.
 * - `steady`: a store is overwritten at random, twice over, and killed. The second half shows the bytes written and the
 *   disk space.
 * - `background`: what an idle store reads, whether upkeep leaves a working set cached, and what `convert` reads.
 *
 * Each step is a process under a memory limit (upkeep-child.ts), and starts with the store's files out of the page cache.
 * The steps that write no keys are limited to the reads of a cloud volume. `--peers` selects backends.
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { GiB, MiB } from '@orbitkv/base'
import type { Backend, OpenOptions } from 'orbitkv'
import { isSelected } from '../harness/bench.ts'
import type { MemoryGroup } from '../harness/memory-group.ts'
import { type Findings, joinFindings, type Limit } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type ColdParts, limitBytesFor, throttledReadsPerSecond } from './data.ts'
import { evictFiles, makeColdGroup } from './limits.ts'
import type { Cost, Plan, Step } from './upkeep-child.ts'

export interface UpkeepOptions {
  readonly backend: Backend
  readonly keys: number
  readonly valueBytes?: number
  readonly limitBytes: number
  readonly note: (text: string) => void
}

const keyBytes = 21
const eagerCompaction = { garbagePercentMax: 5, garbageBytesMin: MiB }
/** A store of over 10 GB gets less than a fifth of its size. */
const limitBytesMax = 2 * GiB

export const upkeepParts: ColdParts = {
  names: ['lifecycle', 'steady', 'background'],
  async run(options) {
    const { keys, note, peers } = options
    const limitBytes = Math.min(limitBytesFor(keys), limitBytesMax)
    const backends = (['mmap', 'lsm_tree'] as const).filter((backend) => peers?.includes(backend) ?? true)
    const found: Partial<Findings>[] = []
    if (isSelected(options, 'lifecycle'))
      for (const backend of backends) found.push(await lifecycle({ backend, keys, limitBytes, note }))
    if (isSelected(options, 'steady') && backends.includes('mmap'))
      found.push(await steady({ backend: 'mmap', keys, limitBytes, note }))
    if (isSelected(options, 'background') && backends.includes('mmap'))
      found.push(await background({ backend: 'mmap', keys, limitBytes, note }))
    return joinFindings(found)
  },
}

export function lifecycle(options: UpkeepOptions): Promise<Partial<Findings>> {
  const { backend, keys } = options
  return withSteps(options, garbageOf(keys), async (run, path) => {
    const costs = new Map<string, Cost>()
    const measure = async (name: string, step: Step, chosen?: OpenOptions): Promise<Cost> => {
      const cost = await run(step, chosen)
      options.note(`${backend}, ${name}: ${JSON.stringify({ ...cost, samples: undefined })}`)
      costs.set(name, cost)
      return cost
    }
    await measure('load', 'load')
    const { diskBytes } = await measure(
      'overwrite a tenth',
      'overwriteAndKill',
      backend === 'mmap' ? eagerCompaction : {},
    )
    const reopened = await measure('open after a kill during compaction', 'open')
    await measure('verify', 'verify')
    await measure('back up', 'backUp')
    rmSync(`${path}-backup`, { recursive: true })
    const limits: Limit[] = []
    const limit = (name: string, unit: string, value: number, bound: number, isAtMost = true): void =>
      void limits.push({ part: 'lifecycle', name: `${backend}: ${name}`, unit, value, bound, isAtMost })
    if (backend === 'mmap') {
      limit('open after a kill', 'reads/GB', reopened.reads / (diskBytes / 1e9), 2000)
      rmSync(join(path, 'shard-000', 'checkpoint'))
      const replayed = await measure('open without a checkpoint', 'open')
      limit('open without a checkpoint', 'x the store', replayed.readBytes / replayed.diskBytes, 1.3)
      limit('open without a checkpoint', 'KB/read', replayed.readBytes / replayed.reads / 1000, 64, false)
      const compacted = await measure('compact', 'compact')
      limit('compact', 'x the store', compacted.readBytes / replayed.diskBytes, 2.5)
      limit('compact', 'KB/read', compacted.readBytes / compacted.reads / 1000, 64, false)
    } else await measure('compact', 'compact')
    const title = `${backend}: ${keys} keys under ${options.limitBytes / MiB} MiB`
    const columns = ['reads', 'page faults', 'MB read', 'MB written', 'MB on disk', 'MB replayed', 'CPU s', 's']
    const rows = Array.from(costs, ([name, cost]) => ({ name, values: valuesOf(cost) }))
    return { limits, grids: [{ part: 'lifecycle', title, columns, rows }] }
  })
}

function valuesOf(cost: Cost): number[] {
  const sizes = [cost.readBytes, cost.writtenBytes, cost.diskBytes, cost.replayedBytes]
  return [cost.reads, cost.faults, ...sizes.map((bytes) => bytes / 1e6), cost.cpuSeconds, cost.seconds]
}

export function steady(options: UpkeepOptions): Promise<Partial<Findings>> {
  const { backend, keys, valueBytes = 1000 } = options
  return withSteps(options, { overwrites: 2 * keys, overwrittenKeys: keys }, async (run) => {
    await run('load')
    const { samples } = await run('overwrite')
    const reopened = await run('open')
    options.note(`open after a kill during the writes: ${JSON.stringify(reopened)}`)
    const dataBytes = keys * (keyBytes + valueBytes)
    const half = samples.slice(samples.length / 2)
    const writtenBytes = half[half.length - 1].writtenBytes - half[0].writtenBytes
    const sizes = half.map(({ diskBytes }) => diskBytes / dataBytes)
    const mean = (some: number[]): number => some.reduce((sum, size) => sum + size) / some.length
    const measured: [string, string, number, number][] = [
      ['bytes written', 'x those overwritten', writtenBytes / dataBytes, 3],
      ['disk space, third quarter', 'x the data', mean(sizes.slice(0, sizes.length / 2)), 1.5],
      ['disk space, last quarter', 'x the data', mean(sizes.slice(sizes.length / 2)), 1.5],
      ['open after a kill', 'reads/GB', reopened.reads / (reopened.diskBytes / 1e9), 2000],
      ['disk space, peak', 'x the data', Math.max(...sizes), 1.5],
    ]
    const limits = measured.map(([name, unit, value, bound]) => {
      return { part: 'steady', name: `${backend}, ${valueBytes} B: ${name}`, unit, value, bound, isAtMost: true }
    })
    return { limits }
  })
}

function background(options: UpkeepOptions): Promise<Partial<Findings>> {
  return withSteps(options, garbageOf(options.keys), async (run, path) => {
    await run('load')
    await run('overwrite', { compaction: false })
    const { idleBytes = 0 } = await run('idle')
    const { missShares = {} } = await run('background', eagerCompaction)
    rmSync(`${path}-backup`, { recursive: true })
    const converted = await run('convert')
    options.note(`convert: ${JSON.stringify(converted)}`)
    const limit = (name: string, unit: string, value: number, bound: number): Limit => {
      return { part: 'background', name: `mmap: ${name}`, unit, value, bound, isAtMost: true }
    }
    const limits = [
      limit('an idle store', 'bytes read', idleBytes, 0),
      ...Object.entries(missShares).map(([task, share]) => limit(`misses beside ${task}`, '%', 100 * share, 5)),
      limit('convert to lsm_tree', 'reads/1,000 keys', (1000 * converted.reads) / options.keys, 100),
    ]
    return { limits }
  })
}

/** Overwrites go to the oldest quarter of the keys, so that few of them make enough garbage for `eagerCompaction`. */
function garbageOf(keys: number): Pick<Plan, 'overwrites' | 'overwrittenKeys'> {
  return { overwrites: Math.ceil(keys / 10), overwrittenKeys: Math.ceil(keys / 4) }
}

async function withSteps(
  { backend, keys, valueBytes = 1000, limitBytes }: UpkeepOptions,
  writes: Pick<Plan, 'overwrites' | 'overwrittenKeys'>,
  measure: (run: (step: Step, chosen?: OpenOptions) => Promise<Cost>, path: string) => Promise<Partial<Findings>>,
): Promise<Partial<Findings>> {
  const folder = temporaryFolder('orbit-upkeep-')
  const group = makeColdGroup(limitBytes, folder.path)
  const path = join(folder.path, 'store')
  const run = async (step: Step, chosen?: OpenOptions): Promise<Cost> => {
    const options = { backend, durability: 'none', historyMs: 0, ...chosen } as const
    const plan: Plan = { ...writes, path, keys, valueBytes, options }
    await evictFiles(folder.path)
    group.throttle(step === 'load' || step.startsWith('overwrite') ? 0 : throttledReadsPerSecond)
    return runStep(step, plan, group)
  }
  try {
    return await measure(run, path)
  } finally {
    folder.remove()
    group.remove()
  }
}

export async function runStep(step: Step, plan: Plan, group: MemoryGroup): Promise<Cost> {
  const script = join(import.meta.dirname, 'upkeep-child.ts')
  const [program, ...args] = group.enter([process.execPath, ...process.execArgv, script, step, JSON.stringify(plan)])
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const [output, [code, signal]] = await Promise.all([text(child.stdout), once(child, 'close')])
  const isKilledOnPurpose = (step.startsWith('overwrite') || step === 'loadAndKill') && output !== ''
  if (code !== 0 && !isKilledOnPurpose) throw new Error(`the step ${step} ended with ${signal ?? code}`)
  return JSON.parse(output) as Cost
}
