/**
 * Changes names without holding a server's event loop. These calls are quick on a healthy disk, so only a disk that queues
 * its writes (queued-disk.ts) leaves them to another thread. On any other, the change is made before the function returns.
 */

import { OrbitError } from '@orbitkv/base'
import type { Disk, DiskLock } from './disk.ts'

export async function removeOffLoop(disk: Disk, path: string): Promise<void> {
  return disk.queuesWrites === true ? disk.discard(path) : disk.remove(path)
}

export async function renameOffLoop(disk: Disk, from: string, to: string): Promise<void> {
  return disk.queuesWrites === true ? disk.replace(from, to) : disk.rename(from, to)
}

export async function makeDirectoryOffLoop(disk: Disk, path: string): Promise<void> {
  return disk.makeDirectoryAsync?.(path) ?? disk.makeDirectory(path)
}

export async function lockOffLoop(disk: Disk, path: string): Promise<DiskLock> {
  try {
    if (disk.queuesWrites === true && !disk.exists(path)) {
      const file = disk.open(path, 'create')
      await file.written?.()
      file.close()
    }
  } catch (error) {
    // Another process has created the file, or `lock` will say what is wrong.
    if (!(error instanceof OrbitError)) throw error
  }
  return disk.lock(path)
}
