/** The entry point of a reader thread, which reads for the sake of the caches. Started by readers.ts. */

import { parentPort } from 'node:worker_threads'
import type { RocksDatabase } from '@harperfast/rocksdb-js'
import { MiB } from '@orbitkv/base'
import { keyAfter, ownBytes } from '@orbitkv/bytes'
import type { TableRange } from '@orbitkv/engine'
import { threadDiskReads } from '@orbitkv/runtime'
import { iterate, loadRocksdb, openDatabase } from './database.ts'
import { type Answer, idOf, type Task } from './readers.ts'

const scanBytesMax = 4 * MiB
/** A longer scan leaves its blocks to the page cache, so that it does not evict the blocks that point reads use. */
const cachedEntriesMax = 255

const binding = await loadRocksdb()
const databases = new Map<string, RocksDatabase>()

parentPort?.on('message', (task: Task) => {
  const bytesBefore = threadDiskReads().bytes
  let reached: Uint8Array | undefined
  try {
    reached = run(task)
  } catch {
    // The read that follows reports the error.
  }
  parentPort?.postMessage({ reached, hasReadDisk: threadDiskReads().bytes > bytesBefore } satisfies Answer)
})

function run(task: Task): Uint8Array | undefined {
  const { directory, options, read } = task
  let db = databases.get(idOf(task))
  if (read === undefined) {
    databases.delete(idOf(task))
    db?.close()
    return undefined
  }
  // The binding shares one database among all threads that open its path.
  db ??= openDatabase(binding, directory, options)
  databases.set(idOf(task), db)
  if (!(read instanceof Uint8Array)) return scan(db, read)
  db.getBinaryFastSync({ bytes: read, start: 0, end: read.length } as never)
  return undefined
}

/** Returns the bound up to which it has read, or undefined if it read the whole range. */
function scan(db: RocksDatabase, range: TableRange): Uint8Array | undefined {
  const { entries = 1, reverse } = range
  const found = iterate(db, range, (error) => error as Error, entries <= cachedEntriesMax)
  try {
    for (let [count, bytes] = [1, 0]; ; count++) {
      const { done, value: entry } = found.next()
      if (done === true) return undefined
      bytes += entry.value.length
      if (count < entries && bytes < scanBytesMax) continue
      const reached = reverse ? ownBytes(entry.key) : keyAfter(entry.key)
      // An iterator reads one entry ahead, and a cursor that closes may take one more step.
      found.next()
      found.next()
      return reached
    }
  } finally {
    found.return?.()
  }
}
