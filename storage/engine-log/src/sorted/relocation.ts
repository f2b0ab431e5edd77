/**
 * The index operations that compaction uses to relocate records while the store keeps serving.
 *
 * The work runs in time slices, with reads and writes in between. A record may be overwritten after it was copied and
 * before it is moved, so each step rechecks the current state.
 *
 * Invariant: before the input segments are removed, no index entry, version link (versions/versions.ts) or range-delete
 * alias (versions/aliases.ts) points into them.
 * - The point index and the version links reference newest records, and older ones visible to a retained state. `move`
 *   redirects them.
 * - The ordered index may reference any superseded record of a key. `sweep` or `leave` updates those entries, and
 *   `move` the rest.
 * - A delete that every retained revision already sees is equivalent to no record, so `gatherOlder` ends version chains
 *   there.
 *
 * A version link points from a record to the older one that it replaced. An alias is a number that stands for the
 * deletion of one key by a range delete.
 */

import type { Log, LogRecord, Segment } from '@orbitkv/log'
import type { IndexParts, KeyspaceIndex } from '../versions/index-parts.ts'
import { prefetchKeysMax } from '../versions/prefetch.ts'
import { deadBit, segmentMask } from '../versions/versions.ts'

/** Indexed by segment number: 1 for members of the set. */
export type SegmentSet = Uint8Array

type Push = (segment: number, offset8: number) => void
/**
 * Receives an old version that must be copied. `linkTag` identifies the history entry (version link) that points to it,
 * and must be passed on to `move`.
 */
type PushOlder = (segment: number, offset8: number, linkTag: number) => void

/** Tag for `move`: no version link is known to reference the record. */
export const noLink = 0
/** Tag for an overwritten record that compaction does not copy. `Relocation.leave` updates its index entry instead. */
export const notCopied: number = 2 ** 32 - 1
/**
 * A tag holds a version link's number modulo this value. That fits in 32 bits and is still unique among the retained
 * links.
 */
const linkTagsMax = 2 ** 32 - 2

/** Entries or version links between clock checks. */
const stepsPerCheck = prefetchKeysMax

export class Relocation {
  /** The segments whose records have begun to move to their copies. */
  readonly replaced: WeakSet<Segment> = new WeakSet()
  readonly #log: Log
  readonly #parts: IndexParts
  // Scratch space for one step of `sweep`: index entries as (leaf, slot) pairs, the record locations that they hold,
  // and those of the locations whose record may have been overwritten.
  readonly #entries = new Int32Array(2 * stepsPerCheck)
  readonly #locations = new Uint32Array(2 * stepsPerCheck)
  readonly #stale = new Uint32Array(2 * stepsPerCheck)

  constructor(log: Log, parts: IndexParts) {
    this.#log = log
    this.#parts = parts
  }

  /** Bytes of a segment whose records are not the newest of their keys. */
  deadBytes(segment: number): number {
    return this.#parts.superseded.deadBytes(segment)
  }

  /**
   * Scans a keyspace in key order from `from` (or from the start), reporting each newest record that lies in an input
   * and updating stale entries. Returns the key to resume from when the time slice ends, or undefined when done.
   *
   * `scanned` holds the inputs and all sorted segments. An entry that points elsewhere is skipped: the inputs are the
   * oldest part of the log, so that key's newest record cannot be in one.
   */
  sweep(
    space: KeyspaceIndex,
    from: Uint8Array | undefined,
    inputs: SegmentSet,
    scanned: SegmentSet,
    push: Push,
    hasTimeLeft: () => boolean,
  ): Uint8Array | undefined {
    const { index } = space
    const { records } = this.#parts
    let isEntry: boolean
    if (from === undefined) isEntry = index.toEntry(index.firstLeaf(), 0)
    else {
      records.trust.run('refuse', () => index.find(from, 0, from.length))
      isEntry = index.toEntry(index.placeLeaf, index.placeSlot)
    }
    while (isEntry) {
      let count = 0
      for (let steps = 0; isEntry && steps < stepsPerCheck; steps++, isEntry = index.toNext()) {
        if (scanned[index.segment & segmentMask] !== 1) continue
        this.#entries[2 * count] = index.placeLeaf
        this.#entries[2 * count + 1] = index.placeSlot
        this.#locations[2 * count] = index.segment
        this.#locations[2 * count + 1] = index.offset8
        count++
      }
      const { placeLeaf, placeSlot } = index
      this.#sweepEntries(space, count, inputs, push)
      if (!isEntry) break
      index.toEntry(placeLeaf, placeSlot)
      if (!hasTimeLeft()) return records.trust.run('refuse', () => records.keyCopy(index.segment, index.offset8))
    }
    return undefined
  }

