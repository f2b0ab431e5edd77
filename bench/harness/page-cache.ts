/**
 * Fills the system's page cache, as it is on a machine that has been up for a while.
 *
 * A virtual machine's host may take back what memory its guest has free, and the guest then pays for every page that it
 * touches for the first time: 11 µs a page of 4 KiB where the figures of docs/performance.md were taken, charged to
 * whoever writes. A log that grows would pay that all along, and a store in place never, which measures the host. With a full
 * page cache a new page is one that the system has let go of, at the usual cost.
 *
 * The pages are those of a sparse file, so nothing is read from the disk. Some systems give up what is not used though memory is
 * not short, and then new pages are dear all the same: so the report tells how full the cache really was.
 */

import { closeSync, ftruncateSync, openSync, readFileSync, readSync } from 'node:fs'
import { join } from 'node:path'
import type { BenchOptions } from './bench.ts'
import type { Findings } from './report.ts'
import { temporaryFolder } from './temporary-folder.ts'

const stepBytes = 1 << 20
/** Left free: what programs take while they run. */
const freeBytes = 2 ** 30

/** Runs a bench with a full page cache, and tells so among its settings; a quick one as the machine is. */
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
    const told = `filled before with ${inGiB(bytes)}; it held ${inGiB(keptBytes)} then, and ${inGiB(memoryBytes('Cached'))} at the end`
    return { ...findings, settings: { ...findings.settings, 'page cache': told } }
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

/** What the system could give to programs, or has in its page cache; 0 where it does not say. */
function memoryBytes(name: 'MemAvailable' | 'Cached'): number {
  try {
    const match = new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(readFileSync('/proc/meminfo', 'utf8'))
    return match === null ? 0 : Number(match[1]) * 1024
  } catch {
    return 0
  }
}
