/** Creates directories durably. A directory entry survives power loss only after its parent has been synced. */

import { dirname } from 'node:path'
import { hasCode } from '@orbitkv/base'
import type { Disk } from './disk.ts'
import { isErrno } from './disk-failure.ts'

/**
 * Creates a directory and any missing parents. It is durable once this resolves, even if an earlier call created it and
 * then failed or was killed.
 */
export async function makeDurableDirectory(disk: Disk, path: string): Promise<void> {
  const parent = dirname(path)
  if (!disk.exists(path)) {
    // Levels are created one at a time, so only the deepest that exists can be unsynced.
    if (parent !== path) await makeDurableDirectory(disk, parent)
    await makeDirectoryOffLoop(disk, path)
    return disk.syncDirectory(parent)
  }
  try {
    await disk.syncDirectory(parent)
  } catch (error) {
    // Someone else made the directory if this user may not open its parent, or if the parent cannot be synced at all.
    if (!hasCode(error, 'disk.read_only') && !isErrno((error as Error).cause, 'EINVAL')) throw error
  }
}

/** Creates a directory in an existing one, off the event loop if the disk can. The caller must sync the parent. */
export function makeDirectoryOffLoop(disk: Disk, path: string): Promise<void> {
  return disk.makeDirectoryAsync?.(path) ?? Promise.resolve(disk.makeDirectory(path))
}
