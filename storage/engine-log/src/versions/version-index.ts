/**
 * The multi-version index: its parts, and how a write updates them. Reads are in version-reader.ts, retention and undo
 * in history.ts. Design: docs/decisions/indexes.md
 *
 * A location is a segment number and an offset in 8-byte units; `deadBit` in the segment word marks a delete. In
 * segment 0 the offset is an alias, which stands for the delete of one key by a delete-range record (aliases.ts).
 *
 * Invariants:
 * 1. The point index has the location of each key's newest record, including deletes that are still retained
 *    (tombstones).
 * 2. A keyspace's ordered index has exactly its live keys. An entry points to the newest record or to an older put that
 *    is marked superseded, so an overwrite does not touch the tree.
 * 3. Version links lead from a key's newest record to each retained one before it.
 *
 * A version link is an entry in the version history (versions.ts). It points from a record to the one that it replaced.
 */

import type { At, Change, Keyspace } from '@orbitkv/engine'
import { inheritFrom, type Lineage, type Log, type LogRecord, recordBytesAt } from '@orbitkv/log'
import { noteProgress } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import { Accesses } from '../memory/accesses.ts'
import { ChunkStore } from '../ordered/chunk-store.ts'
import { IndexReferences } from '../ordered/index-references.ts'
import { LearnedIndex } from '../ordered/learned-index.ts'
import { OpenCursors } from '../ordered/open-cursors.ts'
import { PointIndex } from '../point/point-index.ts'
import { SparsePointIndex } from '../point/sparse-point-index.ts'
import type { NewKeys } from '../recovery/new-keys.ts'
import type { Replay } from '../recovery/replay.ts'
import { SortedReplay } from '../recovery/sorted-replay.ts'
import { Relocation } from '../sorted/relocation.ts'
import { Aliases } from './aliases.ts'
import { DeletedKeys } from './deleted-keys.ts'
import { History } from './history.ts'
import type { IndexParts, KeyspaceIndex } from './index-parts.ts'
import { KeyTrust } from './key-trust.ts'
import { LinkSamples } from './link-samples.ts'
import { Prefetch } from './prefetch.ts'
import { Records } from './records.ts'
import { Superseded } from './superseded.ts'
import { VersionReader } from './version-reader.ts'
import { deadBit, newLink, segmentMask, type VersionLink, Versions } from './versions.ts'

export type { KeyspaceIndex }

/** Entries that a range delete takes from the ordered index at a time. */
const deletesPerStep = 256

export class VersionIndex {
  readonly #log: Log
  readonly #wordsOf: Uint32Array[]
  readonly #spaces = new Map<Keyspace, KeyspaceIndex>()
  readonly #point: PointIndex
  readonly #versions = new Versions()
  readonly #samples: LinkSamples
  readonly #aliases = new Aliases()
  readonly #superseded = new Superseded()
  readonly #references = new IndexReferences()
  readonly #link: VersionLink = newLink()
  /** The keyspace of the last `applyRecord`. */
  #lastSpace: KeyspaceIndex | undefined

  readonly parts: IndexParts
  readonly trust: KeyTrust
  readonly records: Records
  readonly reader: VersionReader
  readonly history: History
  readonly deletedKeys: DeletedKeys
  readonly relocation: Relocation
  readonly sortedReplay: SortedReplay
  readonly prefetch: Prefetch
  readonly accesses: Accesses
  readonly chunkStore: ChunkStore = new ChunkStore()
  readonly cursors: OpenCursors = new OpenCursors()
  /** During replay: collects new keys, to insert them into the ordered indexes in bulk. */
  newKeys: NewKeys | undefined
  /** During replay: spares the reads of replaced records. */
  replay: Replay | undefined
  /** The number of live keys that have been deleted, singly or by range. */
  deletedCount = 0
  /** The number of puts and deletes that have been indexed, and of the puts among them that added a live key. */
  recordCount = 0
  addedCount = 0

