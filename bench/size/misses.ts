/**
 * The latency of the steady load at a chosen share of misses. The store is loaded in the order of its keys' popularity, so
 * the end of its log holds the least popular keys. That end is left on the disk, and the rest is locked in memory.
 */

import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { KiB } from '@orbitkv/base'
import { evictFiles, makeColdGroup } from '../cold/limits.ts'
import { runStep } from '../cold/upkeep.ts'
import { compile } from '../harness/compile.ts'
import { filesIn } from '../harness/folders.ts'
import { LineChild } from '../harness/line-child.ts'
import type { Grid } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type RunningServer, startServer } from '../redis/servers.ts'
import { percentileMs, runLoad } from '../steady/load.ts'
import { gridsOf } from '../steady/trial.ts'

export interface Load {
  readonly keys: number
  readonly perSecond: number
  /** The measured time. A warm-up precedes it. */
  readonly seconds: number
}

/** The share of the requests that should read the disk. The targets assume 5%. */
export const missShares = { cached: 0, '5% misses': 0.05, cold: 1 }

const pageBytes = 4 * KiB
const lockMsMax = 60_000

/** Loads a store, and serves it at each share of misses. Its values have 8 bytes, so that it fits in memory beside its index. */
export async function measureMisses(load: Load, limitBytes: number, note: (text: string) => void): Promise<Grid[]> {
  const folder = temporaryFolder('orbit-size-')
  const group = makeColdGroup(limitBytes, folder.path)
  const path = join(folder.path, 'data')
  const data = { path, keys: load.keys, hasServedKeys: true, valueBytes: 8, batchKeys: 5000 }
  try {
    await runStep('loadInSortedRuns', { ...data, overwrites: 0, overwrittenKeys: 0, options: { historyMs: 0 } }, group)
    const loaded = logFilesIn(folder.path)
    const grids: Grid[] = []
    for (const [name, missShare] of Object.entries(missShares)) {
      note(`serving ${load.keys} keys, ${name}`)
      grids.push(...(await serveWithMisses(name, { ...load, folder: folder.path, loaded, missShare })))
    }
    return grids
  } finally {
    folder.remove()
    group.remove()
  }
}

interface Serving extends Load {
  readonly folder: string
  /** The log files that loading wrote. Later ones hold the writes of earlier measurements. */
  readonly loaded: readonly string[]
  readonly missShare: number
}

export async function serveWithMisses(part: string, serving: Serving): Promise<Grid[]> {
  const { folder, loaded, missShare } = serving
  const files = logFilesIn(folder)
  const sizes = files.map((path) => statSync(path).size)
  const loadedBytes = sizes.slice(0, loaded.length).reduce((sum, bytes) => sum + bytes)
  const locker = new LineChild(lockProgram(), files)
  try {
    await evictFiles(folder)
    let leftBytes = Math.round(loadedBytes * (1 - coldShareFor(serving, loadedBytes)))
    for (const [index, size] of missShare < 1 ? sizes.entries() : []) {
      const bytes = index < loaded.length ? Math.min(size, leftBytes) : size
      leftBytes -= bytes
      if (bytes > 0) await locker.run('lock', [index, bytes], lockMsMax)
    }
    const server = await startServer('orbit', { folder, durable: true, isProbed: false, hasMetrics: true })
    try {
      return await measureLatency(part, server, serving)
    } finally {
      await server.stop()
    }
  } finally {
    await locker.end()
  }
}

/** Sends the steady load to a new server. Returns its latencies, its misses for 100 requests, and the warm-up's slowest write. */
export async function measureLatency(part: string, server: RunningServer, load: Load): Promise<Grid[]> {
  const { keys, perSecond, seconds } = load
  const warmUp = warmUpSeconds(load)
  // A server's first answer with metrics is slow, and must not delay the load.
  let misses = await missesOf(server)
  const replies = await runLoad({ ports: [server.port], keys, sizes: 'fixed' }, perSecond, async () => {
    await sleep(1000 * warmUp)
    const [before] = await Promise.all([missesOf(server), sleep(1000 * seconds)])
    misses = (await missesOf(server)) - before
  })
  if (replies.some(({ absent }) => absent > 0)) throw new Error('a read found no key')
  const [latency] = gridsOf(part, replies.slice(warmUp))
  const values = [
    perSecond,
    (100 * misses) / (perSecond * seconds),
    percentileMs(replies.slice(0, warmUp), 'writes', 100),
  ]
  const columns = ['per second', 'misses in %', 'slowest early write in ms']
  return [latency, { part, title: 'Load', columns, rows: [{ name: 'steady load', values }] }]
}

function warmUpSeconds({ seconds }: Load): number {
  return Math.min(10, seconds)
}

/** The share of the loaded bytes that must be on the disk at the start. It allows for the pages that the misses bring in. */
function coldShareFor(serving: Serving, loadedBytes: number): number {
  const { perSecond, seconds, missShare } = serving
  if (missShare === 0) return 0
  for (let share = 0.001; share < 1; share += 0.001) {
    const pages = (share * loadedBytes) / pageBytes
    // The load draws a key's number as the cube of a uniform fraction.
    const coldPerSecond = perSecond * (1 - Math.cbrt(1 - share))
    const pagesLeftAt = (second: number): number => pages * Math.exp((-coldPerSecond * second) / pages)
    const misses = pagesLeftAt(warmUpSeconds(serving)) - pagesLeftAt(warmUpSeconds(serving) + seconds)
    if (misses >= missShare * perSecond * seconds) return share
  }
  return 1
}

async function missesOf({ metricsPort }: RunningServer): Promise<number> {
  const metrics = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text()
  const counts = metrics.matchAll(/^orbit_(?:read_misses|blocked_reads)_total\S* (\d+)$/gm)
  return Array.from(counts, ([, count]) => Number(count)).reduce((sum, count) => sum + count)
}

function logFilesIn(folder: string): string[] {
  return filesIn(folder)
    .filter((path) => path.endsWith('.log'))
    .sort()
}

function lockProgram(): string {
  const built = compile({
    path: join(import.meta.dirname, 'build/lock-pages'),
    sources: [join(import.meta.dirname, 'lock-pages.c')],
    compiler: 'gcc',
    flags: [],
    debian: 'gcc libc6-dev',
  })
  if ('missing' in built) throw new Error(built.missing)
  return built.path
}
