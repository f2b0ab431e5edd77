/**
 * Iterates over a range of one keyspace in key order, forward or backward, returning each key's version at the
 * requested revision.
 *
 * The bounds are positions in the index, so a step compares no keys. If the index has changed since the last step, the
 * cursor seeks its last key and its bounds again, so it never repeats or skips a key that existed throughout.
 *
 * The index holds only live keys. At an older revision the cursor stops at each key deleted since (deleted-keys.ts),
 * looks that key up, and seeks again.
 */

import { type At, Loads, published, type Range } from '@orbitkv/engine'
import { LogRecord } from '@orbitkv/log'
import type { Superseded } from '../versions/superseded.ts'
import type { KeyspaceIndex, VersionIndex } from '../versions/version-index.ts'
import { contains, isEmpty } from './bounds.ts'
import type { LeafEntries, LearnedIndex } from './learned-index.ts'

/**
 * Entries are copied from the index in groups. Without a size hint the first group is small, since most ranges are
 * short.
 */
const firstEntries = 8
const entriesMax = 24
/** The most records that a miss loads ahead on the word of a range's size hint alone, and the most in any case. */
const hintedAheadMax = 256
const stepsAheadMax = 4096
/** Entry buffers of closed cursors, kept for reuse. */
const spares: LeafEntries[] = []
const sparesMax = 8
const staleLocations = new Uint32Array(2 * entriesMax)

export class RangeCursor implements IterableIterator<LogRecord> {
  readonly #versions: VersionIndex
  readonly #space: KeyspaceIndex
  readonly #index: LearnedIndex
  readonly #superseded: Superseded
  readonly #range: Range
  readonly #isReverse: boolean
  readonly #at: At
  readonly #record = new LogRecord()
  readonly #result: { value: LogRecord; done: boolean }
  #left: number
  #visited = 0
  #toSkip: number
  #changes = -1
  /** The next entry to visit is at this slot (forward), or before it (backward). */
  #leaf = 0
  #slot = 0
  #stopLeaf = 0
  #stopSlot = 0
  /** Index entries copied from the current leaf. They are visited in order, from `#next` up to `#taken`. */
  #entries: LeafEntries | undefined
  #next = 0
  #taken = 0
  #wanted: number
  /** Whether to prefetch the records of the next entries copied. It pays only if most of them will be read. */
  #prefetches: boolean
  /**
   * The last key visited, from which the cursor resumes if the index changes. While `#lastSegment` is not 0, the key is
   * that of the record at (`#lastSegment`, `#lastOffset8`). Otherwise it is `#lastKey`, if there is one.
   */
  #lastKey: Uint8Array | undefined
  #lastSegment = 0
  #lastOffset8 = 0
  /**
   * The next key in scan order that has been deleted since the revision being read, and so is missing from the index.
   */
  #deletedKey: Uint8Array | undefined
  isOpen = false

  constructor(versions: VersionIndex, space: KeyspaceIndex, range: Range) {
    this.#versions = versions
    this.#space = space
    this.#index = space.index
    this.#superseded = versions.parts.superseded
    this.#range = range
    this.#isReverse = range.reverse === true
    this.#at = range.at ?? published
    this.#left = isEmpty(range) ? 0 : (range.limit ?? Number.POSITIVE_INFINITY)
    this.#toSkip = range.offset ?? 0
    const expected = range.limit ?? range.expected
    this.#wanted = Math.min(expected || firstEntries, entriesMax)
    this.#prefetches = expected !== undefined && expected > 1
    this.#result = { value: this.#record, done: false }
  }

  [Symbol.iterator](): this {
    return this
  }

