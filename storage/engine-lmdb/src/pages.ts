/**
 * The pages of an LMDB file, and their layout. Spec: docs/formats/table-v1.md
 *
 *   page    0 u64 number | 8 u64 transaction | 18 u16 kind | 20 u16 end of the slots | 22 u16 start of the nodes | 24 slots
 *   node    0 u32 value bytes, or child page | 4 u16 flags | 6 u16 key bytes | 8 key, then the value or its overflow page
 *
 * Offsets in a page count from the end of its header. In LMDB's data version 1, a page has no transaction, so the later
 * fields of its header are 8 bytes earlier, and offsets count from the start of the page.
 */

import { KiB, MiB } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { type DiskFile, type Mapping, readOrZeros, readOrZerosAsync } from '@orbitkv/runtime'

export const pageBytes = 4096
export const pageField = { number: 0, transaction: 8 } as const
/** The last fields of a page's header, as offsets from its end. */
export const beforeSlots = { kind: -6, slotsEnd: -4, nodesStart: -2 } as const
export const pageKind = { branch: 1, leaf: 2, overflow: 4, meta: 8 } as const
export const nodeHeaderBytes = 8
export const nodeField = { valueBytes: 0, child: 0, flags: 4, keyBytes: 6 } as const
/** The flag of a node whose value is on overflow pages. */
export const overflowFlag = 1

/** What differs between LMDB's data versions. */
export interface Layout {
  readonly version: 1 | 2
  readonly headerBytes: number
  /** The position in a page from which its offsets count. */
  readonly origin: number
  /** The size of the reference that a node stores instead of a value on overflow pages. */
  readonly overflowReferenceBytes: number
}

export const defaultLayout: Layout = { version: 2, headerBytes: 24, origin: 24, overflowReferenceBytes: 24 }
/** The layout of an `lmdb` package that was built with LMDB_DATA_V1. */
export const legacyLayout: Layout = { version: 1, headerBytes: 16, origin: 0, overflowReferenceBytes: 8 }

const mappingBytes = 64 * MiB
const pagesPerMapping = mappingBytes / pageBytes
const copiesMax = 1024
/** The mapping of the file's growing end is renewed once this many pages beyond it have been copied. */
const copiesPerRemap = 256

/** After a larger read the kernel reads ahead, and continues to do so on the thread that touches those pages. */
const readBytesMax = 128 * KiB
/** Only the page cache keeps what is read ahead, so all such reads share one target. */
let discarded: Uint8Array | undefined

export function u16(bytes: Uint8Array, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8)
}

export function u32(bytes: Uint8Array, at: number): number {
  return (u16(bytes, at) | (u16(bytes, at + 2) << 16)) >>> 0
}

export function u64(bytes: Uint8Array, at: number): number {
  return u32(bytes, at) + u32(bytes, at + 4) * 2 ** 32
}

export class PageSet {
  #bits = new Uint8Array(0)

