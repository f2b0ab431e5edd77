/**
 * Bytes that wait for a reader or for the rest of their message. They are copied, because a received chunk is a view that keeps
 * a whole read of the socket alive, even if it has one byte.
 *
 * Invariant: the buffer takes at most twice `length` in memory.
 */

const noBytes = Buffer.alloc(0)

export class GrowingBuffer {
  #bytes = noBytes
  #length = 0

  get length(): number {
    return this.#length
  }

  /** No spare room is allocated beyond `expectedBytes`, the length at which the caller expects to take the bytes. */
  append(chunk: Uint8Array, expectedBytes: number): void {
    const length = this.#length + chunk.length
    if (length > this.#bytes.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(length, Math.min(2 * this.#bytes.length, expectedBytes)))
      this.#bytes.copy(grown, 0, 0, this.#length)
      this.#bytes = grown
    }
    this.#bytes.set(chunk, this.#length)
    this.#length = length
  }

  /** Returns the bytes, and leaves the buffer empty. */
  take(): Buffer {
    const bytes = this.#bytes.subarray(0, this.#length)
    this.#bytes = noBytes
    this.#length = 0
    return bytes
  }
}
