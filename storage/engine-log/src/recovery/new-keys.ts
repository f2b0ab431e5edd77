/**
 * Buffers the new keys found during replay and inserts them into the ordered indexes in bulk, with neighbours together.
 * In log order, each insert would take a cache miss on a different leaf.
 *
 * The ordered indexes lack these keys until `flush` is called, so call it before using them. The sort is approximate,
 * by the 4 bytes after the common prefix, and affects only speed.
 */

import type { Segment } from '@orbitkv/log'
import { LocationList } from '../sorted/location-list.ts'
import { prefetchKeysMax } from '../versions/prefetch.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { deadBit } from '../versions/versions.ts'

/**
 * Maximum keys buffered. A key's index in the buffer and its 32-bit sort prefix must together fit exactly in a double.
 */
const keysMax = 2 ** 20

export class NewKeys {
  readonly #index: VersionIndex
  readonly #keysPerRun: number
  readonly #locations = new LocationList()
  #firstKey = new Uint8Array(0)
  /** Length of the prefix common to all buffered keys. */
  #shared = 0

  constructor(index: VersionIndex, keysPerRun: number = keysMax) {
    this.#keysPerRun = keysPerRun
    this.#index = index
  }

  /** Buffers the new key `key[start, end)` and its record's location. */
  add(key: Uint8Array, start: number, end: number, segment: number, offset8: number): void {
    const locations = this.#locations
    if (locations.length === 0) {
      this.#firstKey = key.slice(start, end)
      this.#shared = end - start
    }
    locations.push(segment, offset8, 0)
    const first = this.#firstKey
    const most = Math.min(this.#shared, end - start)
    let shared = 0
    while (shared < most && key[start + shared] === first[shared]) shared++
    this.#shared = shared
    if (locations.length === this.#keysPerRun) this.flush()
  }

  /** Whether the key of the put at a location may be in the buffer. It cannot be if every buffered key is newer. */
  mayHold({ kind, number }: Segment, offset8: number): boolean {
    const locations = this.#locations
    if (locations.length === 0 || kind === 'sorted') return false
    return number === locations.segment(0) ? offset8 >= locations.offset8(0) : number > locations.segment(0)
  }

  flush(): void {
    const locations = this.#locations
    const order = this.#order()
    const next = new Uint32Array(2 * prefetchKeysMax)
    for (let from = 0; from < order.length; from += prefetchKeysMax) {
      const to = Math.min(from + prefetchKeysMax, order.length)
      for (let i = from; i < to; i++) {
        next[2 * (i - from)] = locations.segment(order[i] % keysMax)
        next[2 * (i - from) + 1] = locations.offset8(order[i] % keysMax)
      }
      if (this.#index.records.copies === undefined) this.#index.prefetch.records(next, to - from)
      for (let i = from; i < to; i++) this.#insert(order[i] % keysMax)
    }
    locations.clear()
  }

  #insert(item: number): void {
    const segment = this.#locations.segment(item)
    const offset8 = this.#locations.offset8(item)
    const { keyspace, bytes, keyStart, keyBytes } = this.#index.records.keyAt(segment, offset8)
    const { index } = this.#index.space(keyspace)
    const { point, superseded } = this.#index.parts
    const keyEnd = keyStart + keyBytes
    // The key may have been deleted since, or deleted and added again.
    if (superseded.has(segment, offset8) && point.find(keyspace, bytes, keyStart, keyEnd) && point.segment >= deadBit)
      return
    if (!index.find(bytes, keyStart, keyEnd)) index.insert(bytes, keyStart, keyEnd, segment, offset8)
  }

  /**
   * Sorts the buffered keys approximately. Each result packs 4 bytes of a key and its buffer index into one number,
   * from which `% keysMax` recovers the index.
   */
  #order(): Float64Array {
    const locations = this.#locations
    const order = new Float64Array(locations.length)
    for (let item = 0; item < order.length; item++) {
      const { bytes, keyStart, keyBytes } = this.#index.records.keyAt(locations.segment(item), locations.offset8(item))
      const at = keyStart + this.#shared
      let head = 0
      for (let i = at; i < at + 4; i++) head = head * 256 + (i < keyStart + keyBytes ? bytes[i] : 0)
      order[item] = head * keysMax + item
    }
    return order.sort()
  }
}
