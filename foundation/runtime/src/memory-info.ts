/**
 * The memory limit of this process, and its use of anonymous memory, huge pages and NUMA nodes. Only Linux reports the
 * latter three.
 */

import fs from 'node:fs'
import os from 'node:os'

/** The memory available to this process: the machine's total or the container's limit, whichever is lower. */
export function memoryBytes(): number {
  const total = os.totalmem()
  const limit = process.constrainedMemory()
  return limit > 0 && limit < total ? limit : total
}

/** The limit of a container can change, but reading it takes several system calls, and caches ask for it often. */
const refreshMs = 1000
let recent = { bytes: 0, readMs: Number.NEGATIVE_INFINITY }

/** `memoryBytes`, at most a second old. */
export function recentMemoryBytes(): number {
  const nowMs = performance.now()
  if (nowMs >= recent.readMs + refreshMs) recent = { bytes: memoryBytes(), readMs: nowMs }
  return recent.bytes
}

/** The default memory limit for caching data that could be read again from disk: an eighth of the available memory. */
export function comfortBytes(): number {
  return Math.floor(recentMemoryBytes() / 8)
}

/** The process's resident anonymous memory, which excludes file pages. */
export function ownMemoryBytes(): number | undefined {
  return readBytes('/proc/self/status', /^RssAnon:\s+(\d+) kB$/m)
}

/** How much more anonymous memory the process can take, swap included, before it is killed. Infinite except on Linux. */
export function memoryLeftBytes(): number {
  const freeSwapBytes = readBytes('/proc/meminfo', /^SwapFree:\s+(\d+) kB$/m) ?? Number.POSITIVE_INFINITY
  // A container may be allowed less swap than its machine has, and usually none.
  const swapBytesMax = readBytes('/sys/fs/cgroup/memory.swap.max', /^(\d+)$/m, 1) ?? freeSwapBytes
  return memoryBytes() + Math.min(freeSwapBytes, swapBytesMax) - (ownMemoryBytes() ?? 0)
}

function readBytes(path: string, pattern: RegExp, unitBytes = 1024): number | undefined {
  try {
    const match = pattern.exec(fs.readFileSync(path, 'latin1'))
    return match === null ? undefined : Number(match[1]) * unitBytes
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
