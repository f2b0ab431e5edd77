/** The real disk on the native addon: mmap, non-blocking reads and kernel locks. */

import fs from 'node:fs'
import { dirname } from 'node:path'
import { OrbitError } from '@orbitkv/base'
import type { NativeBinding } from '@orbitkv/native'
import { directPaths, openDirectFile } from './direct-file.ts'
import {
  type DirectFile,
  type DiskFile,
  type DiskLock,
  type MapAdvice,
  type Mapping,
  mapAlignmentBytes,
  type OpenMode,
} from './disk.ts'
import { diskFailure, systemCall } from './disk-failure.ts'
import { diskErrors } from './errors.ts'
import { hasHolder, lockedDirectory, refuseIfHeld } from './lock-entries.ts'
import { RealFile } from './real-file.ts'
import { openDescriptor, openOrCreateDescriptor, RealFolders } from './real-folders.ts'
import { WriteWindow } from './write-window.ts'

/** On macOS, libuv follows a failed F_FULLFSYNC with weaker calls, which can succeed although writes were lost. */
const libuvHidesFailures = process.platform === 'darwin'
const lockTriesMax = 1000
/** The magic numbers of ext4, XFS and Btrfs. Other file systems may refuse every read that must not wait. */
const noWaitFileSystems: readonly number[] = [0xef53, 0x58465342, 0x9123683e]

let probeBuffer: Uint8Array | undefined

export class NativeDisk extends RealFolders {
  override readonly kind = 'native'
  readonly #native: NativeBinding

  constructor(native: NativeBinding) {
    super()
    this.#native = native
  }