  /**
   * Processes the index entries that one step of `sweep` collected. Those that point to overwritten records need a key
   * lookup, which is prefetched first.
   */
  #sweepEntries(space: KeyspaceIndex, count: number, inputs: SegmentSet, push: Push): void {
    const { index, superseded } = this.#parts
    const entries = this.#entries
    const locations = this.#locations
    let stale = 0
    for (let i = 0; i < count; i++) {
      const segment = locations[2 * i]
      const offset8 = locations[2 * i + 1]
      if (!superseded.has(segment & segmentMask, offset8)) continue
      this.#stale[2 * stale] = segment
      this.#stale[2 * stale + 1] = offset8
      stale++
    }
    index.prefetch.keysAt(this.#stale, stale)
    for (let i = 0; i < count; i++) {
      const leaf = entries[2 * i]
      const slot = entries[2 * i + 1]
      space.index.load(leaf, slot)
      this.#sweepEntry(space, leaf, slot, inputs, push)
    }
  }

  #sweepEntry(space: KeyspaceIndex, leaf: number, slot: number, inputs: SegmentSet, push: Push): void {
    const { reader } = this.#parts.index
    reader.newest(space, leaf, slot)
    if (inputs[reader.newestSegment] === 1) push(reader.newestSegment, reader.newestOffset8)
  }

  /** Whether the put at `offset8` in a segment is the newest record of its key. */
  isNewest(record: LogRecord, segment: number, offset8: number): boolean {
    const { superseded, point } = this.#parts
    const { keyspace, bytes, keyStart, keyBytes } = record
    if (!superseded.has(segment, offset8)) return true
    if (superseded.isExact(segment, record.recordBytes)) return false
    return point.findAt(keyspace, bytes, keyStart, keyStart + keyBytes, segment, offset8)
  }

  /** Whether an ordered index entry may point to a record, in which case `leave` must be called for it. */
  mayBeReferenced(segment: number, offset8: number): boolean {
    return this.#parts.references.mayContain(segment, offset8)
  }

  /** Handles a record that compaction drops. If the ordered index points to it, repoints it to the key's newest record. */
  leave({ keyspace, bytes, keyStart, valueStart, start }: LogRecord, segment: number): void {
    const { index, point } = this.#parts
    const space = index.existing(keyspace)
    if (space === undefined || !space.index.findAt(bytes, keyStart, valueStart, segment, start >>> 3)) return
    const isFound = point.findSole(keyspace, bytes, keyStart, valueStart) && point.segment < deadBit
    if (isFound) space.index.replace(point.segment, point.offset8)
    else index.reader.newest(space, space.index.placeLeaf, space.index.placeSlot)
  }

  /** Prefetches what `leave` needs for the records at `locations`, which it overwrites. */
  prefetchLeft(locations: Uint32Array, count: number): void {
    const { index, point, records } = this.#parts
    index.prefetch.records(locations, count)
    for (let i = 0; i < 2 * count; i += 2) {
      const { keyspace, bytes, keyStart, valueStart } = records.keyAt(locations[i], locations[i + 1])
      locations[i] = point.hashOf(keyspace, bytes, keyStart, valueStart)
    }
    point.bringInSlots(locations, count)
  }

  /**
   * Finds the old versions that compaction must copy. Scans the version history from entry number `from`. Each entry (a
   * version link) points to the record that a write replaced. If that record lies in an input, a put is reported to
   * `push`, and the pointer to a delete is cleared. Returns the number to resume from, or -1 when done.
   */
  gatherOlder(from: number, inputs: SegmentSet, push: PushOlder, hasTimeLeft: () => boolean): number {
    const { versions, aliases } = this.#parts
    let number = Math.max(from, versions.firstNumber)
    for (let steps = 1; number < versions.nextNumber; steps++, number++) {
      if (steps % stepsPerCheck === 0 && !hasTimeLeft()) return number
      versions.loadOlder(number)
      const { olderSegment, olderOffset8 } = versions
      const isAlias = (olderSegment & segmentMask) === 0 && olderOffset8 !== 0
      const segment = isAlias ? aliases.segment(olderOffset8) : olderSegment & segmentMask
      if (inputs[segment] !== 1) continue
      if ((olderSegment & deadBit) === 0) push(segment, olderOffset8, (number % linkTagsMax) + 1)
      else {
        versions.storeOlder(number, 0, 0)
        if (isAlias) aliases.remove(olderOffset8)
      }
    }
    return -1
  }

  /** Prepares the indexes for the records of an output segment. */
  admit(segment: number, bytes: number): void {
    this.#parts.point.admit(segment, bytes)
    this.#parts.superseded.addLive(segment, bytes)
  }

  /**
   * Updates the indexes and the version history to point to `record`, the new copy of the record at the old location.
   * `linkTag` is the tag that `gatherOlder` reported for the record, or `noLink`.
   */
  move(record: LogRecord, oldSegment: number, oldOffset8: number, segment: number, linkTag: number): void {
    const { index, point, supersede } = this.#parts
    const { keyspace, bytes, keyStart, keyBytes, start } = record
    const offset8 = start >>> 3
    if (linkTag !== noLink && this.#redirectLink(linkTag, oldSegment, oldOffset8, segment, offset8)) {
      supersede(segment, offset8)
      return
    }
    const keyEnd = keyStart + keyBytes
    if (point.findAt(keyspace, bytes, keyStart, keyEnd, oldSegment, oldOffset8)) point.replace(segment, offset8)
    else {
      supersede(segment, offset8)
      if (!this.#findMoved(record)) return
      this.#relink(oldSegment, oldOffset8, segment, offset8)
      if (point.segment >= deadBit) return
    }
    const ordered = index.space(keyspace).index
    if (ordered.findAt(bytes, keyStart, keyEnd, oldSegment, oldOffset8)) ordered.replace(segment, offset8)
  }

  #findMoved({ keyspace, bytes, keyStart, valueStart }: LogRecord): boolean {
    const { records, point } = this.#parts
    return records.trust.run('note', () => point.find(keyspace, bytes, keyStart, valueStart))
  }

  /**
   * Points the history entry that `linkTag` identifies at the new copy of an old version. Returns false if that entry
   * no longer points to the old location.
   */
  #redirectLink(linkTag: number, oldSegment: number, oldOffset8: number, segment: number, offset8: number): boolean {
    const { versions, aliases } = this.#parts
    const first = versions.firstNumber
    const number = first + ((((linkTag - 1 - first) % linkTagsMax) + linkTagsMax) % linkTagsMax)
    if (number >= versions.nextNumber) return false
    versions.loadOlder(number)
    if (versions.olderSegment !== oldSegment || versions.olderOffset8 !== oldOffset8) return false
    versions.storeOlder(number, segment, offset8)
    const alias = versions.aliasOf(number)
    if (alias !== 0) aliases.relocateOlder(alias, segment, offset8)
    return true
  }

  /**
   * Walks back through the versions of the key that the point index has just found, and replaces the pointer to the old
   * location with the new location.
   */
  #relink(oldSegment: number, oldOffset8: number, segment: number, offset8: number): void {
    const { index, point, versions, aliases } = this.#parts
    let atSegment = point.segment & segmentMask
    let at = point.offset8
    for (;;) {
      const alias = atSegment === 0 ? at : 0
      const number = index.history.linkOf(atSegment, at)
      if (number === -1) return
      versions.loadOlder(number)
      const { olderSegment, olderOffset8 } = versions
      if (olderSegment === oldSegment && olderOffset8 === oldOffset8) {
        versions.storeOlder(number, segment, offset8)
        if (alias !== 0) aliases.relocateOlder(alias, segment, offset8)
        return
      }
      if (olderSegment === 0 && olderOffset8 === 0) return
      atSegment = olderSegment & segmentMask
      at = olderOffset8
    }
  }

  /** Drops the bookkeeping for a segment that is no longer referenced and is about to be removed. */
  forget(segment: number): void {
    this.#parts.index.cursors.leave(segment)
    this.#parts.point.release(segment)
    this.#parts.superseded.forget(segment)
    this.#parts.references.forget(segment)
    this.#log.segment(segment).forgetVerified()
  }
}
