/**
 * Allocates large, long-lived buffers with random access. They use huge pages where available, to avoid TLB misses, and
 * optionally a given NUMA node. Without the native addon they are ordinary memory.
 *
 * Placement is process-wide: the setting of the most recently opened store applies to all.
 */

/// <reference lib="es2024.sharedmemory" />

import { GiB, MiB } from '@orbitkv/base'
import { isAddressSpaceLimited, native } from '@orbitkv/native'

/** Smaller buffers do not benefit from 2 MiB huge pages. */
const hugeBytesMin = 4 * MiB
/** `grown` reserves address space for an array that becomes larger than this. */
export const copiedBytesMax: number = 1 * MiB

export interface Placement {
  readonly hugePages: boolean
  /** Undefined lets the operating system choose. */
  readonly numaNode: number | undefined
}

let placement: Placement = { hugePages: true, numaNode: undefined }
/** Whether the kernel accepted the last request; undefined before the first. */
let tookHugePages: boolean | undefined
let tookNode: boolean | undefined

/** Sets the placement of future buffers. Existing ones are not moved. */
export function placeLargeBuffers(wanted: Placement): void {
  placement = wanted
  tookNode = undefined
}

/** A zeroed buffer. Its pages are allocated on first access. */
export function largeBuffer(bytes: number): ArrayBuffer {
  return place(new ArrayBuffer(bytes))
}

/** Like `largeBuffer`, for buffers that accumulate. Ordinary ones trigger a full garbage collection every 64 MiB. */
export function mappedBuffer(bytes: number): ArrayBuffer {
  return native === undefined || bytes < hugeBytesMin ? largeBuffer(bytes) : place(native.mapMemory(bytes))
}

/**
 * Returns an array of `length` elements that starts with those of `list`, which must not be used again. A large one grows in
 * place, in a SharedArrayBuffer that nothing shares: V8 compiles its views like ordinary ones, unlike a resizable ArrayBuffer's.
 */
export function grown<List extends Int32Array | Uint8Array | Float64Array>(list: List, length: number): List {
  const bytes = length * list.BYTES_PER_ELEMENT
  const buffer = (bytes > copiedBytesMax && grownInPlace(list.buffer, bytes)) || largeBuffer(bytes)
  const larger = new (list.constructor as new (...span: [ArrayBufferLike, number, number]) => List)(buffer, 0, length)
  if (buffer !== list.buffer) larger.set(list)
  return larger
}

/** Returns undefined if there is no address space to spare. */
function grownInPlace(old: ArrayBufferLike, bytes: number): SharedArrayBuffer | undefined {
  if (!(old instanceof SharedArrayBuffer) && isAddressSpaceLimited()) return undefined
  try {
    const buffer = old instanceof SharedArrayBuffer ? old : new SharedArrayBuffer(0, { maxByteLength: 4 * GiB })
    buffer.grow(bytes)
    return place(new DataView(buffer, 0, bytes)).buffer
  } catch {
    // The reservation was refused, or this runtime cannot pass shared memory to the addon.
    return undefined
  }
}

function place<Memory extends ArrayBuffer | DataView>(buffer: Memory): Memory {
  const bytes = buffer.byteLength
  if (native === undefined || bytes < hugeBytesMin) return buffer
  if (placement.hugePages) tookHugePages = native.advise(buffer, 0, bytes, 'huge-pages')
  if (placement.numaNode !== undefined) tookNode = native.preferNode(buffer, placement.numaNode)
  return buffer
}

/** Prefaults a range of a large buffer off the event loop, so that later writes do not incur page faults. */
export function takePages({ buffer, byteOffset }: Uint8Array, start: number, bytes: number): void {
  if (bytes > 0 && buffer.byteLength >= hugeBytesMin)
    native?.takePages(
      buffer instanceof SharedArrayBuffer ? new DataView(buffer, 0, buffer.byteLength) : buffer,
      byteOffset + start,
      bytes,
    )
}

/**
 * Frees a buffer's memory immediately, instead of at a major garbage collection that may come much later. All its views
 * then have length 0. Idempotent.
 */
export function freeBuffer({ buffer }: ArrayBufferView<ArrayBuffer>): void {
  if (!buffer.detached) buffer.transfer(0)
}

/**
 * Frees the memory behind a view without detaching it, for a part of a buffer, or for shared memory, which cannot be
 * detached. The view stays usable, but its contents are then unspecified. Does nothing without the native addon.
 */
export function discardPages(bytes: Uint8Array): void {
  native?.discardPages(bytes)
}

/** Whether the kernel accepted each placement request for the last large buffer; undefined if none was made. */
export function largeBufferPlacement(): {
  readonly hugePages: boolean | undefined
  readonly node: boolean | undefined
  /** False without the native addon, in which case no requests are made. */
  readonly isPossible: boolean
} {
  return {
    hugePages: placement.hugePages ? tookHugePages : undefined,
    node: tookNode,
    isPossible: native !== undefined,
  }
}
