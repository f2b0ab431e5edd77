/**
 * The bytes of a sorted file, read as loads.ts of @orbitkv/engine requires: inside an attempt, a read that would wait for
 * the disk starts loading a piece of the file and throws the miss.
 *
 * Where the kernel tells which pages are in memory, only the page cache keeps a piece of several blocks: buffers that await
 * garbage collection would count against no budget. A file without a cache is read once and in order. It keeps only its latest piece.
 */

import { hasCode, KiB } from '@orbitkv/base'
import { freeBuffer } from '@orbitkv/bytes'
import { engineErrors, Loads, loadCounts, type MissGate } from '@orbitkv/engine'
import { type Disk, type DiskFile, type Mapping, readOrZeros, readOrZerosAsync } from '@orbitkv/runtime'
import type { Evictable, FileCache } from './file-cache.ts'
import { blockBytesMax, blockTrailerBytes } from './format.ts'

/** Small memtables make small files, and a read that must reopen its file costs twice as much. */
const openFilesMax = 2048
/** Up to this many, a tree may take a quarter of the descriptors that are left. Beyond it, it takes a sixteenth. */
const fewFiles = 512
/** After a larger read the kernel reads ahead, and continues to do so on the thread that reads those pages. */
const partBytesMax = 128 * KiB

/** The open files of a directory. At the limit, the one opened first is closed. */
export class OpenFiles {
  readonly disk: Disk
  /** A server's disk is a proxy, which is too slow to ask for each read. */
  readonly diskKind: Disk['kind']
  readonly directory: string
  readonly gate: MissGate | undefined
  readonly #files = new Set<FileBytes>()
  readonly #countMax: number

  constructor(disk: Disk, directory: string, gate?: MissGate) {
    this.gate = gate
    this.disk = disk
    this.diskKind = disk.kind
    this.directory = directory
    const left = disk.openFilesLeft()
    this.#countMax = Math.max(8, Math.min(fewFiles, left / 4), Math.min(openFilesMax, left / 16))
  }

  open(file: FileBytes): DiskFile {
    if (this.#files.size >= this.#countMax) this.#files.values().next().value?.close()
    const opened = this.disk.open(file.path, 'read')
    this.#files.add(file)
    return opened
  }

  closed(file: FileBytes): void {
    this.#files.delete(file)
  }
}

/** The target of the reads that only fill the page cache. */
const discarded = new Uint8Array(partBytesMax)

/** Adjacent blocks that were read together. */
class Piece implements Evictable {
  readonly offsets: ArrayLike<number>
  readonly bytes: Uint8Array<ArrayBuffer>
  /** Less than the size of the blocks if the file ended early. */
  readBytes = 0
  loading: Promise<void> | undefined
  failure: unknown
  isUsed = false
  /** Whether a large block was taken from it, of which the reader may keep a view. */
  isLent = false
  readonly #pieces: Map<number, Piece>

  /** `offsets` has the start of each block, and the end of the last. The piece enters itself in `pieces` under each start. */
  constructor(offsets: ArrayLike<number>, pieces: Map<number, Piece>, bytes: Uint8Array<ArrayBuffer>) {
    this.offsets = offsets
    this.bytes = bytes
    this.#pieces = pieces
    for (let i = 0; i < offsets.length - 1; i++) pieces.set(offsets[i]!, this)
  }

  get memoryBytes(): number {
    return this.bytes.length
  }

  evict(): void {
    const { offsets } = this
    for (let i = 0; i < offsets.length - 1; i++) {
      if (this.#pieces.get(offsets[i]!) === this) this.#pieces.delete(offsets[i]!)
    }
  }
}

const scratch = new Uint8Array(blockBytesMax + blockTrailerBytes)

/** The buffers of single blocks that have moved to the block cache. */
const spareBlocks: Uint8Array<ArrayBuffer>[] = []
const spareBlocksMax = 256

/** A single block is kept, which saves the retry of a lookup two system calls. */
function targetOf(offsets: ArrayLike<number>, usesPageCache: boolean): Uint8Array<ArrayBuffer> {
  const length = offsets[offsets.length - 1]! - offsets[0]!
  if (!usesPageCache) return new Uint8Array(length)
  if (offsets.length > 2 || length > scratch.length) return discarded
  return spareBlocks.pop() ?? new Uint8Array(scratch.length)
}

function bufferOf(length: number): Uint8Array {
  return length <= scratch.length ? scratch.subarray(0, length) : new Uint8Array(length)
}

async function sumOf(counts: readonly Promise<number>[]): Promise<number> {
  return (await Promise.all(counts)).reduce((sum, count) => sum + count)
}

export class FileBytes {
  readonly path: string
  readonly #sizeBytes: number
  readonly #openFiles: OpenFiles
  readonly #cache: FileCache | undefined
  readonly #pieces = new Map<number, Piece>()
  #file: DiskFile | undefined
  /** Used only to ask which pages are in memory. */
  #mapping: Mapping | undefined

  constructor(path: string, sizeBytes: number, openFiles: OpenFiles, cache: FileCache | undefined) {
    this.path = path
    this.#sizeBytes = sizeBytes
    this.#openFiles = openFiles
    this.#cache = cache
  }

