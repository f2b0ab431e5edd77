/**
 * Enforces the limit on index memory. The check runs before a batch is appended, so a rejected batch changes nothing.
 *
 * The limit is the store's own, `indexBytesMax`, or else a budget for the indexes of all stores in the process. Stores
 * draw on that as they grow, so keys need not be spread evenly over them. The budget exists only to prevent a kill, so
 * the indexes may exceed it for as long as the process has memory left.
 *
 * Only new keys are rejected. Overwrites, deletes and batches that add no more keys than they delete always succeed:
 * retention and compaction reclaim their memory, and without them a full index could never shrink.
 *
 * Invariant: new keys never take the index over the limit. Each check assumes the worst case, including the next growth
 * step of every table, and then allows a number of changes without another check. Keys that replace deleted ones may
 * exceed the limit by an eighth while the holes left by the deletes are compacted.
 */

import { KiB, MiB } from '@orbitkv/base'
import { type Change, engineErrors } from '@orbitkv/engine'
import { mayUseReserve } from '@orbitkv/log'
import { IndexTotal, memoryLeftBytes } from '@orbitkv/runtime'
import { entryBytesMax } from '../ordered/learned-pool.ts'
import type { PointIndex } from '../point/point-index.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { deadBit } from '../versions/versions.ts'

/**
 * Candidates for the number of changes allowed before the next check. The largest that fits under the limit is used, so
 * checks are rare far below the limit and exact near it.
 */
const allowances = [65_536, 4096, 256, 16]

/** The memory that indexes over their budget leave for requests, compaction and code: a share of the budget, or a minimum. */
const reserve = { share: 0.04, bytesMin: 32 * MiB }

export class IndexCap {
  /** The limit on index memory as of the last check, or 0 for none. */
  #bytesMax: number
  /** If it is not 0, the other stores' indexes count towards the limit. */
  readonly #budgetBytes: number
  readonly #total = new IndexTotal()
  readonly #usage: IndexUsage
  readonly #other: { readonly bytes: number }
  /** Changes allowed before the next check. */
  #allowed: number

  /** `other` reports memory outside the index that also counts towards the limit. `budgetBytes` applies if `bytesMax` is 0. */
  constructor(bytesMax: number, index: VersionIndex, other: { readonly bytes: number }, budgetBytes = 0) {
    this.#bytesMax = bytesMax || budgetBytes
    this.#budgetBytes = bytesMax === 0 ? budgetBytes : 0
    this.#usage = new IndexUsage(index.parts)
    this.#other = other
    this.#allowed = this.#bytesMax === 0 ? Number.POSITIVE_INFINITY : 0
  }

  /** Throws `engine.index_full` if the new keys in a batch could take the index over its memory limit. */
  admit(changes: readonly Change[]): void {
    if (changes.length <= this.#allowed) this.#allowed -= changes.length
    else this.#check(changes)
  }

  /** Returns true, and counts the key, if one more key is known to fit without measuring the index again. */
  admitsOne(): boolean {
    if (this.#allowed < 1) return false
    this.#allowed--
    return true
  }

  /** Tells the other stores how large this index is. Each check does so too. */
  publishSize(): void {
    this.#total.ownBytes = this.#usage.bytes + this.#other.bytes
  }

  close(): void {
    this.#total.ownBytes = 0
  }

  /** `indexFull` is true if a new key would be rejected now. */
  stats(): { indexBytesMax: number; indexFull: boolean } {
    this.#followMemory(1)
    const indexFull = this.#bytesMax > 0 && !this.#fits(1, this.#usage.reusableBytes())
    return { indexBytesMax: this.#budgetBytes === 0 || indexFull ? this.#bytesMax : 0, indexFull }
  }

  #check(changes: readonly Change[]): void {
    this.publishSize()
    this.#followMemory(changes.length + allowances[0])
    if (!this.#fits(changes.length, 0)) this.#checkEach(changes)
    this.#allowed = allowances.find((count) => this.#fits(changes.length + count, 0)) ?? 0
    // Near the limit, deletes must free as much memory as possible.
    this.#usage.isShort = this.#allowed !== allowances[0]
  }

  /** Sets the limit to the budget, or to what the process has room for if `keys` more would exceed the budget. */
  #followMemory(keys: number): void {
    if (this.#budgetBytes === 0) return
    this.#bytesMax = this.#budgetBytes
    if (this.#fits(keys, 0)) return
    const reserveBytes = Math.max(reserve.bytesMin, Math.floor(reserve.share * this.#budgetBytes))
    this.#bytesMax = Math.max(this.#budgetBytes, this.#bytes + memoryLeftBytes() - reserveBytes)
  }

  #checkEach(changes: readonly Change[]): void {
    let added = 0
    // Memory freed inside one keyspace's index cannot be reused by another, so count only the smallest amount.
    let reusableBytes = Number.POSITIVE_INFINITY
    for (const { kind, keyspace, key, keyStart, keyEnd } of changes) {
      if (kind === 'delete-range') continue
      const holds = this.#usage.holds(keyspace, key, keyStart, keyEnd)
      if (kind === 'delete') {
        if (holds) added--
      } else if (!holds) {
        added++
        reusableBytes = Math.min(reusableBytes, this.#usage.reusableBytes(keyspace))
      }
    }
    if (added <= 0 || this.#fits(added, reusableBytes) || mayUseReserve(changes)) return
    throw engineErrors.index_full({ bytes: this.#bytes, max: this.#bytesMax })
  }

  #fits(keys: number, reusableBytes: number): boolean {
    return this.#bytes - reusableBytes + this.#usage.growthBytesMax(keys) <= this.#bytesMax
  }

  get #bytes(): number {
    return this.#usage.bytes + this.#other.bytes + (this.#budgetBytes > 0 ? this.#total.othersBytes : 0)
  }
}

/** Approximate cost of a keyspace's first key, and the number of new keyspaces assumed per batch. */
const newKeyspaceBytes = 32 * KiB
const newKeyspaces = 4

/** Measures index memory and bounds its growth. */
class IndexUsage {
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
