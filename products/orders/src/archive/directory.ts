/**
 * Stores archive files as plain files in a directory. The object store's own directory backend cannot be used, because
 * it appends checksums that Parquet readers reject.
 */

import { dirname } from 'node:path'
import type { ObjectStore } from '@orbitkv/objects'
import { type Disk, makeDurableDirectory, replaceFile } from '@orbitkv/runtime'

export type ArchiveFiles = Pick<ObjectStore, 'put' | 'get' | 'close'> & {
  /** Undefined if the file does not exist. */
  head(key: string, options: { signal: AbortSignal }): Promise<unknown>
}

export function directoryFiles(disk: Disk, directory: string): ArchiveFiles {
  return {
    async head(key) {
      const path = `${directory}/${key}`
      if (!disk.exists(path)) return undefined
      // The process that wrote the file may have been killed before it synced the directory.
      await disk.syncDirectory(dirname(path))
      return true
    },
    async put(key, body) {
      const path = `${directory}/${key}`
      await makeDurableDirectory(disk, dirname(path))
      await replaceFile(disk, path, body)
    },
    async get(key) {
      const file = disk.open(`${directory}/${key}`, 'read')
      try {
        const bytes = new Uint8Array(file.size())
        return bytes.subarray(0, await file.readAsync(bytes, 0, bytes.length, 0))
      } finally {
        file.close()
      }
    },
    close() {},
  }
}
