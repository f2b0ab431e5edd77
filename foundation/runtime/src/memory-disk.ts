/**
 * An in-memory disk, for non-persistent stores and for tests without fault injection. All writes count as synced.
 *
 * A mapping from offset 0 aliases the file's own buffer to avoid a second copy, so a stray write to it reaches the file.
 * Invariant: a buffer is reused only after its file is removed and is no longer open or mapped.
 */

import { totalmem } from 'node:os'
import { assert, KiB, MiB } from '@orbitkv/base'
import { largeBuffer } from '@orbitkv/bytes'
import { checkSpan } from './check-span.ts'
import { type Disk, type DiskFile, type DiskLock, type Mapping, mapAlignmentBytes, type OpenMode } from './disk.ts'
import { diskErrors } from './errors.ts'
import { detach, HeapMapping } from './heap-mapping.ts'
import { comfortBytes } from './memory-info.ts'

const contentBytesMin = 4096
/**
 * A file that outgrows this size gets a buffer as large as a log segment, whose pages are allocated on first access.
 * That buffer is just under 64 MiB, the size at which each allocation would trigger a full garbage collection.
 */
const smallBytesMax = MiB
const spareCapacityBytes = 64 * MiB - 64 * KiB
/**
 * How many large buffers of removed files are kept for reuse, so that a compaction can take what the previous one
 * freed. Reuse matters because faulting in new pages costs as much as writing them.
 */
const sparesMax = 2

export class MemoryDisk implements Disk {
  readonly kind = 'memory'
  readonly #files = new Map<string, Content>()
  readonly #spares: Spares = []
  readonly #directories = new Set<string>(['/', '.'])
  readonly #locks = new Set<string>()

