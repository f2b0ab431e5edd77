/**
 * New keys that a replay has found, entered into the ordered indexes many at a time, neighbours together. Keys arrive in any order, and
 * each would wait for a leaf of its own to come from memory.
 *
 * Until `enter` the ordered indexes lack them: whoever needs those calls it first. The order is rough: by the 4 bytes behind
 * those that all the keys share. Nothing but speed depends on it.
 */

import { PlaceList } from '../sorted/place-list.ts'
import { prefetchedMost } from '../versions/prefetch.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { deadBit } from '../versions/versions.ts'

/** More than that, with their heads, are not exact in a double. */
const keysMost = 2 ** 20

export class NewKeys {
  readonly #index: VersionIndex
  readonly #keysPerRun: number
  readonly #places = new PlaceList()
  #firstKey = new Uint8Array(0)
  /** Bytes with which all the keys begin. */
  #shared = 0

  constructor(index: VersionIndex, keysPerRun: number = keysMost) {
    this.#keysPerRun = keysPerRun
    this.#index = index
  }

  /** `key[start, end)` is new, with its record at a location. */
  add(key: Uint8Array, start: number, end: number, segment: number, offset8: number): void {
    const places = this.#places
    if (places.length === 0) {
      this.#firstKey = key.slice(start, end)
      this.#shared = end - start
    }
    places.push(segment, offset8, 0)
    const first = this.#firstKey
    const most = Math.min(this.#shared, end - start)
    let shared = 0
    while (shared < most && key[start + shared] === first[shared]) shared++
    this.#shared = shared
    if (places.length === this.#keysPerRun) this.enter()
  }

  enter(): void {
    const places = this.#places
    const order = this.#order()
    const next = new Uint32Array(2 * prefetchedMost)
    for (let from = 0; from < order.length; from += prefetchedMost) {
      const to = Math.min(from + prefetchedMost, order.length)
      for (let i = from; i < to; i++) {
        next[2 * (i - from)] = places.segment((order[i] as number) % keysMost)
        next[2 * (i - from) + 1] = places.offset8((order[i] as number) % keysMost)
      }
      this.#index.prefetch.records(next, to - from)
      for (let i = from; i < to; i++) this.#enter((order[i] as number) % keysMost)
    }
    places.clear()
  }

  #enter(item: number): void {
    const segment = this.#places.segment(item)
    const offset8 = this.#places.offset8(item)
    const { keyspace, bytes, keyStart, keyBytes } = this.#index.records.keyAt(segment, offset8)
    const { index } = this.#index.space(keyspace)
    const { point, superseded } = this.#index.parts
    const keyEnd = keyStart + keyBytes
    // The key may have been deleted since, or deleted and added again.
    if (superseded.has(segment, offset8) && point.find(keyspace, bytes, keyStart, keyEnd) && point.segment >= deadBit)
      return
    if (!index.find(bytes, keyStart, keyEnd)) index.insert(bytes, keyStart, keyEnd, segment, offset8)
  }

  /** The keys' numbers in the list, below their heads. */
  #order(): Float64Array {
    const places = this.#places
    const order = new Float64Array(places.length)
    for (let item = 0; item < order.length; item++) {
      const { bytes, keyStart, keyBytes } = this.#index.records.keyAt(places.segment(item), places.offset8(item))
      const at = keyStart + this.#shared
      let head = 0
      for (let i = at; i < at + 4; i++) head = head * 256 + (i < keyStart + keyBytes ? (bytes[i] as number) : 0)
      order[item] = head * keysMost + item
    }
    return order.sort()
  }
}
