/**
 * Direct writes on the simulated disk, which is their only creator.
 *
 * A running write cannot be read yet. If it fails or the process ends, any of its sectors may have reached the drive,
 * where a power loss can still undo them. It counts as both a write and a sync, for faults, holds and counters.
 */

import { assert, type Random } from '@orbitkv/base'
import { type DirectFile, directBlockBytes, directZeroBytesMax } from '../disk.ts'
import { diskErrors } from '../errors.ts'
import type { FileContext } from './disk-file.ts'
import { type FileImage, sectorBytes } from './disk-image.ts'

export interface DirectContext extends FileContext {
  readonly image: FileImage
  readonly random: Random
  /** Counts a write, and returns the injected error that it must end with, if any. */
  begin(length: number): Error | undefined
  /** Stores bytes without making them durable. */
  store(source: Uint8Array, start: number, length: number, offset: number): void
  commit(): void
}

interface Write {
  readonly bytes: Uint8Array
  readonly offset: number
  readonly error: Error | undefined
}

export class SimulatedDirectFile implements DirectFile {
  readonly #context: DirectContext
  #running: Write | undefined
  #error: Error | undefined
  #isOpen = true

  constructor(context: DirectContext) {
    this.#context = context
  }

  /** The offset at which the running write ends; 0 if there is none. */
  get runningEnd(): number {
    return this.#running === undefined ? 0 : this.#running.offset + this.#running.bytes.length
  }

  async write(source: Uint8Array, length: number, offset: number, zeroBytes: number): Promise<void> {
    this.#check()
    this.#error = diskErrors.failed({ operation: 'write', path: 'a direct file', reason: 'it did not start' })
    assert(this.#running === undefined, 'a file has one direct write at a time')
    for (const bytes of [length, offset, zeroBytes]) assert(bytes % directBlockBytes === 0, 'direct writes are aligned')
    assert(zeroBytes <= directZeroBytesMax, 'the zeros of a direct write are within their limit')
    assert(offset + length + zeroBytes <= this.#context.image.size, 'a direct write does not extend its file')
    const write = { bytes: new Uint8Array(length + zeroBytes), offset, error: this.#context.begin(length + zeroBytes) }
    write.bytes.set(source.subarray(0, length))
    this.#running = write
    await this.#context.later('sync', () => this.#running === write && this.#end())
    if (write.error !== undefined) throw write.error
  }

  wait(): void {
    this.#check()
    this.#end()
    if (this.#error !== undefined) throw this.#error
  }

  close(): void {
    if (!this.#isOpen || this.#context.isDead()) return
    this.#end()
    this.#isOpen = false
    this.#context.close()
  }

  /** Ends the running write with all, none or some of its sectors stored. */
  interrupt(): void {
    if (this.#running === undefined) return
    const { bytes, offset } = this.#running
    const { random, store } = this.#context
    this.#running = undefined
    const storedInFour = random.below(5)
    for (let at = 0; at < bytes.length; at += sectorBytes) {
      if (random.below(4) < storedInFour) store(bytes, at, sectorBytes, offset + at)
    }
  }

  #end(): void {
    if (this.#running === undefined) return
    const { bytes, offset, error } = this.#running
    this.#error = error
    if (error !== undefined) this.interrupt()
    else {
      this.#running = undefined
      this.#context.store(bytes, 0, bytes.length, offset)
      this.#context.commit()
    }
  }

  #check(): void {
    this.#context.check('write')
    assert(this.#isOpen, 'a direct file is open')
  }
}
