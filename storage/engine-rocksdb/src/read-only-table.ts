/**
 * Reading a RocksDB directory without changing it. Opened for writing, RocksDB deletes every file that its MANIFEST does not
 * name, which after damage to the MANIFEST may be all of the data.
 */

import type { RocksDatabase } from '@harperfast/rocksdb-js'
import { GiB, KiB, MiB } from '@orbitkv/base'
import { compareKeys, keyAfter, ownBytes } from '@orbitkv/bytes'
import {
  engineErrors,
  faultOf,
  type Pace,
  type Table,
  type TableContext,
  type TableCursor,
  type TableRange,
  type VerifyReport,
} from '@orbitkv/engine'
import { readOnlyTable } from '@orbitkv/engine-table'
import { fileBytes } from '@orbitkv/runtime'
import type { Entries } from './cursor.ts'
import {
  assertManifestReadable,
  type Binding,
  type DatabaseFiles,
  hasDatabase,
  iterate,
  openDatabase,
  rocksdbError,
  sizeOf,
} from './database.ts'
import { closeOnThreads, readOnThread } from './readers.ts'

/** Without the block cache, which would hide damage on the disk. */
const readOnlyOptions = { readOnly: true, noBlockCache: true }
/** Verification reads this much by itself, which costs less than starting a reader thread. */
const unloadedBytesMax = 1 * MiB
const verifiedBytesPerSlice = 256 * KiB
/** An open database pins files that a writer has compacted away, so verification reopens it after this many bytes. */
const verifiedBytesPerOpening = 1 * GiB
/** A writer may remove a file at any moment, so only this many failures without progress count as corruption. */
const attemptsMax = 3
/** Stored keys have at most 1,933 bytes. */
const allKeys: TableRange = { start: Uint8Array.of(0), end: Buffer.alloc(2048, 255), reverse: false }

export function openReadOnly(binding: Binding, context: TableContext): Table {
  if (!hasDatabase(context)) return readOnlyTable()
  const { directory, clock } = context
  const db = openFiles(binding, context)
  const diskBytes = ['sst-files', 'blob-file'].map((kind) => db.getDBIntProperty(`rocksdb.total-${kind}-size`) ?? 0)
  return readOnlyTable(
    {
      ...readsOf((range) => iterate(db, range, (error) => rocksdbError(directory, error))),
      verify: (pace = () => clock.turn()) => verifyFiles(binding, context, pace),
      unlistedFiles: () => unlistedFiles(db, context, diskBytes[0]! + diskBytes[1]!),
      close: async () => db.close(),
    },
    diskBytes[0]! + diskBytes[1]!,
  )
}

/** RocksDB lists its files only as text. That list is trusted only if the sizes of its files add up to `liveBytes`. */
function unlistedFiles(db: RocksDatabase, { disk, directory }: TableContext, liveBytes: number): string[] {
  const listed = (db.getDBProperty('rocksdb.sstables') ?? '').matchAll(/^(?: (?=\d+:)|blob_file_number: )(\d+)/gm)
  const live = new Set(Array.from(listed, ([, number]) => Number(number)))
  const unlisted: string[] = []
  let listedBytes = 0
  for (const name of disk.list(directory).filter((one) => /^\d+\.(sst|blob)$/.test(one))) {
    if (live.has(Number.parseInt(name, 10))) listedBytes += fileBytes(disk, `${directory}/${name}`)
    else unlisted.push(`${directory}/${name}`)
  }
  return listedBytes === liveBytes ? unlisted : []
}

export function openFiles(binding: Binding, files: DatabaseFiles): RocksDatabase {
  const { directory } = files
  assertManifestReadable(files)
  try {
    return openDatabase(binding, directory, readOnlyOptions)
  } catch (error) {
    throw rocksdbError(directory, error)
  }
}

