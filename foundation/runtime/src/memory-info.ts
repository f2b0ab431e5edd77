/**
 * The memory limit of this process, and its use of anonymous memory, huge pages and NUMA nodes. Only Linux reports the
 * latter three.
 */

import fs from 'node:fs'
import os from 'node:os'
import { type GroupLimits, groupLimits } from './control-groups.ts'

/** The memory available to this process: the machine's total or the limit of its control groups, whichever is lower. */
export function memoryBytes(): number {
  return Math.min(
    os.totalmem(),
    process.constrainedMemory() || Number.POSITIVE_INFINITY,
    recentGroupLimits().memoryBytes,
  )
}

/** The limit of a container can change, but reading it takes several system calls, and caches ask for it often. */
const refreshMs = 1000
let recent = { bytes: 0, readMs: Number.NEGATIVE_INFINITY }

let recentGroups: { readonly limits: GroupLimits; readonly readMs: number } | undefined

function recentGroupLimits(): GroupLimits {
  const readMs = performance.now()
  if (recentGroups === undefined || readMs >= recentGroups.readMs + refreshMs)
    recentGroups = { limits: groupLimits(), readMs }
  return recentGroups.limits
}

/** `memoryBytes`, by default at most a second old. */
export function recentMemoryBytes(ageMsMax: number = refreshMs): number {
  const nowMs = performance.now()
  if (nowMs >= recent.readMs + ageMsMax) recent = { bytes: memoryBytes(), readMs: nowMs }
  return recent.bytes
}

/** The default memory limit for caching data that could be read again from disk: an eighth of the available memory. */
export function comfortBytes(ageMsMax?: number): number {
  return Math.floor(recentMemoryBytes(ageMsMax) / 8)
}

/** A process's resident anonymous memory, which excludes file pages. */
export function ownMemoryBytes(pid: number | 'self' = 'self'): number | undefined {
  return readBytes(`/proc/${pid}/status`, /^RssAnon:\s+(\d+) kB$/m)
}

/** How much more anonymous memory the process can take, swap included, before it is killed. Infinite except on Linux. */
export function memoryLeftBytes(): number {
  const freeSwapBytes = readBytes('/proc/meminfo', /^SwapFree:\s+(\d+) kB$/m) ?? Number.POSITIVE_INFINITY
  // A container may be allowed less swap than its machine has, and usually none.
  return memoryBytes() + Math.min(freeSwapBytes, recentGroupLimits().swapBytes) - (ownMemoryBytes() ?? 0)
}

function readBytes(path: string, pattern: RegExp): number | undefined {
  try {
    const match = pattern.exec(fs.readFileSync(path, 'latin1'))
    return match === null ? undefined : Number(match[1]) * 1024
  } catch {
    return undefined
  }
}

/** Anonymous memory backed by huge pages. Read off the event loop, because it takes 28 ms per GiB of small pages. */
export async function hugePageBytes(): Promise<number | undefined> {
  try {
    const match = /^AnonHugePages:\s+(\d+) kB$/m.exec(await fs.promises.readFile('/proc/self/smaps_rollup', 'latin1'))
    return match === null ? undefined : Number(match[1]) * 1024
  } catch {
    return undefined
  }
}

let recentHuge: { readonly bytes: Promise<number | undefined>; readonly readMs: number } | undefined

/**
 * Returns `hugePageBytes` as it was at most `ageMsMax` ago. The kernel walks every mapping of the process, so a read
 * for each store would cost the square of their number.
 */
export function recentHugePageBytes(ageMsMax: number): Promise<number | undefined> {
  if (recentHuge === undefined || performance.now() >= recentHuge.readMs + ageMsMax)
    recentHuge = { bytes: hugePageBytes(), readMs: performance.now() }
  return recentHuge.bytes
}

/** The number of online NUMA nodes; undefined if unknown. */
export function numaNodeCount(): number | undefined {
  try {
    return countOfList(fs.readFileSync('/sys/devices/system/node/online', 'latin1').trim())
  } catch {
    return undefined
  }
}

/** Counts the members of a list such as `0-3,8`. */
export function countOfList(list: string): number | undefined {
  let count = 0
  for (const part of list.split(',')) {
    const match = /^(\d+)(?:-(\d+))?$/.exec(part)
    if (match === null) return undefined
    count += Number(match[2] ?? match[1]) - Number(match[1]) + 1
  }
  return count
}

/** How much more this thread can allocate before the process is killed or its JavaScript heap is full. */
export function headroomBytes(): number {
  return Math.min(memoryLeftBytes(), process.getBuiltinModule('node:v8').getHeapStatistics().total_available_size)
}