  open(path: string, mode: OpenMode): DiskFile {
    let content = this.#files.get(path)
    if (mode === 'create') {
      if (this.exists(path)) throw diskErrors.exists({ path })
      this.#checkFolder(parentOf(path))
      content = new Content(path, this.#spares)
      this.#files.set(path, content)
    }
    if (content === undefined) {
      this.#checkFolder(parentOf(path))
      if (this.#directories.has(path)) throw diskErrors.failed({ operation: 'opening', path, reason: 'it is a folder' })
      throw diskErrors.not_found({ path })
    }
    return new MemoryFile(path, content, mode !== 'read')
  }

  exists(path: string): boolean {
    return this.#files.has(path) || this.#directories.has(path)
  }

  list(directory: string): string[] {
    this.#checkFolder(directory)
    const names: string[] = []
    for (const path of [...this.#files.keys(), ...this.#directories]) {
      if (path !== directory && parentOf(path) === directory) names.push(path.slice(path.lastIndexOf('/') + 1))
    }
    return names.sort()
  }

  makeDirectory(path: string): void {
    if (this.#directories.has(path)) return
    if (this.#files.has(path)) throw diskErrors.not_a_directory({ path })
    this.makeDirectory(parentOf(path))
    this.#directories.add(path)
  }

  remove(path: string): void {
    const content = this.#files.get(path)
    if (content === undefined) throw diskErrors.not_found({ path })
    this.#files.delete(path)
    content.remove()
  }

  async discard(path: string): Promise<void> {
    this.remove(path)
  }

  rename(from: string, to: string): void {
    const content = this.#files.get(from)
    if (content === undefined) throw diskErrors.not_found({ path: from })
    this.#checkFolder(parentOf(to))
    if (this.#directories.has(to))
      throw diskErrors.failed({ operation: 'renaming', path: from, reason: `${to} is a folder` })
    if (from === to) return
    this.#files.get(to)?.remove()
    this.#files.delete(from)
    this.#files.set(to, content)
  }

  async replace(from: string, to: string): Promise<void> {
    this.rename(from, to)
  }

  async syncDirectory(path: string): Promise<void> {
    this.#checkFolder(path)
  }

  freeBytes(path: string): number {
    this.#checkFolder(path)
    return Number.MAX_SAFE_INTEGER
  }

  openFilesLeft(): number {
    return Number.POSITIVE_INFINITY
  }

  lock(path: string): DiskLock {
    if (this.#locks.has(path)) throw diskErrors.locked({ path })
    if (!this.#files.has(path)) this.open(path, 'create').close()
    this.#locks.add(path)
    return { release: () => void this.#locks.delete(path) }
  }

  isLocked(path: string): boolean {
    return this.#locks.has(path)
  }

  #checkFolder(path: string): void {
    if (this.#files.has(path)) throw diskErrors.not_a_directory({ path })
    if (!this.#directories.has(path)) throw diskErrors.not_found({ path })
  }
}

/** Buffers of `spareCapacityBytes` with stale contents. */
type Spares = Uint8Array<ArrayBuffer>[]

/** The bytes of a file. */
class Content {
  bytes = new Uint8Array(contentBytesMin)
  size = 0
  /** The buffer is valid up to this offset. Beyond it the file is logically zero and the buffer may hold stale bytes. */
  #filledTo = 0
  readonly #path: string
  readonly #spares: Spares
  #openFiles = 0
  /** The mapping that aliases the file's buffer. */
  #lentTo: Mapping | undefined
  #isRemoved = false

  /** `path` is the file's name when it was created. It is used only in errors. */
  constructor(path: string, spares: Spares) {
    this.#path = path
    this.#spares = spares
  }

  opened(): void {
    this.#openFiles++
  }

  closed(): void {
    this.#openFiles--
    this.#reuse()
  }

  remove(): void {
    this.#isRemoved = true
    this.#reuse()
  }

  /** Extends the file to at least `size`. New bytes are zeroed lazily. */
  grow(size: number): void {
    if (size > this.bytes.length) {
      const larger = this.#allocate(size)
      larger.set(this.bytes.subarray(0, this.#filledTo))
      this.bytes = larger
    }
    this.size = Math.max(this.size, size)
  }

  cut(size: number): void {
    this.grow(size)
    this.size = size
    this.#filledTo = Math.min(this.#filledTo, size)
  }

  write(source: Uint8Array, offset: number): void {
    const end = offset + source.length
    this.grow(end)
    this.fillTo(offset)
    this.bytes.set(source, offset)
    this.#filledTo = Math.max(this.#filledTo, end)
  }

  /** Zeroes the buffer as needed, so that it is valid up to `offset`. */
  fillTo(offset: number): void {
    if (offset <= this.#filledTo) return
    this.bytes.fill(0, this.#filledTo, offset)
    this.#filledTo = offset
  }

  map(path: string, offset: number, length: number): Mapping {
    this.fillTo(offset + length)
    const isLent = offset === 0 && this.#lentTo === undefined
    const bytes = isLent
      ? new Uint8Array(this.bytes.buffer, 0, length)
      : new Uint8Array(this.bytes.subarray(offset, offset + length))
    const mapping = new HeapMapping(path, bytes, () => {
      if (this.#lentTo === mapping) this.#takeBack(bytes.buffer)
      else detach(bytes.buffer)
    })
    if (isLent) this.#lentTo = mapping
    return mapping
  }

  /** Reclaims a mapping's buffer. The file may have moved to a larger one meanwhile. */
  #takeBack(buffer: ArrayBuffer): void {
    this.#lentTo = undefined
    if (buffer === this.bytes.buffer) this.bytes = new Uint8Array(buffer.transfer())
    else detach(buffer)
    this.#reuse()
  }

  #allocate(size: number): Uint8Array<ArrayBuffer> {
    if (size <= smallBytesMax) return new Uint8Array(Math.max(size, this.bytes.length * 2))
    const spare = size > spareCapacityBytes ? undefined : this.#spares.pop()
    if (spare !== undefined) return spare
    if (size > totalmem()) {
      const reason = `${size} bytes are more than this machine's memory`
      throw diskErrors.failed({ operation: 'growing', path: this.#path, reason })
    }
    try {
      return new Uint8Array(largeBuffer(Math.max(size, spareCapacityBytes, this.bytes.length * 2)))
    } catch (error) {
      throw diskErrors.full({ path: this.#path }, error)
    }
  }

  #reuse(): void {
    if (!this.#isRemoved || this.#openFiles > 0 || this.#lentTo !== undefined) return
    const hasRoom = this.#spares.length < Math.min(sparesMax, comfortBytes() / spareCapacityBytes)
    if (this.bytes.length === spareCapacityBytes && hasRoom) this.#spares.push(this.bytes)
    this.bytes = new Uint8Array(0)
  }
}

class MemoryFile implements DiskFile {
  readonly path: string
  readonly #content: Content
  readonly #writable: boolean
  #open = true

  constructor(path: string, content: Content, writable: boolean) {
    this.path = path
    this.#content = content
    this.#writable = writable
    content.opened()
  }

  size(): number {
    return this.#opened().size
  }

  write(source: Uint8Array, start: number, length: number, offset: number): void {
    const content = this.#toWrite()
    checkSpan(source, start, length, offset)
    if (length > 0) content.write(source.subarray(start, start + length), offset)
  }

  read(target: Uint8Array, start: number, length: number, offset: number): number {
    const content = this.#opened()
    checkSpan(target, start, length, offset)
    const bytes = Math.max(0, Math.min(length, content.size - offset))
    if (bytes > 0) content.fillTo(offset + bytes)
    target.set(content.bytes.subarray(offset, offset + bytes), start)
    return bytes
  }

  async readAsync(target: Uint8Array, start: number, length: number, offset: number): Promise<number> {
    return this.read(target, start, length, offset)
  }

  readResident(target: Uint8Array, start: number, length: number, offset: number): number {
    return this.read(target, start, length, offset)
  }

  allocate(offset: number, length: number): void {
    this.#toWrite().grow(offset + length)
  }

  async sync(): Promise<void> {
    this.#opened()
  }

  trySync(): boolean {
    this.#opened()
    return true
  }

  async dropCached(): Promise<void> {
    this.#opened()
  }

  truncate(size: number): void {
    this.#toWrite().cut(size)
  }

  map(offset: number, length: number): Mapping {
    const content = this.#opened()
    assert(offset % mapAlignmentBytes === 0, 'a mapping starts at a multiple of mapAlignmentBytes')
    assert(length > 0, 'a mapping has at least one byte')
    if (offset + length > content.size) {
      throw diskErrors.failed({ operation: 'mapping', path: this.path, reason: 'the range ends after the file' })
    }
    return content.map(this.path, offset, length)
  }

  close(): void {
    if (!this.#open) return
    this.#open = false
    this.#content.closed()
  }

  #opened(): Content {
    if (!this.#open) throw diskErrors.closed({ path: this.path })
    return this.#content
  }

  #toWrite(): Content {
    if (!this.#writable) throw diskErrors.read_only({ path: this.path, reason: 'it was opened for reading' })
    return this.#opened()
  }
}

function parentOf(path: string): string {
  const slash = path.lastIndexOf('/')
  if (slash < 0) return '.'
  return slash === 0 ? '/' : path.slice(0, slash)
}
