/**
 * The version history of retained states: a queue of version links, each recording that one record superseded
 * another. The index holds only newest records, and an older state is read by following links.
 *
 * Links are created in log order, so they are sorted by the newer record's location. Adding one is a push, lookup is a
 * binary search, retention removes from the head and truncation from the tail.
 *
 * A link is eight words: keyspace | newer segment, with `deadBit` for a delete | newer offset8 | older segment with its
 * `deadBit` | older offset8 | revision (two words) | alias. Both older words are 0 if there is no older record. An
 * alias is a number that stands for one key's deletion by a range delete (aliases.ts). If the newer record is a range
 * delete, the last word holds its alias. If the older record is a range delete, the older segment number is 0 and the
 * older offset8 holds its alias.
 */

import { assert } from '@orbitkv/base'
import { readUint64, writeUint64 } from '@orbitkv/bytes'

/** Flag in a location's segment word: the record is a delete. */
export const deadBit = 0x40000000
export const segmentMask: number = deadBit - 1

export interface VersionLink {
  keyspace: number
  /** Location of the newer record. */
  segment: number
  offset8: number
  isDelete: boolean
  /**
   * Location of the superseded record, with its `deadBit`. It is (0, 0) if there was none. If the superseded version is
   * a range delete, the segment number is 0 and `olderOffset8` identifies this key's deletion in `Aliases`.
   */
  olderSegment: number
  olderOffset8: number
  /** The older record is invisible from this revision on. */
  revision: number
  /**
   * If the newer record is a range delete, the number that identifies this key's deletion in `Aliases`; otherwise 0.
   */
  alias: number
}

export function newLink(): VersionLink {
  return {
    keyspace: 0,
    segment: 0,
    offset8: 0,
    isDelete: false,
    olderSegment: 0,
    olderOffset8: 0,
    revision: 0,
    alias: 0,
  }
}

/** Whether the write that a link records replaced a value, rather than a tombstone or nothing. */
export function replacesLiveKey({ olderSegment }: VersionLink): boolean {
  return olderSegment !== 0 && olderSegment < deadBit
}

/** Whether a link describes the delete of a key that existed, which removed the key from the ordered index. */
export function endsLiveKey(link: VersionLink): boolean {
  return link.isDelete && replacesLiveKey(link)
}

const chunkShift = 12
const chunkLinks = 1 << chunkShift
export const linkWords = 8

export class Versions {
  readonly #chunks: Uint32Array[] = []
  /** Index of the first link and one past the last, relative to the start of the first chunk. */
  #head = 0
  #tail = 0
  /** How many of the oldest links have been dropped. A link's number is this count plus its index in the queue. */
  #shifted = 0
  #spare: Uint32Array | undefined

  /** The result of the last `find` or `loadOlder`: the location of the record that was replaced. */
  olderSegment = 0
  olderOffset8 = 0

  get count(): number {
    return this.#tail - this.#head
  }

  get bytes(): number {
    return this.#chunks.length * chunkLinks * linkWords * 4
  }

