/**
 * Scans the log files of a closed replica for runs of valid batches and the holes between and after them. It changes
 * nothing, and works on any backend regardless of other damage to the store.
 */

import { hasCode, MiB } from '@orbitkv/base'
import { align8, crc32c } from '@orbitkv/bytes'
import type { Disk } from '@orbitkv/runtime'
import { readDurableWatermark } from '../durable-watermark.ts'
import { entriesOf, logDirectoryOf, segmentFileName, segmentNumberOf, shardDirectoryOf } from '../layout.ts'
import type { LogAddress } from '../log.ts'
import { backendOf } from '../manifest.ts'
import { findManifest } from '../recovery/find-manifest.ts'
import { findSegmentManifest, readWhole } from '../recovery/find-segment-manifest.ts'
import type { Steps } from '../recovery/steps.ts'
import type { SegmentManifest } from '../segment-manifest.ts'
import { segmentHeader, segmentHeaderBytes } from '../segments/format.ts'
import { type BatchHead, findBatch, newBatchHead, skipZeros } from '../segments/scan.ts'
import { decodeHeader, encodeHeader, type SegmentHeader } from '../segments/segment.ts'
import { readCommitMark } from './commit-mark.ts'

/** A run is split at this size, which bounds how much must be read to find one of its batches. */
const runBytesMax = 1 * MiB

export interface Extent {
  readonly path: string
  readonly seed: number
  readonly start: number
  end: number
}

/** Consecutive valid batches of one segment. */
export interface Run extends Extent {
  readonly first: number
  last: number
}

/** A byte range of one segment that holds no valid batch. It is blank if it contains only zeros. */
export interface Gap extends Extent {
  readonly isBlank: boolean
  /** Whether the range extends to the end of its file, in which case a patch may extend it. */
  readonly isLast: boolean
  /** What is known of the segment's header, if that is lost. The range may then hold valid batches of another seed. */
  readonly lostHeader?: Omit<SegmentHeader, 'seed'> | undefined
}

export interface Hole {
  /** The position of the last valid batch before the hole. */
  readonly after: number
  /** The epoch of that batch, unless it is no longer in the log. */
  readonly epoch: number | undefined
  /** The revision of that batch. */
  readonly revision: number
  readonly gaps: readonly Gap[]
  /** The first valid batch after the hole. Undefined if the hole is at the end of the log. */
  readonly next: Pick<BatchHead, 'position' | 'epoch'> | undefined
}

export interface LogSurvey {
  /** The position up to which the replica has recorded its log as committed (commit-mark.ts). */
  readonly committed: number
  /** The last valid batch. If there is none, the position just before the log starts, with an unknown epoch. */
  readonly last: { readonly position: number; readonly revision: number; readonly epoch: number | undefined }
  /** False if batches that were synced may have followed `last`. */
  readonly isEndCertain: boolean
  readonly runs: readonly Run[]
  readonly holes: readonly Hole[]
  /** Segments with an invalid header, each with the corrected header if it could be determined. */
  readonly badHeaders: ReadonlyMap<string, Uint8Array | undefined>
}

/**
 * Scans the log. With scope 'tail', scans only the last segments, because in earlier ones recovery itself can
 * distinguish corruption from a torn write.
 */
export function* surveyLog(disk: Disk, store: string, scope: 'all' | 'tail'): Steps<LogSurvey> {
  const numbers = entriesOf(disk, logDirectoryOf(store)).flatMap((name) => segmentNumberOf(name) ?? [])
  const storeId = readStoreId(disk, store)
  const options = { disk, directory: shardDirectoryOf(store), logDirectory: logDirectoryOf(store), storeId }
  const { base, logStart } =
    storeId !== '' && disk.exists(options.logDirectory)
      ? findSegmentManifest(options).contents
      : { base: undefined, logStart: 1 }
  const segments = numbers.filter((number) => number >= logStart)
  for (let from = scope === 'all' ? 0 : Math.max(0, segments.length - 1); ; from--) {
    const scan = new Scan(disk, logDirectoryOf(store), storeId, from === 0 ? base : undefined)
    for (const number of segments.slice(from)) yield* scan.segment(number)
    if (from === 0 || scan.isDurableFrom(segments[from])) return scan.finish()
  }
}

