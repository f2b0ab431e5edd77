/**
 * Appends to one segment's file in whole blocks, past the page cache. Only log-writer.ts uses it. Rationale:
 * docs/decisions/log.md
 *
 * Invariants:
 * 1. No other append starts while a direct write runs, since the two would share a block and could land in any order.
 * 2. The last block is restored from a private copy first, so a stray write to the image never reaches committed bytes.
 * 3. A copy that was read from the file replaces only a damaged image, and is then verified like any other read.
 */

import { assert, KiB, MiB } from '@orbitkv/base'
import { type DirectFile, directBlockBytes, readOrZeros } from '@orbitkv/runtime'
import { segmentHeaderBytes } from './segments/format.ts'
import { newBatchHead, readBatchHead } from './segments/scan.ts'
import { decodeHeader, type Segment } from './segments/segment.ts'

/** Larger writes go through the page cache. Their size is what costs, and they could fill the device's queue. */
const writeBytesMax = 4 * MiB

/**
 * The first write to an allocated block must also commit the file system's journal. So a commit that reaches such a block
 * writes this many zeros after its data, and the commits that follow only overwrite.
 */
const fillBytes = 512 * KiB
/** After a larger commit, the zeros would double the bytes written and spare few commits. */
const fillingBytesMax = fillBytes / 8

const blockStart = (offset: number): number => offset - (offset % directBlockBytes)
const blockEnd = (offset: number): number => blockStart(offset + directBlockBytes - 1)

export class DirectAppender {
  readonly segment: Segment
  readonly #file: DirectFile
  readonly #assertInPlace: (() => void) | undefined
  /** The file's last, partly filled block, up to offset `#tailEnd`. */
  readonly #tail = new Uint8Array(directBlockBytes)
  #tailEnd = -1
  /** Direct writes have covered the file up to this offset, so the page cache lacks the blocks before it. */
  #filledEnd = 0
  /** The offset up to which the running write covers the segment; 0 if there is none. */
  #runningEnd = 0

  constructor(segment: Segment, file: DirectFile, assertInPlace: (() => void) | undefined) {
    this.segment = segment
    this.#file = file
    this.#assertInPlace = assertInPlace
  }

  /** Whether the unwritten bytes can be written as whole blocks, within the allocated space. */
  get fits(): boolean {
    const { end, writtenEnd, zeroedEnd } = this.segment
    return blockEnd(end) <= zeroedEnd && blockEnd(end) - blockStart(writtenEnd) <= writeBytesMax
  }

  get isRunning(): boolean {
    return this.#runningEnd > 0
  }

  /** Writes the unwritten bytes durably. Everything before them must be durable. */
  sync(): Promise<void> {
    this.#assertInPlace?.()
    const segment = this.segment
    const { end, writtenEnd, zeroedEnd } = segment
    assert(!this.isRunning, 'commits do not overlap')
    assert(segment.durableEnd === writtenEnd, 'a direct write does not sync what the page cache holds')
    const [from, to] = [blockStart(writtenEnd), blockEnd(end)]
    const fills = to > this.#filledEnd && to - from <= fillingBytesMax
    const zeroBytes = fills ? Math.min(fillBytes, blockStart(zeroedEnd) - to) : 0
    this.#filledEnd = Math.max(this.#filledEnd, to + zeroBytes)
    const written = this.#file.write(this.#takeBlocks(), to - from, from, zeroBytes)
    this.#runningEnd = end
    segment.isUncached = true
    // After `wait`, another write may be running by the time this one is reported.
    return written.then(() => {
      if (this.#runningEnd === end) this.#endRunning()
    })
  }

  trySync(): boolean {
    // `wait` throws the same error.
    this.sync().catch(() => {})
    this.wait()
    return true
  }

  /** Blocks until the running write has ended, and throws if it failed. */
  wait(): void {
    this.#file.wait()
    this.#endRunning()
  }

  /**
   * Writes the unwritten bytes to the page cache. The kernel would first read a block that it lacks and that is written
   * in part, so these are whole blocks too. Returns false, having done nothing, if an ordinary write will do.
   */
  writeToCache(): boolean {
    const { file, writtenEnd, end } = this.segment
    assert(!this.isRunning, 'the running write was waited for')
    if (writtenEnd >= this.#filledEnd || !this.fits) return false
    const from = blockStart(writtenEnd)
    file.write(this.#takeBlocks(), 0, blockEnd(end) - from, from)
    return true
  }

  close(): void {
    this.#file.close()
  }

  #endRunning(): void {
    if (!this.isRunning) return
    this.segment.markWritten(this.#runningEnd)
    this.segment.markDurable(this.#runningEnd)
    this.#runningEnd = 0
  }

  /** Returns the image's blocks that have unwritten bytes, between the tail and zeros, and keeps the new tail. */
  #takeBlocks(): Uint8Array {
    const { bytes, writtenEnd, end } = this.segment
    const from = blockStart(writtenEnd)
    if (this.#tailEnd !== writtenEnd) this.#readTail(from)
    bytes.set(this.#tail.subarray(0, writtenEnd - from), from)
    bytes.fill(0, end, blockEnd(end))
    this.#tail.set(bytes.subarray(blockStart(end), end))
    this.#tailEnd = end
    return bytes.subarray(from, blockEnd(end))
  }

  /** After an ordinary write, the block is usually in the page cache. If it is damaged, the next write repairs it. */
  #readTail(from: number): void {
    const { segment } = this
    const inImage = segment.bytes.subarray(from, segment.writtenEnd)
    const tail = this.#tail.subarray(0, inImage.length)
    readOrZeros(segment.file, tail, 0, tail.length, from)
    if (Buffer.compare(tail, inImage) === 0) return
    if (isImageIntact(segment)) tail.set(inImage)
    else {
      segment.forgetVerified()
      segment.unverifiedEnd = segment.writtenEnd
    }
  }
}

/** Verifies all that was written, since a block does not say where its batches start. Only damage leads here. */
function isImageIntact({ file, bytes, words, seed, writtenEnd }: Segment): boolean {
  const head = newBatchHead()
  let at: number = segmentHeaderBytes
  while (at < writtenEnd && readBatchHead(bytes, words, seed, at, writtenEnd, head)) at += head.batchBytes
  return at === writtenEnd && !('problem' in decodeHeader(file.path, bytes, writtenEnd))
}
