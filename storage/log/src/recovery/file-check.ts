/**
 * Validates a log or sorted segment as a byte stream, from its start or from a batch boundary, so that a copy does not
 * propagate corruption. It stops at the first fault, unlike `verify` and the scrub (check-segment.ts), which read the
 * files themselves and report every fault.
 *
 * Invariant: the bytes accepted so far are complete, valid items (batches or records), possibly followed by one
 * incomplete item. The incomplete item is copied, so the caller's buffers are never retained.
 */

import { assert } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import { defaultLimits, type HeldFile } from '@orbitkv/engine'
import {
  batchHeader,
  batchHeaderBytes,
  batchMagic,
  recordHeaderBytes,
  segmentHeaderBytes,
  sortedFooterBytes,
} from '../segments/format.ts'
import { LogRecord } from '../segments/record.ts'
import { newBatchHead, readBatchHead, skipZeros } from '../segments/scan.ts'
import { decodeHeader } from '../segments/segment.ts'
import { forEachSortedRecord, readFooter, type SortedImage } from '../segments/sorted-segment.ts'

export interface FileFault {
  /** Offset in the file. */
  readonly offset: number
  readonly problem: string
}

/** A buffer to scan for complete items: batches, records, and the segment's header and footer. */
type Image = SortedImage

/** Upper bound on the size of any batch or record, including headers. */
const itemBytesMax = 2 * defaultLimits.batchBytesMax
const damaged = 'checksum mismatch or invalid length'

export class FileCheck {
  readonly #file: HeldFile
  readonly #head = newBatchHead()
  readonly #record = new LogRecord()
  /** The offset in the file of the item that comes next. */
  #at: number
  /**
   * Buffers an item that spans chunks. The buffer has the item's full size if that is known, and otherwise the size of
   * its header.
   */
  #partial: Uint8Array | undefined
  #partialBytes = 0
  #recordCount = 0
  /** Offset of the last valid block, which the following records refer to. It may be in an earlier chunk. */
  #validBlock = 0
  #fault: FileFault | undefined

  /** `from` is 0, or the offset of a batch in a log segment. */
  constructor(file: HeldFile, from: number) {
    this.#file = file
    this.#at = from
  }

  /** Checks the next chunk, whose length must be a multiple of 8. Returns the first fault so far. */
  take(bytes: Uint8Array): FileFault | undefined {
    // A table file is not checked here. Its backend verifies its checksums when it is read.
    if (this.#file.kind === 'table') return undefined
    assert(bytes.length % 8 === 0, 'a chunk of a segment is a multiple of 8 bytes long')
    let taken = 0
    while (this.#partial !== undefined && this.#fault === undefined && taken < bytes.length) {
      taken += this.#completePartial(this.#partial, bytes.subarray(taken))
    }
    if (this.#fault === undefined && taken < bytes.length) this.#checkItems(bytes.subarray(taken))
    return this.#fault
  }

  /** Call after the last chunk. Returns the first fault, if any. */
  end(): FileFault | undefined {
    if (this.#file.kind === 'table') return undefined
    if (this.#fault === undefined && this.#at !== this.#file.bytes) this.#fail('the file is truncated here')
    return this.#fault
  }

  /** Appends to the buffered partial item and returns the number of bytes consumed. */
  #completePartial(partial: Uint8Array, bytes: Uint8Array): number {
    const added = Math.min(partial.length - this.#partialBytes, bytes.length)
    partial.set(bytes.subarray(0, added), this.#partialBytes)
    this.#partialBytes += added
    if (this.#partialBytes === partial.length) {
      this.#partial = undefined
      this.#checkItems(partial)
    }
    return added
  }

  /** Checks the complete items and buffers a trailing partial one. */
  #checkItems(bytes: Uint8Array): void {
    const words = new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2)
    const image: Image = { bytes, words, seed: this.#file.seed, from: this.#at, validBlock: this.#validBlock }
    for (let at = 0; at < bytes.length && this.#fault === undefined; ) {
      if (this.#file.kind === 'sorted' && this.#at !== 0) {
        const passed = this.#skipRecords(image, at)
        at += passed
        this.#at += passed
        if (at === bytes.length) return
      }
      const itemBytes = this.#itemBytes(image, at)
      if (this.#fault !== undefined) return
      if (itemBytes > bytes.length - at) {
        this.#partial = new Uint8Array(itemBytes)
        this.#partial.set(bytes.subarray(at))
        this.#partialBytes = bytes.length - at
        return
      }
      if (!this.#isValid(image, at, itemBytes)) this.#fail(damaged)
      at += itemBytes
      this.#at += itemBytes
    }
  }

  /** Skips the complete, valid records at an offset and returns their total size. */
  #skipRecords(image: Image, at: number): number {
    const recordsEnd = at + this.#file.bytes - sortedFooterBytes - this.#at
    const count = (): void => {
      this.#recordCount++
    }
    const end = forEachSortedRecord(image, at, Math.min(image.bytes.length, recordsEnd), count)
    this.#validBlock = image.validBlock ?? 0
    return end - at
  }

  /** The length of the item at an offset, or of its header if the full length is not known yet. */
  #itemBytes(image: Image, at: number): number {
    const { kind, bytes: end } = this.#file
    const { words } = image
    const available = image.bytes.length - at
    const left = end - this.#at
    let itemBytes: number
    if (this.#at === 0) itemBytes = segmentHeaderBytes
    else if (kind === 'log') {
      // A segment may end in preallocated zeros.
      if (words[at >>> 2] === 0) itemBytes = Math.min(available, left)
      else if (available < batchHeaderBytes) itemBytes = batchHeaderBytes
      else itemBytes = words[(at + batchHeader.batchBytes) >>> 2]
    } else if (left === sortedFooterBytes) itemBytes = sortedFooterBytes
    else if (available < recordHeaderBytes) itemBytes = recordHeaderBytes
    else {
      const { valueStart, valueBytes } = this.#record.moveTo(image.bytes, words, at)
      itemBytes = align8(valueStart - at + valueBytes)
    }
    const isPossible = itemBytes > 0 && itemBytes % 8 === 0 && itemBytes <= Math.min(left, itemBytesMax)
    if (!isPossible) this.#fail(damaged)
    return itemBytes
  }

  #isValid(image: Image, at: number, itemBytes: number): boolean {
    const { kind, number, path, seed } = this.#file
    const { bytes, words } = image
    const end = at + itemBytes
    if (this.#at === 0) {
      const header = decodeHeader(path, bytes.slice(at, end), itemBytes)
      return !('problem' in header) && header.kind === kind && header.number === number && header.seed === seed
    }
    if (kind === 'log') {
      if (words[at >>> 2] !== batchMagic) return skipZeros(words, at, end) === end
      return readBatchHead(bytes, words, seed, at, end, this.#head)
    }
    if (this.#at + itemBytes === this.#file.bytes) {
      const footer = readFooter(bytes, words, seed, this.#file.bytes, this.#at - at)
      return !('problem' in footer) && footer.recordCount === this.#recordCount
    }
    // `#skipRecords` would have skipped a valid record.
    return false
  }

  #fail(problem: string): void {
    this.#fault = { offset: this.#at, problem }
  }
}
