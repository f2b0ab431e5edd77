/**
 * Decides when a sealed segment gives up its image for a mapping of its file: when the pool has no room for it, or when it is
 * mostly overwritten. Only log.ts uses it. Rationale: docs/decisions/log.md
 *
 * A directly written file is first read into the page cache. Otherwise every first read of a recent record would wait for
 * the disk.
 */

import { MiB, OrbitError } from '@orbitkv/base'
import type { Clock, Timer } from '@orbitkv/runtime'
import type { Images } from './segments/images.ts'
import type { Segment } from './segments/segment.ts'

export interface SealedImagesOptions {
  readonly clock: Clock
  readonly images: Images
  /** Returns how many bytes of a segment belong to records that have since been overwritten. */
  readonly deadBytesOf: (segment: number) => number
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
  readonly #options: SealedImagesOptions
  readonly #reading = new Set<Segment>()
  #timer: Timer | undefined

  constructor(options: SealedImagesOptions) {
    this.#options = options
  }

  /** Lets a newly sealed segment keep its image if there is room, which may evict an older one. */
  keep(segment: Segment): void {
    const { images, deadBytesOf } = this.#options
    const evicted = images.keep(segment, deadBytesOf)
    if (evicted !== undefined) this.release(evicted)
    if (evicted !== segment) this.#scheduleTrim()
  }

  release(segment: Segment): void {
    const { end, number, isUncached } = segment
    const mayRead = isUncached && this.#reading.size < readingMax
    if (mayRead && end - this.#options.deadBytesOf(number) >= end * liveShareMin) void this.#readAndMap(segment)
    else this.#map(segment)
  }

  /** Stops tracking a segment that was removed or became writable again. */
  forget(segment: Segment): void {
    this.#options.images.forget(segment)
    this.#reading.delete(segment)
  }

  close(): void {
    this.#timer?.cancel()
    this.#reading.clear()
  }

  #scheduleTrim(): void {
    const { clock, images, deadBytesOf } = this.#options
    this.#timer ??= clock.after(trimEveryMs, () => {
      this.#timer = undefined
      try {
        if (images.trim(deadBytesOf, (segment) => this.release(segment))) this.#scheduleTrim()
      } catch (error) {
        keepImageAfter(error)
      }
    })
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
