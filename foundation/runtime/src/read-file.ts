/** Reads of a file that is open only for the read. */

import type { Disk, DiskFile } from './disk.ts'

/** `read` must be synchronous, because the file is closed when it returns. */
export function withFile<Result>(disk: Disk, path: string, read: (file: DiskFile) => Result): Result {
  const file = disk.open(path, 'read')
  try {
    return read(file)
  } finally {
    file.close()
  }
}

export function fileBytes(disk: Disk, path: string): number {
  return withFile(disk, path, (file) => file.size())
}
