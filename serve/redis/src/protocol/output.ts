/**
 * Output buffers for replies: chunks shared by many connections.
 *
 * The replies of one event-loop turn are stored contiguously in one chunk, whichever connections they belong to, so a turn
 * of small replies touches little memory. A slice is the part of a chunk that belongs to one connection.
 *
 * Invariant: a chunk is reused only after every slice in it has been sent or dropped.
 */

import { assert } from '@orbitkv/base'
import { type BufferPool, bufferBytes } from './buffers.ts'

/** The memory that a slice refers to: a chunk, or a placeholder for a reply that arrives later (`ReplySlot`). */
export interface SliceSource {
  readonly bytes: Uint8Array
  /** The number of slices of this source that have not been sent yet. */
  slices: number
  /** Called when a slice has been sent or dropped. */
  release(): void
}

export class Chunk implements SliceSource {
  readonly bytes: Uint8Array
  readonly view: DataView
  slices = 0
  /** Whether the chunk accepts no more replies. Its buffer then returns to the pool when the last slice is released. */
  isFull = false
  readonly #pool: BufferPool

  constructor(pool: BufferPool, bytesMin: number) {
    this.#pool = pool
    this.bytes = pool.take(Math.max(bytesMin, bufferBytes))
    this.view = new DataView(this.bytes.buffer, this.bytes.byteOffset, this.bytes.length)
  }

  release(): void {
    assert(this.slices > 0, 'a slice is released once')
    this.slices--
    this.reclaim()
  }

  /** Returns the buffer to the pool if nothing refers to it. */
  reclaim(): void {
    if (this.isFull && this.slices === 0) this.#pool.give(this.bytes)
  }
}

/** The connection that a slice belongs to. */
export interface SliceOwner {
  /** The bytes that have been encoded for this connection but not sent yet. */
  outputBytes: number
}

/** The slices of one event-loop turn, in creation order. Parallel arrays avoid allocating an object per slice. */
export class Slices<Owner extends SliceOwner> {
  readonly owners: Owner[] = []
  readonly chunks: SliceSource[] = []
  readonly starts: number[] = []
  readonly ends: number[] = []
  count = 0

  /** Adds a slice, or extends the last one if the new range continues it. */
  add(owner: Owner, chunk: SliceSource, start: number, end: number): void {
    const last = this.count - 1
    owner.outputBytes += end - start
    if (last >= 0 && this.owners[last] === owner && this.chunks[last] === chunk && this.ends[last] === start) {
      this.ends[last] = end
      return
    }
    this.owners[this.count] = owner
    this.chunks[this.count] = chunk
    this.starts[this.count] = start
    this.ends[this.count] = end
    this.count++
    chunk.slices++
  }

  /** Discards all but the first `count` slices, and resets the end of the last remaining one to `lastEnd`. */
  truncate(count: number, lastEnd: number): void {
    for (let i = count; i < this.count; i++) {
      this.owners[i].outputBytes -= this.ends[i] - this.starts[i]
      this.chunks[i].release()
    }
    this.count = count
    if (count === 0) return
    const last = count - 1
    this.owners[last].outputBytes -= this.ends[last] - lastEnd
    this.ends[last] = lastEnd
  }

  clear(): void {
    this.owners.length = 0
    this.chunks.length = 0
    this.count = 0
  }
}
