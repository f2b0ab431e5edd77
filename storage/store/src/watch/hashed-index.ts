/**
 * Finds the key and prefix watchers that match a key, by hashing. It hashes the key's first n bytes for each watched prefix
 * length n, and then the whole key. The cost is one pass over the key and one lookup per length, regardless of the number of
 * watchers.
 */

import { compareBytes, equalBytes } from '@orbitkv/bytes'
import type { KeyInterval } from './key-interval.ts'

/** Anything that watches a set of keys. */
export interface HasInterval {
  readonly interval: KeyInterval
}

/** Watchers of one key, or of one prefix. */
interface Bucket<Watcher> {
  readonly bytes: Uint8Array
  readonly watchers: Set<Watcher>
}

type Buckets<Watcher> = Map<number, Bucket<Watcher>[]>

/** FNV-1a, in 32 bits. */
const hashSeed = 0x811c9dc5 | 0
const hashPrime = 0x01000193
/**
 * The size of the prefix filter (`#filter`), a power of two. With 10,000 prefixes, one key in thirteen is a false
 * positive.
 */
const filterSlots = 131_072
/** A slot's count saturates at this value, and its filter bit then stays set permanently. */
const slotCountMax = 0xffff

export class HashedIndex<Watcher extends HasInterval> {
  readonly #keys: Buckets<Watcher> = new Map()
  readonly #prefixes: Buckets<Watcher> = new Map()
  /** One bit per slot, set if a prefix hashes to it. Most keys match no watcher, and one load here saves a map lookup. */
  readonly #filter = new Uint32Array(filterSlots / 32)
  /** The number of prefixes per slot. Separate from the bits, so that those fit in the CPU cache. */
  readonly #slotCounts = new Uint16Array(filterSlots)
  /** The distinct prefix lengths, ascending. `#countOf` has the number of prefixes with each. */
  #lengths: number[] = []
  readonly #countOf = new Map<number, number>()

  add(watcher: Watcher): void {
    const { kind, start } = watcher.interval
    const buckets = kind === 'key' ? this.#keys : this.#prefixes
    const hash = hashOf(start)
    const found = buckets.get(hash) ?? []
    buckets.set(hash, found)
    const bucket = found.find(({ bytes }) => equalBytes(bytes, start))
    if (bucket !== undefined) {
      bucket.watchers.add(watcher)
      return
    }
    found.push({ bytes: start, watchers: new Set([watcher]) })
    if (kind === 'prefix') this.#count(start.length, hash, 1)
  }

  remove(watcher: Watcher): void {
    const { kind, start } = watcher.interval
    const buckets = kind === 'key' ? this.#keys : this.#prefixes
    const hash = hashOf(start)
    const found = buckets.get(hash) ?? []
    const index = found.findIndex(({ bytes }) => equalBytes(bytes, start))
    const bucket = found[index]
    if (bucket === undefined || !bucket.watchers.delete(watcher) || bucket.watchers.size > 0) return
    found.splice(index, 1)
    if (found.length === 0) buckets.delete(hash)
    if (kind === 'prefix') this.#count(start.length, hash, -1)
  }

  /**
   * Whether any watcher matches the key `bytes[start, end)`. If `into` is given, all matching watchers are added to it.
   * Otherwise the search stops at the first match.
   */
  match(bytes: Uint8Array, start: number, end: number, into?: Watcher[]): boolean {
    let isFound = false
    let hash = hashSeed
    let at = start
    for (const length of this.#lengths) {
      const stop = start + length
      if (stop > end) break
      for (; at < stop; at++) hash = Math.imul(hash ^ bytes[at], hashPrime)
      const slot = slotOf(hash)
      if (((this.#filter[slot >>> 5] >>> (slot & 31)) & 1) === 0) continue
      const found = this.#prefixes.get(hash)
      if (found === undefined || !collect(found, bytes, start, stop, into)) continue
      if (into === undefined) return true
      isFound = true
    }
    if (this.#keys.size === 0) return isFound
    for (; at < end; at++) hash = Math.imul(hash ^ bytes[at], hashPrime)
    const found = this.#keys.get(hash)
    return (found !== undefined && collect(found, bytes, start, end, into)) || isFound
  }

  /** Updates the filter and the lengths when a prefix is added (1) or removed (-1). */
  #count(length: number, hash: number, delta: 1 | -1): void {
    const slot = slotOf(hash)
    const inSlot = this.#slotCounts[slot]
    if (inSlot < slotCountMax) {
      this.#slotCounts[slot] = inSlot + delta
      const bit = 1 << (slot & 31)
      const bits = this.#filter[slot >>> 5]
      this.#filter[slot >>> 5] = inSlot + delta === 0 ? bits & ~bit : bits | bit
    }
    const count = (this.#countOf.get(length) ?? 0) + delta
    if (count === 0) this.#countOf.delete(length)
    else this.#countOf.set(length, count)
    if (count === 0 || (count === 1 && delta === 1)) this.#lengths = [...this.#countOf.keys()].sort((a, b) => a - b)
  }
}

function collect<Watcher>(
  found: readonly Bucket<Watcher>[],
  bytes: Uint8Array,
  start: number,
  end: number,
  into: Watcher[] | undefined,
): boolean {
  for (const bucket of found) {
    if (compareBytes(bucket.bytes, 0, bucket.bytes.length, bytes, start, end) !== 0) continue
    if (into !== undefined) for (const watcher of bucket.watchers) into.push(watcher)
    // No other bucket has the same bytes.
    return true
  }
  return false
}

function slotOf(hash: number): number {
  return (hash ^ (hash >>> 16)) & (filterSlots - 1)
}

function hashOf(bytes: Uint8Array): number {
  let hash = hashSeed
  for (let i = 0; i < bytes.length; i++) hash = Math.imul(hash ^ bytes[i], hashPrime)
  return hash
}
