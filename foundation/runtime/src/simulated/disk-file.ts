/**
 * Open files and mappings of the simulated disk. They check state and arguments, and delegate the effects to the disk
 * (disk.ts), which is their only creator.
 */

import { assert } from '@orbitkv/base'
import { checkSpan } from '../check-span.ts'
import { type DiskFile, type Mapping, mapAlignmentBytes, type OpenMode } from '../disk.ts'
import { diskErrors } from '../errors.ts'
import { detach, HeapMapping } from '../heap-mapping.ts'
import { writeZeros } from '../zeros.ts'
import type { DiskOperation } from './disk-faults.ts'
import type { FileImage } from './disk-image.ts'

const pageBytes = 4096

/** The disk operations available to an open file. */
export interface FileContext {
  /** Throws if the disk has crashed since the file was opened. */
  check(operation: string): void
  /** Throws if an injected fault is due for this operation. */
  step(operation: DiskOperation): void
  isDead(): boolean
  read(target: Uint8Array, start: number, length: number, offset: number): number
  readsAreResident(): boolean
  readonly loadedPages: Set<string>
  write(source: Uint8Array, start: number, length: number, offset: number): void
  resize(size: number): void
  sync(): Promise<void>
  trySync(): boolean
  later<Result>(operation: DiskOperation, run: () => Result): Promise<Result>
  close(): void
}

export class SimulatedFile implements DiskFile {
  readonly path: string
  readonly #mode: OpenMode
  readonly #image: FileImage
  readonly #context: FileContext
  #open = true

  constructor(path: string, mode: OpenMode, image: FileImage, context: FileContext) {
    this.path = path
    this.#mode = mode
    this.#image = image
    this.#context = context
  }

  size(): number {
    this.#check('look-up')
    return this.#image.size
  }

  write(source: Uint8Array, start: number, length: number, offset: number): void {
    this.#check('write')
    checkSpan(source, start, length, offset)
    this.#refuseIfForReading()
    this.#context.write(source, start, length, offset)
  }

  read(target: Uint8Array, start: number, length: number, offset: number): number {
    this.#check('read')
    checkSpan(target, start, length, offset)
    this.#context.step('read')
    return this.#context.read(target, start, length, offset)
  }

  async readAsync(target: Uint8Array, start: number, length: number, offset: number): Promise<number> {
    this.#check('read')
    checkSpan(target, start, length, offset)
    return await this.#context.later('read', () => {
      const { loadedPages } = this.#context
      this.#context.step('read')
      if (!this.#context.readsAreResident())
        for (const page of pagesOf(this.path, offset, length)) loadedPages.add(page)
      return this.#context.read(target, start, length, offset)
    })
  }

  readResident(target: Uint8Array, start: number, length: number, offset: number): number {
    const isResident = this.#context.readsAreResident() && this.#image.isReadable(offset, length)
    return isResident ? this.read(target, start, length, offset) : -1
  }

  allocate(offset: number, length: number): void {
    writeZeros(this, offset, length)
  }

  /** A crash may keep any unsynced write anyway. */
  async writeBack(): Promise<void> {
    this.#check('sync')
  }

  async sync(): Promise<void> {
    this.#check('sync')
    await this.#context.sync()
  }

  trySync(): boolean {
    this.#check('sync')
    return this.#context.trySync()
  }

  async dropCached(): Promise<void> {
    this.#check('advising')
  }

  truncate(size: number): void {
    this.#check('resizing')
    this.#refuseIfForReading()
    this.#context.resize(size)
  }

  map(offset: number, length: number): Mapping {
    this.#check('mapping')
    assert(offset % mapAlignmentBytes === 0, 'a mapping starts at a multiple of mapAlignmentBytes')
    assert(length > 0, 'a mapping has at least one byte')
    this.#context.step('map')
    if (offset + length > this.#image.size) {
      throw diskErrors.failed({ operation: 'mapping', path: this.path, reason: 'the range ends after the file' })
    }
    return new SimulatedMapping(this.path, this.#image, offset, length, this.#context)
  }

  close(): void {
    if (!this.#open) return
    this.#open = false
    if (!this.#context.isDead()) this.#context.close()
  }

  #check(operation: string): void {
    this.#context.check(operation)
    if (!this.#open) throw diskErrors.closed({ path: this.path })
  }

  #refuseIfForReading(): void {
    if (this.#mode === 'read') throw diskErrors.read_only({ path: this.path, reason: 'it was opened for reading' })
  }
}

function* pagesOf(path: string, offset: number, length: number): Generator<string> {
  for (let page = Math.floor(offset / pageBytes); page * pageBytes < offset + length; page++) yield `${path}:${page}`
}

class SimulatedMapping extends HeapMapping {
  readonly firstUnreadable: () => number | undefined
  readonly #context: FileContext
  readonly #path: string
  readonly #offset: number

  constructor(path: string, image: FileImage, offset: number, length: number, context: FileContext) {
    const view = image.addView(offset, length)
    super(path, view.bytes, () => {
      image.removeView(view)
      detach(view.bytes.buffer)
    })
    this.#context = context
    this.#path = path
    this.#offset = offset
    this.firstUnreadable = () => view.firstUnreadable
  }

  isResident(start: number, length: number): boolean {
    const { readsAreResident, loadedPages } = this.#context
    return (
      readsAreResident() ||
      [...pagesOf(this.#path, this.#offset + start, length)].every((page) => loadedPages.has(page))
    )
  }

  protected override check(): void {
    this.#context.check('mapping')
    super.check()
  }
}
