/**
 * Verifies every byte of one segment on disk: the batches and their order, or the sorted records and the footer. It reads
 * the file instead of a mapping, and works in steps so that the event loop keeps running.
 *
 * Only a sliding window of the segment is in memory, whatever its size. The window grows if a batch or record does not fit,
 * or if nothing valid follows.
 */

import { KiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import { readOrZerosAsync } from '@orbitkv/runtime'
import { segmentHeaderBytes, sortedFooterBytes } from '../segments/format.ts'
import type { Images } from '../segments/images.ts'
import { LogRecord } from '../segments/record.ts'
import { findBatch, forEachRecord, newBatchHead, readBatchHead } from '../segments/scan.ts'
import { decodeHeader, type Segment, unreadableProblem } from '../segments/segment.ts'
import { findSortedRecord, forEachSortedRecord, readFooter, type SortedImage } from '../segments/sorted-segment.ts'

const stepBytesMax = 256 * KiB
/** Each read fills at most this fraction of the window, so that the window rarely has to slide. */
const stepShare = 1 / 4

export interface Checked {
  batches: number
  records: number
  /** Positions of the first and last batch; 0 if there are none. */
  firstPosition: number
  lastPosition: number
}

type OnFault = (offset: number, problem: string) => void
type Visit = (record: LogRecord, offset: number) => void

export interface CheckOptions {
  /** The pool that supplies the read window. */
  readonly windows: Images
  /**
   * Called with each valid record and its offset in the segment (`record.start` is relative to the window). The record is
   * reused.
   */
  readonly visit?: Visit
  /** Called for each damaged range. */
  readonly fault: OnFault
  /** If true, skips the record checksums of a batch whose own checksum matches. */
  readonly trustsBatches?: boolean
  /** If true, cached pages are read synchronously, and `step` is responsible for yielding to the event loop. */
  readonly readsOnLoop?: boolean
  /** If true, a directly written segment's image is checked instead of its file. The caller must have pinned the image. */
  readonly prefersImage?: boolean
  /** If true, the file leaves the page cache afterwards, except for the pages that reads have mapped. */
  readonly dropsCached?: boolean
  /** Called after each step with the bytes read. Throwing aborts the check. */
  readonly step?: (bytes: number) => void | Promise<void>
}

/** Checks a segment. `end` is the offset at which its batches or records end. */
export async function checkSegment(segment: Segment, end: number, options: CheckOptions): Promise<Checked> {
  const window = new Window(options.windows, segment.seed)
  try {
    const checked = await checkThrough(window, segment, end, options)
    if (options.dropsCached === true && segment.mapping !== undefined) await segment.file.dropCached(0, end)
    return checked
  } finally {
    options.windows.giveBack(window.bytes)
  }
}

async function checkThrough(
  window: Window,
  segment: Segment,
  end: number,
  {
    visit = () => {},
    fault,
    trustsBatches = false,
    readsOnLoop = false,
    prefersImage = false,
    step = () => {},
  }: CheckOptions,
): Promise<Checked> {
  const isSorted = segment.kind === 'sorted'
  const fileEnd = isSorted ? end + sortedFooterBytes : end
  const checker = isSorted ? new SortedChecker(window, visit) : new LogChecker(window, visit, fault, trustsBatches)
  const stepBytes = Math.min(stepBytesMax, window.bytes.length * stepShare)
  let readTo = 0
  let badEnd = -1
  const onBad = (from: number, to: number): void => {
    if (from !== badEnd) fault(from, unreadableProblem)
    badEnd = to
  }
  while (readTo < fileEnd) {
    const wanted = Math.min(stepBytes, fileEnd - readTo)
    window.reserve(wanted)
    let read = -1
    if (prefersImage && segment.isUncached && segment.mapping === undefined) {
      window.bytes.set(segment.bytes.subarray(readTo, readTo + wanted), window.filled)
      read = wanted
    } else if (readsOnLoop) read = segment.file.readResident(window.bytes, window.filled, wanted, readTo)
    if (read === -1) read = await readOrZerosAsync(segment.file, window.bytes, window.filled, wanted, readTo, onBad)
    if (read === 0) {
      fault(readTo, `the file ends here, ${fileEnd - readTo} bytes early`)
      return checker.checked
    }
    if (readTo === 0) {
      const header = decodeHeader(segment.file.path, window.bytes, read)
      if ('problem' in header) fault(0, header.problem)
    }
    readTo += read
    window.filled += read
    checker.advance(Math.min(readTo, end) - window.from)
    await step(read)
  }
  checker.finish(end, fault)
  return checker.checked
}

/** A sliding buffer over a segment: the bytes read but not yet checked, preceded by some that have been. */
class Window implements SortedImage {
  readonly #windows: Images
  readonly seed: number
  bytes: Uint8Array
  words: Uint32Array
  /** Offset of the window in the segment. */
  from = 0
  /** Offsets in the window: the end of the data read (`filled`), and the next batch or record (`at`). */
  filled = 0
  at: number = segmentHeaderBytes
  validBlock?: number

  constructor(windows: Images, seed: number) {
    this.#windows = windows
    this.seed = seed
    this.bytes = windows.take(0)
    this.words = new Uint32Array(this.bytes.buffer)
  }

  /** Makes room for `wanted` more bytes by discarding those already checked. */
  reserve(wanted: number): void {
    const { bytes, at, filled } = this
    if (filled + wanted <= bytes.length) return
    const left = filled - at
    // Keep half of the window free, or it would slide on every step.
    if (2 * (left + wanted) <= bytes.length) bytes.copyWithin(0, at, filled)
    else {
      this.bytes = this.#windows.take(2 * bytes.length)
      this.words = new Uint32Array(this.bytes.buffer)
      this.bytes.set(bytes.subarray(at, filled))
      this.#windows.giveBack(bytes)
    }
    this.from += at
    this.filled = left
    this.at = 0
  }
}

interface Checker {
  readonly checked: Checked
  /** Checks and consumes the valid batches or records, up to offset `filled` in the window. */
  advance(filled: number): void
  /** Reports the remaining damage up to an offset in the segment. */
  finish(end: number, fault: OnFault): void
}

class LogChecker implements Checker {
  readonly checked: Checked = { batches: 0, records: 0, firstPosition: 0, lastPosition: 0 }
  readonly #window: Window
  readonly #visit: Visit
  readonly #fault: OnFault
  readonly #trustsBatches: boolean
  readonly #head = newBatchHead()
  readonly #record = new LogRecord()

  constructor(window: Window, visit: Visit, fault: OnFault, trustsBatches: boolean) {
    this.#window = window
    this.#visit = visit
    this.#fault = fault
    this.#trustsBatches = trustsBatches
  }

  advance(filled: number): void {
    const { bytes, words, seed } = this.#window
    while (this.#window.at < filled && readBatchHead(bytes, words, seed, this.#window.at, filled, this.#head))
      this.#checkBatch()
  }

  #checkBatch(): void {
    const { bytes, words, seed, from } = this.#window
    const { checked } = this
    const head = this.#head
    if (checked.lastPosition !== 0 && head.position !== checked.lastPosition + 1) {
      this.#fault(from + head.offset, `position ${head.position} follows position ${checked.lastPosition}`)
    }
    if (checked.firstPosition === 0) checked.firstPosition = head.position
    forEachRecord(bytes, words, head, this.#record, (record) => {
      const valueEnd = record.valueStart + record.valueBytes
      const isValid =
        this.#trustsBatches || words[record.start >>> 2] === crc32c(seed, bytes, record.start + 4, valueEnd)
      if (isValid) this.#visit(record, from + record.start)
      else this.#fault(from + record.start, 'the checksum of a record does not match')
      checked.records++
    })
    checked.lastPosition = head.position
    checked.batches++
    this.#window.at = head.offset + head.batchBytes
  }

  finish(segmentEnd: number, fault: OnFault): void {
    const { bytes, words, seed, from } = this.#window
    const end = segmentEnd - from
    while (this.#window.at < end) {
      const { at } = this.#window
      const found = findBatch(bytes, words, seed, at, end, this.#head)
      const what = found ? `${this.#head.offset - at} bytes are damaged` : `damaged from here to byte ${segmentEnd}`
      fault(from + at, what)
      if (!found) return
      // The damage has been reported, so do not also report the jump in position.
      this.checked.lastPosition = 0
      this.#checkBatch()
      this.advance(end)
    }
  }
}

class SortedChecker implements Checker {
  readonly checked: Checked = { batches: 0, records: 0, firstPosition: 0, lastPosition: 0 }
  readonly #window: Window
  readonly #visit: Visit

  constructor(window: Window, visit: Visit) {
    this.#window = window
    this.#visit = visit
  }

  advance(filled: number): void {
    const window = this.#window
    window.at = forEachSortedRecord(window, window.at, filled, (record) => {
      this.checked.records++
      this.#visit(record, window.from + record.start)
    })
  }

  finish(segmentEnd: number, fault: OnFault): void {
    const window = this.#window
    const end = segmentEnd - window.from
    while (window.at < end) {
      const { at } = window
      window.at = findSortedRecord(window, at + 8, end)
      const what = window.at < end ? `${window.at - at} bytes are damaged` : `damaged from here to byte ${segmentEnd}`
      fault(window.from + at, what)
      this.advance(end)
    }
    const footer = readFooter(window.bytes, window.words, window.seed, segmentEnd + sortedFooterBytes, window.from)
    if ('problem' in footer) fault(segmentEnd, footer.problem)
    else if (footer.recordCount !== this.checked.records) {
      fault(segmentEnd, `the footer says ${footer.recordCount} records, ${this.checked.records} are valid`)
    }
  }
}
