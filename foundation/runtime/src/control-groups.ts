/**
 * The memory limits of a process's control group on Linux, in version 1 and 2. A limit of any group on the way up applies
 * too: a systemd slice or a pod sets it on a parent. See the kernel's admin-guide/cgroup-v2 and cgroup-v1/memory.
 */

import fs from 'node:fs'
import { posix } from 'node:path'

/** Each is infinite if no group limits it. */
export interface GroupLimits {
  readonly memoryBytes: number
  readonly swapBytes: number
}

/** Tests pass another `root`, which holds /proc and /sys. */
export function groupLimits(root = ''): GroupLimits {
  const memberships = readText(`${root}/proc/self/cgroup`)
  const firstVersion = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m.exec(memberships)?.[1]
  const path = firstVersion ?? /^0::(.*)$/m.exec(memberships)?.[1]
  const mountType = firstVersion === undefined ? / - cgroup2 / : / - cgroup \S+ (\S*,)?memory(,|$)/
  const groups = path === undefined ? [] : groupsUpFrom(root, path, mountType)
  const smallest = (name: string, pattern = /^(\d+)$/m): number =>
    Math.min(...groups.map((group) => limitIn(readText(`${group}/${name}`), pattern)))
  if (firstVersion === undefined) {
    const memoryBytes = Math.min(smallest('memory.max'), smallest('memory.high'))
    return { memoryBytes, swapBytes: smallest('memory.swap.max') }
  }
  // The statistics include the parents that a container cannot see. The second limit is of memory and swap together.
  const own = groups.length === 0 ? '' : readText(`${groups[0]}/memory.stat`)
  const memoryBytes = Math.min(smallest('memory.limit_in_bytes'), limitIn(own, /^hierarchical_memory_limit (\d+)$/m))
  const totalBytes = Math.min(
    smallest('memory.memsw.limit_in_bytes'),
    limitIn(own, /^hierarchical_memsw_limit (\d+)$/m),
  )
  if (memoryBytes === Number.POSITIVE_INFINITY) return { memoryBytes, swapBytes: memoryBytes }
  const neverSwaps = readText(`${groups[0]}/memory.swappiness`).trim() === '0'
  return { memoryBytes, swapBytes: neverSwaps ? 0 : totalBytes - memoryBytes }
}

/** The directories of a group and of its parents, as far as a mount shows them. */
function groupsUpFrom(root: string, path: string, mountType: RegExp): string[] {
  for (const line of readText(`${root}/proc/self/mountinfo`).split('\n')) {
    if (!mountType.test(line)) continue
    const [mounted, mountPoint] = line.split(' ').slice(3, 5).map(unescapeOctal)
    const names = posix.relative(mounted, path).split('/').filter(Boolean)
    if (names[0] === '..') continue
    const paths = names.map((_, up) => posix.join(mountPoint, ...names.slice(0, names.length - up)))
    return [...paths, mountPoint].map((directory) => root + directory)
  }
  return []
}

/** For no limit, version 2 writes `max`, and version 1 a number close to 2^63. */
function limitIn(text: string, pattern: RegExp): number {
  const bytes = Number(pattern.exec(text)?.[1])
  return Number.isSafeInteger(bytes) ? bytes : Number.POSITIVE_INFINITY
}

function unescapeOctal(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)))
}

/** Empty if the file is missing, as it is for a controller that is not enabled. */
function readText(path: string): string {
  try {
    return fs.readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