  constructor(log: Log, { pointIndex }: Pick<LogConfig, 'pointIndex'>) {
    this.#log = log
    this.#wordsOf = log.wordsOf
    this.trust = new KeyTrust({
      log,
      aliases: this.#aliases,
      isSparse: !pointIndex,
      isIndexedAt: (record, segment, offset8) =>
        this.#point.someWithHash(record, (number, at) => ((number ^ segment) & segmentMask) === 0 && at === offset8),
      beforeRead: (segment, offset8) => this.records.guard?.(segment, offset8, true),
    })
    const records = new Records(log, this.#aliases, this.trust)
    const random = (): number => log.randomUint32()
    this.#point = pointIndex ? new PointIndex(records, random) : new SparsePointIndex(records, this.#spaces, random)
    this.#samples = new LinkSamples(this.#versions, records)
    const parts: IndexParts = {
      index: this,
      records,
      point: this.#point,
      versions: this.#versions,
      samples: this.#samples,
      aliases: this.#aliases,
      superseded: this.#superseded,
      references: this.#references,
      supersede: (segment, offset8) => this.#supersede(segment, offset8),
    }
    this.parts = parts
    this.records = records
    this.accesses = new Accesses(log)
    this.reader = new VersionReader(log, parts, this.accesses)
    this.history = new History(log, parts)
    this.deletedKeys = new DeletedKeys(parts)
    this.relocation = new Relocation(log, parts)
    this.sortedReplay = new SortedReplay(parts)
    this.prefetch = new Prefetch(log, parts)
  }

  /** See `Log.assertReadable`. */
  assertReadable(): void {
    this.#log.assertReadable()
  }

  /** Returns a keyspace's index, creating it if needed. */
  space(keyspace: Keyspace): KeyspaceIndex {
    const present = this.#spaces.get(keyspace)
    if (present !== undefined) return present
    const made: KeyspaceIndex = {
      id: keyspace,
      index: new LearnedIndex(this.records, this.chunkStore, this.#references),
      tombstones: 0,
    }
    this.#spaces.set(keyspace, made)
    return made
  }

  existing(keyspace: Keyspace): KeyspaceIndex | undefined {
    return this.#spaces.get(keyspace)
  }

  /** Keyspaces with at least one key or tombstone, ascending. */
  *spaces(): Iterable<KeyspaceIndex> {
    const ids = [...this.#spaces.keys()].sort((a, b) => a - b)
    for (const id of ids) {
      const space = this.space(id)
      if (space.index.size + space.tombstones > 0) yield space
    }
  }

  get bytes(): number {
    let bytes = this.#versions.bytes + this.#aliases.bytes + this.#point.bytes + this.#superseded.bytes
    bytes += this.chunkStore.spareBytes + this.#references.bytes + this.#samples.bytes
    for (const { index } of this.#spaces.values()) bytes += index.bytes
    return bytes
  }

  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at: At): LogRecord | undefined {
    return this.reader.get(keyspace, key, start, end, at)
  }

  /**
   * Looks up a key before a change is appended, and fills `into` with the metadata that the new record inherits.
   * Returns true if the key has an entry. `setNewest` must be the next call for this keyspace.
   */
  inherit(
    space: KeyspaceIndex,
    key: Uint8Array,
    start: number,
    end: number,
    revision: number,
    isPut: boolean,
    into: Lineage,
  ): boolean {
    const point = this.#point
    this.#admit(this.#log.active.number)
    into.createRevision = into.previousRevision = into.version = 0
    into.exists = point.find(space.id, key, start, end)
    if (!into.exists) return false
    let segment = point.segment & segmentMask
    let { offset8 } = point
    if (segment === 0) {
      segment = this.#aliases.segment(point.offset8)
      offset8 = this.#aliases.offset8(point.offset8)
    }
    const copy = this.records.readCopy(segment, offset8)
    if (copy === undefined) inheritFrom(this.#wordsOf[segment], offset8, revision, isPut, into)
    else inheritFrom(copy.words, copy.start >>> 3, revision, isPut, into)
    return true
  }

  #admitted = 0

  /**
   * Makes sure that the point index can encode locations in this segment (point-windows.ts). This can fail, so it runs
   * before a batch in that segment changes anything.
   */
  #admit(segment: number): void {
    if (segment === this.#admitted) return
    this.#point.admit(segment, this.#log.bytesOf[segment].length)
    this.#admitted = segment
  }

  /**
   * Returns the offset at which a put may overwrite its key's value in place, or undefined if the value's length or the
   * record's metadata differs. Call it after `inherit`, for a key whose newest record is in the batch being built.
   */
  rewriteOffset({ valueStart, valueEnd, tag, expiresAt, lease }: Change): number | undefined {
    const { segment, offset8 } = this.#point
    if ((segment & deadBit) !== 0) return undefined
    const record = this.records.keyAt(segment, offset8)
    if (record.valueBytes !== valueEnd - valueStart) return undefined
    return record.tag === tag && record.expiresAt === expiresAt && record.lease === lease
      ? record.valueStart
      : undefined
  }

  /**
   * Makes the record at (segment, offset8) the newest of its key. Call it right after `inherit` looked up the key. If it
   * refuses a damaged key, it has changed nothing. Otherwise it leaves `trust` in the mode `note`.
   */
  setNewest(
    space: KeyspaceIndex,
    found: boolean,
    key: Uint8Array,
    start: number,
    end: number,
    segment: number,
    offset8: number,
    isPut: boolean,
    revision: number,
  ): void {
    const point = this.#point
    const entrySegment = isPut ? segment : segment | deadBit
    const olderSegment = found ? point.segment : 0
    const olderOffset8 = found ? point.offset8 : 0
    const wasLive = found && olderSegment < deadBit
    const ordered = space.index
    const isOrdered = wasLive
      ? !isPut && this.#findOrdered(ordered, key, start, end, olderSegment, olderOffset8)
      : isPut && this.newKeys === undefined && ordered.find(key, start, end)
    this.trust.mode = 'note'
    if (found) {
      this.#supersede(olderSegment, olderOffset8)
      point.replace(entrySegment, offset8)
    } else point.insert(entrySegment, offset8)
    if (found || !isPut) this.#pushLink(space.id, segment, offset8, !isPut, olderSegment, olderOffset8, revision, 0)
    if (olderSegment >= deadBit) space.tombstones--
    if (isPut) this.#superseded.addLive(segment, recordBytesAt(this.#wordsOf[segment], offset8))
    else space.tombstones++

    this.recordCount++
    if (isPut === wasLive) return
    if (isPut) this.addedCount++
    if (!isPut) {
      this.deletedCount++
      if (isOrdered) ordered.remove()
    } else if (this.newKeys !== undefined)
      this.newKeys.add(space.id, this.#wordsOf[segment], start, end, segment, offset8)
    else if (isOrdered) ordered.replace(segment, offset8)
    else ordered.insert(key, start, end, segment, offset8)
  }

  /**
   * Finds a live key in its ordered index, given its newest record. Replay avoids reading a record for this. It may also
   * not find a key that is still queued in `newKeys`, which skips deleted keys when it is flushed.
   */
  #findOrdered(
    ordered: LearnedIndex,
    key: Uint8Array,
    start: number,
    end: number,
    segment: number,
    offset8: number,
  ): boolean {
    const isPresent = this.newKeys?.mayHold(this.#log.segment(segment), offset8) === false
    if (isPresent && (ordered.findAt(key, start, end, segment, offset8) || ordered.findSole(key, start, end)))
      return true
    return this.records.findExpected(ordered, key, start, end, segment, offset8)
  }

  /** Marks the record at a location as not the newest of its key. */
  #supersede(entrySegment: number, offset8: number): void {
    const segment = entrySegment & segmentMask
    if (segment === 0) return
    const words = this.#wordsOf[segment]
    const recordBytes =
      this.replay?.recordBytes(segment, offset8) ??
      this.records.readCopy(segment, offset8)?.recordBytes ??
      recordBytesAt(words, offset8)
    this.#superseded.add(segment, offset8, recordBytes, words.length << 2)
    if (entrySegment < deadBit) this.#superseded.addLive(segment, -recordBytes)
  }

  #pushLink(
    keyspace: number,
    segment: number,
    offset8: number,
    isDelete: boolean,
    olderSegment: number,
    olderOffset8: number,
    revision: number,
    alias: number,
  ): void {
    const link = this.#link
    link.keyspace = keyspace
    link.segment = segment
    link.offset8 = offset8
    link.isDelete = isDelete
    link.olderSegment = olderSegment
    link.olderOffset8 = olderOffset8
    link.revision = revision
    link.alias = alias
    this.#versions.push(link)
    this.#samples.pushed()
  }

  /** Indexes a log record found by recovery. `hash` is that of its key, if the caller has it. */
  applyRecord(record: LogRecord, segment: number, hash?: number): void {
    if (record.kind === 'delete-range') {
      this.applyDeleteRange(record, segment)
      return
    }
    const { keyspace } = record
    if (this.#lastSpace?.id !== keyspace) this.#lastSpace = this.space(keyspace)
    const space = this.#lastSpace
    const keyEnd = record.keyStart + record.keyBytes
    this.replay?.copies?.add(record, segment)
    const found = this.#findKeyOf(space.id, record, hash)
    const offset8 = record.start >>> 3
    this.setNewest(space, found, record.bytes, record.keyStart, keyEnd, segment, offset8, record.isPut, record.revision)
  }

  /** Looks up a record's key in the point index. Replay avoids reading other records for this. */
  #findKeyOf(keyspace: Keyspace, record: LogRecord, knownHash: number | undefined): boolean {
    const { bytes, words, keyStart, valueStart } = record
    const point = this.#point
    if (this.newKeys !== undefined) {
      const hash = knownHash ?? point.hashOf(keyspace, bytes, keyStart, valueStart, words) | 0
      if (record.previousRevision === 0 && point.findAbsent(record, hash, this.#isOtherKey)) return false
      if (this.replay?.hasEntry(record) === true && point.findSole(keyspace, bytes, keyStart, valueStart, hash))
        return true
    }
    return point.find(keyspace, bytes, keyStart, valueStart)
  }

  /**
   * Whether the ordered index proves that an entry of the point index is not that of the record's key. Among 100 million
   * keys, one in 43 has the hash of another.
   */
  readonly #isOtherKey = (
    { keyspace, bytes, keyStart, valueStart }: LogRecord,
    segment: number,
    offset8: number,
  ): boolean =>
    segment < deadBit &&
    this.newKeys?.mayHold(this.#log.segment(segment), offset8) === false &&
    !this.space(keyspace).index.find(bytes, keyStart, valueStart) &&
    this.trust.fault === undefined

  /** Marks every live key of a delete-range record as deleted by it. */
  applyDeleteRange(record: LogRecord, segment: number): void {
    this.newKeys?.flush()
    this.#admit(segment)
    const space = this.space(record.keyspace)
    const ordered = space.index
    const { bytes, keyStart, valueStart, valueBytes, revision, start } = record
    this.#superseded.countDelete(this.#log.segment(segment), record.recordBytes)
    let rank = ordered.rank(bytes, keyStart, valueStart)
    let left = (valueBytes === 0 ? ordered.size : ordered.rank(bytes, valueStart, valueStart + valueBytes)) - rank
    while (left > 0) {
      const entries: number[] = []
      noteProgress(deletesPerStep)
      ordered.select(rank)
      for (; left > 0 && entries.length < 2 * deletesPerStep; left--, ordered.toNext()) {
        entries.push(ordered.segment, ordered.offset8)
      }
      for (let i = 0; i < entries.length; i += 2) {
        if (this.#findEntry(space, entries[i], entries[i + 1])) {
          const { mode } = this.trust
          this.trust.mode = 'note'
          this.#deleteFound(space, segment, start >>> 3, revision)
          this.trust.mode = mode
        } else rank++
      }
    }
    // An ordered index that is wrong has now chosen the wrong keys to delete.
    this.trust.distrust(this.trust.fault, 'lookups')
  }

  /**
   * Looks up an ordered index entry's key in the point index and the ordered index. Only a damaged key is not found.
   */
  #findEntry({ id, index: ordered }: KeyspaceIndex, segment: number, offset8: number): boolean {
    const { records } = this
    const point = this.#point
    const { bytes, keyStart, valueStart } = records.keyAt(segment, offset8)
    if (!point.find(id, bytes, keyStart, valueStart) || point.segment >= deadBit) return false
    if (!records.findExpected(ordered, bytes, keyStart, valueStart, segment, offset8)) return false
    return ordered.segment === segment && ordered.offset8 === offset8
  }

  /** Deletes the key that `#findEntry` has just found, on behalf of the range delete at (segment, offset8). */
  #deleteFound(space: KeyspaceIndex, segment: number, offset8: number, revision: number): void {
    const { segment: olderSegment, offset8: olderOffset8 } = this.#point
    const alias = this.#aliases.add(segment, offset8, olderSegment, olderOffset8, this.#versions.nextNumber)
    this.#supersede(olderSegment, olderOffset8)
    this.#point.replace(deadBit, alias)
    this.#pushLink(space.id, segment, offset8, true, olderSegment, olderOffset8, revision, alias)
    space.index.remove()
    space.tombstones++
    this.deletedCount++
  }
}
