/**
 * Reads a directly written segment into the page cache before it gives up its image. Otherwise every first read of a recent
 * record would wait for the disk. Only log.ts uses it.
 */

import { MiB, OrbitError } from '@orbitkv/base'
import type { Segment } from './segment.ts'

const stepBytes = 1 * MiB

/** A segment with a smaller share of live bytes is not worth reading whole. */
const liveShareMin = 1 / 256

/** Each waiting segment holds an image beyond the budget. If the disk cannot keep up, further ones stay uncached. */
const segmentsMax = 2

/** The target of this thread's reads. Nothing looks at its contents. */
let sink: Uint8Array | undefined

export class ReadBack {
  readonly #segments = new Set<Segment>()

  /** Calls `release` once the file is cached, which is at once if there is nothing to read. */
  run(segment: Segment, deadBytes: number, release: () => void): void {
    const isLive = segment.end - deadBytes >= segment.end * liveShareMin
    if (segment.isUncached && isLive && this.#segments.size < segmentsMax) void this.#read(segment, release)
    else release()
  }

  /** The segment's `release` will not be called. */
  cancel(segment: Segment): void {
    this.#segments.delete(segment)
  }

  close(): void {
    this.#segments.clear()
  }

  async #read(segment: Segment, release: () => void): Promise<void> {
    this.#segments.add(segment)
    sink ??= new Uint8Array(stepBytes)
    try {
      for (let at = 0; at < segment.end && this.#segments.has(segment); at += stepBytes) {
        await segment.file.readAsync(sink, 0, Math.min(stepBytes, segment.end - at), at)
      }
      segment.isUncached = false
      if (this.#segments.delete(segment)) release()
    } catch (error) {
      // A file that cannot be read or mapped keeps its image, until compaction removes the segment.
      this.cancel(segment)
      if (!(error instanceof OrbitError)) throw error
    }
  }
}
