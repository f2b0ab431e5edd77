/** Wraps a disk so that an observer learns of its syncs and failed writes. Only disk-monitor.ts uses it. */

import { resolve, sep } from 'node:path'
import type { DirectFile, Disk, DiskFile, Mapping } from './disk.ts'
import { overrideDisk } from './override-disk.ts'

export interface DiskObserver {
  /** Returns the time to pass to `endSync`. */
  startSync(): number
  endSync(startedMs: number, isDurable: boolean): void
  fail(error: unknown): void
}

/** Paths outside `directory`, such as a backup's, may be on another device and are not observed. */
export function observeDisk(disk: Disk, directory: string, observer: DiskObserver): Disk {
  const root = resolve(directory).replace(/[/\\]?$/, sep)
  const isObserved = (path: string): boolean => (resolve(path) + sep).startsWith(root)
  const overrides: Pick<Disk, 'open' | 'openDirect' | 'syncDirectory'> = {
    open(path, mode) {
      if (mode === 'read' || !isObserved(path)) return disk.open(path, mode)
      try {
        return new ObservedFile(disk.open(path, mode), observer)
      } catch (error) {
        observer.fail(error)
        throw error
      }
    },
    openDirect(path) {
      const file = disk.openDirect?.(path)
      return file !== undefined && isObserved(path) ? observeDirectFile(file, observer) : file
    },
    syncDirectory: (path) =>
      isObserved(path) ? observeSync(observer, () => disk.syncDirectory(path)) : disk.syncDirectory(path),
  }
  return overrideDisk(disk, overrides)
}

async function observeSync(observer: DiskObserver, sync: () => Promise<void>): Promise<void> {
  const startedMs = observer.startSync()
  try {
    await sync()
  } catch (error) {
    observer.endSync(startedMs, false)
    observer.fail(error)
    throw error
  }
  observer.endSync(startedMs, true)
}

/** A direct write counts as a sync. Its failure is reported once, although `wait` throws it too. */
function observeDirectFile(file: DirectFile, observer: DiskObserver): DirectFile {
  return {
    closed: file.closed,
    write: (source, length, offset, zeroBytes) =>
      observeSync(observer, () => file.write(source, length, offset, zeroBytes)),
    allocate: (offset, length) => file.allocate(offset, length),
    wait: () => file.wait(),
    close: () => file.close(),
  }
}

/** Files are on the path of every commit, so they delegate without a proxy. */
class ObservedFile implements DiskFile {
  readonly path: string
  readonly closed: Promise<void> | undefined
  declare readonly written?: () => Promise<boolean>
  declare readonly blocking?: (change: () => void) => void
  readonly #file: DiskFile
  readonly #observer: DiskObserver

  constructor(file: DiskFile, observer: DiskObserver) {
    this.path = file.path
    this.closed = file.closed
    if (file.written !== undefined) this.written = file.written.bind(file)
    if (file.blocking !== undefined) this.blocking = file.blocking.bind(file)
    this.#file = file
    this.#observer = observer
  }

  write(source: Uint8Array, start: number, length: number, offset: number): void {
    try {
      this.#file.write(source, start, length, offset)
    } catch (error) {
      this.#observer.fail(error)
      throw error
    }
  }

  sync(): Promise<void> {
    return observeSync(this.#observer, () => this.#file.sync())
  }

  trySync(): boolean {
    const startedMs = this.#observer.startSync()
    let isDurable = false
    try {
      isDurable = this.#file.trySync()
      return isDurable
    } catch (error) {
      this.#observer.fail(error)
      throw error
    } finally {
      this.#observer.endSync(startedMs, isDurable)
    }
  }

  size(): number {
    return this.#file.size()
  }

  read(target: Uint8Array, start: number, length: number, offset: number): number {
    return this.#file.read(target, start, length, offset)
  }

  readAsync(target: Uint8Array, start: number, length: number, offset: number): Promise<number> {
    return this.#file.readAsync(target, start, length, offset)
  }

  readResident(target: Uint8Array, start: number, length: number, offset: number): number {
    return this.#file.readResident(target, start, length, offset)
  }

  allocate(offset: number, length: number): void {
    this.#file.allocate(offset, length)
  }

  dropCached(offset: number, length: number): Promise<void> {
    return this.#file.dropCached(offset, length)
  }

  truncate(size: number): void {
    this.#file.truncate(size)
  }

  map(offset: number, length: number): Mapping {
    return this.#file.map(offset, length)
  }

  close(): void {
    this.#file.close()
  }
}