  has(page: number): boolean {
    return ((this.#bits[page >>> 3] ?? 0) & (1 << (page & 7))) !== 0
  }

  add(page: number): void {
    if (page >>> 3 >= this.#bits.length) {
      const bits = new Uint8Array(2 * (page >>> 3) + 1)
      bits.set(this.#bits)
      this.#bits = bits
    }
    this.#bits[page >>> 3]! |= 1 << (page & 7)
  }
}

/** Loaded pages stay valid until `changed` or `close`. */
export class Pages {
  readonly file: DiskFile
  /** The location of the first page of the last load. */
  bytes: Uint8Array = new Uint8Array(0)
  start = 0
  /** Whether a load of pages that are on the disk throws a miss. It requires a running attempt. */
  mayMiss = false
  readonly #isMapped: boolean
  readonly #mappings: (Mapping | undefined)[] = []
  readonly #replaced: Mapping[] = []
  readonly #copies = new Map<number, Uint8Array>()
  #copiesSinceRemap = 0
  #fileBytes: number
  /** The newest asynchronous read, until it starts. */
  #queued: { first: number; end: number; readonly loaded: Promise<void> } | undefined
  #failure: unknown
  /** Waiting does not help these pages. They are read at once, as zeros, which fail their checks. */
  readonly #unreadable = new PageSet()

  /** `isMapped` requires mappings that reflect writes. Otherwise pages are read. */
  constructor(file: DiskFile, isMapped: boolean) {
    this.file = file
    this.#isMapped = isMapped
    this.#fileBytes = file.size()
  }

  /** Loads consecutive pages. False if the file ends before them. */
  load(first: number, count = 1): boolean {
    const index = (first / pagesPerMapping) | 0
    const mapping = this.#mappings[index]
    const bytes = mapping?.bytes
    this.start = (first & (pagesPerMapping - 1)) * pageBytes
    if (bytes !== undefined && this.start + count * pageBytes <= bytes.length) {
      if (this.#mayWaitFor(first, count) && mapping?.isResident?.(this.start, count * pageBytes) === false)
        this.#miss(first, count)
      this.bytes = bytes
      return true
    }
    if ((first + count) * pageBytes > this.#fileBytes) return false
    const fits = this.start + count * pageBytes <= mappingBytes
    if (!this.#isMapped || !fits || (bytes !== undefined && ++this.#copiesSinceRemap < copiesPerRemap)) {
      return this.#copy(first, count)
    }
    this.#map(index)
    return this.load(first, count)
  }

  /** Must be called after each write to the file. */
  changed(): void {
    this.#fileBytes = this.file.size()
    this.#copies.clear()
    for (const mapping of this.#replaced.splice(0)) mapping.release()
  }

  close(): void {
    for (const mapping of [...this.#replaced.splice(0), ...this.#mappings.splice(0)]) mapping?.release()
  }

  #mayWaitFor(first: number, count: number): boolean {
    if (!this.mayMiss) return false
    for (let page = first; page < first + count; page++) if (this.#unreadable.has(page)) return false
    return true
  }

  /** Brings pages into the page cache, together with the adjacent ones that miss in this turn. */
  #miss(first: number, count: number): never {
    const failure = this.#failure
    this.#failure = undefined
    if (failure !== undefined) throw failure
    let queued = this.#queued
    if (queued === undefined || first > queued.end || first + count < queued.first) {
      const span = { first, end: first, loaded: Promise.resolve().then((): Promise<void> => this.#read(span)) }
      this.#queued = queued = span
    }
    queued.first = Math.min(queued.first, first)
    queued.end = Math.max(queued.end, first + count)
    Loads.throwMiss(queued.loaded)
  }

  /** The next miss reports a failure. */
  async #read({ first, end }: { first: number; end: number }): Promise<void> {
    this.#queued = undefined
    discarded ??= new Uint8Array(readBytesMax)
    const noteBad = (offset: number): void => this.#unreadable.add(Math.floor(offset / pageBytes))
    try {
      for (let at = first * pageBytes; at < end * pageBytes; at += readBytesMax) {
        await readOrZerosAsync(this.file, discarded, 0, Math.min(readBytesMax, end * pageBytes - at), at, noteBad)
      }
    } catch (error) {
      this.#failure = error
    }
  }

  #map(index: number): void {
    const offset = index * mappingBytes
    const before = this.#mappings[index]
    const mapping = this.file.map(offset, Math.min(mappingBytes, this.#fileBytes - offset))
    // Otherwise a fault reads the pages around it, and even a fault on a cached page may start such a read.
    mapping.advise('random')
    this.#mappings[index] = mapping
    if (before !== undefined) this.#replaced.push(before)
    this.#copiesSinceRemap = 0
  }

  #copy(first: number, count: number): boolean {
    let bytes = count === 1 ? this.#copies.get(first) : undefined
    if (bytes === undefined) {
      bytes = new Uint8Array(count * pageBytes)
      const offset = first * pageBytes
      const readBytes = this.#mayWaitFor(first, count)
        ? this.file.readResident(bytes, 0, bytes.length, offset)
        : readOrZeros(this.file, bytes, 0, bytes.length, offset)
      if (readBytes < 0) this.#miss(first, count)
      if (readBytes < bytes.length) return false
      if (this.#copies.size >= copiesMax) this.#copies.clear()
      if (count === 1) this.#copies.set(first, bytes)
    }
    this.bytes = bytes
    this.start = 0
    return true
  }
}
