/** A backup target: its top level, and a directory for each shard. */

import { BackupRepository, type BackupRepositoryOptions, Ownership } from '@orbitkv/backup'
import { FolderObjects, type ObjectStore, ThreadedFolder } from '@orbitkv/objects'
import type { Disk } from '@orbitkv/runtime'

export interface BackupTargetOptions extends Omit<BackupRepositoryOptions, 'objects'> {
  /** The disk of a target that is a folder. */
  readonly disk: Disk
}

export class BackupTarget {
  readonly top: BackupRepository
  readonly ownership: Ownership
  /** Why this node's backups may not be restorable, in words. */
  problem: string | undefined
  readonly #target: string
  readonly #options: BackupTargetOptions

  /** `objects` is the open store of the path or URL `target`. */
  constructor(target: string, objects: ObjectStore, options: BackupTargetOptions) {
    this.#target = target
    this.#options = options
    this.top = new BackupRepository({ ...options, objects })
    this.ownership = new Ownership(this.top, options.clock, (directory) => this.at(directory))
  }

  get where(): string {
    return this.top.where
  }

  get key(): Uint8Array | undefined {
    return this.#options.key
  }

  at(directory: string): BackupRepository {
    if (directory === '') return this.top
    // Each local directory has its own lock, so that shards do not block each other.
    if (this.top.objects instanceof ThreadedFolder)
      return new BackupRepository({ ...this.#options, objects: this.top.objects.at(directory) })
    const objects =
      this.top.objects instanceof FolderObjects
        ? new FolderObjects(`${this.#target}/${directory}`, this.#options)
        : underPrefix(this.top.objects, directory)
    return new BackupRepository({ ...this.#options, objects })
  }

  close(): void {
    this.top.objects.close()
  }
}

function underPrefix(objects: ObjectStore, directory: string): ObjectStore {
  const prefix = `${directory}/`
  return {
    where: `${prefix} of ${objects.where}`,
    put: (key, ...rest) => objects.put(prefix + key, ...rest),
    get: (key, ...rest) => objects.get(prefix + key, ...rest),
    getRange: (key, ...rest) => objects.getRange(prefix + key, ...rest),
    head: (key, ...rest) => objects.head(prefix + key, ...rest),
    delete: (key, ...rest) => objects.delete(prefix + key, ...rest),
    sweep: (key, ...rest) => objects.sweep(prefix + key, ...rest),
    async *list(start, options = {}) {
      const sizes = options.sizes && new Map<string, number>()
      for await (const key of objects.list(prefix + start, { ...options, sizes })) yield key.slice(prefix.length)
      for (const [key, bytes] of sizes ?? []) options.sizes?.set(key.slice(prefix.length), bytes)
    },
    close: () => {},
  }
}
