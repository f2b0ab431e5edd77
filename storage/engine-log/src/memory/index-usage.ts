/** Measures index memory and bounds its growth, for the limit in index-cap.ts. */

import { KiB } from '@orbitkv/base'
import { entryBytesMax } from '../ordered/learned-pool.ts'
import type { PointIndex } from '../point/point-index.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { deadBit } from '../versions/versions.ts'

/** Approximate cost of a keyspace's first key, and the number of new keyspaces assumed per batch. */
const newKeyspaceBytes = 32 * KiB
const newKeyspaces = 4

export class IndexUsage {
  readonly #index: VersionIndex
  readonly #point: PointIndex

  constructor({ index, point }: { readonly index: VersionIndex; readonly point: PointIndex }) {
    this.#index = index
    this.#point = point
  }

  /** Tells the ordered indexes whether they are near the memory limit, in which case their nodes shrink sooner. */
  set isShort(isShort: boolean) {
    this.#index.chunkStore.isShort = isShort
  }

  get bytes(): number {
    return this.#index.bytes
  }

  /**
   * The part of `bytes` freed by deleted keys, which new keys reuse first. Any keyspace can reuse an empty chunk, but a
   * hole in a chunk can be reused only by the keyspace that owns it. Without `keyspace`, returns the maximum over all
   * keyspaces.
   */
  reusableBytes(keyspace?: number): number {
    let holesBytes = 0
    if (keyspace !== undefined) holesBytes = this.#index.existing(keyspace)?.index.reusableBytes ?? 0
    else for (const { index } of this.#index.spaces()) holesBytes = Math.max(holesBytes, index.reusableBytes)
    return this.#index.chunkStore.spareBytes + holesBytes
  }

  /** Upper bound on the memory needed for `keys` more keys, including any tables that would have to grow. */
  growthBytesMax(keys: number): number {
    const steps = Array.from(this.#index.spaces(), ({ index }) => index.stepBytesMax(keys)).sort((a, b) => b - a)
    let bytes =
      this.#point.growthBytesMax(keys) + keys * entryBytesMax + Math.min(keys, newKeyspaces) * newKeyspaceBytes
    for (const stepBytes of steps.slice(0, keys)) bytes += stepBytes
    return bytes
  }

  /** Whether a key is live, and so has an entry in the ordered index. */
  holds(keyspace: number, key: Uint8Array, start: number, end: number): boolean {
    return this.#point.find(keyspace, key, start, end) && this.#point.segment < deadBit
  }
}
