/**
 * The point index: a hash table from each key to the location of its newest record, kept alongside the ordered index. A
 * lookup touches one slot and the record, whereas the tree touches one node per level.
 *
 * It consists of 16 tables (point-table.ts) that double at staggered times and incrementally, so no insert is slow, and
 * memory stays at 13 to 15 bytes per key beyond a few thousand keys. A slot holds part of the hash of (keyspace, key)
 * (point-hash.ts) and a 40-bit location: a 64 MiB window of the log (point-windows.ts) and an offset in it, or a number
 * that stands for one key's deletion by a range delete (versions/aliases.ts). A match is confirmed by comparing the key
 * in the log (`PointKeys`).
 *
 * Invariant: it holds exactly the keys of the ordered indexes plus the tombstones (check-indexes.ts).
 */

import { assert } from '@orbitkv/base'
import type { LogRecord } from '@orbitkv/log'
import type { Locate } from '../ordered/leaf-copy.ts'
import { deadBit, segmentMask } from '../versions/versions.ts'
import { PointHash } from './point-hash.ts'
import { belowTag, hashBits, PointTable, type Slots, tagShift } from './point-table.ts'
import { PointWindows, windowMask, windowShift, windowsMax } from './point-windows.ts'

export interface PointKeys {
  /** Whether the record at a location has this keyspace and key. */
  equalsAt(segment: number, offset8: number, keyspace: number, key: Uint8Array, start: number, end: number): boolean
}

const tableBits = 32 - hashBits
export const tableCount: number = 1 << tableBits

/**
 * Each slot has two bits for the kind of its entry: a put, a delete, or one key of a range delete. They lie between the
 * stored hash bits and the high bits of the location.
 */
const kindShift = tagShift - 2
const put = 1 << kindShift
const dead = 2 << kindShift
const alias = 3 << kindShift
const highMask = (1 << kindShift) - 1
/** Slots prefetched beyond the home slot: half a cache line, which few probes exceed. */
const slotsAhead = 4
/**
 * A location is stored as the number of a 64 MiB window of the log and an offset in that window. This many bits of the
 * window number fit in the low word, above the offset.
 */
const windowLowBits = 32 - windowShift

export class PointIndex {
  /**
   * Whether the table holds only tombstones, and live keys are looked up in the ordered index (sparse-point-index.ts).
   */
  readonly isSparse: boolean = false
  readonly #keys: PointKeys
  #hashes: PointHash
  readonly #windows: PointWindows
  readonly #segmentOf: readonly number[]
  readonly #startOf: readonly number[]
  readonly #tables: PointTable[] = Array.from({ length: tableCount }, (_, i) => new PointTable(i / tableCount))
  #size = 0

  // The position of the last find.
  #hash = 0
  #slots: Slots = this.#tables[0].current
  #slot = 0
  // The result of `#encode`.
  #low = 0
  #kindAndHigh = 0

  /** The location that the last `find` returned. `segment` has the flag `deadBit` set if the record is a delete. */
  segment = 0
  offset8 = 0

  constructor(keys: PointKeys, randomUint32: () => number, windows: number = windowsMax) {
    this.#keys = keys
    this.#hashes = new PointHash(randomUint32)
    this.#windows = new PointWindows(windows)
    this.#segmentOf = this.#windows.segments
    this.#startOf = this.#windows.starts
  }

  get size(): number {
    return this.#size
  }

