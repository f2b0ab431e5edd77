/** Direct writes on the native disk. foundation/native/c/direct.c batches them and decides where they are supported. */

import fs from 'node:fs'
import type { NativeBinding } from '@orbitkv/native'
import type { DirectFile } from './disk.ts'
import { diskFailure, systemCall } from './disk-failure.ts'
import { diskErrors } from './errors.ts'

/** The files that this thread has open for direct writes. */
export const directPaths: Set<string> = new Set()

export function openDirectFile(native: NativeBinding, path: string, queue = 0): DirectFile | undefined {
  if (process.platform !== 'linux') return undefined
  const fd = systemCall('opening', path, () => fs.openSync(path, fs.constants.O_WRONLY | fs.constants.O_DSYNC))
  const slot = allocates(native, fd) ? native.directOpen(fd, queue) : -1
  if (slot >= 0) return new NativeDirectFile(native, path, fd, slot)
  fs.closeSync(fd)
  return undefined
}

/** The test blocks on a frozen file system, so each device that passes it takes it once. */
const allocatingDevices = new Set<number>()

/** ext2, ext3 and ext4 without extents look like ext4, but cannot allocate space without writing it. */
function allocates(native: NativeBinding, fd: number): boolean {
  try {
    const { size, dev } = fs.fstatSync(fd)
    if (size === 0 || allocatingDevices.has(dev)) return true
    native.fallocate(fd, 0, 1)
    allocatingDevices.add(dev)
    return true
  } catch {
    return false
  }
}

class NativeDirectFile implements DirectFile {
  readonly #closing = Promise.withResolvers<void>()
  readonly closed = this.#closing.promise
  readonly #native: NativeBinding
  readonly #path: string
  readonly #fd: number
  readonly #slot: number
  #isOpen = true

  constructor(native: NativeBinding, path: string, fd: number, slot: number) {
    this.#native = native
    this.#path = path
    this.#fd = fd
    this.#slot = slot
    directPaths.add(path)
  }

  async write(source: Uint8Array, length: number, offset: number, zeroBytes: number): Promise<void> {
    this.#assertOpen()
    try {
      await this.#native.directWrite(this.#slot, source, length, offset, zeroBytes)
    } catch (error) {
      throw diskFailure(error, 'write', this.#path)
    }
  }

  wait(): void {
    this.#attempt('write', () => this.#native.directWait(this.#slot))
  }

  close(): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    directPaths.delete(this.#path)
    this.#native.directClose(this.#slot)
    this.#closing.resolve()
    // Node closes the descriptors that a worker has opened when the worker ends, unless it has seen them closed.
    fs.closeSync(this.#fd)
  }

  #attempt(operation: string, run: () => void): void {
    this.#assertOpen()
    systemCall(operation, this.#path, run)
  }

  /** Once the file is closed, its slot and descriptor may belong to another. */
  #assertOpen(): void {
    if (!this.#isOpen) throw diskErrors.closed({ path: this.#path })
  }
}
