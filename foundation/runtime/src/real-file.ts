/**
 * The base class of open files on the native and plain JavaScript disks.
 *
 * Invariant: the descriptor stays open while a sync or asynchronous read is in progress. A closed descriptor's number can
 * be reused immediately, and the sync would then report success for the wrong file. So `close` rejects further use at
 * once, but closes the descriptor only after the last pending operation settles.
 */

import fs from 'node:fs'
import { assert, hasCode } from '@orbitkv/base'
import { checkSpan } from './check-span.ts'
import { type DiskFile, type Mapping, mapAlignmentBytes, type OpenMode } from './disk.ts'
import { diskFailure, systemCall } from './disk-failure.ts'
import { diskErrors } from './errors.ts'
import { writeZeros } from './zeros.ts'

/** How often a write is tried while the kernel answers EAGAIN. */
const writeAttemptsMax = 8

export abstract class RealFile implements DiskFile {
  readonly path: string
  readonly #closing = Promise.withResolvers<void>()
  readonly closed: Promise<void> = this.#closing.promise
  readonly #mode: OpenMode
  readonly #fd: number
  #open = true
  #pending = 0

  constructor(path: string, mode: OpenMode, fd: number) {
    this.path = path
    this.#mode = mode
    this.#fd = fd
  }

  protected abstract writeTo(fd: number, source: Uint8Array, start: number, length: number, offset: number): void
  protected abstract readFrom(fd: number, target: Uint8Array, start: number, length: number, offset: number): number
  protected abstract readResidentFrom(
    fd: number,
    target: Uint8Array,
    start: number,
    length: number,
    offset: number,
  ): number
  /** Returns false if the system cannot allocate blocks without writing them. */
  protected abstract allocateIn(fd: number, offset: number, length: number): boolean
  protected abstract dropFrom(fd: number, offset: number, length: number): Promise<void>
  protected abstract syncData(fd: number): Promise<void>
  protected abstract syncDataNow(fd: number): void
  protected abstract mapFrom(fd: number, offset: number, length: number): Mapping

  size(): number {
    const fd = this.#descriptor()
    return systemCall('look-up', this.path, () => fs.fstatSync(fd).size)
  }

  write(source: Uint8Array, start: number, length: number, offset: number): void {
    const fd = this.#descriptor()
    checkSpan(source, start, length, offset)
    for (let attempts = 1; ; attempts++) {
      try {
        this.writeTo(fd, source, start, length, offset)
        return
      } catch (error) {
        this.#assertWritable()
        const failure = diskFailure(error, 'write', this.path)
        if (!hasCode(failure, 'disk.busy') || attempts === writeAttemptsMax) throw failure
      }
    }
  }

  read(target: Uint8Array, start: number, length: number, offset: number): number {
    const fd = this.#descriptor()
    checkSpan(target, start, length, offset)
    try {
      return this.readFrom(fd, target, start, length, offset)
    } catch (error) {
      throw diskFailure(error, 'read', this.path)
    }
  }

  readResident(target: Uint8Array, start: number, length: number, offset: number): number {
    const fd = this.#descriptor()
    checkSpan(target, start, length, offset)
    try {
      return this.readResidentFrom(fd, target, start, length, offset)
    } catch (error) {
      throw diskFailure(error, 'read', this.path)
    }
  }

  async readAsync(target: Uint8Array, start: number, length: number, offset: number): Promise<number> {
    const fd = this.#descriptor()
    checkSpan(target, start, length, offset)
    // `whilePending` would cost a second promise for each read.
    this.#pending++
    try {
      return await this.readAsyncFrom(fd, target, start, length, offset)
    } catch (error) {
      throw diskFailure(error, 'read', this.path)
    } finally {
      this.#endPending()
    }
  }

  /** Reads on libuv's threads. */
  protected async readAsyncFrom(
    fd: number,
    target: Uint8Array,
    start: number,
    length: number,
    offset: number,
  ): Promise<number> {
    let done = 0
    // Stops at `length`, or at the end of the file, where a read returns 0.
    while (done < length) {
      const count = await readSome(fd, target, start + done, length - done, offset + done)
      if (count === 0) break
      done += count
    }
    return done
  }

  allocate(offset: number, length: number): void {
    const fd = this.#descriptor()
    this.#assertWritable()
    const isDone = systemCall('allocating', this.path, () => this.allocateIn(fd, offset, length))
    if (!isDone) writeZeros(this, offset, length)
  }

  async sync(): Promise<void> {
    await this.whilePending('sync', (fd) => this.syncData(fd))
  }

  trySync(): boolean {
    const fd = this.#descriptor()
    systemCall('sync', this.path, () => this.syncDataNow(fd))
    return true
  }

  async dropCached(offset: number, length: number): Promise<void> {
    await this.whilePending('advising', (fd) => this.dropFrom(fd, offset, length))
  }

  truncate(size: number): void {
    const fd = this.#descriptor()
    this.#assertWritable()
    systemCall('resizing', this.path, () => fs.ftruncateSync(fd, size))
  }

  map(offset: number, length: number): Mapping {
    const fd = this.#descriptor()
    assert(offset % mapAlignmentBytes === 0, 'a mapping starts at a multiple of mapAlignmentBytes')
    assert(length > 0, 'a mapping has at least one byte')
    if (offset + length > this.size()) {
      throw diskErrors.failed({ operation: 'mapping', path: this.path, reason: 'the range ends after the file' })
    }
    return systemCall('mapping', this.path, () => this.mapFrom(fd, offset, length))
  }

  close(): void {
    if (!this.#open) return
    this.#open = false
    if (this.#pending === 0) this.#closeDescriptor()
  }

  #descriptor(): number {
    if (!this.#open) throw diskErrors.closed({ path: this.path })
    return this.#fd
  }

  #assertWritable(): void {
    if (this.#mode === 'read') throw diskErrors.read_only({ path: this.path, reason: 'it was opened for reading' })
  }

  /** Keeps the descriptor open until `run` has settled. */
  protected async whilePending<Result>(operation: string, run: (fd: number) => Promise<Result>): Promise<Result> {
    const fd = this.#descriptor()
    this.#pending++
    try {
      return await run(fd)
    } catch (error) {
      throw diskFailure(error, operation, this.path)
    } finally {
      this.#endPending()
    }
  }

  #endPending(): void {
    this.#pending--
    if (this.#pending === 0 && !this.#open) this.#closeDescriptor()
  }

  #closeDescriptor(): void {
    this.#closing.resolve()
    systemCall('closing', this.path, () => fs.closeSync(this.#fd))
  }
}

function readSome(fd: number, target: Uint8Array, start: number, length: number, offset: number): Promise<number> {
  return new Promise((resolve, reject) => {
    fs.read(fd, target, start, length, offset, (error, count) => {
      if (error === null) resolve(count)
      else reject(error)
    })
  })
}
