/**
 * Copies file ranges to the repository as pieces: read, verify, checksum, encrypt, upload. Reads overlap with uploads.
 *
 * Invariant: no piece of a file that fails its own checksums gets into a manifest. A file's pieces are verified in order,
 * because batches and records span piece boundaries.
 */

import { forEachConcurrently, MiB } from '@orbitkv/base'
import { crc32c, discardPages, mappedBuffer } from '@orbitkv/bytes'
import type { HeldFile } from '@orbitkv/engine'
import { dropsCopied, FileCheck, type FileFault } from '@orbitkv/log'
import { type Clock, type Disk, memoryBytes, readOrZerosAsync, UpkeepJob } from '@orbitkv/runtime'
import { backupErrors } from './errors.ts'
import type { Piece } from './manifest.ts'
import type { CopyRate } from './rate.ts'
import type { BackupRepository } from './repository.ts'

/** Small enough that several fit in memory, and large enough that the overhead per request is negligible. */
export const pieceBytesMax = 16 * MiB
/** Pieces in flight: one is read while the others are encrypted or uploaded. */
const concurrentPiecesMax = 3
/** The share of the memory that the pieces in flight may take from the store's cache. One piece is always allowed. */
const memoryShareMax = 1 / 16

/** The part of a file to copy: from an offset to its end. */
export interface FileRange {
  readonly file: HeldFile
  readonly from: number
}

export interface CopyOptions {
  readonly vault: BackupRepository
  readonly disk: Disk
  readonly clock: Clock
  readonly storeId: string
  readonly sequence: number
  readonly rate: CopyRate
  /** The size of all ranges together. */
  readonly totalBytes: number
  /** The keys of pieces that an earlier attempt already uploaded. */
  readonly present: ReadonlySet<string>
  readonly signal: AbortSignal | undefined
  readonly progress: (bytes: number) => void
  /** Rejects if a file of a table is damaged. */
  readonly checkTable: (file: HeldFile) => Promise<void>
  /** Called when a file's range has been copied completely. */
  readonly copied: (file: HeldFile) => Promise<void>
}

interface PieceRange {
  readonly file: HeldFile
  readonly from: number
  readonly to: number
  readonly check: OrderedVerifier
}

/** Verifies a file's pieces in order, even if they are read concurrently. */
class OrderedVerifier {
  readonly #file: HeldFile
  readonly #check: FileCheck
  readonly #upkeep: UpkeepJob
  /** Resolves when all earlier pieces are verified. */
  #last: Promise<void> = Promise.resolve()

  constructor(file: HeldFile, from: number, upkeep: UpkeepJob) {
    this.#file = file
    this.#check = new FileCheck(file, from)
    this.#upkeep = upkeep
  }

  /** Verifies the next piece once `read` resolves to its bytes. Call it in piece order. */
  next(read: Promise<Uint8Array>, isLast: boolean): Promise<void> {
    const before = this.#last
    this.#last = (async () => {
      const [bytes] = await Promise.all([read, before])
      this.#upkeep.begin()
      await this.#upkeep.inPieces(bytes.length, (start, end) =>
        this.#assertValid(this.#check.take(bytes.subarray(start, end))),
      )
      if (isLast) this.#assertValid(this.#check.end())
    })()
    return this.#last
  }

  #assertValid(fault: FileFault | undefined): void {
    if (fault === undefined) return
    const { path: file } = this.#file
    throw backupErrors.source_damaged({ file, offset: fault.offset, problem: fault.problem })
  }
}