  next(): IteratorResult<LogRecord> {
    const index = this.#index
    const { reader } = this.#versions
    this.#versions.assertReadable()
    if (!this.isOpen) this.#open()
    while (this.#left > 0) {
      if (this.#changes !== index.changeCount) this.#reposition()
      if (this.#next === this.#taken && !this.#take()) {
        if (this.#deletedKey === undefined) break
        if (this.#visitDeleted(this.#deletedKey) && this.#accept()) return this.#result as IteratorResult<LogRecord>
        continue
      }
      const { locations, slots } = this.#entries as LeafEntries
      const next = this.#next++
      const slot = slots[next]
      let segment = locations[2 * next]
      let offset8 = locations[2 * next + 1]
      this.#slot = this.#isReverse ? slot : slot + 1
      this.#lastSegment = segment
      this.#lastOffset8 = offset8
      if (this.#superseded.has(segment, offset8)) {
        index.load(this.#leaf, slot)
        reader.newest(this.#space, this.#leaf, slot)
        segment = reader.newestSegment
        offset8 = reader.newestOffset8
      }
      if (reader.resolve(segment, offset8, this.#at, this.#record) === undefined) continue
      if (this.#accept()) return this.#result as IteratorResult<LogRecord>
    }
    return this.return()
  }

  /** Like `next`, inside an attempt. A step that misses also starts loading the records after it, and ends the cursor. */
  nextOrLoad(): IteratorResult<LogRecord> {
    try {
      return this.next()
    } catch (error) {
      if (Loads.hasMissed) this.#loadAhead()
      this.return()
      throw error
    }
  }

  /** Steps on for the sake of the misses. A step has passed its entry by the time that it misses. */
  #loadAhead(): void {
    const { limit, expected = limit } = this.#range
    const expectedLeft = (expected ?? 0) - this.#visited
    const ahead = expectedLeft > 0 ? Math.min(expectedLeft, Math.max(Loads.readAhead, hintedAheadMax)) : Loads.readAhead
    // The cursor has no position while a seek misses.
    for (
      let steps = 1;
      steps < ahead + this.#toSkip && steps < stepsAheadMax && this.#changes === this.#index.changeCount;
      steps++
    ) {
      try {
        if (this.next().done === true) return
      } catch (error) {
        if (!Loads.gathers(error)) return
      }
    }
  }

  /** Counts a visible record against the range's offset or limit. Returns false if the offset skips it. */
  #accept(): boolean {
    if (this.#toSkip > 0) {
      this.#toSkip--
      return false
    }
    this.#left--
    this.#visited++
    return true
  }

  #visitDeleted(key: Uint8Array): boolean {
    this.#lastKey = key
    this.#lastSegment = 0
    this.#changes = -1
    return this.#versions.reader.get(this.#space.id, key, 0, key.length, this.#at, this.#record) !== undefined
  }

  /** The next key of the range that may have been deleted since the revision being read. */
  #nextDeleted(): Uint8Array | undefined {
    if (this.#space.tombstones === 0) return undefined
    const { reader, deletedKeys, parts } = this.#versions
    const first = reader.firstUnseenLink(this.#at)
    if (first === parts.versions.nextNumber) return undefined
    const { gt, gte, lt, lte } = this.#range
    const exclusive = this.#lastKey ?? (this.#isReverse ? lt : gt)
    const bound = exclusive ?? (this.#isReverse ? lte : gte)
    const key = deletedKeys.since(this.#space.id, first).next(bound, exclusive === undefined, this.#isReverse, first)
    return key !== undefined && contains(this.#range, key, 0, key.length) ? key : undefined
  }

  return(): IteratorResult<LogRecord> {
    this.#left = 0
    if (this.isOpen) {
      this.isOpen = false
      this.#versions.cursors.delete(this)
      if (spares.length < sparesMax) spares.push(this.#entries as LeafEntries)
      this.#entries = undefined
    }
    return { value: undefined, done: true }
  }

  /** Drops the cursor's references to the records of `segment`, or of all segments, before they are removed. */
  leave(segment?: number): void {
    // Discard the copied entries. The index has their new locations.
    this.#next = this.#taken
    const last = this.#lastSegment
    if (last !== 0 && (segment === undefined || last === segment)) this.#keepKey()
  }

  #open(): void {
    if (this.#left === 0) return
    this.isOpen = true
    this.#entries = spares.pop() ?? {
      locations: new Uint32Array(2 * entriesMax),
      slots: new Uint32Array(entriesMax),
    }
    this.#versions.cursors.add(this)
  }

  #keepKey(): void {
    this.#lastKey = this.#versions.records.keyCopy(this.#lastSegment, this.#lastOffset8)
    this.#lastSegment = 0
  }

  /** Copies the next group of entries from the index. Returns false at the end of the range. */
  #take(): boolean {
    const index = this.#index
    const entries = this.#entries as LeafEntries
    const count = Math.min(this.#wanted, this.#left + this.#toSkip)
    while (this.#leaf !== 0) {
      const taken = index.entriesBetween(this.#leaf, this.#slot, this.#leafEnd(), count, entries)
      if (taken > 0) {
        this.#next = 0
        this.#taken = taken
        if (this.#prefetches) this.#prefetch(entries.locations, taken)
        this.#prefetches = true
        this.#wanted = entriesMax
        return true
      }
      if (this.#leaf === this.#stopLeaf) return false
      this.#leaf = this.#isReverse ? index.previousLeaf(this.#leaf) : index.nextLeaf(this.#leaf)
      this.#slot = this.#isReverse && this.#leaf !== 0 ? index.leafSlots(this.#leaf) : 0
    }
    return false
  }

  /** The slot at which the scan of the current leaf ends. */
  #leafEnd(): number {
    const isLast = this.#leaf === this.#stopLeaf
    if (this.#isReverse) return isLast ? Math.min(this.#stopSlot, this.#slot) : 0
    return isLast ? Math.max(this.#stopSlot, this.#slot) : this.#index.leafSlots(this.#leaf)
  }

  /** Prefetches the group's records together, so that their cache misses overlap. */
  #prefetch(locations: Uint32Array, count: number): void {
    const versions = this.#versions
    // An attempt must not touch a page that may be on disk, and `nextOrLoad` reads ahead for it.
    if (versions.records.guard !== undefined) return
    const isRun = !this.#isReverse && versions.accesses.readAhead.observe(locations, count)
    if (!isRun) versions.prefetch.records(locations, count)
    let stale = 0
    for (let i = 0; i < 2 * count; i += 2) {
      if (!this.#superseded.has(locations[i], locations[i + 1])) continue
      staleLocations[stale++] = locations[i]
      staleLocations[stale++] = locations[i + 1]
    }
    if (stale > 2) versions.prefetch.keysAt(staleLocations, stale >>> 1)
  }

  /** Seeks the range's bounds and the position to resume from. */
  #reposition(): void {
    const index = this.#index
    const reverse = this.#isReverse
    const { gt, gte, lt, lte } = this.#range
    if (this.#lastSegment !== 0) this.#keepKey()
    this.#deletedKey = this.#nextDeleted()
    const low = reverse ? this.#deletedKey : this.#lastKey
    const high = reverse ? this.#lastKey : this.#deletedKey
    if (low !== undefined) this.#seek(low, true)
    else if (gt !== undefined) this.#seek(gt, true)
    else if (gte !== undefined) this.#seek(gte, false)
    else this.#set(index.firstLeaf(), 0)
    const lowLeaf = this.#leaf
    const lowSlot = this.#slot
    if (high !== undefined) this.#seek(high, false)
    else if (lt !== undefined) this.#seek(lt, false)
    else if (lte !== undefined) this.#seek(lte, true)
    else this.#set(index.lastLeaf(), index.leafSlots(index.lastLeaf()))
    if (reverse) {
      this.#stopLeaf = lowLeaf
      this.#stopSlot = lowSlot
    } else {
      this.#stopLeaf = this.#leaf
      this.#stopSlot = this.#slot
      this.#set(lowLeaf, lowSlot)
    }
    this.#changes = index.changeCount
    this.#next = this.#taken
  }

  /** Moves to the first entry at the key or, with `past`, after it. */
  #seek(key: Uint8Array, past: boolean): void {
    const found = this.#versions.records.seek(this.#index, key)
    this.#set(this.#index.placeLeaf, this.#index.placeSlot + (found && past ? 1 : 0))
  }

  #set(leaf: number, slot: number): void {
    this.#leaf = leaf
    this.#slot = slot
  }
}
