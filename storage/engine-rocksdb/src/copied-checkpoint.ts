/** A checkpoint for a file system without hard links, where RocksDB cannot make its own. */

import { hasCode, MiB } from '@orbitkv/base'
import { faultOf } from '@orbitkv/engine'
import { type Disk, type DiskFile, makeDirectoryOffLoop, readOrZerosAsync, WriteBack } from '@orbitkv/runtime'
import { type Binding, type DatabaseFiles, removeDatabase } from './database.ts'
import { openFiles } from './read-only-table.ts'

/** A compaction may remove a file during the copy, but seldom this many times in a row. */
const attemptsMax = 5

/** Copies a flushed database. The MANIFEST goes first, since every file that it names is complete by then. */
export async function copyDatabase(binding: Binding, { disk, directory }: DatabaseFiles, path: string): Promise<void> {
  const copy = { disk, directory: path }
  for (let attempt = 1; ; attempt++) {
    await makeDirectoryOffLoop(disk, path)
    try {
      for (const pattern of [/^(CURRENT|MANIFEST-\d+|OPTIONS-\d+)$/, /\.(sst|blob)$/]) {
        for (const name of disk.list(directory).filter((name) => pattern.test(name)))
          await copyFile(disk, `${directory}/${name}`, `${path}/${name}`)
      }
      return openFiles(binding, copy).close()
    } catch (error) {
      await removeDatabase(binding, copy)
      if (attempt === attemptsMax || !(hasCode(error, 'disk.not_found') || faultOf(error))) throw error
    }
  }
}

async function copyFile(disk: Disk, from: string, to: string): Promise<void> {
  const source = disk.open(from, 'read')
  let target: DiskFile | undefined
  try {
    target = disk.open(to, 'create')
    const output = new WriteBack(target)
    const piece = new Uint8Array(1 * MiB)
    for (let at = 0; ; ) {
      const read = await readOrZerosAsync(source, piece, 0, piece.length, at)
      if (read > 0) output.write(piece, 0, read, at)
      await target.written?.()
      await output.backlog
      if (read === 0) return
      at += read
    }
  } finally {
    source.close()
    target?.close()
  }
}
