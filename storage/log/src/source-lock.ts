/** The lock of a tool that reads a store while no writer has it open. */

import { hasCode } from '@orbitkv/base'
import { type Disk, type DiskLock, lockOffLoop } from '@orbitkv/runtime'
import { lockPath } from './layout.ts'

/** Throws `disk.locked`. It also works in a snapshot that is mounted read-only, or belongs to another user. */
export async function lockSource(disk: Disk, path: string): Promise<{ lock: DiskLock; isWritable: boolean }> {
  try {
    return { lock: await lockOffLoop(disk, lockPath(path)), isWritable: true }
  } catch (error) {
    if (!hasCode(error, 'disk.read_only')) throw error
    return { lock: disk.lock(lockPath(path), 'read'), isWritable: false }
  }
}
