/**
 * An object store in a local folder. `KEY.object` holds an object's bytes and checksums (object-file.ts). A file named `KEY`
 * was downloaded from a bucket, and has no checksums.
 *
 * An object is written to a temporary `.new` file, synced and renamed; `sweep` removes those that a crash leaves. A put with
 * `ifAbsent` takes the folder's lock, so that only one of two processes succeeds.
 */

import { basename, dirname } from 'node:path'
import { hasCode } from '@orbitkv/base'
import { entriesOf, hasStore } from '@orbitkv/log/layout'
import {
  type Clock,
  type Disk,
  type DiskFile,
  type DiskLock,
  lockOffLoop,
  makeDurableDirectory,
  type RandomUint32,
  readOrZeros,
  readOrZerosAsync,
  UpkeepJob,
  WriteBack,
} from '@orbitkv/runtime'
import { blockBytes, blockCount, findDamage, makeChecksums, objectBytesMax } from './checksums.ts'
import { objectsErrors } from './errors.ts'
import { checkKey } from './keys.ts'
import { decodeTail, encodeTail, suffix, type Tail, tailBytesMax } from './object-file.ts'
import { retrying } from './retry.ts'
import type { ListOptions, ObjectInfo, ObjectStore, PutOptions } from './types.ts'

const stagedSuffix = '.new'
const stagedName = /\.object\.[0-9a-f]{8}\.new$/
/**
 * Matches the names of files that may be objects downloaded from a bucket. The last segment of every key that OrbitKV
 * writes contains a long number or id, so other files are ignored.
 */
const downloadedName = /^(?!lock\.).*[0-9a-f]{12}/
/** Bytes read per turn of the event loop. */
const stepBytes = blockBytes
/** A few retries suffice, because another process holds the folder's lock only while it writes a small object. */
const lockRetries = 10

export interface FolderOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** Whether a deleted folder is created again. One that has vanished with its volume never is. */
  readonly recreatesFolders?: boolean
}

/** An open object file, with the object's size and checksums. */
interface Opened {
  readonly file: DiskFile
  readonly bytes: number
  /** Undefined for a file that was downloaded from a bucket, which has no checksums. */
  readonly checksums: Uint32Array | undefined
}

export class FolderObjects implements ObjectStore {
  readonly where: string
  readonly isFolder = true
  readonly #options: FolderOptions
  readonly #path: string
  /** Folders that are known to exist durably, each with its device if it may be created again. */
  readonly #durableFolders = new Map<string, number | undefined>()

  constructor(path: string, options: FolderOptions) {
    this.#path = path
    this.where = `the folder ${path}`
    this.#options = options
  }

  async put(key: string, body: Uint8Array, options: PutOptions = {}): Promise<void> {
    const { ifAbsent = false, signal } = options
    checkKey(key)
    if (body.length > objectBytesMax) throw objectsErrors.too_large({ key, bytes: body.length, max: objectBytesMax })
    const path = this.#pathOf(key)
    await this.#makeDirectory(dirname(path))
    const lock = ifAbsent ? await this.#lock(key, signal) : undefined
    try {
      if (ifAbsent && this.#filesOf(key).length > 0) throw objectsErrors.exists({ key, where: this.where })
      await this.#write(key, path, body, options)
    } finally {
      lock?.release()
    }
  }

  async #write(key: string, path: string, body: Uint8Array, options: PutOptions): Promise<void> {
    const { disk, clock } = this.#options
    const { signal, upkeep = UpkeepJob.urgent(clock) } = options
    // Use a unique name, because another process may be writing the same object.
    const staged = `${path}.${this.#options.randomUint32().toString(16).padStart(8, '0')}${stagedSuffix}`
    const checksums = await makeChecksums(body, clock, upkeep)
    const tail = encodeTail(body.length, checksums)
    const file = disk.open(staged, 'create')
    try {
      const output = new WriteBack(file)
      await upkeep.inPieces(body.length, async (start, end) => {
        if (signal?.aborted === true) throw objectsErrors.stopped({ operation: 'writing', key, where: this.where })
        output.write(body, start, end - start, start)
        // A server's commits may share the queue of writes, and must not wait behind a whole object.
        await file.written?.()
        await output.backlog
      })
      file.write(tail, 0, tail.length, body.length)
      await file.sync()
      // Backups and cold values are rarely read, so they should not take the page cache from the store.
      await file.dropCached(0, body.length)
    } catch (error) {
      file.close()
      if (disk.exists(staged)) await disk.discard(staged)
      throw error
    }
    file.close()
    const isNew = !disk.exists(path)
    await disk.replace(staged, path)
    try {
      await disk.syncDirectory(dirname(path))
    } catch (error) {
      // The name may not survive a power loss, so a later backup must not find the object and build on it.
      if (isNew) await disk.discard(path)
      throw error
    }
  }