  /** Returns bytes that are in memory, or undefined. The size of a block or less is valid until the next read of any file. */
  find(offset: number, length: number): Uint8Array | undefined {
    const piece = this.#pieces.get(offset)
    if (piece !== undefined) return piece.loading === undefined ? this.#take(piece, offset, length) : undefined
    if (this.#cache === undefined) return undefined
    const bytes = bufferOf(length)
    return this.#readIfResident(bytes, offset) === length ? bytes : undefined
  }

  /** Reads the bytes that `find` did not, together with the other blocks that `offsets` delimits. */
  read(offset: number, length: number, offsets: ArrayLike<number> = [offset, offset + length]): Uint8Array {
    const file = this.#opened
    const cache = this.#cache
    const loading = this.#pieces.get(offset)?.loading
    if (loading !== undefined && Loads.mayMiss) Loads.throwMiss(loading)
    if (cache === undefined) this.#freePieces()
    const usesPageCache = cache !== undefined && this.#mapping?.isResident !== undefined
    if (usesPageCache && !Loads.mayMiss) {
      loadCounts.blocked++
      const bytes = bufferOf(length)
      if (readOrZeros(file, bytes, 0, length, offset) === length) return bytes
      throw this.#truncated()
    }
    const piece = new Piece(offsets, this.#pieces, targetOf(offsets, usesPageCache))
    if (Loads.mayMiss) {
      piece.loading = this.#load(file, piece)
      Loads.throwMiss(piece.loading)
    }
    if (cache !== undefined) loadCounts.blocked++
    try {
      piece.readBytes = readOrZeros(file, piece.bytes, 0, piece.bytes.length, offsets[0]!)
    } catch (error) {
      piece.failure = error
    }
    cache?.addPiece(piece)
    return this.#take(piece, offset, length)
  }

  /** Starts to load one block, if the kernel says that it is on disk. It also returns a load that is running. */
  startLoad(start: number, end: number): Promise<void> | undefined {
    const known = this.#pieces.get(start)
    if (known !== undefined || this.#mapping?.isResident?.(start, end - start) !== false) return known?.loading
    const offsets = [start, end]
    const piece = new Piece(offsets, this.#pieces, targetOf(offsets, true))
    piece.loading = this.#load(this.#opened, piece)
    return piece.loading
  }

  /** Forgets the piece of a single block or index, which the caller keeps by itself. */
  forget(offset: number): void {
    const piece = this.#pieces.get(offset)
    if (piece?.offsets.length !== 2) return
    this.#drop(piece)
    const isSpare = piece.bytes.length === scratch.length && piece.loading === undefined
    if (isSpare && spareBlocks.length < spareBlocksMax) spareBlocks.push(piece.bytes)
  }

  /** Closes the descriptor. The next read reopens the file. */
  close(): void {
    this.#mapping?.release()
    this.#file?.close()
    this.#file = this.#mapping = undefined
    this.#openFiles.closed(this)
  }

  release(): void {
    this.close()
    for (const piece of this.#pieces.values()) this.#drop(piece)
  }

  corrupt(offset: number, problem: string): Error {
    return engineErrors.corrupt({ file: this.path, offset, problem })
  }

  #readIfResident(bytes: Uint8Array, offset: number): number {
    const { diskKind, gate } = this.#openFiles
    const file = this.#opened
    // A failed `readResident` makes this thread submit the read, so while misses are likely the file is asked first.
    if (diskKind === 'native' && gate?.isOpen === true) {
      this.#mapping ??= file.size() === this.#sizeBytes ? file.map(0, this.#sizeBytes) : undefined
      if (this.#mapping?.isResident?.(offset, bytes.length) === false) return -1
      return readOrZeros(file, bytes, 0, bytes.length, offset)
    }
    // The plain JavaScript disk cannot tell what is in memory, so only an attempt treats its reads as misses.
    if (diskKind === 'javascript' && !Loads.mayMiss) return readOrZeros(file, bytes, 0, bytes.length, offset)
    return file.readResident(bytes, 0, bytes.length, offset)
  }

  async #load(file: DiskFile, piece: Piece): Promise<void> {
    const { bytes, offsets } = piece
    const length = offsets[offsets.length - 1]! - offsets[0]!
    const isKept = bytes !== discarded
    const partBytes = this.#cache === undefined ? length : partBytesMax
    try {
      const parts: Promise<number>[] = []
      for (let at = 0; at < length; at += partBytes) {
        parts.push(readOrZerosAsync(file, bytes, isKept ? at : 0, Math.min(partBytes, length - at), offsets[0]! + at))
      }
      const readBytes = await (parts.length === 1 ? parts[0]! : sumOf(parts))
      if (isKept) piece.readBytes = readBytes
    } catch (error) {
      piece.failure = error
    }
    piece.loading = undefined
    if (isKept || piece.failure !== undefined) this.#cache?.addPiece(piece)
    else piece.evict()
  }

  /** A failed read is reported once, and then tried again. */
  #take(piece: Piece, offset: number, length: number): Uint8Array {
    const start = offset - piece.offsets[0]!
    piece.isLent ||= length > blockBytesMax + blockTrailerBytes
    if (start + length <= piece.readBytes) return piece.bytes.subarray(start, start + length)
    this.#drop(piece)
    throw piece.failure ?? this.#truncated()
  }

  #truncated(): Error {
    return this.corrupt(this.#opened.size(), `it should have ${this.#sizeBytes} bytes`)
  }

  /** The garbage collector would let a compaction accumulate tens of MiB. A part of a failed load may still be running. */
  #freePieces(): void {
    for (const { bytes, isLent, loading, failure } of this.#pieces.values()) {
      if (!isLent && loading === undefined && failure === undefined) freeBuffer(bytes)
    }
    this.#pieces.clear()
  }

  #drop(piece: Piece): void {
    piece.evict()
    this.#cache?.deletePiece(piece)
  }

  get #opened(): DiskFile {
    try {
      this.#file ??= this.#openFiles.open(this)
    } catch (error) {
      throw hasCode(error, 'disk.not_found') ? this.corrupt(0, 'it is missing') : error
    }
    return this.#file
  }
}
