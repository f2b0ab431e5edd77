/**
 * The directory entries of a simulated disk: the visible state, the on-disk state, and the uncommitted changes between
 * them. Only SimulatedDisk (disk.ts) uses it.
 *
 * Invariants: an entry becomes durable by `commit` of its directory, or by chance in a crash. Unrelated changes survive
 * independently. A change that depends on another, such as the rename of a new file, survives only if that one does.
 */

import { posix } from 'node:path'
import { diskErrors } from '../errors.ts'
import type { FileImage } from './disk-image.ts'

export class Folder {
  readonly names = new Map<string, Entry>()
  readonly namesOnDisk = new Map<string, Entry>()
}

export type Entry = FileImage | Folder

/** A directory entry and its new target; undefined if the entry is removed. */
interface Slot {
  readonly folder: Folder
  readonly name: string
  readonly entry: Entry | undefined
}

interface NameChange {
  readonly order: number
  readonly slots: readonly Slot[]
}

export class Names {
  readonly #root = new Folder()
  #changes: NameChange[] = []

  /** The sequence numbers of the uncommitted changes, ascending. */
  get orders(): number[] {
    return this.#changes.map((change) => change.order)
  }

  /** The file or directory at `path`, if any. Throws if a parent component is a file. */
  find(path: string): Entry | undefined {
    let entry: Entry | undefined = this.#root
    for (const name of split(path)) {
      if (entry === undefined) return undefined
      if (!(entry instanceof Folder)) throw diskErrors.not_a_directory({ path })
      entry = entry.names.get(name)
    }
    return entry
  }

  file(path: string): FileImage {
    const entry = this.find(path)
    if (entry === undefined) throw diskErrors.not_found({ path })
    if (entry instanceof Folder) throw diskErrors.failed({ operation: 'opening', path, reason: 'it is a folder' })
    return entry
  }

  folder(path: string): Folder {
    const entry = this.find(path)
    if (entry === undefined) throw diskErrors.not_found({ path })
    if (!(entry instanceof Folder)) throw diskErrors.not_a_directory({ path })
    return entry
  }

  /** Sets or removes the entry at `path`. Its parent directory must exist. */
  set(order: number, path: string, entry: Entry | undefined): void {
    this.#change(order, [this.#slot(path, entry)])
  }

  move(order: number, from: string, to: string, entry: Entry): void {
    this.#change(order, [this.#slot(from, undefined), this.#slot(to, entry)])
  }

  /** Makes this directory's changes up to `order` durable, with the changes that they depend on. */
  commit(folder: Folder, order: number): void {
    const needed = new Slots()
    const included = new Set<NameChange>()
    for (const change of this.#changes.toReversed()) {
      if (change.order > order) continue
      if (!change.slots.some((slot) => slot.folder === folder || needed.has(slot))) continue
      included.add(change)
      for (const slot of change.slots) needed.add(slot)
    }
    for (const change of this.#changes) if (included.has(change)) toDisk(change)
    this.#changes = this.#changes.filter((change) => !included.has(change))
  }

  /**
   * Simulates a power loss. `keep` decides whether each change survives. A change that depends on a lost one is lost
   * too.
   */
  crash(keep: (order: number) => boolean): void {
    const lost = new Slots()
    for (const change of this.#changes) {
      if (!change.slots.some((slot) => lost.has(slot)) && keep(change.order)) toDisk(change)
      else for (const slot of change.slots) lost.add(slot)
    }
    this.#changes = []
    for (const folder of this.#foldersOnDisk()) {
      folder.names.clear()
      for (const [name, entry] of folder.namesOnDisk) folder.names.set(name, entry)
    }
  }

  /** All files that have a directory entry. */
  *files(): Generator<FileImage> {
    const folders = [this.#root]
    for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
      for (const entry of folder.names.values()) {
        if (entry instanceof Folder) folders.push(entry)
        else yield entry
      }
    }
  }

  *#foldersOnDisk(): Generator<Folder> {
    const folders = [this.#root]
    for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
      yield folder
      for (const entry of folder.namesOnDisk.values()) if (entry instanceof Folder) folders.push(entry)
    }
  }

  #slot(path: string, entry: Entry | undefined): Slot {
    return { folder: this.folder(posix.dirname(absolute(path))), name: posix.basename(absolute(path)), entry }
  }

  #change(order: number, slots: readonly Slot[]): void {
    for (const { folder, name, entry } of slots) {
      if (entry === undefined) folder.names.delete(name)
      else folder.names.set(name, entry)
    }
    this.#changes.push({ order, slots })
  }
}

class Slots {
  readonly #names = new Map<Folder, Set<string>>()

  has({ folder, name }: Slot): boolean {
    return this.#names.get(folder)?.has(name) ?? false
  }

  add({ folder, name }: Slot): void {
    const names = this.#names.get(folder)
    if (names === undefined) this.#names.set(folder, new Set([name]))
    else names.add(name)
  }
}

function toDisk(change: NameChange): void {
  for (const { folder, name, entry } of change.slots) {
    if (entry === undefined) folder.namesOnDisk.delete(name)
    else folder.namesOnDisk.set(name, entry)
  }
}

/** The simulated disk uses POSIX paths. Relative ones resolve against its root. */
function absolute(path: string): string {
  const isNormal = /^(\/[^/.][^/]*)+$/.test(path)
  return isNormal ? path : posix.resolve('/', path)
}

/** A store uses the same few paths again and again, and splitting them costs more than the look-up that follows. */
const splitPaths = new Map<string, readonly string[]>()
const splitPathsMax = 4096

/** The components of `path`, starting at the root. */
export function split(path: string): readonly string[] {
  let names = splitPaths.get(path)
  if (names === undefined) {
    if (splitPaths.size === splitPathsMax) splitPaths.clear()
    names = absolute(path)
      .split('/')
      .filter((name) => name !== '')
    splitPaths.set(path, names)
  }
  return names
}
