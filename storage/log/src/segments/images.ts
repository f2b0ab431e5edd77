/**
 * A pool of large, equally sized buffers: images (in-memory copies of whole segments) for the log, or windows for streaming
 * through a segment to check or write it.
 *
 * A sealed segment keeps its image while memory allows and it is not mostly overwritten: the first touch of each page of a
 * new mapping costs microseconds, and random reads benefit from 2 MiB pages (docs/decisions/log.md).
 *
 * A new image costs a page fault per page, so unused (spare) images are reused. Every image after the first is
 * allocated as a memory mapping, since an ordinary allocation of this size triggers a V8 garbage collection. A spare
 * that will not be needed soon is freed, so only a fast-growing log keeps one. So is the unused end of a reused image.
 *
 * Invariant: no view of an image remains in use after it is returned to the pool.
 */

import { MiB } from '@orbitkv/base'
import { discardPages, freeBuffer, largeBuffer, mappedBuffer, takePages } from '@orbitkv/bytes'
import { type Clock, comfortBytes, type Timer } from '@orbitkv/runtime'
import type { Segment } from './segment.ts'

/**
 * A segment releases its image, even if memory is available, once this fraction of its bytes is dead (overwritten).
 * Such a segment gets few reads, and reusing its buffer avoids page faults.
 */
const deadShareMax = 31 / 32

/** `trim` releases a segment's image once at least this fraction of its bytes is dead (overwritten). */
export const trimmedDeadShare: number = 2 / 3

/** An unused buffer is freed once the log grows by less than this fraction of a segment between two checks. */
const growthShareMin = 1 / 16
const spareCheckMs = 2000

/** The active segment's buffer is prefaulted at least this far beyond the end of the log. This is one huge page. */
const pagesAheadBytes = 2 * MiB

/** Bytes held by all the pools of this thread. */
let totalHeldBytes = 0

export class Images {
  readonly #bytes: number
  readonly #countMax: number
  readonly #spares: Uint8Array[] = []
  /** Sealed segments that still have their image, oldest first. */
  readonly #kept: Segment[] = []
  /** Bytes of the memory budget that are currently available for images of sealed segments. */
  roomBytes = (): number => Number.POSITIVE_INFINITY
  /** How many unused buffers a growing log may keep, within its room. */
  sparesMax = 1
  /** Bytes appended to the log so far. */
  writtenBytes = (): number => 0
  /** The segment that receives appends, if any. */
  active = (): Segment | undefined => undefined
  readonly #clock: Clock | undefined
  #spareTimer: Timer | undefined
  #allocations = 0
  #copiedBytes = 0
  /** How far the active segment's buffer has been prefaulted. */
  #prefaultedTo = { segment: 0, bytes: 0 }

  /**
   * `bytes` is the pooled buffer size; larger buffers are not reused. `bytesMax` limits the memory that full segments
   * may keep for their in-memory copies. Without a clock, unused buffers never expire.
   */
  constructor(bytes: number, bytesMax = 0, clock?: Clock) {
    this.#clock = clock
    this.#bytes = bytes
    this.#countMax = Math.floor(Math.min(bytesMax, comfortBytes()) / bytes)
  }

  /** Whether a segment may keep its in-memory copy (image) after it is full, instead of being read from its file. */
  get areKept(): boolean {
    return this.#countMax > 0
  }

