/**
 * The point index for `pointIndex: false`. It holds only tombstones and finds live keys in the ordered indexes, which
 * saves 13 to 15 bytes per key at the cost of a tree descent (docs/decisions/indexes.md).
 *
 * Invariant: every entry of an ordered index is the newest record of its key. The caller inserts and removes those
 * entries, after it has updated this index.
 */

import type { Keyspace } from '@orbitkv/engine'
import { LogRecord } from '@orbitkv/log'
import type { LearnedIndex } from '../ordered/learned-index.ts'
import type { Records } from '../versions/records.ts'
import { deadBit } from '../versions/versions.ts'
import { PointIndex } from './point-index.ts'

type OrderedIndexes = ReadonlyMap<Keyspace, { readonly index: LearnedIndex }>

export class SparsePointIndex extends PointIndex {
  override readonly isSparse: boolean = true
  readonly #records: Records
  readonly #spaces: OrderedIndexes
  readonly #record = new LogRecord()
  /** The ordered index in which the last `find` found a live key. */
  #foundIn: LearnedIndex | undefined

  constructor(records: Records, spaces: OrderedIndexes, randomUint32: () => number) {
    super(records, randomUint32)
    this.#records = records
    this.#spaces = spaces
  }

  override get size(): number {
    let size = super.size
    for (const { index } of this.#spaces.values()) size += index.size
    return size
  }

  override growthBytesMax(): number {
    return 0
  }

  override find(keyspace: Keyspace, key: Uint8Array, start: number, end: number): boolean {
    const ordered = this.#spaces.get(keyspace)?.index
    this.#foundIn = undefined
    if (ordered === undefined || !ordered.find(key, start, end)) return super.find(keyspace, key, start, end)
    this.#foundIn = ordered
    this.segment = ordered.segment
    this.offset8 = ordered.offset8
    return true
  }

  override findAt(
    keyspace: Keyspace,
    key: Uint8Array,
    start: number,
    end: number,
    segment: number,
    offset8: number,
  ): boolean {
    this.#foundIn = segment >= deadBit ? undefined : this.#spaces.get(keyspace)?.index
    if (this.#foundIn === undefined) return super.findAt(keyspace, key, start, end, segment, offset8)
    this.segment = segment
    this.offset8 = offset8
    return this.#foundIn.findAt(key, start, end, segment, offset8)
  }

  /** The table lacks the live keys, so a hash in it identifies no key. */
  override findSole(): boolean {
    return false
  }

  override bringInSlots(): void {}

  /**
   * Prefetches nothing, because finding a record's location takes a tree descent, which is most of the lookup's work.
   */
  override bringIn(locations: Uint32Array, count: number): void {
    for (let i = 0; i < count; i++) locations[2 * i] = deadBit
  }

  override replace(segment: number, offset8: number): void {
    if (this.#foundIn === undefined) {
      if (segment >= deadBit) super.replace(segment, offset8)
      else super.remove()
    } else if (segment >= deadBit) {
      const { keyspace, bytes, keyStart, valueStart } = this.#records.keyAt(segment, offset8, this.#record)
      super.find(keyspace, bytes, keyStart, valueStart)
      super.insert(segment, offset8)
    } else this.#foundIn.replace(segment, offset8)
  }

  override insert(segment: number, offset8: number): void {
    if (segment >= deadBit) super.insert(segment, offset8)
  }

  override remove(): void {
    if (this.#foundIn === undefined) super.remove()
  }

  // Checkpoints hold no entries of this index. Its tombstones are rebuilt from the saved version history.

  override usedOf(): number {
    return 0
  }

  override copyDown(): Int32Array {
    return new Int32Array(0)
  }
}