/** Copies the ranges, and resolves to their pieces in the same order. */
export async function copyRanges(ranges: readonly FileRange[], options: CopyOptions): Promise<Piece[]> {
  const wanted = ranges.flatMap(({ file, from }) => piecesOf(file, from, options))
  const piecesLeft = new Map<HeldFile, number>()
  for (const { file } of wanted) piecesLeft.set(file, (piecesLeft.get(file) ?? 0) + 1)
  const tableChecks = new Map<HeldFile, Promise<void>>()
  const bufferBytes = wanted.reduce((most, { from, to }) => Math.max(most, to - from), 0)
  const pieces: Piece[] = []
  // Reuse one buffer per worker, because faulting in fresh memory takes longer than reading from the disk.
  const buffers: Buffer[] = []
  const piecesThatFit = Math.max(1, Math.floor((memoryShareMax * memoryBytes()) / pieceBytesMax))
  await forEachConcurrently(wanted, Math.min(concurrentPiecesMax, piecesThatFit), async (range, index, worker) => {
    buffers[worker] ??= Buffer.from(mappedBuffer(bufferBytes))
    if (range.file.kind === 'table') {
      if (!tableChecks.has(range.file)) tableChecks.set(range.file, options.checkTable(range.file))
      await tableChecks.get(range.file)
    }
    pieces[index] = await copyPiece(range, buffers[worker].subarray(0, range.to - range.from), options)
    const left = (piecesLeft.get(range.file) as number) - 1
    piecesLeft.set(range.file, left)
    if (left === 0) await options.copied(range.file)
  })
  // These buffers prompt no garbage collection, so they could otherwise stay for a long time.
  for (const buffer of buffers) if (buffer.length >= 4 * MiB) discardPages(buffer)
  return pieces
}

function piecesOf(file: HeldFile, from: number, { clock, rate, signal }: CopyOptions): PieceRange[] {
  const count = Math.ceil((file.bytes - from) / pieceBytesMax)
  const check = new OrderedVerifier(file, from, new UpkeepJob(clock, { share: rate.share, signal }))
  return Array.from({ length: count }, (_, i) => {
    const at = from + i * pieceBytesMax
    return { file, from: at, to: Math.min(file.bytes, at + pieceBytesMax), check }
  })
}

async function copyPiece(range: PieceRange, bytes: Uint8Array, options: CopyOptions): Promise<Piece> {
  const { vault, clock, storeId, sequence, present, rate, signal, progress } = options
  const { file, from, to, check } = range
  const { kind, number, seed } = file
  const reading = rate.read(bytes.length, () => readPiece(range, bytes, options))
  const checking = check.next(
    reading.then(() => bytes),
    to === file.bytes,
  )
  // Wait for both even if one fails, so that nothing still reads the file after it is released.
  const [read, checked] = await Promise.allSettled([reading, checking])
  if (read.status === 'rejected') throw read.reason
  if (checked.status === 'rejected') throw checked.reason
  const piece: Piece = { kind, number, seed, from, to, crc32c: read.value, sequence }
  const isIntact = (): Promise<boolean> =>
    vault.readPiece(storeId, piece, signal).then(
      () => true,
      () => false,
    )
  const isPresent = present.has(vault.pieceKey(storeId, piece)) && (await isIntact())
  if (!isPresent)
    await vault.writePiece(storeId, piece, bytes, signal, new UpkeepJob(clock, { share: rate.share, signal }))
  progress(bytes.length)
  return piece
}

/** Fills `bytes` from the file, and resolves to their checksum. */
async function readPiece({ file, from }: PieceRange, bytes: Uint8Array, options: CopyOptions): Promise<number> {
  const { disk, clock, signal } = options
  const { limit, share } = options.rate
  const source = disk.open(file.path, 'read')
  try {
    let checksum = 0
    await new UpkeepJob(clock, { limit, share, signal }).inPieces(bytes.length, async (start, end) => {
      if (signal?.aborted === true) throw backupErrors.stopped()
      const readEnd = start + (await readOrZerosAsync(source, bytes, start, end - start, from + start))
      if (readEnd < end) throw backupErrors.source_short({ file: file.path, offset: from + readEnd, bytes: file.bytes })
      checksum = crc32c(checksum, bytes, start, end)
    })
    if (dropsCopied(file, options.totalBytes)) await source.dropCached(from, bytes.length)
    return checksum
  } finally {
    source.close()
  }
}
