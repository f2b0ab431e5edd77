/**
 * Decides when a sealed segment gives up its image for a mapping of its file: when the pool has no room for it, or when it is
 * mostly overwritten. Only log.ts uses it. Rationale: docs/decisions/log.md
 *
 * A mostly overwritten segment first copies its live records, and does so again whenever most of those have been overwritten.
 * The copies have only the room that the images leave.
 *
 * A directly written file is first read into the page cache. Otherwise every first read of a recent record that has no copy
 * would wait for the disk.
 */

import { MiB, OrbitError } from '@orbitkv/base'
import type { Clock, Timer } from '@orbitkv/runtime'
import { type Images, trimmedDeadShare } from './segments/images.ts'
import { copyLiveRecords, type LiveCopy } from './segments/live-copy.ts'
import type { Segment } from './segments/segment.ts'

export interface SealedImagesOptions {
  readonly clock: Clock
  readonly images: Images
  /** Returns how many bytes of a segment belong to records that have since been overwritten. */
  readonly deadBytesOf: (segment: number) => number
  /** Undefined if no copies are wanted. */
  readonly isLive: ((segment: number, offset8: number) => boolean) | undefined
  /** Switches a segment to a mapping. */
  readonly map: (segment: Segment) => void
}

const trimEveryMs = 1000
const readStepBytes = 1 * MiB

/** A segment with a smaller share of live bytes is not worth reading whole. */
const liveShareMin = 1 / 256

/** Each segment that is being read holds an image beyond the budget. If the disk cannot keep up, further ones stay uncached. */
const readingMax = 2

/** The target of this thread's reads. Nothing looks at its contents. */
let sink: Uint8Array | undefined

export class SealedImages {
  readonly copyOf: (LiveCopy | undefined)[] = []
  readonly #options: SealedImagesOptions
  /** The segments that have a copy, oldest first, each with its live bytes when that was made. */
  readonly #copied = new Map<Segment, number>()
  /** The segments whose records are being copied, each with the memory that is set aside for that. */
  readonly #copying = new Map<Segment, { readonly bytes: number }>()
  /** The timer frees these. A write may drop the copy that holds its own value, so that cannot be freed at once. */
  #dropped: LiveCopy[] = []
  readonly #reading = new Set<Segment>()
  #timer: Timer | undefined

  constructor(options: SealedImagesOptions) {
    this.#options = options
  }

  /** Lets a newly sealed segment keep its image if there is room, which may evict an older one. */
  keep(segment: Segment): void {
    const { images, deadBytesOf } = this.#options
    this.#dropExcessCopies()
    const evicted = images.keep(segment, deadBytesOf)
    if (evicted !== undefined) this.#copyAndRelease(evicted)
    if (evicted !== segment) this.#scheduleTrim()
  }

