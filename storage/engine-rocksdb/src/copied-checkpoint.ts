/** A checkpoint for a file system without hard links, where RocksDB cannot make its own. */

import { constants, copyFile, mkdir } from 'node:fs/promises'
import { faultOf } from '@orbitkv/engine'
import { type Binding, type DatabaseFiles, removeDatabase } from './database.ts'
import { openFiles } from './read-only-table.ts'

/** A compaction may remove a file during the copy, but seldom this many times in a row. */
const attemptsMax = 5

/** Copies a flushed database. The MANIFEST goes first, since every file that it names is complete by then. */
export async function copyDatabase(binding: Binding, { disk, directory }: DatabaseFiles, path: string): Promise<void> {
  const copy = { disk, directory: path }
  for (let attempt = 1; ; attempt++) {
    await mkdir(path)
    try {
      for (const pattern of [/^(CURRENT|MANIFEST-\d+|OPTIONS-\d+)$/, /\.(sst|blob)$/]) {
        for (const name of disk.list(directory).filter((name) => pattern.test(name)))
          await copyFile(`${directory}/${name}`, `${path}/${name}`, constants.COPYFILE_FICLONE)
      }
      return openFiles(binding, copy).close()
    } catch (error) {
      await removeDatabase(binding, copy)
      const isRemoved = (error as NodeJS.ErrnoException).code === 'ENOENT'
      if (attempt === attemptsMax || !(isRemoved || faultOf(error))) throw error
    }
  }
}
