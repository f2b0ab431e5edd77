/**
 * A child cgroup that limits the memory of its processes, including their page cache. Supports cgroup v1 and v2, and usually
 * requires root.
 */

import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

export interface MemoryGroup {
  readonly path: string
  add(pid: number): void
  /** Wraps a command so that it starts inside the cgroup and sees the limit. */
  enter(command: readonly string[]): string[]
  /** Call after its processes have exited. */
  remove(): void
}

export function makeMemoryGroup(
  bytes: number,
  name = `orbit-bench-${process.pid}`,
): MemoryGroup | { readonly problem: string } {
  const lines = readFileSync('/proc/self/cgroup', 'utf8').split('\n')
  const first = lines.find((line) => line.split(':')[1] === 'memory')
  const [root, own, limitName] =
    first === undefined
      ? ['/sys/fs/cgroup', lines.find((line) => line.startsWith('0::'))?.slice(3) ?? '', 'memory.max']
      : ['/sys/fs/cgroup/memory', first.split(':')[2] ?? '', 'memory.limit_in_bytes']
  const path = join(root, own, name)
  try {
    mkdirSync(path)
    if (!existsSync(join(path, limitName))) {
      rmdirSync(path)
      return {
        problem: 'cannot limit memory: the memory controller is not delegated to child cgroups',
      }
    }
    writeFileSync(join(path, limitName), String(bytes))
  } catch (error) {
    return { problem: `cannot create a memory cgroup (${(error as Error).message}); run as root` }
  }
  return {
    path,
    add: (pid) => writeFileSync(join(path, 'cgroup.procs'), String(pid)),
    enter: (command) => ['sh', '-c', 'echo $$ > "$0" && exec "$@"', join(path, 'cgroup.procs'), ...command],
    remove: () => rmdirSync(path),
  }
}
