/** Writes small files so that a power loss leaves either the old contents or the new. */

import { dirname } from 'node:path'
import type { Disk } from './disk.ts'

/**
 * The temporary path to which a file's new contents are written before the rename. A crash may leave this file behind.
 */
export function stagedPathOf(path: string): string {
  return `${path}.new`
}

/** Writes and syncs a file, replacing any existing one. It is not atomic, and not durable until the directory is synced. */
export async function writeFileSynced(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  if (disk.exists(path)) await disk.discard(path)
  const file = disk.open(path, 'create')
  try {
    file.write(bytes, 0, bytes.length, 0)
    await file.sync()
  } finally {
    file.close()
  }
}

/** Renames a synced file to `path`, off the event loop. After a failure, either version may be on disk. */
export async function commitFile(disk: Disk, path: string, staged: string = stagedPathOf(path)): Promise<void> {
  await disk.replace(staged, path)
  await disk.syncDirectory(dirname(path))
}

/** Creates or replaces a file atomically; it is durable once this resolves. Calls for one path must not overlap. */
export async function replaceFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  await writeFileSynced(disk, stagedPathOf(path), bytes)
  await commitFile(disk, path)
}
