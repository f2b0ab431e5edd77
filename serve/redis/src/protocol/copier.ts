/**
 * Copies many short spans between the same two buffers, eight bytes at a time and without allocating. Use one instance
 * for each source and target pair, because switching buffers allocates a new `DataView`.
 */

import { MiB } from '@orbitkv/base'
import { copyBytes } from '@orbitkv/bytes'

/** For longer spans, the built-in copy is faster. */
const spanBytesMax = 512
/** Larger buffers use the built-in copy, so that a cached `DataView` does not keep them from being freed. */
const viewedBytesMax = MiB
const empty = new Uint8Array(0)

export class Copier {
  #source: Uint8Array = empty
  #target: Uint8Array = empty
  #from = viewOf(empty)
  #to = viewOf(empty)

  copy(target: Uint8Array, offset: number, source: Uint8Array, start: number, end: number): void {
    const last = end - start - 8
    if (last < 0 || last > spanBytesMax || source.length > viewedBytesMax || target.length > viewedBytesMax) {
      copyBytes(target, offset, source, start, end)
      return
    }
    if (source !== this.#source) this.#from = viewOf(source)
    if (target !== this.#target) this.#to = viewOf(target)
    this.#source = source
    this.#target = target
    const from = this.#from
    const to = this.#to
    for (let i = 0; i < last; i += 8) to.setBigInt64(offset + i, from.getBigInt64(start + i, true), true)
    to.setBigInt64(offset + last, from.getBigInt64(start + last, true), true)
  }
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length)
}
