/**
 * The owner of an open store's directory on a real disk. The store does all its file operations through `disk`. Rationale:
 * docs/decisions/store.md
 *
 * Invariants:
 * 1. Once `close` has resolved, every file and lock that was opened through `disk` is closed, and no other can be opened.
 * 2. Once `guard` has been called, nothing is created, renamed or removed unless the guarded directory is still the same.
 *    Another store may have taken its place, whose files have the same names.
 */

import fs from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { OrbitError } from '@orbitkv/base'
import { realClock } from './clock.ts'
import type { Disk, DiskLock } from './disk.ts'
import { diskFailure, isErrno } from './disk-failure.ts'
import { diskErrors } from './errors.ts'
import { FileGuard, type GuardedStore } from './file-guard.ts'
import { overrideDisk } from './override-disk.ts'

/** Commits look the directory up at most this often. The open files keep its entry in the kernel's cache. */
const lookUpIntervalMs = 10

interface Closable {
  readonly closed?: Promise<void> | undefined
  close(): void
}

export function isRealDisk({ kind }: Disk): boolean {
  return kind === 'native' || kind === 'javascript'
}

/**
 * The place that a user's path means now, whatever later happens to the working directory or to a symbolic link on the
 * way. The path need not exist. Anything but a path on a real disk, such as a URL, is returned unchanged.
 */
export function resolvePath(disk: Disk, path: string): string {
  const isPath = typeof path === 'string' && path !== '' && !/^[a-z][a-z0-9+.-]+:\/\//i.test(path)
  return isPath && isRealDisk(disk) ? realPathOf(path) : path
}

function realPathOf(path: string): string {
  try {
    return fs.realpathSync.native(path)
  } catch {
    // The operation that uses the path reports what is wrong with it.
    const parent = dirname(path)
    return parent === path ? resolve(path) : join(realPathOf(parent), basename(path))
  }
}

export class OwnedDirectory {
  readonly disk: Disk
  /** Set by `guardFiles`. */
  fileGuard: FileGuard | undefined
  readonly #path: string
  readonly #files = new Set<Closable>()
  readonly #locks = new Set<DiskLock>()
  readonly #directorySyncs = new Set<Promise<void>>()
  #guarded: { readonly path: string; readonly identity: string | undefined } | undefined
  #lookedUpMs = Number.NEGATIVE_INFINITY
  #isClosed = false

  /** `path` must be resolved. A disk that is not real is used as it is. */
  constructor(disk: Disk, path: string) {
    this.#path = path
    this.disk = isRealDisk(disk) ? overrideDisk(disk, this.#overridesOf(disk)) : disk
  }

  /** From now on, the store is gone if this directory is. Naming one inside the store also covers an emptied store. */
  guard(path: string): void {
    if (isRealDisk(this.disk)) this.#guarded = { path, identity: identityOf(path) }
  }

  /** From now on, the store stops writing once a file that it needs is lost. Windows hides links from a plain look-up. */
  guardFiles(store: GuardedStore): void {
    if (!isRealDisk(this.disk) || process.platform === 'win32') return
    this.fileGuard = new FileGuard(store, () => this.#assertInPlace())
  }

  /** Closes what the store has left open, and waits for the reads and syncs that still use a descriptor. */
  async close(): Promise<void> {
    this.#isClosed = true
    const files = [...this.#files]
    try {
      for (const file of files) file.close()
      await Promise.allSettled([...files.map(({ closed }) => closed), ...this.#directorySyncs])
      await this.fileGuard?.close()
    } finally {
      for (const lock of this.#locks) lock.release()
      this.#locks.clear()
    }
  }

  #overridesOf(disk: Disk): Partial<Disk> {
    const changing =
      <Args extends unknown[], Result>(change: (...args: Args) => Result) =>
      (...args: Args): Result => {
        this.#assertInPlace()
        return change.apply(disk, args)
      }
    return {
      open: (path, mode) => {
        this.#assertOpen(path)
        if (mode !== 'read') this.#assertInPlace()
        const file = this.#keep(disk.open(path, mode))
        if (mode === 'create' && path.endsWith('.log')) void this.fileGuard?.noteCreation(path, file.written?.())
        return file
      },
      openDirect: (path) => {
        this.#assertOpen(path)
        this.#assertInPlace()
        const file = disk.openDirect?.(path)
        return file && this.#keep(file)
      },
      lock: (path, mode) => {
        this.#assertOpen(path)
        this.#assertInPlace()
        const lock = disk.lock(path, mode)
        this.#locks.add(lock)
        return {
          release: () => {
            // Nobody else may open the store until `close` has put its files back.
            if (this.fileGuard?.problem === undefined && this.#locks.delete(lock)) lock.release()
          },
        }
      },
      syncDirectory: async (path) => {
        this.#assertOpen(path)
        const syncing = disk.syncDirectory(path)
        this.#directorySyncs.add(syncing)
        await syncing.finally(() => this.#directorySyncs.delete(syncing))
      },
      makeDirectory: changing(disk.makeDirectory),
      ...(disk.makeDirectoryAsync !== undefined && { makeDirectoryAsync: changing(disk.makeDirectoryAsync) }),
      ...(disk.removeDirectoryAsync !== undefined && { removeDirectoryAsync: changing(disk.removeDirectoryAsync) }),
      ...(disk.linkAsync !== undefined && { linkAsync: changing(disk.linkAsync) }),
      remove: changing(disk.remove),
      rename: (from, to) => {
        changing(disk.rename)(from, to)
        this.fileGuard?.beginChange(to)()
      },
      discard: async (path) => changing(disk.discard)(path),
      replace: async (from, to) => changing(disk.replace)(from, to).finally(this.fileGuard?.beginChange(to)),
      ...(disk.link !== undefined && { link: changing(disk.link) }),
      assertInPlace: () => {
        if (realClock.monotonic() - this.#lookedUpMs >= lookUpIntervalMs) this.#assertInPlace()
      },
    }
  }

  #keep<File extends Closable>(file: File): File {
    if (file.closed === undefined) return file
    this.#files.add(file)
    void file.closed.then(() => this.#files.delete(file))
    return file
  }

  #assertOpen(path: string): void {
    if (this.#isClosed) throw diskErrors.closed({ path })
  }

  #assertInPlace(): void {
    const guarded = this.#guarded
    if (guarded !== undefined && identityOf(guarded.path) !== guarded.identity) {
      const text =
        '{path} was removed, moved or replaced while its store was open; if no other copy exists, copy the data out before you close the store and open it again'
      throw new OrbitError('disk.not_found', { retry: 'no', text }, { path: this.#path })
    }
    this.#lookedUpMs = realClock.monotonic()
  }
}

/** The number of an inode is not reused while a file below it is open. */
function identityOf(path: string): string | undefined {
  try {
    const status = fs.statSync(path, { bigint: true, throwIfNoEntry: false })
    return status && `${status.dev}:${status.ino}`
  } catch (error) {
    if (isErrno(error, 'ENOTDIR')) return undefined
    throw diskFailure(error, 'look-up', path)
  }
}
