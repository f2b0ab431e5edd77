/**
 * The warm tier. A file is copied to the warm directory and atomically replaced by a symbolic link, so that every tool finds
 * it without knowing about tiers.
 *
 * Invariant: a copy is durable before a link points to it, and is removed only once no durable link does.
 */

import { basename, dirname, resolve } from 'node:path'
import { assert, hasCode } from '@orbitkv/base'
import { type EngineTiers, engineErrors, type Pause, readCheckedJson, writeCheckedJson } from '@orbitkv/engine'
import { dataDirectoryNames } from '@orbitkv/log/layout'
import {
  commitFile,
  type Disk,
  makeDurableDirectory,
  readOrZerosAsync,
  stagedPathOf,
  upkeepPieceBytes,
  WriteBack,
} from '@orbitkv/runtime'
import { type Catalog, isCopied, readCatalog } from './catalog.ts'
import { tierErrors } from './errors.ts'

/** The temporary name of a link or recalled file, before it is renamed into place. */
const stagedName = 'tiers.staged'
/** The file in a warm directory that has its owner's `warmCount`. */
const countName = 'count'

/** Whether a later state of this catalog's store has used the warm directory. */
export function isBehindWarm(disk: Disk, directory: string, { warmCount = 0 }: Catalog): boolean {
  const file = `${directory}/${countName}`
  const found = disk.exists(file) ? (readCheckedJson(disk, file) as { count: number } | undefined) : undefined
  return (found?.count ?? 0) > warmCount
}

export async function writeWarmCount(disk: Disk, directory: string, count: number): Promise<void> {
  await makeDurableDirectory(disk, directory)
  await writeCheckedJson(disk, stagedPathOf(`${directory}/${countName}`), { count })
  await commitFile(disk, `${directory}/${countName}`)
}

export function storeFiles(disk: Disk, path: string): string[] {
  const directories = dataDirectoryNames.map((name) => `${path}/${name}`).filter((directory) => disk.exists(directory))
  return directories.flatMap((directory) => disk.list(directory).map((name) => `${directory}/${name}`))
}

/** Throws `tier.warm_missing`. Otherwise the engine would treat the files on an unmounted disk as lost. */
export function assertWarmMounted(disk: Disk, path: string): void {
  if (disk.readLink === undefined) return
  for (const file of storeFiles(disk, path)) {
    const target = disk.readLink(file)
    if (target !== undefined && !disk.exists(dirname(target))) throw tierErrors.warm_missing({ file, target })
  }
}

/**
 * The warm directories that belong to a closed store alone: those that it links to, and its own under `warmDirectory`.
 * There are none for a copy, or if the catalog is damaged.
 */
export function ownWarmDirectories(disk: Disk, path: string, directoryId: string, warmDirectory = ''): string[] {
  try {
    const catalog = readCatalog(disk, path)
    if (catalog === undefined || isCopied(catalog, directoryId)) return []
    const targets = storeFiles(disk, path).flatMap((file) => disk.readLink?.(file) ?? [])
    const directories = new Set(targets.map(dirname))
    if (warmDirectory !== '') directories.add(resolve(warmDirectory, catalog.owner))
    return [...directories].filter(
      (directory) => basename(directory) === catalog.owner && !isBehindWarm(disk, directory, catalog),
    )
  } catch (error) {
    if (hasCode(error, 'engine.corrupt')) return []
    throw error
  }
}

export class WarmTier {
  readonly #disk: Disk
  readonly #path: string
  readonly #tiers: EngineTiers

  constructor(disk: Disk, path: string, tiers: EngineTiers) {
    this.#disk = disk
    this.#path = path
    this.#tiers = tiers
  }

  /** Moves a file to `directory`, which no other store may use. */
  async moveOut(file: string, directory: string, pause: Pause): Promise<void> {
    const disk = this.#disk
    assert(disk.link !== undefined, 'the disk was checked for links')
    if (disk.readLink?.(file) !== undefined) return
    const target = resolve(directory, basename(file))
    if (!(await this.#copy(file, target, pause))) return
    await disk.syncDirectory(directory)
    const staged = await this.#freshStagedPath()
    await (disk.linkAsync?.(target, staged) ?? disk.link(target, staged))
    await this.#swap(file)
  }

  async moveAllBack(pause: Pause): Promise<void> {
    for (const file of storeFiles(this.#disk, this.#path)) {
      const isWarm = this.#disk.readLink?.(file) !== undefined
      if (isWarm && (await this.#copy(file, await this.#freshStagedPath(), pause))) await this.#swap(file)
    }
  }

  /** Removes the copies whose links are gone, and those that a crash left unfinished. */
  async sweep(directory: string): Promise<void> {
    const disk = this.#disk
    if (!disk.exists(directory)) return
    // Compare file names only, since the same directory may be configured under another path.
    const linked = storeFiles(disk, this.#path).filter((file) => disk.readLink?.(file) !== undefined)
    const kept = new Set(linked.map((file) => basename(file)))
    if (kept.size > 0) kept.add(countName)
    const unused = disk.list(directory).filter((name) => !kept.has(name))
    if (unused.length === 0) return
    for (const name of dataDirectoryNames) {
      if (disk.exists(`${this.#path}/${name}`)) await disk.syncDirectory(`${this.#path}/${name}`)
    }
    for (const name of unused) await disk.discard(`${directory}/${name}`)
  }

  async #swap(file: string): Promise<void> {
    const staged = `${this.#path}/${stagedName}`
    await this.#tiers.replaceFile(
      file,
      () => this.#disk.rename(staged, file),
      () => this.#disk.replace(staged, file),
    )
    await this.#disk.syncDirectory(dirname(file))
    await this.#freshStagedPath()
  }

  async #freshStagedPath(): Promise<string> {
    // `exists` would follow a link, so list the directory instead.
    if (this.#disk.list(this.#path).includes(stagedName)) await this.#disk.discard(`${this.#path}/${stagedName}`)
    return `${this.#path}/${stagedName}`
  }

  /** Returns false if compaction has removed the file. */
  async #copy(from: string, to: string, pause: Pause): Promise<boolean> {
    const disk = this.#disk
    if (!disk.exists(from)) return false
    if (disk.exists(to)) await disk.discard(to)
    const opened = []
    try {
      const source = disk.open(from, 'read')
      opened.push(source)
      const target = disk.open(to, 'create')
      opened.push(target)
      const output = new WriteBack(target)
      const buffer = new Uint8Array(upkeepPieceBytes)
      const refuse = (offset: number): never => {
        throw engineErrors.corrupt({ file: from, offset, problem: 'the disk cannot read this block' })
      }
      for (let offset = 0, size = source.size(); offset < size; ) {
        const bytes = await readOrZerosAsync(source, buffer, 0, Math.min(buffer.length, size - offset), offset, refuse)
        if (bytes === 0) throw engineErrors.corrupt({ file: from, offset, problem: 'it shrank while it was copied' })
        output.write(buffer, 0, bytes, offset)
        offset += bytes
        await output.backlog
        await pause()
      }
      await target.sync()
      return true
    } catch (error) {
      if (opened.length === 0 && hasCode(error, 'disk.not_found')) return false
      if (opened.length === 2) await disk.discard(to)
      throw error
    } finally {
      for (const file of opened) file.close()
    }
  }
}
