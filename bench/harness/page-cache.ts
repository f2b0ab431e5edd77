/**
 * Fills the page cache, as on a machine that has been running for a while.
 *
 * A hypervisor may reclaim a guest's free memory, and the guest then pays for the first touch of each page: 11 µs per 4 KiB
 * page on the machine of docs/performance.md. A growing log would pay that continuously and an update-in-place store never,
 * so the comparison would measure the host. With a full page cache, new pages come from eviction at the usual cost.
 *
 * The pages belong to a sparse file, so nothing is read from disk. Some systems evict unused pages even without memory
 * pressure, so the report states how full the cache actually was.
 */

import { closeSync, ftruncateSync, openSync, readFileSync, readSync } from 'node:fs'
import { join } from 'node:path'
import type { BenchOptions } from './bench.ts'
import type { Findings } from './report.ts'
import { temporaryFolder } from './temporary-folder.ts'

const stepBytes = 1 << 20
/** Memory left free for the programs under test. */
const freeBytes = 2 ** 30

/** Runs a benchmark with a full page cache, and records that in its settings. A quick run does not fill the cache. */
export async function withPageCache(
  { quick, note }: Pick<BenchOptions, 'quick' | 'note'>,
  run: () => Promise<Findings>,
): Promise<Findings> {
  if (quick) return run()
  const folder = temporaryFolder('orbit-page-cache-')
  try {
    const bytes = fill(join(folder.path, 'sparse'), note)
    const keptBytes = memoryBytes('Cached')
    const findings = await run()
    const description = `prefilled with ${inGiB(bytes)}; ${inGiB(keptBytes)} cached at the start and ${inGiB(memoryBytes('Cached'))} at the end`
    return { ...findings, settings: { ...findings.settings, 'page cache': description } }
  } finally {
    folder.remove()
  }
}

function fill(path: string, note: (text: string) => void): number {
  const file = openSync(path, 'w+')
  try {
    const bytes = Math.max(0, memoryBytes('MemAvailable') - freeBytes)
    note(`filling the page cache: ${inGiB(bytes)}`)
    ftruncateSync(file, bytes)
    const buffer = Buffer.alloc(stepBytes)
    for (let at = 0; at < bytes; at += stepBytes) readSync(file, buffer, 0, stepBytes, at)
    return bytes
  } finally {
    closeSync(file)
  }
}

function inGiB(bytes: number): string {
  return `${Math.round(bytes / 2 ** 30)} GiB`
}

/** A value from /proc/meminfo in bytes, or 0 if it is unavailable. */
function memoryBytes(name: 'MemAvailable' | 'Cached'): number {
  try {
    const match = new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(readFileSync('/proc/meminfo', 'utf8'))
    return match === null ? 0 : Number(match[1]) * 1024
  } catch {
    return 0
  }
}
