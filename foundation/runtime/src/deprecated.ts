/** Released exports that OrbitKV itself does not use. */

import type { Disk } from './disk.ts'
import { waitForWriteThreads } from './write-threads.ts'

/** @deprecated Use `disk.discard`. */
export const removeOffLoop = (disk: Disk, path: string): Promise<void> => disk.discard(path)

/** @deprecated Use `disk.replace`. */
export const renameOffLoop = (disk: Disk, from: string, to: string): Promise<void> => disk.replace(from, to)

/** @deprecated Use `changeNow`, which waits for one file system only, and throws if a queued change fails. */
export function blocking<Result>(change: () => Result): Result {
  const result = change()
  waitForWriteThreads()
  return result
}
