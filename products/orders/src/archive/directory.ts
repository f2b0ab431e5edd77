/**
 * Stores archive files as plain files in a directory. The object store's own directory backend cannot be used, because
 * it appends checksums that Parquet readers reject.
 */

import { dirname } from 'node:path'
import { hasCode, unlessCode } from '@orbitkv/base'
import { type ObjectStore, objectsErrors, openObjects, type S3Config } from '@orbitkv/objects'
import {
  type Disk,
  type DiskFile,
  makeDurableDirectory,
  realClock,
  realDisk,
  realRandomUint32,
  replaceFile,
} from '@orbitkv/runtime'
import { ordersErrors } from '../errors.ts'

export type ArchiveFiles = Pick<ObjectStore, 'put' | 'get' | 'close'> & {
  /** Undefined if the file does not exist. */
  head(key: string, options: { signal: AbortSignal }): Promise<unknown>
  /** Only an archive that is merged needs `list` and `delete`. */
  list?(prefix: string, options?: { signal?: AbortSignal }): Iterable<string> | AsyncIterable<string>
  delete?: ObjectStore['delete']
}

/** The maximum number of files that are read or written concurrently. */
const concurrencyMax = 8

/** Opens the files of an archive in a directory or under a URL such as `s3://BUCKET/PREFIX`. */
export async function openFiles(target: string, s3: Partial<S3Config>): Promise<Required<ArchiveFiles>> {
  const disk = realDisk()
  if (/^(?![a-z][a-z0-9+.-]*:\/\/)./i.test(target)) return directoryFiles(disk, target)
  return objectFiles(await openObjects(target, { disk, clock: realClock, randomUint32: realRandomUint32, s3 }))
}

/** A file counts as gone only if its prefix has others. An empty prefix may be the wrong one. */
export function objectFiles(objects: ObjectStore): Required<ArchiveFiles> {
  return {
    head: (key, options) => objects.head(key, options),
    put: (key, body, options) => objects.put(key, body, options),
    list: (prefix, options) => objects.list(prefix, options),
    delete: (key, options) => objects.delete(key, options),
    close: () => objects.close(),
    async get(key, options) {
      try {
        return await objects.get(key, options)
      } catch (error) {
        if (!hasCode(error, 'objects.not_found')) throw error
        for await (const _ of objects.list('', options?.signal && { signal: options.signal })) throw error
        throw ordersErrors.archive_unavailable({ reason: 'its prefix has no files; check the URL' }, error)
      }
    },
  }
}

/** Writes a file, replacing any that exists, and reads it back. */
export async function putChecked(
  files: ArchiveFiles,
  key: string,
  bytes: Uint8Array,
  options: { signal?: AbortSignal } = {},
): Promise<void> {
  await files.put(key, bytes, options)
  if (Buffer.compare(bytes, await files.get(key, options)) === 0) return
  throw ordersErrors.archive_unavailable({ reason: `${key} differs from what was just written` })
}

/** Resolves to undefined if a retention rule or a merge has removed the file. */
export function getIfPresent(files: ArchiveFiles, key: string, signal?: AbortSignal): Promise<Uint8Array | undefined> {
  return files.get(key, signal && { signal }).catch((error: unknown) => {
    if (!hasCode(error, 'objects.not_found')) throw error
    return undefined
  })
}

export async function inGroups<Item, Value>(
  items: readonly Item[],
  run: (item: Item) => Promise<Value>,
): Promise<Value[]> {
  const values: Value[] = []
  for (let start = 0; start < items.length; start += concurrencyMax)
    values.push(...(await allOf(items.slice(start, start + concurrencyMax).map(async (item) => run(item)))))
  return values
}

/**
 * Like `Promise.all`, but waits for every promise even after a failure, so that a retry cannot overlap an earlier
 * write.
 */
export async function allOf<Value>(pending: readonly (Value | Promise<Value>)[]): Promise<Value[]> {
  await Promise.allSettled(pending)
  return Promise.all(pending)
}

/** Lists the files with a prefix. It enters only the subfolders that an archive can have made. */
function* keysIn(disk: Disk, directory: string, prefix: string): Generator<string> {
  const folder = prefix.slice(0, prefix.lastIndexOf('/') + 1)
  const path = `${directory}/${folder}`.slice(0, -1)
  if (folder !== '' && !disk.exists(path)) return
  for (const name of disk.list(path)) {
    if (!(folder + name).startsWith(prefix)) continue
    const isFolder = /^(executions\/)?(executions|(x(?=_))?([A-Z0-9-]|_[0-9a-f]{2})+)$/.test(folder + name)
    yield* isFolder ? keysIn(disk, directory, `${folder}${name}/`) : [folder + name]
  }
}

/** Fails with `objects.not_found` if the file is gone. An empty directory does not prove that: it may not be mounted. */
function openStored(disk: Disk, directory: string, key: string): DiskFile {
  try {
    return disk.open(`${directory}/${key}`, 'read')
  } catch (error) {
    if (!hasCode(error, 'disk.not_found')) throw error
    const isGone = disk.exists(dirname(`${directory}/${key}`)) || disk.list(directory).length > 0
    throw isGone ? objectsErrors.not_found({ key, where: directory }, error) : error
  }
}

export function directoryFiles(disk: Disk, directory: string): Required<ArchiveFiles> {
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
      const file = openStored(disk, directory, key)
      try {
        const bytes = new Uint8Array(file.size())
        return bytes.subarray(0, await file.readAsync(bytes, 0, bytes.length, 0))
      } finally {
        file.close()
      }
    },
    list: (prefix) => keysIn(disk, directory, prefix),
    async delete(key) {
      unlessCode('disk.not_found', () => disk.remove(`${directory}/${key}`))
    },
    close() {},
  }
}
