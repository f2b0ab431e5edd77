/**
 * Shortens the version history at either end: retention drops the oldest entries, and log truncation undoes the newest.
 * Each entry, called a version link (versions.ts), records one overwrite or deletion of a key.
 */

import { assert } from '@orbitkv/base'
import { gather } from '@orbitkv/engine'
import type { Log, LogRecord } from '@orbitkv/log'
import type { IndexParts, KeyspaceIndex } from './index-parts.ts'
import { deadBit, newLink, segmentMask, type VersionLink } from './versions.ts'

export class History {
  readonly #log: Log
  readonly #parts: IndexParts
  readonly #link = newLink()

  constructor(log: Log, parts: IndexParts) {
    this.#log = log
    this.#parts = parts
  }

  /**
   * Drops up to `countMax` old versions and tombstones that no read at `revision` or later needs. Returns true if there
   * are no more to drop.
   */
  retire(revision: number, countMax: number): boolean {
    const { index, versions, samples } = this.#parts
    const link = this.#link
    let count = 0
    for (; count < countMax && versions.first(link); count++) {
      if (link.revision > revision || !index.reader.isPublished(link.segment, link.offset8)) break
      versions.shift()
      samples.shifted()
      this.#retireLink(link)
    }
    if (count > 0) index.deletedKeys.dropRetired()
    return count < countMax
  }

  /** Reads the keys that `retire` will need, so that an attempt loads them all at once, and before any change. */
  readRetired(revision: number, countMax: number): void {
    const { versions, records } = this.#parts
    const link = this.#link
    gather(Math.min(countMax, versions.firstAfterRevision(revision) - versions.firstNumber), (index) => {
      versions.load(versions.firstNumber + index, link)
      if (link.alias !== 0) records.keyAt(deadBit, link.alias)
      else if (link.isDelete) records.keyAt(link.segment, link.offset8)
    })
  }

  #retireLink(link: VersionLink): void {
    const { index, point, aliases, superseded } = this.#parts
    const deleted = link.isDelete ? this.findTombstone(link) : undefined
    if (deleted !== undefined) {
      if (link.alias === 0) superseded.countDelete(this.#log.segment(link.segment), deleted.recordBytes)
      else aliases.remove(link.alias)
      point.remove()
      index.space(link.keyspace).tombstones--
    }
    const olderIsAlias = (link.olderSegment & segmentMask) === 0 && link.olderOffset8 !== 0
    if (olderIsAlias) aliases.remove(link.olderOffset8)
  }

  /**
   * Takes the history entry of a delete. If that delete is still the newest version of its key, positions the point
   * index at the key's tombstone and returns a record that contains the key.
   */
  findTombstone({ keyspace, segment, offset8, alias }: VersionLink): LogRecord | undefined {
    const { records, point } = this.#parts
    const entrySegment = alias === 0 ? segment | deadBit : deadBit
    const entryOffset8 = alias === 0 ? offset8 : alias
    const record = records.keyAt(entrySegment, entryOffset8)
    const { bytes, keyStart, valueStart } = record
    return point.findAt(keyspace, bytes, keyStart, valueStart, entrySegment, entryOffset8) ? record : undefined
  }

  /** Undoes the newest record of the log, which must not be visible to readers yet. */
  undo(record: LogRecord, segment: number): void {
    const { index, records, point, versions, samples, aliases } = this.#parts
    const space = index.space(record.keyspace)
    const offset8 = record.start >>> 3
    const link = this.#link
    const popLink = (): boolean => {
      if (!versions.last(link) || link.segment !== segment || link.offset8 !== offset8) return false
      versions.pop()
      samples.popped()
      return true
    }
    index.deletedKeys.clear()
    if (record.kind !== 'delete-range') {
      const found = point.find(space.id, record.bytes, record.keyStart, record.valueStart)
      assert(found, 'the key is in the point index')
      assert((point.segment & segmentMask) === segment && point.offset8 === offset8, 'the newest record is undone')
      if (popLink()) this.#revert(space, record, link.olderSegment, link.olderOffset8)
      else this.#revert(space, record, 0, 0)
      return
    }
    while (popLink()) {
      assert(this.findTombstone(link) !== undefined, 'the newest delete is undone')
      this.#revert(space, records.keyAt(deadBit, link.alias), link.olderSegment, link.olderOffset8)
      aliases.remove(link.alias)
    }
  }

  /**
   * Restores a key's previous record, located at (`segment`, `offset8`). Location (0, 0) means that there is none. A
   * lookup must already have positioned the point index on the key.
   */
  #revert(space: KeyspaceIndex, { bytes, keyStart, valueStart }: LogRecord, segment: number, offset8: number): void {
    const { point, aliases, superseded } = this.#parts
    const ordered = space.index
    const isLive = segment !== 0 && segment < deadBit
    const isTombstone = segment >= deadBit && this.#isDeleteRetained(segment & segmentMask, offset8)
    if (point.segment >= deadBit) space.tombstones--
    if (isTombstone) space.tombstones++
    if (isLive || isTombstone) {
      point.replace(segment, offset8)
      superseded.markInexact(segment & segmentMask)
    } else {
      point.remove()
      if (segment === deadBit) aliases.remove(offset8)
    }
    if (ordered.find(bytes, keyStart, valueStart)) {
      if (isLive) ordered.replace(segment, offset8)
      else ordered.remove()
    } else if (isLive) ordered.insert(bytes, keyStart, valueStart, segment, offset8)
  }

  #isDeleteRetained(segment: number, offset8: number): boolean {
    return this.linkOf(segment, offset8) !== -1
  }

  /**
   * Returns the number of the history entry that was added when a record was written, or -1 if there is none. If
   * `segment` is 0, `offset8` instead identifies the deletion of one key by a range delete (aliases.ts).
   */
  linkOf(segment: number, offset8: number): number {
    const { versions, aliases } = this.#parts
    return segment === 0 ? versions.widen(aliases.link(offset8)) : versions.numberOf(segment, offset8, 0)
  }
}