/** A lookup is a short scan, since only scans order the files of a rebuilt MANIFEST correctly. */
export function readsOf(entriesOf: (range: TableRange) => Entries): Pick<Table, 'get' | 'cursor'> {
  const cursor = (range: TableRange): TableCursor => {
    const entries = compareKeys(range.start, range.end) < 0 ? entriesOf(range) : undefined
    const current = {
      key: range.start,
      value: range.start,
      next(): boolean {
        const step = entries?.next()
        if (step === undefined || step.done === true) return false
        Object.assign(current, step.value)
        return true
      },
      close: () => void entries?.return?.(),
    }
    return current
  }
  const get = (key: Uint8Array, from: number, to: number): Uint8Array | undefined => {
    const start = ownBytes(key.subarray(from, to))
    const found = cursor({ start, end: keyAfter(start), reverse: false })
    try {
      return found.next() ? ownBytes(found.value) : undefined
    } finally {
      found.close()
    }
  }
  return { get, cursor }
}

/** Reads every entry of a directory, which a writer may have open. It stops at the first corruption. */
export async function verifyFiles(binding: Binding, files: DatabaseFiles, pace: Pace): Promise<VerifyReport> {
  const { directory } = files
  const report = { batchesChecked: 0, recordsChecked: 0, bytesChecked: 0 }
  let start: Uint8Array | undefined = allKeys.start
  let attempts = 0
  const database = { directory, options: readOnlyOptions }
  /** A reader thread stays ahead of the scan, so that the scan finds the files in memory. */
  let loadedEnd = allKeys.start
  const loadFrom = async (key: Uint8Array): Promise<void> => {
    if (report.bytesChecked < unloadedBytesMax || compareKeys(key, loadedEnd) < 0) return
    const read = { ...allKeys, start: key, entries: Number.POSITIVE_INFINITY }
    loadedEnd = (await readOnThread({ ...database, read })).reached ?? allKeys.end
  }
  const readFrom = async (db: RocksDatabase, from: Uint8Array): Promise<void> => {
    const entries = iterate(db, { ...allKeys, start: from }, (error) => rocksdbError(directory, error))
    const bytesMax = report.bytesChecked + verifiedBytesPerOpening
    try {
      let [records, bytes] = [0, 0]
      for (start = from; start !== undefined && report.bytesChecked < bytesMax; ) {
        const { done, value: entry } = entries.next()
        if (done !== true) [records, bytes] = [records + 1, bytes + entry.key.length + entry.value.length]
        const isLoaded =
          done !== true && (report.bytesChecked < unloadedBytesMax || compareKeys(entry.key, loadedEnd) < 0)
        if (isLoaded && bytes < verifiedBytesPerSlice) continue
        start = done === true ? undefined : keyAfter(entry.key)
        report.recordsChecked += records
        report.bytesChecked += bytes
        await pace(bytes)
        if (start !== undefined) await loadFrom(start)
        records = bytes = attempts = 0
      }
    } finally {
      entries.return?.()
    }
  }
  while (start !== undefined) {
    let db: RocksDatabase | undefined
    try {
      db = openFiles(binding, files)
      assertBlobsPresent(db, files)
      await readFrom(db, start)
    } catch (error) {
      const fault = faultOf(error)
      if (fault === undefined) throw error
      if (++attempts === attemptsMax) {
        return {
          ...report,
          faults: [fault],
          unchecked: [`the rest of ${directory}: RocksDB stops at the first damage`],
        }
      }
    } finally {
      await closeOnThreads(database)
      db?.close()
    }
  }
  return { ...report, faults: [] }
}

/** A scan does not open the blob files whose values are all overwritten, but compactions and checkpoints need them. */
function assertBlobsPresent(db: RocksDatabase, { disk, directory }: DatabaseFiles): void {
  const names = disk.list(directory).filter((name) => name.endsWith('.blob'))
  const bytes = names.reduce((sum, name) => sum + sizeOf(disk, `${directory}/${name}`), 0)
  const missingBytes = (db.getDBIntProperty('rocksdb.total-blob-file-size') ?? 0) - bytes
  if (missingBytes <= 0) return
  throw engineErrors.corrupt({
    file: directory,
    offset: 0,
    problem: `${missingBytes} bytes of its blob files are missing`,
  })
}