  push(link: VersionLink): void {
    if (this.#tail === this.#chunks.length << chunkShift) {
      this.#chunks.push(this.#spare ?? new Uint32Array(chunkLinks * linkWords))
      this.#spare = undefined
    }
    const chunk = this.#chunks[this.#tail >>> chunkShift]
    const at = (this.#tail & (chunkLinks - 1)) * linkWords
    chunk[at] = link.keyspace
    chunk[at + 1] = link.isDelete ? link.segment | deadBit : link.segment
    chunk[at + 2] = link.offset8
    chunk[at + 3] = link.olderSegment
    chunk[at + 4] = link.olderOffset8
    writeUint64(chunk, at + 5, link.revision)
    chunk[at + 7] = link.alias
    this.#tail++
  }

  /**
   * Finds the record that the one at (segment, offset8) superseded, and loads its location into `olderSegment` and
   * `olderOffset8`. Returns false if there is none. Do not use it for a range delete, which has one link per key.
   */
  find(segment: number, offset8: number): boolean {
    const index = this.#firstAt(segment, offset8)
    if (!this.#isAt(index, segment, offset8)) return false
    const chunk = this.#chunks[index >>> chunkShift]
    const at = (index & (chunkLinks - 1)) * linkWords
    this.olderSegment = chunk[at + 3]
    this.olderOffset8 = chunk[at + 4]
    return this.olderSegment !== 0 || this.olderOffset8 !== 0
  }

  /**
   * Whether the history still has the link that was added when this record was written. A range delete has one link per
   * deleted key, and `alias` selects one of them. For other records, `alias` is 0.
   */
  holds(segment: number, offset8: number, alias: number): boolean {
    return this.numberOf(segment, offset8, alias) !== -1
  }

  /** The number of the oldest link. A link's number never changes, and the next one pushed gets `nextNumber`. */
  get firstNumber(): number {
    return this.#shifted
  }

  get nextNumber(): number {
    return this.#shifted + this.count
  }

  /** Expands the low 32 bits of a link number to the full number. Returns -1 if that link is no longer retained. */
  widen(low: number): number {
    const distance = (low - this.#shifted) >>> 0
    return distance < this.count ? this.#shifted + distance : -1
  }

  /** Returns the number of the first link whose newer record is at or after this log location. */
  firstFrom(segment: number, offset8: number): number {
    return this.#firstAt(segment, offset8) - this.#head + this.#shifted
  }

  /** Returns the number of the first link that was written after `revision`. */
  firstAfterRevision(revision: number): number {
    let from = this.firstNumber
    let to = this.nextNumber
    // Most reads are of the newest revision, so the last link is tried first.
    for (let middle = to - 1; from < to; middle = from + ((to - from) >>> 1)) {
      if (readUint64(this.#chunkOf(middle), this.#wordOf(middle) + 5) <= revision) from = middle + 1
      else to = middle
    }
    return from
  }

  /** Loads a link by number. */
  load(number: number, into: VersionLink): void {
    const isLoaded = this.#load(number - this.#shifted + this.#head, into)
    assert(isLoaded, 'the version link is retained')
  }

  /**
   * Returns a view of the raw words of up to `most` links (at least one), starting at link `number`. The view is valid
   * until the next change.
   */
  wordsFrom(number: number, most: number): Uint32Array {
    const at = this.#wordOf(number)
    return this.#chunkOf(number).subarray(at, at + most * linkWords)
  }

  /** Loads the location of the replaced record from link `number` into `olderSegment` and `olderOffset8`. */
  loadOlder(number: number): void {
    const at = this.#wordOf(number)
    const chunk = this.#chunkOf(number)
    this.olderSegment = chunk[at + 3]
    this.olderOffset8 = chunk[at + 4]
  }

  /** If a link was added by a range delete, returns the id of this key's deletion in `Aliases`. Otherwise returns 0. */
  aliasOf(number: number): number {
    return this.#chunkOf(number)[this.#wordOf(number) + 7]
  }

  /** Sets the location of the replaced record in link `number`. (0, 0) means that there is none. */
  storeOlder(number: number, segment: number, offset8: number): void {
    const at = this.#wordOf(number)
    const chunk = this.#chunkOf(number)
    chunk[at + 3] = segment
    chunk[at + 4] = offset8
  }

  /**
   * Returns the number of the link that was added when a record was written, or -1 if there is none. A range delete has
   * one link per deleted key, and `alias` selects one of them. For other records, `alias` is 0.
   */
  numberOf(segment: number, offset8: number, alias: number): number {
    for (let index = this.#firstAt(segment, offset8); this.#isAt(index, segment, offset8); index++) {
      const chunk = this.#chunks[index >>> chunkShift]
      if (chunk[(index & (chunkLinks - 1)) * linkWords + 7] === alias) return index - this.#head + this.#shifted
    }
    return -1
  }

  #chunkOf(number: number): Uint32Array {
    return this.#chunks[(number - this.#shifted + this.#head) >>> chunkShift]
  }

  #wordOf(number: number): number {
    return ((number - this.#shifted + this.#head) & (chunkLinks - 1)) * linkWords
  }

  /** Returns the queue index of the first link whose newer record is at or after this log location. */
  #firstAt(segment: number, offset8: number): number {
    let from = this.#head
    let to = this.#tail
    while (from < to) {
      const middle = (from + to) >>> 1
      const chunk = this.#chunks[middle >>> chunkShift]
      const at = (middle & (chunkLinks - 1)) * linkWords
      const linkSegment = chunk[at + 1] & segmentMask
      if (linkSegment < segment || (linkSegment === segment && chunk[at + 2] < offset8)) from = middle + 1
      else to = middle
    }
    return from
  }

  #isAt(index: number, segment: number, offset8: number): boolean {
    if (index >= this.#tail) return false
    const chunk = this.#chunks[index >>> chunkShift]
    const at = (index & (chunkLinks - 1)) * linkWords
    return (chunk[at + 1] & segmentMask) === segment && chunk[at + 2] === offset8
  }

  /** Loads the oldest link, if there is one. */
  first(into: VersionLink): boolean {
    return this.#load(this.#head, into)
  }

  shift(): void {
    assert(this.#head < this.#tail, 'there is a version link to shift')
    this.#head++
    this.#shifted++
    if (this.#head === chunkLinks) {
      this.#spare = this.#chunks.shift()
      this.#head = 0
      this.#tail -= chunkLinks
    }
  }

  /** Loads the newest link, if there is one. */
  last(into: VersionLink): boolean {
    return this.#load(this.#tail - 1, into)
  }

  pop(): void {
    assert(this.#head < this.#tail, 'there is a version link to pop')
    this.#tail--
    if (this.#tail <= (this.#chunks.length - 1) << chunkShift) this.#spare = this.#chunks.pop()
    if (this.#chunks.length === 0) this.#head = this.#tail = 0
  }

  #load(index: number, into: VersionLink): boolean {
    if (index < this.#head || index >= this.#tail) return false
    const chunk = this.#chunks[index >>> chunkShift]
    const at = (index & (chunkLinks - 1)) * linkWords
    const segment = chunk[at + 1]
    into.keyspace = chunk[at]
    into.segment = segment & segmentMask
    into.isDelete = (segment & deadBit) !== 0
    into.offset8 = chunk[at + 2]
    into.olderSegment = chunk[at + 3]
    into.olderOffset8 = chunk[at + 4]
    into.revision = readUint64(chunk, at + 5)
    into.alias = chunk[at + 7]
    return true
  }
}