  get(key: string): Promise<Uint8Array> {
    return this.#reading(key, (opened) => this.#readBlocks(key, opened, 0, blockCount(opened.bytes)))
  }

  getRange(key: string, start: number, end: number): Promise<Uint8Array> {
    return this.#reading(key, async (opened) => {
      const stop = Math.min(end, opened.bytes)
      if (start >= stop) return new Uint8Array(0)
      const first = Math.floor(start / blockBytes)
      const bytes = await this.#readBlocks(key, opened, first, blockCount(stop))
      return bytes.subarray(start - first * blockBytes, stop - first * blockBytes)
    })
  }

  async #readBlocks(key: string, { file, bytes, checksums }: Opened, first: number, end: number): Promise<Uint8Array> {
    const from = first * blockBytes
    const body = new Uint8Array(Math.min(bytes, end * blockBytes) - from)
    const refuse = this.#refuseUnreadable(key)
    for (let at = 0; at < body.length; ) {
      const read = await readOrZerosAsync(file, body, at, Math.min(stepBytes, body.length - at), from + at, refuse)
      if (read === 0) throw this.#corrupt(key, from + at, 'unexpected end of file')
      at += read
    }
    const damaged = checksums && (await findDamage(body, first, checksums, this.#options.clock))
    if (damaged !== undefined) throw this.#corrupt(key, damaged, 'checksum mismatch')
    return body
  }

  async head(key: string): Promise<ObjectInfo | undefined> {
    try {
      return await this.#reading(key, async ({ bytes }) => ({ key, bytes }))
    } catch (error) {
      if (hasCode(error, 'objects.not_found')) return undefined
      throw error
    }
  }

  async *list(prefix: string, options: ListOptions = {}): AsyncIterable<string> {
    // Only the prefix's deepest folder and its subfolders can hold matching keys.
    for await (const key of this.#listFolder(prefix.slice(0, prefix.lastIndexOf('/') + 1), prefix, options)) {
      if (options.sizes !== undefined && !key.endsWith('/')) options.sizes.set(key, await this.#sizeOf(key))
      yield key
    }
  }

  async #sizeOf(key: string): Promise<number> {
    try {
      return (await this.head(key))?.bytes ?? 0
    } catch (error) {
      if (hasCode(error, 'objects.corrupt')) return 0
      throw error
    }
  }

  async *#listFolder(folder: string, prefix: string, options: ListOptions): AsyncIterable<string> {
    if (options.signal?.aborted === true) {
      throw objectsErrors.stopped({ operation: 'listing', key: prefix, where: this.where })
    }
    const path = folder === '' ? this.#path : `${this.#path}/${folder.slice(0, -1)}`
    const entries = (this.#names(path) ?? []).flatMap((name) => {
      if (name.endsWith(suffix)) return name.slice(0, -suffix.length)
      if (stagedName.test(name) || !(folder + name).startsWith(prefix)) return []
      // The trailing slash makes a folder sort where its keys do.
      if (this.#names(`${path}/${name}`) !== undefined) return `${name}/`
      return downloadedName.test(name) ? name : []
    })
    for (const entry of [...new Set(entries)].sort()) {
      const key = `${folder}${entry}`
      if (!key.startsWith(prefix)) continue
      if (entry.endsWith('/') && options.shallow !== true) yield* this.#listFolder(key, prefix, options)
      else yield key
    }
  }

  /** Lists the names in a folder. Returns an empty list if the path does not exist, and undefined if it is a file. */
  #names(path: string): string[] | undefined {
    try {
      return entriesOf(this.#options.disk, path)
    } catch (error) {
      if (hasCode(error, 'disk.not_a_directory')) return undefined
      throw error
    }
  }

  async delete(key: string): Promise<void> {
    checkKey(key)
    const { disk } = this.#options
    for (const path of this.#filesOf(key).reverse()) {
      await disk.discard(path)
      await disk.syncDirectory(dirname(path))
    }
  }

  async sweep(prefix: string): Promise<number> {
    const { disk } = this.#options
    const folder = `${this.#path}/${prefix}`.replace(/\/*$/, '')
    const staged = (this.#names(folder) ?? []).filter((name) => name.endsWith(`${stagedSuffix}`))
    for (const name of staged) await disk.discard(`${folder}/${name}`)
    return staged.length
  }

  close(): void {}

  #pathOf(key: string): string {
    return `${this.#path}/${key}${suffix}`
  }

  /** Lists the existing files for a key: `KEY.object`, which takes precedence, and a downloaded file named `KEY`. */
  #filesOf(key: string): string[] {
    const { disk } = this.#options
    const downloaded = `${this.#path}/${key}`
    const isDownloaded = downloadedName.test(basename(key)) && this.#names(downloaded) === undefined
    return [...(disk.exists(this.#pathOf(key)) ? [this.#pathOf(key)] : []), ...(isDownloaded ? [downloaded] : [])]
  }

  async #reading<Result>(key: string, use: (opened: Opened) => Promise<Result>): Promise<Result> {
    checkKey(key)
    const [path = this.#pathOf(key)] = this.#filesOf(key)
    let file: DiskFile
    try {
      file = this.#options.disk.open(path, 'read')
    } catch (error) {
      if (hasCode(error, 'disk.not_found')) throw objectsErrors.not_found({ key, where: this.where }, error)
      throw error
    }
    try {
      const tail = path === this.#pathOf(key) ? this.#readTail(key, file) : { bytes: file.size(), checksums: undefined }
      return await use({ file, ...tail })
    } finally {
      file.close()
    }
  }

  #readTail(key: string, file: DiskFile): Tail {
    const size = file.size()
    const end = new Uint8Array(Math.min(size, tailBytesMax))
    const found = decodeTail(
      end.subarray(0, readOrZeros(file, end, 0, end.length, size - end.length, this.#refuseUnreadable(key))),
      size,
    )
    if ('problem' in found) throw this.#corrupt(key, found.offset, found.problem)
    return found
  }

  /** Zeros would not do, since a file that another program has put here has no checksums. */
  #refuseUnreadable(key: string): (offset: number) => never {
    return (offset) => {
      throw this.#corrupt(key, offset, 'the disk cannot read this block')
    }
  }

  #corrupt(key: string, offset: number, problem: string): Error {
    return objectsErrors.corrupt({ key, where: this.where, offset, problem })
  }

  /** Takes the folder's lock, retrying briefly if another process holds it. */
  #lock(key: string, signal: AbortSignal | undefined): Promise<DiskLock> {
    const { disk } = this.#options
    const stopped = (): Error => objectsErrors.stopped({ operation: 'creating', key, where: this.where })
    return retrying(
      { ...this.#options, retryCount: lockRetries, signal },
      async () => lockOffLoop(disk, `${this.#path}/lock`),
      (error) => ({
        isRetryable: hasCode(error, 'disk.locked'),
        error: () => (signal?.aborted === true ? stopped() : (error as Error)),
      }),
    )
  }

  async #makeDirectory(path: string): Promise<void> {
    const { disk, recreatesFolders } = this.#options
    if (this.#durableFolders.has(path) && !this.#wasDeleted(path)) return
    await makeDurableDirectory(disk, path)
    this.#durableFolders.set(path, recreatesFolders ? disk.deviceOf?.(path) : undefined)
  }

  /** An unmounted volume looks empty too, but writing there would fill the disk below it. */
  #wasDeleted(path: string): boolean {
    const { disk } = this.#options
    const device = this.#durableFolders.get(path)
    if (device === undefined) return false
    let nearest = path
    while (!disk.exists(nearest) && nearest !== dirname(nearest)) nearest = dirname(nearest)
    return nearest !== path && disk.deviceOf?.(nearest) === device
  }
}

/** Stores and object folders both use a file named `lock`, so creating an object would wait for the store to close. */
export function assertNoStore(disk: Disk, target: string): void {
  if (hasStore(disk, target))
    throw objectsErrors.bad_target({ target, problem: 'the directory holds a store; choose another' })
}
