/** A backup target: its top level, and a directory for each shard. */

import { BackupRepository, type BackupRepositoryOptions, Ownership } from '@orbitkv/backup'
import { FolderObjects, type ObjectStore, type RequestOptions, ThreadedFolder } from '@orbitkv/objects'
import type { Disk } from '@orbitkv/runtime'

export interface BackupTargetOptions extends Omit<BackupRepositoryOptions, 'objects'> {
  /** The disk of a target that is a folder. */
  readonly disk: Disk
  /** Aborts every request that has no signal of its own. */
  readonly signal?: AbortSignal | undefined
}

export class BackupTarget {
  readonly top: BackupRepository
  readonly ownership: Ownership
  /** Why this node's backups may not be restorable, in words. */
  problem: string | undefined
  readonly #target: string
  readonly #objects: ObjectStore
  readonly #options: BackupTargetOptions

  /** `objects` is the open store of the path or URL `target`. */
  constructor(target: string, objects: ObjectStore, options: BackupTargetOptions) {
    this.#target = target
    this.#options = options
    this.#objects = objects
    this.top = this.#repository(objects)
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
    if (this.#objects instanceof ThreadedFolder) return this.#repository(this.#objects.at(directory))
    if (this.#objects instanceof FolderObjects)
      return this.#repository(new FolderObjects(`${this.#target}/${directory}`, this.#options))
    return this.#repository(this.#objects, `${directory}/`)
  }

  close(): void {
    this.#objects.close()
  }

  #repository(objects: ObjectStore, prefix = ''): BackupRepository {
    const { signal } = this.#options
    const isPlain = prefix === '' && signal === undefined
    return new BackupRepository({ ...this.#options, objects: isPlain ? objects : viewOf(objects, prefix, signal) })
  }
}

function viewOf(objects: ObjectStore, prefix: string, signal: AbortSignal | undefined): ObjectStore {
  const until = <Options extends RequestOptions>(options?: Options): Options =>
    ({ ...options, signal: options?.signal ?? signal }) as Options
  return {
    where: prefix === '' ? objects.where : `${prefix} of ${objects.where}`,
    isFolder: objects.isFolder,
    put: (key, body, options) => objects.put(prefix + key, body, until(options)),
    get: (key, options) => objects.get(prefix + key, until(options)),
    getRange: (key, start, end, options) => objects.getRange(prefix + key, start, end, until(options)),
    head: (key, options) => objects.head(prefix + key, until(options)),
    delete: (key, options) => objects.delete(prefix + key, until(options)),
    sweep: (key, options) => objects.sweep(prefix + key, until(options)),
    async *list(start, options = {}) {
      const sizes = options.sizes && new Map<string, number>()
      for await (const key of objects.list(prefix + start, until({ ...options, sizes }))) yield key.slice(prefix.length)
      for (const [key, bytes] of sizes ?? []) options.sizes?.set(key.slice(prefix.length), bytes)
    },
    close: () => {},
  }
}
