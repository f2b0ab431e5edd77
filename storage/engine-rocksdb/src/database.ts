/** Opens RocksDB through its binding, which is loaded on first use, and reads ranges from it. */

import type { RocksDatabase, RocksDatabaseOptions } from '@harperfast/rocksdb-js'
import { hasCode, messageOf, unlessCode } from '@orbitkv/base'
import { copyBytes } from '@orbitkv/bytes'
import { engineErrors, type TableContext, type TableRange } from '@orbitkv/engine'
import { loadLibrary, tableError } from '@orbitkv/engine-table'
import { assertPeerVersion, type Disk, type DiskFile, fileBytes, readOrZeros, withFile } from '@orbitkv/runtime'
import type { Entries } from './cursor.ts'
import { findRecyclableRecord } from './manifest.ts'

export type Binding = typeof import('@harperfast/rocksdb-js')

export type DatabaseFiles = Pick<TableContext, 'disk' | 'directory'>

/** A key as a view of a buffer, which the binding copies directly into its own. */
export interface KeyWindow {
  bytes: Uint8Array
  start: number
  end: number
}

/** The binding reuses one buffer for values, and marks where each ends. */
export type SharedValue = Uint8Array & { readonly end?: number }

export async function loadRocksdb(): Promise<Binding> {
  assertPeerVersion('@harperfast/rocksdb-js', import.meta.url)
  return loadLibrary('rocksdb', '@harperfast/rocksdb-js', () => import('@harperfast/rocksdb-js'))
}

export function openDatabase(binding: Binding, directory: string, options: RocksDatabaseOptions): RocksDatabase {
  return binding.RocksDatabase.open(directory, {
    disableWAL: true,
    encoding: 'binary',
    // With a decoder, iterators reuse one buffer instead of allocating two for each entry.
    decoder: { decode: (value: SharedValue) => value } as never,
    keyEncoder: { writeKey, readKey } as never,
    ...options,
  })
}

/** Whether a directory has a database. A kill during the first open leaves one without an options file, which does not count. */
export function hasDatabase({ disk, directory }: TableContext): boolean {
  const names = disk.list(directory)
  const hasData = names.some((name) => name.endsWith('.sst'))
  // RocksDB would start an empty database over the files.
  if (hasData && !names.includes('CURRENT')) {
    throw engineErrors.corrupt({ file: `${directory}/CURRENT`, offset: 0, problem: 'the file is missing' })
  }
  return hasData || (names.includes('CURRENT') && names.some((name) => /^OPTIONS-\d+$/.test(name)))
}

/** Call it before opening an existing database. RocksDB itself reports any other damage to the MANIFEST, and missing files. */
export function assertManifestReadable({ disk, directory }: DatabaseFiles): void {
  const name = /^MANIFEST-\d+/.exec(contentsOf(disk, `${directory}/CURRENT`).toString('latin1'))?.[0]
  if (name === undefined) return
  const file = `${directory}/${name}`
  const offset = findRecyclableRecord(contentsOf(disk, file))
  if (offset !== undefined) throw engineErrors.corrupt({ file, offset, problem: 'a record has an invalid type' })
}

/** Outside a server, only the binding can remove a directory. */
export async function removeDatabase(binding: Binding, { disk, directory }: DatabaseFiles): Promise<void> {
  for (const name of disk.list(directory)) await disk.discard(`${directory}/${name}`)
  await (disk.removeDirectoryAsync?.(directory) ?? binding.RocksDatabase.open(directory).destroy())
}

/** The range must not be empty. `code` translates the binding's errors into ours. */
export function iterate(
  db: RocksDatabase,
  { start, end, reverse }: TableRange,
  code: (error: unknown) => Error,
  fillsCache = false,
): Entries {
  const attempt = <Result>(run: () => Result): Result => {
    try {
      return run()
    } catch (error) {
      throw code(error)
    }
  }
  const [low, high] = [start, end].map((bytes) => ({ bytes, start: 0, end: bytes.length }) as never)
  // In reverse, the binding swaps the bounds but not their inclusive flags.
  const bounds = reverse ? { start: high, end: low, reverse } : { start: low, end: high }
  const options = { ...bounds, exclusiveStart: false, inclusiveEnd: false, ...(fillsCache && { fillCache: true }) }
  const entries = attempt(() => db.getRange(options)[Symbol.iterator]())
  return {
    next: () => {
      const step = attempt(() => entries.next() as IteratorResult<{ key: Uint8Array; value?: SharedValue }>)
      if (step.done === true) return step
      return { value: { key: step.value.key, value: trimmed(step.value.value ?? new Uint8Array(0)) } }
    },
    return: () => entries.return?.() as IteratorReturnResult<undefined>,
  }
}

/** Like `tableError`. RocksDB reports a missing or unparsable file as an I/O error or an invalid argument. */
export function rocksdbError(directory: string, error: unknown): Error {
  const coded = tableError('rocksdb', directory, error)
  if (!hasCode(coded, 'engine.table_failed') || coded === error) return coded
  const problem = messageOf(error)
  if (
    /permission|not permitted|read-only file system|too many open|\blocks?\b/i.test(problem.replaceAll(directory, ''))
  )
    return coded
  if (/does not exist/.test(problem)) {
    const file = `${directory}/CURRENT`
    return engineErrors.corrupt({ file, offset: 0, problem: 'the MANIFEST that it names is missing' }, error)
  }
  const name = /\d+\.(?:sst|blob)|MANIFEST-\d+|OPTIONS(?:-\d+)?/.exec(problem)?.[0]
  if (name === undefined && !/options/i.test(problem)) return coded
  return engineErrors.corrupt({ file: name ? `${directory}/${name}` : directory, offset: 0, problem }, error)
}

/** Returns 0 for a missing file. */
export function sizeOf(disk: Disk, path: string): number {
  return unlessCode('disk.not_found', () => fileBytes(disk, path)) ?? 0
}

/** Empty for a missing file. */
function contentsOf(disk: Disk, path: string): Buffer {
  const read = (file: DiskFile): Buffer => {
    const bytes = Buffer.alloc(file.size())
    readOrZeros(file, bytes, 0, bytes.length, 0)
    return bytes
  }
  return unlessCode('disk.not_found', () => withFile(disk, path, read)) ?? Buffer.alloc(0)
}

export function trimmed(value: SharedValue): Uint8Array {
  return value.end === undefined ? value : new Uint8Array(value.buffer, value.byteOffset, value.end)
}

function writeKey({ bytes, start, end }: KeyWindow, target: Uint8Array, offset: number): number {
  copyBytes(target, offset, bytes, start, end)
  return offset + end - start
}

function readKey(source: Uint8Array, start = 0, end = source.length): Uint8Array {
  return new Uint8Array(source.buffer, source.byteOffset + start, end - start)
}