  get bytes(): number {
    let bytes = 0
    for (const table of this.#tables) bytes += table.bytes
    return bytes
  }

  /** Upper bound on the memory that `keys` more keys need, allowing for random imbalance between the tables. */
  growthBytesMax(keys: number): number {
    const share = Math.min(keys, Math.ceil(keys / tableCount + 6 * Math.sqrt(keys / tableCount)))
    let bytes = 0
    for (const table of this.#tables) bytes += table.growthBytesMax(share)
    return bytes
  }

  /**
   * Reserves room for a segment in the 40-bit address space of the slots, so that entries can point into it. Throws
   * `engine.log_too_large` and changes nothing if there is no room.
   */
  admit(segment: number, capacityBytes: number): void {
    this.#windows.admit(segment, capacityBytes)
  }

  /**
   * Frees the address space that `admit` reserved for a removed segment. No entry may still point into that segment.
   */
  release(segment: number): void {
    this.#windows.release(segment)
  }

  /** Looks up a key. If found, returns true and sets `segment` and `offset8` to its location. */
  find(keyspace: number, key: Uint8Array, start: number, end: number): boolean {
    const fullHash = this.#hashes.of(keyspace, key, start, end)
    const table = this.#tables[fullHash & (tableCount - 1)]
    const hash = fullHash >>> tableBits
    const slots = hash >= table.boundary ? table.current : table.former
    const { words } = slots
    const tag = hash << tagShift
    this.#hash = fullHash
    this.#slots = slots
    const home = slots.homeOf(hash)
    // Prefetch the adjacent cache line, in case the probe continues into it.
    if (home >= slotsAhead) this.prefetched = words[2 * (home - slotsAhead)]
    for (let slot = home; ; slot--) {
      const tagged = words[2 * slot + 1]
      const difference = (tagged - tag) | 0
      if (tagged === 0 || difference < 0) {
        this.#slot = slot
        return false
      }
      if (difference >>> tagShift !== 0) continue
      const low = words[2 * slot]
      let segment = deadBit
      let offset8 = low >>> 0
      const kind = tagged & alias
      if (kind !== alias) {
        const window = ((tagged & highMask) << windowLowBits) | (low >>> windowShift)
        segment = this.#segmentOf[window]
        if (kind === dead) segment |= deadBit
        offset8 = this.#startOf[window] + (low & windowMask)
      }
      if (!this.#keys.equalsAt(segment, offset8, keyspace, key, start, end)) continue
      this.#slot = slot
      this.segment = segment
      this.offset8 = offset8
      return true
    }
  }

  /**
   * Like `find`, for a key whose newest record is expected at a given location, but without reading the record. Returns
   * false if the entry points elsewhere or is missing; use `find` in that case.
   */
  findAt(keyspace: number, key: Uint8Array, start: number, end: number, segment: number, offset8: number): boolean {
    const fullHash = this.#hashes.of(keyspace, key, start, end)
    const table = this.#tables[fullHash & (tableCount - 1)]
    const hash = fullHash >>> tableBits
    const slots = hash >= table.boundary ? table.current : table.former
    const { words } = slots
    const tag = hash << tagShift
    this.#encode(segment, offset8)
    const low = this.#low | 0
    const expected = tag | this.#kindAndHigh
    for (let slot = slots.homeOf(hash); ; slot--) {
      const tagged = words[2 * slot + 1]
      if (tagged === expected && words[2 * slot] === low) {
        this.#hash = fullHash
        this.#slots = slots
        this.#slot = slot
        this.segment = segment
        this.offset8 = offset8
        return true
      }
      if (tagged === 0 || ((tagged - tag) | 0) < 0) return false
    }
  }

  /**
   * Like `find`, for a key that is known to have an entry, but without reading a record: if only one entry has the key's
   * hash, it is the key's. Returns false if there are several or none; use `find` in that case.
   */
  findSole(
    keyspace: number,
    key: Uint8Array,
    start: number,
    end: number,
    fullHash: number = this.#hashes.of(keyspace, key, start, end),
  ): boolean {
    const table = this.#tables[fullHash & (tableCount - 1)]
    const hash = fullHash >>> tableBits
    const slots = hash >= table.boundary ? table.current : table.former
    const { words } = slots
    const tag = hash << tagShift
    let found = -1
    for (let slot = slots.homeOf(hash); ; slot--) {
      const tagged = words[2 * slot + 1]
      const difference = (tagged - tag) | 0
      if (tagged === 0 || difference < 0) break
      if (difference >>> tagShift !== 0) continue
      if (found !== -1) return false
      found = slot
    }
    if (found === -1) return false
    this.#hash = fullHash
    this.#slots = slots
    this.#slot = found
    this.#decode(words[2 * found + 1], words[2 * found])
    return true
  }

  /**
   * Like a `find` that fails, but without reading a record. Returns false unless `isOther` proves that each entry with the
   * hash of the record's key is another key's; use `find` in that case. It must not be used if `isSparse`.
   */
  findAbsent(
    record: LogRecord,
    fullHash: number,
    isOther: (record: LogRecord, segment: number, offset8: number) => boolean,
  ): boolean {
    const hash = fullHash >>> tableBits
    const slots = this.#tables[fullHash & (tableCount - 1)].slotsOf(hash)
    const { words } = slots
    let slot = slots.homeOf(hash)
    for (; ; slot--) {
      const tagged = words[2 * slot + 1]
      const difference = (tagged - (hash << tagShift)) | 0
      if (tagged === 0 || difference < 0) break
      if (difference >>> tagShift !== 0) continue
      this.#decode(tagged, words[2 * slot])
      if (!isOther(record, this.segment, this.offset8)) return false
    }
    this.#hash = fullHash
    this.#slots = slots
    this.#slot = slot
    return true
  }

  /** Whether an entry with the hash of a record's key passes a test of its location. Leaves the last find as it is. */
  someWithHash(record: LogRecord, passes: (segment: number, offset8: number) => boolean): boolean {
    const { segment, offset8 } = this
    const fullHash = this.#hashes.of(record.keyspace, record.bytes, record.keyStart, record.valueStart)
    const table = this.#tables[fullHash & (tableCount - 1)]
    const hash = fullHash >>> tableBits
    const slots = hash >= table.boundary ? table.current : table.former
    let hasPassed = false
    for (let slot = slots.homeOf(hash); !hasPassed; slot--) {
      const tagged = slots.words[2 * slot + 1]
      const difference = (tagged - (hash << tagShift)) | 0
      if (tagged === 0 || difference < 0) break
      if (difference >>> tagShift !== 0) continue
      this.#decode(tagged, slots.words[2 * slot])
      hasPassed = passes(this.segment, this.offset8)
    }
    this.segment = segment
    this.offset8 = offset8
    return hasPassed
  }

  /** Computes a key's hash, which the prefetching methods below take as input. */
  hashOf(keyspace: number, key: Uint8Array, start: number, end: number, keyWords?: Uint32Array): number {
    return this.#hashes.of(keyspace, key, start, end, keyWords)
  }

  /**
   * Prefetches the slots of keys that will be looked up soon, and reports where their records probably are. On entry,
   * `locations[2i]` is the hash of key `i`. On return, words 2i and 2i + 1 hold the segment and offset from the first
   * slot with matching hash bits. If there is no such put, word 2i is `deadBit`.
   */
  bringIn(locations: Uint32Array, count: number): void {
    this.bringInSlots(locations, count)
    for (let i = 0; i < count; i++) {
      const fullHash = locations[2 * i]
      const table = this.#tables[fullHash & (tableCount - 1)]
      const hash = fullHash >>> tableBits
      const { words } = hash >= table.boundary ? table.current : table.former
      const tag = hash << tagShift
      locations[2 * i] = deadBit
      for (let slot = locations[2 * i + 1]; ; slot--) {
        const tagged = words[2 * slot + 1]
        const difference = (tagged - tag) | 0
        if (tagged === 0 || difference < 0) break
        if (difference >>> tagShift !== 0) continue
        if ((tagged & alias) === put) {
          const low = words[2 * slot]
          const window = ((tagged & highMask) << windowLowBits) | (low >>> windowShift)
          locations[2 * i] = this.#segmentOf[window]
          locations[2 * i + 1] = this.#startOf[window] + (low & windowMask)
        }
        break
      }
    }
  }

  /** Prefetches only the slots, and writes each key's home slot to `locations[2i + 1]`. */
  bringInSlots(locations: Uint32Array, count: number): void {
    let sum = 0
    for (let i = 0; i < count; i++) {
      const fullHash = locations[2 * i]
      const table = this.#tables[fullHash & (tableCount - 1)]
      const hash = fullHash >>> tableBits
      const slots = hash >= table.boundary ? table.current : table.former
      const home = slots.homeOf(hash)
      locations[2 * i + 1] = home
      // Also touch the next cache line that a probe may reach.
      sum ^= slots.words[2 * home] ^ slots.words[2 * Math.max(0, home - slotsAhead)]
    }
    this.prefetched = sum
  }

  /** Sink for prefetch reads, so that the compiler does not eliminate them. */
  prefetched = 0

  /** After a successful find, points the entry to another location. */
  replace(segment: number, offset8: number): void {
    this.#encode(segment, offset8)
    const { words } = this.#slots
    const at = 2 * this.#slot
    words[at] = this.#low
    words[at + 1] = (words[at + 1] & ~belowTag) | this.#kindAndHigh
  }

  /** After a failed find, adds the key. */
  insert(segment: number, offset8: number): void {
    this.#encode(segment, offset8)
    const table = this.#tables[this.#hash & (tableCount - 1)]
    table.insert(this.#slots, this.#slot, this.#hash >>> tableBits, this.#kindAndHigh, this.#low)
    this.#size++
  }

  /** After a successful find, removes the key. */
  remove(): void {
    const table = this.#tables[this.#hash & (tableCount - 1)]
    table.remove(this.#slots, this.#slot)
    this.#size--
  }

  /** Loads the location in a slot into `segment` and `offset8`. */
  #decode(tagged: number, low: number): void {
    const kind = tagged & alias
    const window = ((tagged & highMask) << windowLowBits) | (low >>> windowShift)
    this.segment = kind === alias ? deadBit : this.#segmentOf[window] | (kind === dead ? deadBit : 0)
    this.offset8 = kind === alias ? low >>> 0 : this.#startOf[window] + (low & windowMask)
  }

  #encode(segmentWord: number, offset8: number): void {
    const segment = segmentWord & segmentMask
    const isDead = (segmentWord & deadBit) !== 0
    if (segment === 0) {
      assert(isDead, 'an alias is a delete')
      this.#low = offset8
      this.#kindAndHigh = alias
      return
    }
    const window = this.#windows.windowOf(segment, offset8)
    this.#low = (window << windowShift) | (offset8 & windowMask)
    this.#kindAndHigh = (isDead ? dead : put) | (window >>> windowLowBits)
  }

  // ---- checkpoints: entries by table and hash, with locations in their slot encoding

  get hash(): PointHash {
    return this.#hashes
  }

  get windows(): PointWindows {
    return this.#windows
  }

  usedOf(table: number): number {
    return this.#tables[table].used
  }

  /**
   * Visits a table's entries with hashes in [from, to), in descending order. `locate` maps each entry's location to the
   * one to report, or to undefined to skip the entry.
   */
  forEachDown(
    table: number,
    from: number,
    to: number,
    locate: Locate,
    visit: (hash: number, low: number, location: number) => void,
  ): void {
    const entries = this.copyDown(table, [from, to], { locate, isWindowSettled: new Uint8Array(0) }).slice()
    for (let at = 0; at < entries.length; at += 3) visit(entries[at], entries[at + 1], entries[at + 2])
  }

  /**
   * Starts restoring an empty index from a checkpoint: adopts the saved hash function, and sizes each table for its
   * saved entry count. `windows` must already be restored.
   */
  begin(hash: PointHash, used: readonly number[]): void {
    assert(this.#size === 0, 'only an empty index is restored')
    this.#hashes = hash
    for (const [table, entries] of used.entries()) this.#tables[table].begin(entries)
  }

  /**
   * Restores an entry from a checkpoint. Each table's entries must arrive in descending hash order. A key deleted by a
   * range delete is stored as an id rather than a location, and `aliasOf` maps that saved id to its new one. Loads
   * the entry's location into `segment` and `offset8`.
   */
  restore(table: number, hash: number, low: number, location: number, aliasOf: (before: number) => number): void {
    const at = (low & alias) === alias ? aliasOf(location) : location
    this.#tables[table].restore(hash, low, at)
    this.#decode(low, at)
    this.#size++
  }

  /**
   * Like `restore`, for the triples that `copyDown` returned, which it may change. It adds each put to the count of its
   * window in `windowPuts`.
   */
  restoreAll(table: number, entries: Int32Array, aliasOf: (before: number) => number, windowPuts: Int32Array): void {
    for (let at = 0; at < entries.length; at += 3) {
      const tagged = entries[at + 1]
      const low = entries[at + 2]
      if ((tagged & alias) === put) windowPuts[((tagged & highMask) << windowLowBits) | (low >>> windowShift)]++
      else if ((tagged & alias) === alias) entries[at + 2] = aliasOf(low >>> 0)
    }
    this.#tables[table].restoreAll(entries)
    this.#size += entries.length / 3
  }

  /**
   * Returns what `forEachDown` visits, as triples in a buffer that the next call reuses. It calls `locate` only for
   * aliases, and for locations in the windows that `isWindowSettled` does not mark with 1.
   */
  copyDown(
    table: number,
    [from, to]: readonly [number, number],
    { locate, isWindowSettled }: { readonly locate: Locate; readonly isWindowSettled: Uint8Array },
  ): Int32Array {
    const into = this.#tables[table].copyDown(from, to)
    let kept = 0
    for (let at = 0; at < into.length; at += 3) {
      let tagged = into[at + 1]
      let low = into[at + 2]
      if (
        (tagged & alias) === alias ||
        isWindowSettled[((tagged & highMask) << windowLowBits) | (low >>> windowShift)] !== 1
      ) {
        this.#decode(tagged, low)
        const located = locate(this.segment, this.offset8)
        if (located === undefined) continue
        this.#encode(located.segment, located.offset8)
        tagged = this.#kindAndHigh
        low = this.#low | 0
      }
      into[kept] = into[at]
      into[kept + 1] = tagged
      into[kept + 2] = low
      kept += 3
    }
    return into.subarray(0, kept)
  }

  /** Throws where an invariant does not hold; visits every slot. */
  validate(): void {
    let used = 0
    for (const table of this.#tables) {
      table.validate()
      used += table.used
    }
    assert(used === this.#size, 'the tables have all entries')
  }
}
