/**
 * The state of the log engine: reads and retention over the multi-version index.
 *
 * The index points into the segments, so there is no second copy of the data. engine.ts extends this class with the
 * log: it advances the appended and published positions, and tells this class about each batch that it appends,
 * publishes (makes visible to readers) or truncates.
 */

import { assert } from '@orbitkv/base'
import {
  type At,
  type Change,
  engineErrors,
  type Fault,
  handOut,
  handOutAll,
  type Keyspace,
  Loads,
  latest,
  MappingGate,
  noTiering,
  published,
  type Range,
  type RecordView,
  readAsync,
  scanAsync,
  type Tiering,
} from '@orbitkv/engine'
import {
  type BatchDirectory,
  type BatchHead,
  forEachRecord,
  type Gap,
  type Log,
  LogRecord,
  type Segment,
  walkBatches,
} from '@orbitkv/log'
import { type Clock, type Disk, noteProgress } from '@orbitkv/runtime'
import type { LogConfig } from './config.ts'
import { RangeCount } from './ordered/range-count.ts'
import { RangeCursor } from './ordered/range-cursor.ts'
import { RecordGuard } from './record-guard.ts'
import { LostKeys } from './recovery/lost-keys.ts'
import { checkIndexes } from './versions/check-indexes.ts'
import { type ReplacedKeys, replacedKeys } from './versions/replaced-keys.ts'
import type { KeyspaceIndex, VersionIndex } from './versions/version-index.ts'
import type { VersionReader } from './versions/version-reader.ts'
import { deadBit } from './versions/versions.ts'

/** Versions dropped per call of `retain`, about a quarter of a millisecond of work. */
const retiredPerCall = 1024
/** Prefetching fewer keys than this gains nothing. */
export const prefetchKeysMin = 8

export interface LogStateOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly path: string
  readonly config: LogConfig
  readonly log: Log
  readonly index: VersionIndex
  readonly directory: BatchDirectory
}

export abstract class LogState {
  appendedPosition = 0
  appendedRevision = 0
  appendedTime = 0
  publishedPosition = 0
  publishedRevision = 0
  publishedTime = 0
  oldestRevision = 0
  tiering: Tiering = noTiering
  protected closed = false
  protected readonly index: VersionIndex
  readonly #options: LogStateOptions
  readonly #log: Log
  readonly #reader: VersionReader
  readonly #rangeCount: RangeCount
  #hasGaps = false
  #lostKeys: LostKeys | undefined
  readonly #gate: MappingGate
  readonly #guard: RecordGuard
  readonly #record = new LogRecord()

