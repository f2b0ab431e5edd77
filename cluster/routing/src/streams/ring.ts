/**
 * A ring of bytes in shared memory, from one thread to another.
 *
 *   control, 32-bit words: 0 bytes written, 1 bytes read (both modulo 2^32), 2 the reader was rung, 3 the writer waits
 *
 * Invariants: one thread writes and one reads. The counters only grow, and their difference is the number of unread
 * bytes, at most the ring's size. A thread that changes a flag reads the counters again, so that no wake-up is lost.
 * The writer rings the doorbell unless the reader has yet to answer an earlier ring. The reader rings back if the
 * writer is waiting.
 */

import { assert } from '@orbitkv/base'

const writtenAt = 0
const readAt = 1
const rungAt = 2
const waitingAt = 3
const controlBytes = 64

export interface RingMemory {
  readonly buffer: SharedArrayBuffer
}

/** `bytes` is a power of two. */
export function newRing(bytes: number): RingMemory {
  assert(bytes > 0 && (bytes & (bytes - 1)) === 0, 'a ring has a power of two of bytes')
  return { buffer: new SharedArrayBuffer(controlBytes + bytes) }
}

export class RingWriter {
  readonly #control: Int32Array
  readonly #bytes: Uint8Array
  readonly #mask: number
  #written = 0

  constructor({ buffer }: RingMemory) {
    this.#control = new Int32Array(buffer, 0, controlBytes / 4)
    this.#bytes = new Uint8Array(buffer, controlBytes)
    this.#mask = this.#bytes.length - 1
  }

  get capacityBytes(): number {
    return this.#bytes.length
  }

  get freeBytes(): number {
    return this.#bytes.length - ((this.#written - Atomics.load(this.#control, readAt)) >>> 0)
  }

  /** Copies bytes into the ring. The caller must know that they fit. The reader sees them after `publish`. */
  write(bytes: Uint8Array, start: number, end: number): void {
    const at = this.#written & this.#mask
    const first = Math.min(end - start, this.#bytes.length - at)
    this.#bytes.set(bytes.subarray(start, start + first), at)
    if (start + first < end) this.#bytes.set(bytes.subarray(start + first, end), 0)
    this.#written = (this.#written + end - start) | 0
  }

  /** Makes the written bytes visible to the reader. Returns true if the caller must ring the doorbell. */
  publish(): boolean {
    Atomics.store(this.#control, writtenAt, this.#written)
    return Atomics.exchange(this.#control, rungAt, 1) === 0
  }

  /** Asks the reader to ring once it has made room. Returns false if `bytes` already fit. */
  awaitRoom(bytes: number): boolean {
    Atomics.store(this.#control, waitingAt, 1)
    return this.freeBytes < bytes
  }
}

export class RingReader {
  readonly #control: Int32Array
  readonly #bytes: Uint8Array
  readonly #mask: number
  #read = 0

  constructor({ buffer }: RingMemory) {
    this.#control = new Int32Array(buffer, 0, controlBytes / 4)
    this.#bytes = new Uint8Array(buffer, controlBytes)
    this.#mask = this.#bytes.length - 1
  }

  /** Call this before looking for bytes, so that any later write rings the doorbell again. */
  answer(): void {
    Atomics.store(this.#control, rungAt, 0)
  }

  get availableBytes(): number {
    return (Atomics.load(this.#control, writtenAt) - this.#read) >>> 0
  }

  /** Copies bytes out of the ring. The caller must know that they are available. */
  read(target: Uint8Array, offset: number, bytes: number): void {
    const at = this.#read & this.#mask
    const first = Math.min(bytes, this.#bytes.length - at)
    target.set(this.#bytes.subarray(at, at + first), offset)
    if (first < bytes) target.set(this.#bytes.subarray(0, bytes - first), offset + first)
    this.#read = (this.#read + bytes) | 0
  }

  /** Frees the space of the bytes that were read. Returns true if the writer is waiting and must be woken. */
  release(): boolean {
    Atomics.store(this.#control, readAt, this.#read)
    return Atomics.exchange(this.#control, waitingAt, 0) === 1
  }
}
