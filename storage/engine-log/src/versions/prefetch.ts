/**
 * Prefetches what upcoming lookups need: point index slots, records, and their bits in the `Superseded` and
 * `IndexReferences` bitmaps. Each pass is a short loop of independent loads, so the CPU overlaps their cache misses;
 * sequential lookups would wait for each in turn. The fewer instructions a loop has, the more of its misses overlap.
 *
 * Prefetching affects only speed. A `locations` array holds (segment, offset8) pairs.
 */

import type { Change, Keyspace } from '@orbitkv/engine'
import { type LiveCopy, type Log, LogRecord, type Segment } from '@orbitkv/log'
import type { IndexReferences } from '../ordered/index-references.ts'
import type { PointIndex } from '../point/point-index.ts'
import type { IndexParts } from './index-parts.ts'
import type { Superseded } from './superseded.ts'
import { segmentMask } from './versions.ts'

/** Maximum keys prefetched together. More would evict each other from the cache. */
export const prefetchKeysMax = 64

export class Prefetch {
  readonly #point: PointIndex
  readonly #superseded: Superseded
  readonly #references: IndexReferences
  readonly #bytesOf: readonly Uint8Array[]
  readonly #wordsOf: readonly Uint32Array[]
  readonly #segments: readonly (Segment | undefined)[]
  readonly #copyOf: readonly (LiveCopy | undefined)[]
  readonly #record = new LogRecord()
  #locations = new Uint32Array(2 * prefetchKeysMax)
  /**
   * Called with the locations of records that are about to be prefetched. Recovery uses it to request their pages from
   * disk.
   */
  beforeRecords: ((locations: Uint32Array, count: number) => void) | undefined
  /** The hashes of the keys that the last `following` passed, in order. */
  readonly hashes: Int32Array = new Int32Array(prefetchKeysMax)
  /** Sink for the prefetching reads, so that the compiler does not eliminate them. */
  touched = 0

  constructor({ segments, bytesOf, wordsOf, copyOf }: Log, { point, superseded, references }: IndexParts) {
    this.#point = point
    this.#superseded = superseded
    this.#references = references
    this.#bytesOf = bytesOf
    this.#wordsOf = wordsOf
    this.#segments = segments
    this.#copyOf = copyOf
  }

  /**
   * Prefetches what lookups of `count` keys will read. `spans` holds the start and end of each key in `bytes`. With
   * `mayMiss`, it touches no mapping, whose pages may be on disk.
   */
  keys(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number, mayMiss = false): void {
    if (2 * count > this.#locations.length) this.#locations = new Uint32Array(2 * count)
    const locations = this.#locations
    for (let i = 0; i < count; i++) {
      locations[2 * i] = this.#point.hashOf(keyspace, bytes, spans[2 * i], spans[2 * i + 1])
    }
    this.#hashed(count, mayMiss)
  }

  /** Prefetches the keys of `count` changes, at most `prefetchKeysMax`, starting at index `from`. */
  changes(changes: readonly Change[], from: number, count: number): void {
    for (let i = 0; i < count; i++) {
      const { keyspace, key, keyStart, keyEnd } = changes[from + i]
      this.#locations[2 * i] = this.#point.hashOf(keyspace, key, keyStart, keyEnd)
    }
    this.#hashed(count)
  }

  /**
   * Prefetches the key lookups for up to `prefetchKeysMax` consecutive records of one keyspace, from offset `start`.
   * Returns the offset of the next record. With `slotsOnly`, loads only the hash table slots and not the records that
   * they point to.
   */
  following(
    { bytes, words }: Pick<Segment, 'bytes' | 'words'>,
    start: number,
    end: number,
    slotsOnly: boolean = false,
  ): number {
    const record = this.#record
    let at = start
    let count = 0
    let keyspace = 0
    for (; count < prefetchKeysMax && at < end; at += record.recordBytes) {
      record.moveTo(bytes, words, at)
      if (record.isBlock) continue
      if (count === 0) keyspace = record.keyspace
      else if (record.keyspace !== keyspace) break
      const { keyStart, keyBytes } = record
      this.hashes[count] = this.#point.hashOf(keyspace, bytes, keyStart, keyStart + keyBytes, words)
      this.#locations[2 * count] = this.hashes[count++]
    }
    if (slotsOnly) this.#point.bringInSlots(this.#locations, count)
    else this.#hashed(count)
    return at
  }

  /**
   * Takes the superseded records that ordered index entries point to, and prefetches what `VersionReader.newest` needs
   * to update those entries. Takes at most `prefetchKeysMax` records, none of which may be a range delete.
   */
  keysAt(locations: Uint32Array, count: number): void {
    this.#lines(locations, count)
    const record = this.#record
    const newest = this.#locations
    for (let i = 0; i < count; i++) {
      const segment = locations[2 * i] & segmentMask
      const start = locations[2 * i + 1] << 3
      record.moveTo(this.#bytesOf[segment], this.#wordsOf[segment], start)
      const { keyspace, bytes, keyStart, keyBytes } = record
      newest[2 * i] = this.#point.hashOf(keyspace, bytes, keyStart, keyStart + keyBytes)
    }
    this.#point.bringIn(newest, count)
    this.#bits(this.#references, newest, count)
    this.#lines(newest, count)
  }

  #hashed(count: number, mayMiss = false): void {
    this.#point.bringIn(this.#locations, count)
    this.beforeRecords?.(this.#locations, count)
    this.#bits(this.#superseded, this.#locations, count)
    this.#lines(this.#locations, count, mayMiss)
  }

  /** Prefetches records, and the bits that tell whether they are superseded. */
  records(locations: Uint32Array, count: number): void {
    this.#bits(this.#superseded, locations, count)
    this.#lines(locations, count)
  }

  #bits(bitmap: Superseded | IndexReferences, locations: Uint32Array, count: number): void {
    let sum = 0
    for (let i = 0; i < 2 * count; i += 2) sum ^= bitmap.touch(locations[i] & segmentMask, locations[i + 1])
    this.touched = sum
  }

  /** Loads the first three cache lines of each record, enough for 100 bytes. The hardware prefetcher does the rest. */
  #lines(locations: Uint32Array, count: number, mayMiss = false): void {
    const wordsOf = this.#wordsOf
    let sum = 0
    for (let i = 0; i < 2 * count; i += 2) {
      const segment = locations[i] & segmentMask
      if (segment === 0) continue
      const copy = this.#copyOf[segment]
      if (mayMiss && copy === undefined && this.#segments[segment]?.mapping !== undefined) continue
      const words = copy === undefined ? wordsOf[segment] : copy.words
      const word = (copy === undefined ? locations[i + 1] : copy.find(locations[i + 1])) << 1
      if (word + 32 < words.length) sum ^= words[word] ^ words[word + 16] ^ words[word + 32]
    }
    this.touched = sum
  }
}