  release(segment: Segment): void {
    const mayRead = segment.isUncached && this.#reading.size < readingMax
    if (mayRead && this.#liveBytesOf(segment) >= segment.end * liveShareMin) void this.#readAndMap(segment)
    else this.#map(segment)
  }

  /** Stops tracking a segment that was removed or became writable again. Pass `frees` if no view of it can still exist. */
  forget(segment: Segment, frees = false): void {
    this.#options.images.forget(segment)
    this.#reading.delete(segment)
    this.#dropCopy(segment, frees)
  }

  close(frees: boolean): void {
    this.#reading.clear()
    for (const segment of [...this.#copied.keys(), ...this.#copying.keys()]) this.#dropCopy(segment, frees)
    if (frees) this.#freeDropped()
    this.#timer?.cancel()
  }

  #scheduleTrim(): void {
    const { clock, images, deadBytesOf } = this.#options
    this.#timer ??= clock.after(trimEveryMs, () => {
      this.#timer = undefined
      this.#trimCopies()
      try {
        const keepsImages = images.trim(deadBytesOf, (segment) => this.#copyAndRelease(segment))
        if (keepsImages || this.#copied.size > 0) this.#scheduleTrim()
      } catch (error) {
        keepImageAfter(error)
      }
    })
  }

  #trimCopies(): void {
    this.#freeDropped()
    this.#dropExcessCopies()
    for (const [segment, copiedBytes] of [...this.#copied]) {
      const liveBytes = this.#liveBytesOf(segment)
      if (liveBytes > copiedBytes * (1 - trimmedDeadShare) || this.#copying.has(segment)) continue
      if (liveBytes > 0 && liveBytes <= this.#options.images.roomForCopies) void this.#copy(segment, liveBytes)
      else this.#dropCopy(segment, true)
    }
  }

  #dropExcessCopies(): void {
    for (const segment of this.#copied.keys()) {
      if (this.#options.images.roomForCopies >= 0) return
      this.#dropCopy(segment, true)
    }
  }

  #copyAndRelease(segment: Segment): void {
    const liveBytes = this.#liveBytesOf(segment)
    // Reads of a copy are neither verified nor decompressed.
    const isPlain = this.#options.isLive !== undefined && segment.unverifiedEnd === 0 && !segment.mayHaveBlocks
    const isSparse = liveBytes > 0 && liveBytes <= segment.end * (1 - trimmedDeadShare)
    const bytes = segment.capacity + liveBytes
    if (isPlain && isSparse && bytes <= this.#options.images.roomForCopies) void this.#copy(segment, bytes)
    else this.release(segment)
  }

  /** Replaces a segment's image or copy by a new copy. That takes `bytes` beyond what the pool has counted. */
  async #copy(segment: Segment, bytes: number): Promise<void> {
    const { clock, images, isLive } = this.#options
    const { number } = segment
    const earlier = this.copyOf[number]
    const liveBytes = this.#liveBytesOf(segment)
    const task = { bytes }
    this.#copying.set(segment, task)
    images.countCopied(bytes)
    const steps = copyLiveRecords(segment, earlier, (offset8) => isLive?.(number, offset8) === true)
    let step = steps.next()
    for (; step.done !== true; step = steps.next()) {
      await clock.turn()
      if (this.#copying.get(segment) !== task) return
    }
    this.#dropCopy(segment, true)
    if (step.value !== undefined) {
      this.copyOf[number] = step.value
      this.#copied.set(segment, liveBytes)
      images.countCopied(step.value.heldBytes)
      this.#scheduleTrim()
    }
    try {
      if (earlier === undefined) this.release(segment)
    } catch (error) {
      keepImageAfter(error)
    }
  }

  /** Also abandons a copy that is being made. */
  #dropCopy(segment: Segment, frees: boolean): void {
    const copy = this.copyOf[segment.number]
    this.#options.images.countCopied(-(copy?.heldBytes ?? 0) - (this.#copying.get(segment)?.bytes ?? 0))
    this.#copying.delete(segment)
    this.#copied.delete(segment)
    this.copyOf[segment.number] = undefined
    if (!frees || copy === undefined) return
    this.#dropped.push(copy)
    this.#scheduleTrim()
  }

  #freeDropped(): void {
    for (const copy of this.#dropped) copy.free()
    this.#dropped = []
  }

  #liveBytesOf({ end, number }: Segment): number {
    return end - this.#options.deadBytesOf(number)
  }

  async #readAndMap(segment: Segment): Promise<void> {
    this.#reading.add(segment)
    sink ??= new Uint8Array(readStepBytes)
    try {
      for (let at = 0; at < segment.end && this.#reading.has(segment); at += readStepBytes) {
        await segment.file.readAsync(sink, 0, Math.min(readStepBytes, segment.end - at), at)
      }
      segment.isUncached = false
      if (this.#reading.delete(segment)) this.#map(segment)
    } catch (error) {
      this.#reading.delete(segment)
      keepImageAfter(error)
    }
  }

  #map(segment: Segment): void {
    const image = segment.bytes
    this.#options.map(segment)
    // New reads use the mapping. Views handed out earlier are valid only until the next write.
    this.#options.images.giveBack(image)
  }
}

/** A segment whose file cannot be read or mapped keeps its image until compaction removes it. Other errors are bugs. */
function keepImageAfter(error: unknown): void {
  if (!(error instanceof OrbitError)) throw error
}
