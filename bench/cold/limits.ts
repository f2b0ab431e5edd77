/** Confines processes to little memory and a slow disk, and empties the page cache of a store's files. Needs root. */

import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { hasCode } from '@orbitkv/base'
import { realDisk } from '@orbitkv/runtime'
import { filesIn } from '../harness/folders.ts'
import { type MemoryGroup, makeMemoryGroup } from '../harness/memory-group.ts'
import { cpuSeconds } from '../harness/process-stats.ts'

const idleCoresMax = 0.1

export interface ColdGroup extends MemoryGroup {
  /** Limits the group's disk reads. 0 removes the limit. */
  throttle(readsPerSecond: number): void
  /** Limits operations or bytes per second, under the names of `io.max`. */
  limitDisk(limits: Partial<Record<keyof typeof limitNamesV1, number>>): void
}

const limitNamesV1 = { riops: 'read_iops', wiops: 'write_iops', rbps: 'read_bps', wbps: 'write_bps' }

const exitMsMax = 3000
let groupsMade = 0

/** Makes a cgroup for processes whose data is in `folder`. Throws if the system does not allow it. */
export function makeColdGroup(limitBytes: number, folder: string): ColdGroup {
  const group = makeGroup(limitBytes, folder)
  if (groupsMade === 1) for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
  // An interrupted benchmark must not leave its processes and groups behind.
  const end = (): void => {
    const members = (): string[] => readFileSync(join(group.path, 'cgroup.procs'), 'utf8').split('\n').slice(0, -1)
    group.limitDisk({ riops: 0, wiops: 0, rbps: 0, wbps: 0 })
    for (const pid of members()) process.kill(Number(pid), 'SIGKILL')
    for (const untilMs = performance.now() + exitMsMax; members().length > 0 && performance.now() < untilMs; );
    group.remove()
  }
  process.prependOnceListener('exit', end)
  return {
    ...group,
    throttle: (riops) => group.limitDisk({ riops }),
    remove() {
      process.off('exit', end)
      group.remove()
    },
  }
}

function makeGroup(limitBytes: number, folder: string): Omit<ColdGroup, 'throttle'> {
  const name = `orbit-bench-${process.pid}-${groupsMade++}`
  const memory = makeMemoryGroup(limitBytes, name)
  if ('problem' in memory) throw new Error(memory.problem)
  const device = diskOf(folder)
  if (!existsSync('/sys/fs/cgroup/blkio')) {
    // With cgroup v2, one group has all controllers.
    const limitDisk: ColdGroup['limitDisk'] = (limits) => {
      for (const [limit, value] of Object.entries(limits))
        writeFileSync(join(memory.path, 'io.max'), `${device} ${limit}=${value || 'max'}`)
    }
    return { ...memory, limitDisk }
  }
  const path = join('/sys/fs/cgroup/blkio', name)
  const members = join(path, 'cgroup.procs')
  mkdirSync(path)
  return {
    path: memory.path,
    add(pid) {
      memory.add(pid)
      writeFileSync(members, String(pid))
    },
    enter: (command) => memory.enter(['sh', '-c', 'echo $$ > "$0" && exec "$@"', members, ...command]),
    limitDisk(limits) {
      for (const [limit, value] of Object.entries(limits)) {
        const file = `blkio.throttle.${limitNamesV1[limit as keyof typeof limits]}_device`
        writeFileSync(join(path, file), `${device} ${value}`)
      }
    },
    remove() {
      memory.remove()
      rmdirSync(path)
    },
  }
}

/** The major and minor number of the disk that holds a folder. The kernel throttles whole disks, not partitions. */
function diskOf(folder: string): string {
  const device = execFileSync('findmnt', ['-nro', 'MAJ:MIN', '-T', folder], { encoding: 'utf8' }).trim()
  const path = `/sys/dev/block/${device}`
  return existsSync(`${path}/partition`) ? readFileSync(`${path}/../dev`, 'utf8').trim() : device
}

/** Waits for the compaction that a store may start when it is opened in less memory than it was filled in. */
export async function untilIdle(pid: number): Promise<void> {
  for (let before = Number.NEGATIVE_INFINITY; cpuSeconds(pid) - before > idleCoresMax; await setTimeout(1000))
    before = cpuSeconds(pid)
}

/** Evicts the files of a closed store. Their pages would otherwise stay cached at another cgroup's expense. */
export async function evictFiles(folder: string): Promise<void> {
  for (const path of filesIn(folder)) {
    try {
      const file = realDisk().open(path, 'read')
      await file.sync()
      await file.dropCached(0, file.size())
      file.close()
    } catch (error) {
      // A running server may have removed the file meanwhile.
      if (!hasCode(error, 'disk.not_found')) throw error
    }
  }
}

/** The bytes that a process has read from disk, or with `threadId` one of its threads. The main thread's id is the pid. */
export function diskBytesRead(pid: number, threadId?: number): number {
  const path = threadId === undefined ? `/proc/${pid}/io` : `/proc/${pid}/task/${threadId}/io`
  return Number(/^read_bytes: (\d+)/m.exec(readFileSync(path, 'utf8'))?.[1])
}