  /** Memory held in the images of full segments, in copies of live records and in unused buffers. */
  get heldBytes(): number {
    return (this.#kept.length + this.#spares.length) * this.#bytes + this.#copiedBytes
  }

  /** How much more the copies of live records may take, with room left for the next image. It may be negative. */
  get roomForCopies(): number {
    const ownBytes = Math.min(this.#countMax * this.#bytes, this.roomBytes()) - this.#kept.length * this.#bytes
    return Math.min(ownBytes - this.#copiedBytes, comfortBytes() - totalHeldBytes) - this.#bytes
  }

  /** Counts the memory that a copy of live records has taken, or with a negative number has freed. */
  countCopied(bytes: number): void {
    this.#copiedBytes += bytes
    totalHeldBytes += bytes
  }

  /** Returns a buffer of at least `bytes`, which must be a multiple of 8. */
  take(bytes: number): Uint8Array {
    if (bytes > this.#bytes) return new Uint8Array(largeBuffer(bytes))
    const spare = this.#spares.pop()
    if (spare === undefined) return new Uint8Array((this.#allocations++ > 0 ? mappedBuffer : largeBuffer)(this.#bytes))
    totalHeldBytes -= this.#bytes
    return spare
  }

  /**
   * Prefaults the active segment's buffer ahead of the log, because allocating and zeroing a 2 MiB page can block the
   * event loop for milliseconds. Skipped at the start of a segment, to keep small stores small.
   */
  prefault(segment: Segment): void {
    const { number, bytes, zeroedEnd } = segment
    const from = this.#prefaultedEnd(segment)
    if (zeroedEnd < pagesAheadBytes || from >= zeroedEnd + pagesAheadBytes) return
    const to = Math.min(from + 2 * pagesAheadBytes, bytes.length)
    takePages(bytes, from, to - from)
    this.#prefaultedTo = { segment: number, bytes: to }
  }

  /**
   * Returns a buffer to the pool. The pool may keep one unused buffer beyond its memory limit. One is enough, because
   * the log alternates between two buffers, and only one task streams a segment at a time.
   */
  giveBack(image: Uint8Array): void {
    // Opening may read many oversized segments. Once the log takes writes, a view may be the value of the current one.
    if (image.length > this.#bytes && this.active() === undefined) freeBuffer(image as Uint8Array<ArrayBuffer>)
    if (image.length !== this.#bytes) return
    this.#spares.push(image)
    totalHeldBytes += this.#bytes
    this.#dropSpares()
    this.#expireSpares()
  }

  /**
   * Lets a newly sealed segment keep its image (in-memory copy). If some segment must release its image as a result,
   * returns that segment, which may be this one. The most overwritten segment is chosen, or else the oldest.
   */
  keep(segment: Segment, deadBytesOf: (segment: number) => number = () => 0): Segment | undefined {
    if (!this.areKept || segment.capacity !== this.#bytes) return segment
    this.#kept.push(segment)
    totalHeldBytes += this.#bytes
    this.#dropSpares()
    let victim = this.#kept[0]
    let deadShare = 0
    for (const kept of this.#kept) {
      const share = deadBytesOf(kept.number) / kept.end
      if (share <= deadShare) continue
      victim = kept
      deadShare = share
    }
    if (!this.#areTooMany && deadShare < deadShareMax) return undefined
    this.forget(victim)
    return victim
  }

  /**
   * Releases the images of mostly overwritten segments down to `sparedBytes`, and then the oldest until the rest fit in
   * the budget. `unload` must take a segment's image and give it back. Returns whether any segment still has its image.
   */
  trim(deadBytesOf: (segment: number) => number, unload: (segment: Segment) => void, sparedBytes = 0): boolean {
    const release = (segment: Segment): void => {
      this.forget(segment)
      unload(segment)
    }
    for (const segment of this.#kept.filter(({ number, end }) => deadBytesOf(number) >= end * trimmedDeadShare)) {
      if (this.#kept.length * this.#bytes > sparedBytes) release(segment)
    }
    const countMax = Math.max(0, Math.floor(this.roomBytes() / this.#bytes))
    while (this.#kept.length > countMax) release(this.#kept[0])
    this.#freeSpares(this.sparesMax)
    return this.#kept.length > 0
  }

  /** Stops tracking a segment that was removed or became writable again. */
  forget(segment: Segment): void {
    const at = this.#kept.indexOf(segment)
    if (at < 0) return
    this.#kept.splice(at, 1)
    totalHeldBytes -= this.#bytes
  }

  close(): void {
    this.#spareTimer?.cancel()
    this.#freeSpares()
    totalHeldBytes -= this.heldBytes
    this.#kept.length = 0
    this.active = () => undefined
  }

  /** Schedules the freeing of unused buffers. One is kept for as long as the log grows fast enough to need it soon. */
  #expireSpares(): void {
    const writtenBefore = this.writtenBytes()
    this.#spareTimer?.cancel()
    this.#spareTimer = this.#clock?.after(spareCheckMs, () => {
      const isGrowing = this.writtenBytes() - writtenBefore >= this.#bytes * growthShareMin
      this.#freeSpares(isGrowing ? this.sparesMax : 0)
      if (isGrowing) this.#expireSpares()
      else this.#freeUnusedEnds()
    })
  }

  /** A reused image occupies memory up to its capacity, however little its segment holds. */
  #freeUnusedEnds(): void {
    for (const { bytes, end } of this.#kept) discardPages(bytes.subarray(end))
    const active = this.active()
    if (active !== undefined) discardPages(active.bytes.subarray(this.#prefaultedEnd(active)))
  }

  #prefaultedEnd({ number, end, zeroedEnd }: Segment): number {
    return Math.max(end, zeroedEnd, this.#prefaultedTo.segment === number ? this.#prefaultedTo.bytes : 0)
  }

  #dropSpares(): void {
    while (this.#spares.length > 1 && this.#areTooMany) this.#freeSpares(this.#spares.length - 1)
  }

  /**
   * Frees all but the newest `kept` unused buffers now, because the garbage collector might not do so for a long time.
   */
  #freeSpares(kept = 0): void {
    while (this.#spares.length > kept) {
      freeBuffer(this.#spares.shift() as Uint8Array<ArrayBuffer>)
      totalHeldBytes -= this.#bytes
    }
  }

  get #areTooMany(): boolean {
    const count = this.#kept.length + Math.max(0, this.#spares.length - 1)
    return count > this.#countMax || count * this.#bytes > this.roomBytes() || totalHeldBytes > comfortBytes()
  }
}