  override open(path: string, mode: OpenMode): DiskFile {
    return new NativeFile(this.#native, path, mode, openDescriptor(path, mode))
  }

  openDirect(path: string): DirectFile | undefined {
    return openDirectFile(this.#native, path)
  }

  /**
   * Takes a kernel lock, which is released when the file's last descriptor is closed. A process without the addon locks
   * by creating an entry file instead (lock-entries.ts), so this method checks for entries after locking. That process
   * checks the kernel lock after creating its entry, so at least one of two concurrent contenders sees the other.
   */
  override lock(path: string, mode?: 'read'): DiskLock {
    const descriptors = mode === 'read' ? [] : [openOrCreateDescriptor(path)]
    const release = (): void => {
      for (const fd of descriptors.splice(0)) this.#unlockAndClose(fd)
    }
    try {
      if (mode === 'read' ? this.isLocked(path) : !this.#lockFile(descriptors[0])) throw diskErrors.locked({ path })
      const directory = lockedDirectory(path)
      if (directory !== undefined) {
        const directoryFd = fs.openSync(directory, 'r')
        descriptors.unshift(directoryFd)
        if (!this.#native.lockDirectory(directoryFd)) throw diskErrors.locked({ path })
      }
      if (mode !== 'read') refuseIfHeld(path)
    } catch (error) {
      release()
      throw diskFailure(error, 'locking', path)
    }
    return { release }
  }

  /** On macOS, `isLocked` takes the lock for an instant, which must not make a writer fail. */
  #lockFile(fd: number): boolean {
    for (let tries = 1; !this.#native.lock(fd); tries++) {
      if (process.platform !== 'darwin' || tries === lockTriesMax || this.#native.isLocked(fd)) return false
    }
    return true
  }

  /**
   * Closing alone may leave the lock held: a child process that another thread is starting has a copy of every descriptor,
   * and Windows releases the locks of a closed file at its leisure.
   */
  #unlockAndClose(fd: number): void {
    try {
      this.#native.unlock(fd)
    } catch {
      // Some file systems cannot lock a directory.
    }
    fs.closeSync(fd)
  }

  protected override syncDirectoryAt(fd: number): Promise<void> {
    return libuvHidesFailures ? this.#native.fdatasync(fd) : super.syncDirectoryAt(fd)
  }

  override isLocked(path: string): boolean {
    if (!fs.existsSync(dirname(path))) return false
    // Check the directory only on Linux. Elsewhere the check briefly takes the lock, which could make a writer fail.
    const directory = process.platform === 'linux' ? lockedDirectory(path) : undefined
    return systemCall(
      'look-up',
      path,
      () => this.#hasKernelLock(path) || hasHolder(path) || (directory !== undefined && this.#hasKernelLock(directory)),
    )
  }

  #hasKernelLock(path: string): boolean {
    if (!fs.existsSync(path)) return false
    const fd = fs.openSync(path, 'r')
    try {
      return this.#native.isLocked(fd)
    } finally {
      fs.closeSync(fd)
    }
  }
}

export class NativeFile extends RealFile {
  readonly #native: NativeBinding
  readonly #window: WriteWindow
  /** The write-backs since the last sync. The kernel reports a failure only once, so that sync must repeat theirs. */
  #writtenBack: Promise<void> | undefined
  #runningSyncs = 0

  constructor(native: NativeBinding, path: string, mode: OpenMode, fd: number) {
    super(path, mode, fd)
    this.#native = native
    this.#window = new WriteWindow(native, path)
  }

  protected override writeTo(fd: number, source: Uint8Array, start: number, length: number, offset: number): void {
    if (!this.#window.write(fd, source, start, length, offset)) this.#native.write(fd, source, start, length, offset)
  }

  override truncate(size: number): void {
    this.#window.release()
    super.truncate(size)
  }

  override close(): void {
    this.#window.release()
    super.close()
  }

  protected override readFrom(fd: number, target: Uint8Array, start: number, length: number, offset: number): number {
    return this.#native.read(fd, target, start, length, offset)
  }

  protected override readAsyncFrom(
    fd: number,
    target: Uint8Array,
    start: number,
    length: number,
    offset: number,
  ): Promise<number> {
    return (
      this.#native.readAsync(fd, target, start, length, offset) ??
      super.readAsyncFrom(fd, target, start, length, offset)
    )
  }

  protected override readResidentFrom(
    fd: number,
    target: Uint8Array,
    start: number,
    length: number,
    offset: number,
  ): number {
    return this.#native.readNoWait(fd, target, start, length, offset)
  }

  protected override allocateIn(fd: number, offset: number, length: number): boolean {
    try {
      this.#native.fallocate(fd, offset, length)
      // The window would not know of direct writes, and would put its zeros over them.
      if (!directPaths.has(this.path)) this.#window.allocated(offset, length)
      return true
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code === 'EOPNOTSUPP' || code === 'ENOSYS') return false
      throw error
    }
  }

  protected override dropFrom(fd: number, offset: number, length: number): Promise<void> {
    return this.#native.dropCached(fd, offset, length)
  }

  writeBack(): Promise<void> {
    return this.whilePending('sync', async (fd) => {
      // It could take the failure that a running sync is about to report, and that sync writes the pages anyway.
      if (this.#runningSyncs > 0) return
      const start = (): Promise<void> => this.#native.writeBack(fd)
      this.#writtenBack = this.#writtenBack?.then(start) ?? start()
      await this.#writtenBack.catch(() => {})
    })
  }

  override trySync(): boolean {
    return this.#writtenBack === undefined && super.trySync()
  }

  protected override async syncData(fd: number): Promise<void> {
    this.#runningSyncs++
    try {
      if (this.#writtenBack !== undefined) await this.#writtenBack
      await this.#native.fdatasync(fd)
    } finally {
      this.#writtenBack = undefined
      this.#runningSyncs--
    }
  }

  protected override syncDataNow(fd: number): void {
    if (libuvHidesFailures) this.#native.fdatasyncNow(fd)
    else fs.fdatasyncSync(fd)
  }

  protected override mapFrom(fd: number, offset: number, length: number): Mapping {
    // A file is usually mapped after it has been written, so release the mapping used for small writes
    // (write-window.ts). Later writes use pwrite.
    this.#window.release()
    const isCached = isCacheHidden(fd, this.path)
      ? (start: number, bytes: number) => this.#isCached(offset + start, bytes)
      : undefined
    return new NativeMapping(this.#native, this.path, this.#native.map(fd, offset, length), isCached)
  }

  /** Tries to read the range without waiting. If the file cannot tell, as after `close`, the range counts as cached. */
  #isCached(offset: number, length: number): boolean {
    probeBuffer ??= new Uint8Array(mapAlignmentBytes)
    try {
      for (let at = offset; at < offset + length; at += probeBuffer.length) {
        if (this.readResident(probeBuffer, 0, Math.min(probeBuffer.length, offset + length - at), at) < 0) return false
      }
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
    }
    return true
  }
}

/** Linux's mincore calls every page of another user's file resident. A read that must not wait can tell, where it works. */
function isCacheHidden(fd: number, path: string): boolean {
  const user = process.geteuid?.()
  if (process.platform !== 'linux' || user === 0 || fs.fstatSync(fd).uid === user) return false
  return noWaitFileSystems.includes(fs.statfsSync(dirname(path)).type)
}

class NativeMapping implements Mapping {
  readonly bytes: Uint8Array
  readonly #native: NativeBinding
  readonly #path: string
  readonly #buffer: ArrayBuffer
  readonly #isCached: Mapping['isResident']
  #released = false

  constructor(native: NativeBinding, path: string, buffer: ArrayBuffer, isCached: Mapping['isResident']) {
    this.#isCached = isCached
    this.#native = native
    this.#path = path
    this.#buffer = buffer
    this.bytes = new Uint8Array(buffer)
  }

  residentBytes(start = 0, length: number = this.bytes.length - start): number {
    this.#check()
    try {
      return this.#native.residentBytes(this.#buffer, start, length)
    } catch (error) {
      throw diskFailure(error, 'look-up', this.#path)
    }
  }

  isResident(start: number, length: number): boolean {
    this.#check()
    const isResident = this.#isCached?.(start, length) ?? this.#native.isResident(this.bytes, start, length)
    if (isResident !== undefined) return isResident
    const lead = start % mapAlignmentBytes
    return this.residentBytes(start - lead, lead + length) - this.residentBytes(start - lead, lead) === length
  }

  firstUnreadable(): number | undefined {
    const offset = this.#released ? -1 : this.#native.firstFault(this.#buffer)
    return offset < 0 ? undefined : offset
  }

  advise(advice: MapAdvice, start = 0, length: number = this.bytes.length - start): void {
    this.#check()
    systemCall('advising', this.#path, () => {
      if (advice === 'prefault') this.#native.takePages(this.#buffer, start, length)
      else this.#native.advise(this.#buffer, start, length, advice)
    })
  }

  release(): void {
    if (this.#released) return
    this.#released = true
    this.#native.unmap(this.#buffer)
  }

  #check(): void {
    if (this.#released) throw diskErrors.closed({ path: this.#path })
  }
}
