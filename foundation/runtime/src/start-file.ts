/** Checks a small file that a process reads only when it starts. */

import fs from 'node:fs'
import { dirname } from 'node:path'
import type { Disk } from './disk.ts'
import { isErrno } from './disk-failure.ts'

/** Whether a file on a real disk has other contents, or is gone from a directory that still exists. It reads off the event loop. */
export function isFileLost(disk: Disk, path: string, bytes: Uint8Array): Promise<boolean> {
  return fs.promises.readFile(path).then(
    (found) => !found.equals(bytes),
    (error: unknown) => isErrno(error, 'ENOENT') && disk.exists(dirname(path)),
  )
}
