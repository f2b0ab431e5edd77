/**
 * A pool of buffers for partial requests and for replies.
 *
 * Invariant: each buffer is returned exactly once, and only when nothing refers to it.
 */

import { KiB, MiB } from '@orbitkv/base'

/** The default size, which fits one socket read or the replies of one event-loop turn. */
export const bufferBytes = 64 * KiB
/** Larger buffers are not pooled. */
const keptBytesEach = 1 * MiB
/** The limit on the total size of idle buffers. */
const keptBytesMax = 16 * MiB

/** Thrown when an allocation would exceed the server's total buffer limit. The requesting connection must be closed. */
export class BuffersExhausted extends Error {
  override readonly name = 'BuffersExhausted'
}

export class BufferPool {
  /** Bytes of the buffers that are in use. */
  takenBytes = 0
  readonly #takenBytesMax: number
  /** Idle buffers, in ascending order of size. */
  readonly #kept: Uint8Array[] = []
  #keptBytes = 0

  constructor(takenBytesMax: number) {
    this.#takenBytesMax = takenBytesMax
  }

  /** Returns a buffer of at least `bytesMin` bytes. Its contents are not cleared. */
  take(bytesMin: number): Uint8Array {
    const buffer = this.#takeKept(bytesMin) ?? new Uint8Array(Math.max(bufferBytes, bytesMin))
    this.takenBytes += buffer.length
    return buffer
  }

  give(buffer: Uint8Array): void {
    this.takenBytes -= buffer.length
    if (buffer.length > keptBytesEach || this.#keptBytes + buffer.length > keptBytesMax) return
    const index = this.#kept.findIndex((kept) => kept.length >= buffer.length)
    this.#kept.splice(index < 0 ? this.#kept.length : index, 0, buffer)
    this.#keptBytes += buffer.length
  }

  #takeKept(bytesMin: number): Uint8Array | undefined {
    if (this.takenBytes + bytesMin > this.#takenBytesMax) throw new BuffersExhausted()
    const index = this.#kept.findIndex((buffer) => buffer.length >= bytesMin)
    const found = this.#kept[index]
    // Skip a buffer that is much larger than requested: it would waste space and be unavailable for large requests.
    if (found === undefined || found.length > Math.max(bufferBytes, bytesMin * 4)) return undefined
    this.#kept.splice(index, 1)
    this.#keptBytes -= found.length
    return found
  }
}