class Scan {
  readonly #disk: Disk
  readonly #directory: string
  readonly #storeId: string
  readonly #runs: Run[] = []
  readonly #holes: Hole[] = []
  readonly #badHeaders = new Map<string, Uint8Array | undefined>()
  #last: LogSurvey['last'] | undefined
  /** Where the last valid batch ends. */
  #end: LogAddress = { segment: 0, bytes: 0 }
  /** The durable watermark recorded in the last valid batch. */
  #durable: LogAddress = { segment: 0, bytes: 0 }
  /** The invalid ranges after the last valid batch. */
  #gaps: Gap[] = []
  #hasSkippedSegment = false
  /** Where the last unreadable block ends. It reads as zeros, but may hold synced batches. */
  #unreadableEnd: LogAddress = { segment: 0, bytes: 0 }

  /**
   * `base` is the point in the log just before the first segment. Without it, the scan starts at the first valid batch.
   */
  constructor(disk: Disk, directory: string, storeId: string, base: SegmentManifest['base'] | undefined) {
    this.#disk = disk
    this.#directory = directory
    this.#storeId = storeId
    this.#last = base && { position: base.position, revision: base.revision, epoch: undefined }
  }

  *segment(number: number): Steps<void> {
    const path = `${this.#directory}/${segmentFileName(number)}`
    const image = this.#read(path, number)
    this.#hasSkippedSegment ||= image === undefined
    if (image === undefined) return
    const { bytes, size } = image
    const words = new Uint32Array(bytes.buffer)
    const seed = words[segmentHeader.seed / 4]
    const addGap = (start: number, end: number, isLast: boolean, lostHeader?: Gap['lostHeader']): void =>
      void this.#gaps.push({
        path,
        seed,
        start,
        end,
        isLast,
        lostHeader,
        isBlank: skipZeros(words, start, end) === end,
      })
    const isUnused = skipZeros(words, 0, bytes.length) === bytes.length && this.#unreadableEnd.segment !== number
    if (size < segmentHeaderBytes || isUnused) return
    const head = newBatchHead()
    let start: number = segmentHeaderBytes
    for (let at = start; findBatch(bytes, words, seed, at, size, head); at = head.offset + head.batchBytes) {
      if (head.position <= (this.#last?.position ?? 0)) continue
      if (head.offset > start) addGap(start, head.offset, false)
      this.#add(path, seed, head)
      start = head.offset + head.batchBytes
      this.#end = { segment: number, bytes: start }
      yield
    }
    const isLost = !hasValidHeader(bytes) && this.#storeId !== ''
    const header = { kind: 'log', number, createdAt: 0, storeId: this.#storeId } as const
    const isSeedProven = start > segmentHeaderBytes
    if (isLost && isSeedProven) {
      encodeHeader(bytes, { ...header, seed })
      this.#badHeaders.set(path, bytes.slice(0, segmentHeaderBytes))
    }
    addGap(start, align8(size), true, isLost && !isSeedProven ? header : undefined)
  }

  /** Whether a watermark shows that everything before a segment was synced. */
  isDurableFrom(number: number): boolean {
    const watermarks = [this.#durable, readDurableWatermark(this.#disk, this.#directory)]
    return (
      this.#last !== undefined && watermarks.some((watermark) => isBeyond(watermark, { segment: number, bytes: 0 }))
    )
  }

  finish(): LogSurvey {
    const committed = readCommitMark(this.#disk, this.#directory) ?? 0
    const last = this.#last ?? { position: 0, revision: 0, epoch: undefined }
    const isEndCertain =
      this.#last !== undefined &&
      !this.#hasSkippedSegment &&
      !isBeyond(this.#unreadableEnd, this.#end) &&
      this.#gaps.every(({ isBlank }) => isBlank) &&
      committed <= last.position &&
      (last.epoch === undefined || !isBeyond(readDurableWatermark(this.#disk, this.#directory), this.#end))
    if (!isEndCertain) this.#addHole(last, undefined)
    return { committed, last, isEndCertain, runs: this.#runs, holes: this.#holes, badHeaders: this.#badHeaders }
  }

  #add(path: string, seed: number, head: BatchHead): void {
    const { position, revision, epoch, offset: start, batchBytes } = head
    const last = this.#last
    if (last !== undefined && (position > last.position + 1 || this.#gaps.some(({ isBlank }) => !isBlank)))
      this.#addHole(last, { position, epoch })
    const run = this.#runs.at(-1)
    if (run?.path === path && run.end === start && start - run.start < runBytesMax) {
      run.end += batchBytes
      run.last = position
    } else this.#runs.push({ path, seed, start, end: start + batchBytes, first: position, last: position })
    this.#last = { position, revision, epoch }
    this.#durable = { segment: head.durableSegment, bytes: head.durableBytes }
    if (this.#gaps.length > 0) this.#gaps = []
    this.#hasSkippedSegment = false
  }

  #addHole({ position: after, epoch, revision }: LogSurvey['last'], next: Hole['next']): void {
    this.#holes.push({ after, epoch, revision, gaps: this.#gaps, next })
  }

  /** Reads a whole segment. Returns undefined if it cannot be read or belongs to another log. */
  #read(path: string, number: number): { bytes: Uint8Array; size: number } | undefined {
    let image: { bytes: Uint8Array; size: number }
    try {
      image = readWhole(this.#disk, path, (_, end) => {
        this.#unreadableEnd = { segment: number, bytes: end }
      })
    } catch (error) {
      if (hasCode(error, 'disk.failed')) return undefined
      throw error
    }
    const { bytes, size } = image
    if (size >= segmentHeaderBytes && !hasValidHeader(bytes) && bytes.some((byte) => byte !== 0)) {
      const isCorrected = correctBit(bytes.subarray(0, segmentHeaderBytes), () => hasValidHeader(bytes))
      this.#badHeaders.set(path, isCorrected ? bytes.slice(0, segmentHeaderBytes) : undefined)
    }
    const header = decodeHeader(path, bytes, size)
    if ('problem' in header) return image
    return header.number === number && (this.#storeId || header.storeId) === header.storeId ? image : undefined
  }
}

/**
 * Whether a durable watermark lies past an address. A watermark that covers only a segment header is ignored, because
 * it does not show that any batch was synced.
 */
function isBeyond(watermark: LogAddress, address: LogAddress): boolean {
  if (watermark.bytes <= segmentHeaderBytes) return false
  return (
    watermark.segment > address.segment || (watermark.segment === address.segment && watermark.bytes > address.bytes)
  )
}

/** Returns an empty string if the id cannot be determined. */
function readStoreId(disk: Disk, store: string): string {
  try {
    return findManifest(disk, store, backendOf(disk, store)).manifest.storeId
  } catch (error) {
    if (hasCode(error, 'disk.not_found') || hasCode(error, 'engine.corrupt')) return ''
    throw error
  }
}

export function hasValidHeader(bytes: Uint8Array): boolean {
  return new Uint32Array(bytes.buffer)[segmentHeader.checksum / 4] === crc32c(0, bytes, 0, segmentHeader.checksum)
}

/**
 * Repairs a single flipped bit in a segment header or footer by trying each bit until `isValid` passes. No peer has a copy
 * of these bytes, but they are few enough for the checksum to identify the bit. Returns false if no bit works.
 */
export function correctBit(bytes: Uint8Array, isValid: () => boolean): boolean {
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    const byte = bytes[bit >> 3]
    bytes[bit >> 3] = byte ^ (1 << (bit & 7))
    if (isValid()) return true
    bytes[bit >> 3] = byte
  }
  return false
}
