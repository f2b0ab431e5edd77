/**
 * Allocates large, long-lived buffers with random access. They use huge pages where available, to avoid TLB misses, and
 * optionally a given NUMA node. Without the native addon they are ordinary memory.
 *
 * Placement is process-wide: the setting of the most recently opened store applies to all.
 */

import { MiB } from '@orbitkv/base'
import { native } from '@orbitkv/native'

/** Smaller buffers do not benefit from 2 MiB huge pages. */
const hugeBytesMin = 4 * MiB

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

function place(buffer: ArrayBuffer): ArrayBuffer {
  const bytes = buffer.byteLength
  if (native === undefined || bytes < hugeBytesMin) return buffer
  if (placement.hugePages) tookHugePages = native.advise(buffer, 0, bytes, 'huge-pages')
  if (placement.numaNode !== undefined) tookNode = native.preferNode(buffer, placement.numaNode)
  return buffer
}

/** Prefaults a range of a large buffer off the event loop, so that later writes do not incur page faults. */
export function takePages({ buffer, byteOffset }: Uint8Array, start: number, bytes: number): void {
  if (bytes > 0 && buffer.byteLength >= hugeBytesMin)
    native?.takePages(buffer as ArrayBuffer, byteOffset + start, bytes)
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
