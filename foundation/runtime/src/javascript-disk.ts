/**
 * The real disk in plain JavaScript over node:fs, used without the native addon. It has the same contract but is slower.
 * A mapping is a copy of its range, and `readResident` always returns -1.
 */

import fs from 'node:fs'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import type { DiskFile, DiskLock, Mapping, OpenMode } from './disk.ts'
import { systemCall } from './disk-failure.ts'
import { diskErrors } from './errors.ts'
import { HeapMapping } from './heap-mapping.ts'
import { hasHolder, isLockedByKernel, takeEntry } from './lock-entries.ts'
import { RealFile } from './real-file.ts'
import { openDescriptor, openOrCreateDescriptor, RealFolders } from './real-folders.ts'

const fdatasync = promisify(fs.fdatasync)

export class JavaScriptDisk extends RealFolders {
  override readonly kind = 'javascript'

  override open(path: string, mode: OpenMode): DiskFile {
    return new JavaScriptFile(path, mode, openDescriptor(path, mode))
  }

  override lock(path: string, mode?: 'read'): DiskLock {
    if (mode === 'read') {
      if (this.isLocked(path)) throw diskErrors.locked({ path })
      return { release() {} }
    }
    fs.closeSync(openOrCreateDescriptor(path))
    return systemCall('locking', path, () => takeEntry(path))
  }

  override isLocked(path: string): boolean {
    return systemCall(
      'look-up',
      path,
      () => fs.existsSync(dirname(path)) && (hasHolder(path) || isLockedByKernel(path)),
    )
  }
}

class JavaScriptFile extends RealFile {
  protected override writeTo(fd: number, source: Uint8Array, start: number, length: number, offset: number): void {
    let done = 0
    // Each iteration writes at least one byte or throws.
    while (done < length) done += fs.writeSync(fd, source, start + done, length - done, offset + done)
  }

  protected override readFrom(fd: number, target: Uint8Array, start: number, length: number, offset: number): number {
    let done = 0
    while (done < length) {
      const count = fs.readSync(fd, target, start + done, length - done, offset + done)
      if (count === 0) break
      done += count
    }
    return done
  }

  protected override readResidentFrom(): number {
    return -1
  }

  protected override allocateIn(): boolean {
    return false
  }

  protected override async dropFrom(): Promise<void> {}

  protected override syncData(fd: number): Promise<void> {
    return fdatasync(fd)
  }

  protected override syncDataNow(fd: number): void {
    fs.fdatasyncSync(fd)
  }

  protected override mapFrom(fd: number, offset: number, length: number): Mapping {
    const bytes = new Uint8Array(length)
    if (this.readFrom(fd, bytes, 0, length, offset) < length) {
      throw diskErrors.failed({
        operation: 'mapping',
        path: this.path,
        reason: 'the file was truncated during the read',
      })
    }
    return new HeapMapping(this.path, bytes)
  }
}
