/** Wraps a disk so that an observer learns of its syncs and failed writes. Only disk-monitor.ts uses it. */

import { resolve, sep } from 'node:path'
import type { DirectFile, Disk, DiskFile } from './disk.ts'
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
        return observeFile(disk.open(path, mode), observer)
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
  const write = file.write.bind(file)
  file.write = (...parameters) => observeSync(observer, () => write(...parameters))
  return file
}

/** Files are on the path of every commit, so their methods are replaced in place, without a proxy. */
function observeFile(file: DiskFile, observer: DiskObserver): DiskFile {
  const write = file.write.bind(file)
  const sync = file.sync.bind(file)
  const trySync = file.trySync.bind(file)
  file.sync = () => observeSync(observer, sync)
  file.write = (source, start, length, offset) => {
    try {
      write(source, start, length, offset)
    } catch (error) {
      observer.fail(error)
      throw error
    }
  }
  file.trySync = () => {
    const startedMs = observer.startSync()
    let isDurable = false
    try {
      isDurable = trySync()
      return isDurable
    } catch (error) {
      observer.fail(error)
      throw error
    } finally {
      observer.endSync(startedMs, isDurable)
    }
  }
  return file
}
