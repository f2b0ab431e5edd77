/**
 * The directory operations shared by both real disks, over node:fs. Subclasses implement files and locking.
 *
 * Directory entries are made durable by fsync on the directory. On Windows, names go through windows-files.ts.
 */

import fs from 'node:fs'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import type { Disk, DiskFile, DiskLock, OpenMode } from './disk.ts'
import { diskFailure, isErrno } from './disk-failure.ts'
import { diskSpace } from './disk-space.ts'
import { diskErrors } from './errors.ts'
import { openBriefly, openFilesLeft, reserveDescriptor } from './open-files.ts'
import { inheritOwner } from './ownership.ts'
import * as windows from './windows-files.ts'

const isWindows = process.platform === 'win32'
const locate = isWindows ? windows.locate : (path: string): string => path

/** Only the owner may read data files. */
const fileMode = 0o600

const openFlags: Readonly<Record<OpenMode, number>> = {
  read: fs.constants.O_RDONLY,
  write: fs.constants.O_RDWR,
  create: fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_EXCL,
}

const fsync = promisify(fs.fsync)

export abstract class RealFolders implements Disk {
  abstract readonly kind: 'native' | 'javascript'
  abstract open(path: string, mode: OpenMode): DiskFile
  abstract lock(path: string, mode?: 'read'): DiskLock
  abstract isLocked(path: string): boolean

  constructor() {
    reserveDescriptor()
  }

  exists(path: string): boolean {
    return attempt('look-up', path, () => fs.statSync(locate(path), { throwIfNoEntry: false }) !== undefined)
  }

  modifiedAt(path: string): number {
    return attempt('look-up', path, () => fs.statSync(locate(path)).mtimeMs)
  }

  deviceOf(path: string): number {
    return attempt('look-up', path, () => fs.statSync(locate(path)).dev)
  }

  list(directory: string): string[] {
    return attempt('listing', directory, () => (isWindows ? windows.list(directory) : fs.readdirSync(directory)).sort())
  }

  // Does not use mkdir's `recursive` option, which reports ENOENT instead of EROFS on a read-only file system.
  makeDirectory(path: string): void {
    try {
      fs.mkdirSync(path)
      inheritOwner(path)
    } catch (error) {
      const parent = dirname(path)
      if (isErrno(error, 'EEXIST')) {
        // A dangling symbolic link also gives EEXIST, but is not a directory.
        const found = attempt('look-up', path, () => fs.statSync(path, { throwIfNoEntry: false }))
        if (found?.isDirectory() !== true) throw diskErrors.not_a_directory({ path }, error)
      } else if (isErrno(error, 'ENOENT') && parent !== path && !this.exists(parent)) {
        this.makeDirectory(parent)
        this.makeDirectory(path)
      } else if (isWindows && windows.leadsThroughFile(path)) throw diskErrors.not_a_directory({ path }, error)
      else throw diskFailure(error, 'making', path)
    }
  }

  remove(path: string): void {
    attempt('removal', path, () => (isWindows ? windows.remove(path) : fs.unlinkSync(path)))
  }

  async discard(path: string): Promise<void> {
    if (isWindows) return this.remove(path)
    try {
      await fs.promises.unlink(path)
    } catch (error) {
      throw diskFailure(error, 'removal', path)
    }
  }

  rename(from: string, to: string): void {
    attempt('renaming', from, () => (isWindows ? windows.rename(from, to) : fs.renameSync(from, to)))
  }

  async replace(from: string, to: string): Promise<void> {
    if (isWindows) return this.rename(from, to)
    try {
      await fs.promises.rename(from, to)
    } catch (error) {
      throw diskFailure(error, 'renaming', from)
    }
  }

  link(target: string, path: string, reader: 'disk' | 'library' = 'disk'): void {
    const make = !isWindows ? fs.symlinkSync : reader === 'disk' ? windows.link : fs.linkSync
    attempt('linking', path, () => make(target, path))
  }

  readLink(path: string): string | undefined {
    if (isWindows) return attempt('look-up', path, () => windows.readLink(path))
    return attempt('look-up', path, () =>
      fs.lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() ? fs.readlinkSync(path) : undefined,
    )
  }

  async syncDirectory(path: string): Promise<void> {
    if (isWindows) return await syncWindowsDirectory(path)
    const fd = attempt('opening', path, () => openBriefly(path, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY))
    try {
      await this.syncDirectoryAt(fd)
    } catch (error) {
      throw diskFailure(error, 'sync', path)
    } finally {
      fs.closeSync(fd)
      reserveDescriptor()
    }
  }

  protected syncDirectoryAt(fd: number): Promise<void> {
    return fsync(fd)
  }

  openFilesLeft(): number {
    return openFilesLeft()
  }

  freeBytes(path: string): number {
    return attempt('look-up', path, () => diskSpace(path, fs.statfsSync(path)).freeBytes)
  }
}

/** Windows flushes only a directory that is open for writing. NTFS allows that; file systems that refuse have no journal to flush. */
async function syncWindowsDirectory(path: string): Promise<void> {
  if (!attempt('opening', path, () => fs.statSync(path)).isDirectory()) throw diskErrors.not_a_directory({ path })
  try {
    const directory = await fs.promises.open(path, 'r+')
    await fsync(directory.fd).finally(() => directory.close())
  } catch (error) {
    const isRefused = ['EPERM', 'EISDIR', 'EINVAL', 'ENOTSUP'].some((code) => isErrno(error, code))
    if (!isRefused) throw diskFailure(error, 'sync', path)
  }
}

/** Opens a regular file. A directory is rejected here, since reading it would only fail later. */
export function openDescriptor(path: string, mode: OpenMode): number {
  return attempt('opening', path, () => {
    const fd = fs.openSync(locate(path), openFlags[mode], fileMode)
    if ((mode === 'read' || isWindows) && fs.fstatSync(fd).isDirectory()) {
      fs.closeSync(fd)
      throw diskErrors.failed({ operation: 'opening', path, reason: 'it is a folder' })
    }
    if (mode === 'create') inheritOwner(path)
    return fd
  })
}

/** Opens a lock file, creating it if needed and leaving its contents unchanged. */
export function openOrCreateDescriptor(path: string): number {
  // With O_CREAT, even a file that exists may wait for a frozen file system.
  const flags = fs.constants.O_RDWR | (fs.existsSync(path) ? 0 : fs.constants.O_CREAT)
  const fd = attempt('opening', path, () => fs.openSync(path, flags, fileMode))
  inheritOwner(path)
  return fd
}

function attempt<Result>(operation: string, path: string, run: () => Result): Result {
  try {
    return run()
  } catch (error) {
    // Windows reports a path that leads through a file as missing.
    if (isWindows && isErrno(error, 'ENOENT') && windows.leadsThroughFile(path))
      throw diskErrors.not_a_directory({ path }, error)
    throw diskFailure(error, operation, path)
  }
}
