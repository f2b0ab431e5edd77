/** Takes a lock whose file may not exist yet. `Disk.lock` would create that file on the event loop. */

import { OrbitError } from '@orbitkv/base'
import type { Disk, DiskLock } from './disk.ts'

export async function lockOffLoop(disk: Disk, path: string): Promise<DiskLock> {
  try {
    if (!disk.exists(path)) {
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