  constructor(options: LogStateOptions) {
    this.#options = options
    this.#log = options.log
    this.index = options.index
    this.#reader = options.index.reader
    this.#rangeCount = new RangeCount(this.index, (at) => (this.#isLatest(at) ? undefined : this.#unseenBatches(at)))
    const budgetBytes = options.config.residentBytesMax || Number.POSITIVE_INFINITY
    this.#gate = new MappingGate(
      options.disk,
      (cacheBytes) => this.#log.storedBytes > Math.min(cacheBytes, budgetBytes),
    )
    this.#guard = new RecordGuard(this.#log, this.index.records)
    if (options.config.checksums === 'always') this.#reader.checkEveryRead()
  }

  /** Whether a checkpoint is reading the retained versions. */
  protected abstract get isCheckpointing(): boolean

  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at: At = published): RecordView | undefined {
    this.assertOpen()
    if (this.index.trust.failsLookups) this.index.trust.assertTrusted()
    if (at >= 0) this.assertKept(at)
    const record = this.#isGuarded()
      ? this.#getGuarded(keyspace, key, start, end, at)
      : this.#reader.get(keyspace, key, start, end, at)
    return handOut(record, this.tiering)
  }

  /** Apart from `get`, because a closure would make every call of it allocate. */
  #getGuarded(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at: At): LogRecord | undefined {
    return this.#guard.run('records', () => this.#reader.get(keyspace, key, start, end, at))
  }

  get mayMiss(): boolean {
    return this.#gate.isOpen
  }

  /** Whether a read must miss instead of faulting. */
  #isGuarded(): boolean {
    return Loads.mayMiss && this.#gate.isOpen
  }

  #guarded<Result>(read: () => Result): Result {
    return this.#isGuarded() ? this.#guard.run('records', read) : read()
  }

  readForWrite({ kind, keyspace, key, keyStart, keyEnd, value, valueStart, valueEnd }: Change): void {
    this.assertOpen()
    const space = this.index.existing(keyspace)
    if (space === undefined || !this.#isGuarded()) return
    if (kind === 'delete-range') {
      const end = valueEnd === valueStart ? {} : { lt: value.subarray(valueStart, valueEnd) }
      const cursor = new RangeCursor(this.index, space, { gte: key.subarray(keyStart, keyEnd), ...end, at: latest })
      for (const _ of this.#guard.steps(cursor));
      return
    }
    const readKeys = (): void => {
      const { point } = this.index.parts
      const isLive = point.find(keyspace, key, keyStart, keyEnd) && point.segment < deadBit
      // Only creating or deleting a key changes the ordered index.
      if (isLive === (kind === 'put')) return
      if (!space.index.find(key, keyStart, keyEnd) && kind === 'put') space.index.readForInsert()
    }
    this.#guard.run('keys', () => this.index.trust.run('refuse', readKeys))
  }

  deletedAt(keyspace: Keyspace, key: Uint8Array, at: At = latest): number | undefined {
    this.assertOpen()
    if (this.index.trust.failsLookups) this.index.trust.assertTrusted()
    return this.#guarded(() => this.index.trust.run('refuse', () => this.#reader.deletedAt(keyspace, key, at)))
  }

  replacedKeys(...args: Parameters<ReplacedKeys>): ReturnType<ReplacedKeys> {
    this.assertOpen()
    return this.#guarded(() => replacedKeys(this.index, ...args))
  }

  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void {
    this.index.prefetch.keys(keyspace, bytes, spans, count, this.#gate.isOpen)
  }

  getAsync(keyspace: Keyspace, key: Uint8Array, at: At = published): Promise<RecordView | undefined> {
    return readAsync(this, keyspace, key, at)
  }

  range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    const records = this.#storedRange(keyspace, range)
    return this.#mayMeetColdValues ? handOutAll(records, this.tiering) : records
  }

  get #mayMeetColdValues(): boolean {
    return this.tiering !== noTiering || this.#log.mayHaveColdValues
  }

  #storedRange(keyspace: Keyspace, range: Range): Iterable<LogRecord> {
    this.#assertReadable(keyspace, range)
    const space = this.index.existing(keyspace)
    if (space === undefined) return []
    const cursor = new RangeCursor(this.index, space, range.offset ? this.#skipOffset(space, range) : range)
    return this.#isGuarded() ? this.#guard.steps(cursor) : cursor
  }

  #skipOffset(space: KeyspaceIndex, range: Range): Range {
    return this.#guarded(() => this.#rangeCount.skipOffset(space, range))
  }

  rangeAsync(keyspace: Keyspace, range: Range): AsyncIterable<RecordView> {
    return scanAsync(this, this.#options.clock, keyspace, range)
  }

  count(keyspace: Keyspace, range: Range): number {
    this.#assertReadable(keyspace, range)
    const space = this.index.existing(keyspace)
    return space === undefined ? 0 : this.#guarded(() => this.#rangeCount.count(space, range))
  }

  #assertReadable(keyspace: Keyspace, range: Range): void {
    this.assertOpen()
    this.index.trust.assertTrusted()
    if (range.at !== undefined && range.at >= 0) this.assertKept(range.at)
    this.#lostKeys?.assertRangeComplete(keyspace, range, (key, at) =>
      this.#reader.get(keyspace, key, 0, key.length, at),
    )
  }

  #isLatest(at: At): boolean {
    return at === latest || (at === published ? this.#reader.allPublished : at >= this.appendedRevision)
  }

  *#unseenBatches(at: At): Iterable<{ segment: Segment; head: BatchHead }> {
    const { directory } = this.#options
    const position = at === published ? this.publishedPosition : (directory.before('revision', at)?.position ?? 0)
    for (const batch of walkBatches(this.#log, directory, position, this.#hasGaps)) {
      if (batch.head.revision > at) yield batch
    }
  }

  sample(keyspace: Keyspace, fraction: number): RecordView | undefined {
    this.#assertReadable(keyspace, { at: latest })
    const space = this.index.existing(keyspace)
    if (space === undefined || !space.index.sample(fraction)) return undefined
    const record = this.#guarded(() => {
      this.#reader.newest(space, space.index.placeLeaf, space.index.placeSlot)
      return this.#reader.resolve(this.#reader.newestSegment, this.#reader.newestOffset8, latest, this.#record)
    })
    return handOut(record, this.tiering)
  }

  keyspaces(): Keyspace[] {
    const known = Array.from(this.index.spaces(), (space) => space.id)
    if (this.#lostKeys === undefined) return known
    return [...new Set([...known, ...this.#lostKeys.keyspaces()])].sort((a, b) => a - b)
  }

  retain(revision: number): boolean {
    assert(revision <= this.publishedRevision, 'only published revisions are dropped from history')
    this.oldestRevision = Math.max(this.oldestRevision, revision)
    // A running checkpoint needs the versions retained at its start. A later call will drop them.
    if (this.isCheckpointing) return true
    const { history, trust } = this.index
    return trust.run('note', () => {
      if (this.#isGuarded()) this.#guard.run('keys', () => history.readRetired(this.oldestRevision, retiredPerCall))
      return history.retire(this.oldestRevision, retiredPerCall)
    })
  }

  get versionsRetained(): number {
    return this.index.parts.versions.count
  }

  /** Throws an AssertionError where the index or the log breaks an invariant. For tests; visits everything. */
  validate(): void {
    checkIndexes(this.#log, this.index.parts)
  }

  /**
   * The first fault in each file that a read, `verify` or the background scrub has found since the store was opened.
   */
  get damage(): readonly Fault[] {
    return this.#log.segments.flatMap((segment) => segment?.damage ?? [])
  }

  /** Makes a read fail if its result may have been in a damaged part of the log. */
  refuseDamaged(faults: readonly Fault[], gaps: readonly Gap[]): void {
    this.#hasGaps = faults.length > 0
    if (gaps.length === 0) return
    this.#lostKeys = new LostKeys(this.#options.disk, gaps, this.appendedRevision)
    this.#reader.refuse(this.#lostKeys)
  }

  /** Indexes an encoded batch, found by recovery or received from a leader. */
  applyBatch(segment: Segment, head: BatchHead): void {
    const end = head.offset + head.batchBytes
    const { index } = this
    const prefetches = head.recordCount >= prefetchKeysMin
    let prefetchedTo = 0
    let next = 0
    const apply = (record: LogRecord): void => {
      if (prefetches && record.start >= prefetchedTo) {
        prefetchedTo = index.prefetch.following(segment, record.start, end, index.replay?.avoidsReads(record))
        next = 0
      }
      index.applyRecord(record, segment.number, prefetches ? index.prefetch.hashes[next++] : undefined)
    }
    this.index.trust.run('note', () => forEachRecord(segment.bytes, segment.words, head, this.#record, apply))
  }

  /** Removes the newest batch from the index. The batch must not be visible to readers yet. */
  undoBatch(segment: Segment, head: BatchHead): void {
    this.index.cursors.leave(segment.number)
    const starts: number[] = []
    forEachRecord(segment.bytes, segment.words, head, this.#record, (record) => void starts.push(record.start))
    for (const start of starts.reverse()) {
      noteProgress()
      const record = this.#record.moveTo(segment.bytes, segment.words, start)
      this.index.trust.run('note', () => this.index.history.undo(record, segment.number))
    }
  }

  /** Hides the records from this location on, which have not committed yet. Only reads at `latest` see them. */
  hideFrom(segment: number, offset: number): void {
    this.#reader.allPublished = false
    this.#reader.publishedSegment = segment
    this.#reader.publishedOffset8 = offset >>> 3
  }

  /** Makes every record visible to all reads. */
  showAll(): void {
    this.#reader.allPublished = true
  }

  protected assertOpen(): void {
    if (this.closed) throw engineErrors.closed({ path: this.#options.path })
  }

  protected assertKept(revision: number): void {
    if (revision < this.oldestRevision) {
      throw engineErrors.compacted({ what: 'revision', asked: revision, oldest: this.oldestRevision })
    }
    if (revision > this.publishedRevision) {
      throw engineErrors.not_yet({ asked: revision, newest: this.publishedRevision })
    }
  }
}
