/**
 * The log as a sequence of batches: append, sync, publish and truncate, over the segment files of log.ts.
 *
 * A batch is published when it becomes visible to reads, and sealed when its checksums are computed. This class knows
 * nothing about indexes. A backend supplies an `AppliedState` and a `RecordWriter` and reuses the rest. Whatever can
 * refuse a batch (limits, space, epoch) is checked before its first byte is written.
 */

import { assert, MiB } from '@orbitkv/base'
import {
  type Batch,
  type Change,
  type CommittedBatch,
  engineErrors,
  type FlushLevel,
  type StatePlace,
} from '@orbitkv/engine'
import { checkBatch, fitsLimits, mayUseReserve } from './batch-limits.ts'
import { LogFollower } from './follow.ts'
import type { Log, LogAddress } from './log.ts'
import { NewestBatch, RecordSpans } from './newest-batch.ts'
import type { BatchDirectory } from './segments/batch-directory.ts'
import { batchHeaderBytes } from './segments/format.ts'
import { placeAt } from './segments/locate-revision.ts'
import { recordBytesMax } from './segments/record.ts'
import { type BatchHead, newBatchHead } from './segments/scan.ts'
import type { Segment } from './segments/segment.ts'
import { walkBatches } from './segments/walk.ts'

/**
 * The newest batch accepts further changes up to this size. The limit bounds what a crash can lose and how much one
 * checksum covers.
 */
const extendedBytesMax = 1 * MiB

/**
 * The backend's indexed state, to which the log applies its batches. The log updates the `appended*` fields for the
 * newest batch, and the `published*` fields for the newest batch that is visible to reads.
 */
export interface AppliedState {
  appendedPosition: number
  appendedRevision: number
  appendedTime: number
  publishedPosition: number
  publishedRevision: number
  publishedTime: number
  /** Applies an encoded batch, found by recovery or received from a leader. */
  applyBatch(segment: Segment, head: BatchHead): void
  /** Reverts the newest batch, which must not be visible to reads yet. */
  undoBatch(segment: Segment, head: BatchHead): void
  /** Makes the records at and after this offset invisible to reads, because they are not published yet. */
  hideFrom(segment: number, offset: number): void
  showAll(): void
}

/** Encodes new changes and indexes them in one step, because the index lookup also yields each record's version. */
export interface RecordWriter {
  /** Throws if the state has no capacity for the changes. */
  admit(changes: readonly Change[]): void
  /**
   * Writes the records at `offset` and returns their end offset. With `mayRewrite`, a put may replace an earlier put in
   * the same batch.
   */
  write(batch: NewestBatch, offset: number, changes: readonly Change[], revision: number, mayRewrite: boolean): number
  /** Adds one record and returns its end, or undefined if the change needs a batch of its own. */
  extend(batch: NewestBatch, change: Change, revision: number): number | undefined
}

export interface BatchLogOptions {
  readonly log: Log
  readonly directory: BatchDirectory
  readonly state: AppliedState
  readonly writer: RecordWriter
  readonly valueBytesMax: number
  /** Called with the size of each batch once its bytes are final. */
  readonly onSealed: (bytes: number) => void
}

interface Unpublished {
  readonly position: number
  readonly revision: number
  readonly time: number
  readonly segment: number
  readonly start: number
  end: number
}

export class BatchLog {
  durablePosition = 0
  /** The epoch of the newest batch, which later batches inherit. */
  epoch = 0
  /** Whether recovery skipped damaged bytes. If so, scans of the log verify each batch. */
  isDamaged = false
  readonly #options: BatchLogOptions
  readonly #log: Log
  readonly #state: AppliedState
  readonly #writer: RecordWriter
  readonly #unpublished: Unpublished[] = []
  readonly #spans = new RecordSpans()
  readonly #head = newBatchHead()
  /** The newest batch, for as long as it accepts more changes. */
  #open: NewestBatch | undefined
  /** The running sync or truncation. Only one runs at a time. */
  #running: Promise<unknown> | undefined
  /** The sync that starts when the running one ends. */
  #nextSync: Promise<number> | undefined
  #isTruncating = false
  /** The newest published batch, while readers in other processes cannot be told of it because it is not in the file. */
  #unannounced: Unpublished | undefined
  #announcedPosition = 0

  constructor(options: BatchLogOptions) {
    this.#options = options
    this.#log = options.log
    this.#state = options.state
    this.#writer = options.writer
  }

  append({ changes, revision, time, resetsTime, epoch = this.epoch }: Batch): number {
    if (epoch < this.epoch) throw engineErrors.stale_epoch({ epoch, current: this.epoch })
    const state = this.#state
    const bytesMax = checkBatch(changes, this.#options.valueBytesMax)
    this.#writer.admit(changes)
    const segment = this.reserve(bytesMax, mayUseReserve(changes))
    const batch = new NewestBatch(segment, revision > state.appendedRevision, this.#spans)
    const end = this.#writer.write(batch, batch.start + batchHeaderBytes, changes, revision, false)
    const head = this.#head
    head.offset = batch.start
    head.batchBytes = end - batch.start
    head.position = state.appendedPosition + 1
    head.revision = revision
    head.time = resetsTime === true ? time : Math.max(time, state.appendedTime)
    head.epoch = epoch
    batch.writeHead(head, this.#log.durable)
    batch.noteEnd(end)
    this.#open = batch
    this.#advance(segment, head)
    this.#hide(segment, head)
    return head.position
  }

  extend(change: Change, time: number): boolean {
    if (change.kind === 'delete-range' || !fitsLimits(change, this.#options.valueBytesMax)) return false
    const batch = this.#openBatchFor(recordBytesMax(change), time)
    if (batch === undefined) return false
    const end = this.#writer.extend(batch, change, this.#state.appendedRevision)
    if (end === undefined) return false
    this.#extended(batch, end)
    return true
  }

  join(changes: readonly Change[], time: number): boolean {
    for (let i = 0; i < changes.length; i++) if (changes[i].kind === 'delete-range') return false
    const batch = this.#openBatchFor(checkBatch(changes, this.#options.valueBytesMax), time)
    if (batch === undefined) return false
    this.#writer.admit(changes)
    this.#extended(batch, this.#writer.write(batch, batch.segment.end, changes, this.#state.appendedRevision, true))
    return true
  }

  /** Seals the open batch and returns the active segment, with space for `bytes` more. */
  reserve(bytes: number, mayUseReserve: boolean): Segment {
    assert(!this.#isTruncating, 'a truncation is awaited before the next append')
    this.seal()
    this.#log.reserve(bytes, mayUseReserve)
    return this.#log.active
  }

  /** See `Log.keepSpaceForDeletes`. */
  async keepSpaceForDeletes(): Promise<void> {
    if (this.#log.space.reserveFile.isHeld) return
    while (this.#isTruncating) await this.idle()
    this.seal()
    this.#log.keepSpaceForDeletes()
  }

  /** Applies a complete batch that is already stored in its segment. */
  adopt(segment: Segment, head: BatchHead, isPublished: boolean): void {
    this.#state.applyBatch(segment, head)
    this.#advance(segment, head)
    if (isPublished) this.#markPublished(head)
    else this.#hide(segment, head)
  }

  readonly #seal = (): void => this.seal()

  /** Computes the open batch's checksums, after which it accepts no more changes. */
  seal(): void {
    const batch = this.#open
    if (batch === undefined) return
    this.#open = undefined
    this.#options.onSealed(batch.seal())
  }

  write(): number {
    this.seal()
    this.#log.flushNow('written')
    if (this.#unannounced !== undefined) this.#announce(this.#unannounced)
    return this.#state.appendedPosition
  }

  flush(level: FlushLevel): number | Promise<number> {
    if (level === 'durable') return this.sync()
    const position = this.#state.appendedPosition
    this.seal()
    const outcome = this.#log.flush(level)
    return outcome === true
      ? position
      : Promise.resolve(outcome).then((isWritten) => (isWritten ? position : this.sync()))
  }

  /** Whether `writePublished` would wait for the disk. A sync ends that. */
  get isDiskBehind(): boolean {
    return this.#unannounced !== undefined
  }

  /** Ensures that the published batches are in the file. Unlike `write`, it rarely has to wait for a direct commit. */
  writePublished(): void {
    if (this.#unannounced !== undefined) this.write()
  }

  sync(): Promise<number> {
    if (this.#nextSync === undefined && this.#running === undefined) return this.#syncNow()
    this.#nextSync ??= this.#syncNext()
    return this.#nextSync
  }

  async #syncNext(): Promise<number> {
    try {
      while (this.#running !== undefined) await this.#running
    } finally {
      this.#nextSync = undefined
    }
    return this.#syncNow()
  }

  async #syncNow(): Promise<number> {
    const position = this.#state.appendedPosition
    this.seal()
    this.#running = Promise.resolve(this.#log.flush('durable', this.#seal))
    try {
      await this.#running
    } finally {
      this.#running = undefined
    }
    return this.#synced(position)
  }

  #synced(position: number): number {
    this.durablePosition = position
    if (this.#unannounced !== undefined) this.#announce(this.#unannounced)
    // A replica whose disk stays behind the majority's announces what it has.
    if (this.#unannounced !== undefined && position > this.#announcedPosition) {
      this.#log.publisher?.published({ position, segment: this.#log.durable.segment, end: this.#log.durable.bytes })
    }
    return position
  }

  trySync(): number | undefined {
    if (this.#running !== undefined) return undefined
    this.seal()
    if (!this.#log.flushNow('durable')) return undefined
    return this.#synced(this.#state.appendedPosition)
  }

  /** Waits until no sync or truncation is running. Their errors go only to the callers that started them. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running.catch(() => undefined)
  }

  publish(position: number): void {
    const state = this.#state
    assert(position <= state.appendedPosition, 'only appended batches are published')
    const unpublished = this.#unpublished
    let count = 0
    while (count < unpublished.length && unpublished[count].position <= position) count++
    if (count === 0) return
    const last = unpublished[count - 1]
    if (count === unpublished.length) this.seal()
    // A majority may commit batches that this replica has not written. A registered reader must see them at once.
    if (this.#log.publisher?.readers && !this.#isWritten(last)) this.write()
    // Unlike splice, pop keeps the array's storage allocated. One batch is the usual case.
    if (unpublished.length === 1) unpublished.pop()
    else unpublished.splice(0, count)
    this.#markPublished(last)
    this.#announce(last)
    if (unpublished.length === 0) state.showAll()
    else state.hideFrom(last.segment, last.end)
  }

  /** Tells readers in other processes of a published batch, unless they would not find it in the file yet. */
  #announce(batch: Unpublished): void {
    this.#unannounced = this.#isWritten(batch) ? undefined : batch
    if (this.#unannounced !== undefined) return
    this.#announcedPosition = batch.position
    this.#log.publisher?.published(batch)
  }

  #isWritten({ segment, end }: Unpublished): boolean {
    return end <= (this.#log.segments[segment]?.writtenEnd ?? end)
  }

  /** The address of the first unpublished batch, or the end of the log if there is none. */
  get publishedEnd(): LogAddress {
    const first = this.#unpublished[0]
    if (first !== undefined) return { segment: first.segment, bytes: first.start }
    const { newestLog } = this.#log
    return { segment: newestLog?.number ?? 0, bytes: newestLog?.end ?? 0 }
  }

  async truncateAfter(position: number): Promise<void> {
    while (this.#running !== undefined) await this.idle()
    // Checked after the wait, during which more may have been published.
    const { publishedPosition, appendedPosition } = this.#state
    if (position < publishedPosition) throw engineErrors.published({ position, published: publishedPosition })
    if (position >= appendedPosition) return
    this.#running = this.#log.cut(this.#undoAfter(position))
    this.#isTruncating = true
    try {
      await this.#running
    } finally {
      this.#running = undefined
      this.#isTruncating = false
    }
  }

  /** Iterates over every batch after a position, whether or not it is visible to reads. The `head` object is reused. */
  walk(position: number): Iterable<{ segment: Segment; head: BatchHead }> {
    return walkBatches(this.#log, this.#options.directory, position, this.isDamaged)
  }

  changes(position: number): IterableIterator<CommittedBatch> {
    const { log, directory, state } = this.#options
    const publishedPosition = (): number => state.publishedPosition
    return new LogFollower(position, { log, directory, isDamaged: this.isDamaged, publishedPosition })
  }

  placeAt(revision: number): StatePlace {
    const { log, directory, state } = this.#options
    return placeAt(revision, { log, directory, isDamaged: this.isDamaged, publishedPosition: state.publishedPosition })
  }

  #openBatchFor(bytesMax: number, time: number): NewestBatch | undefined {
    const batch = this.#open
    if (batch === undefined || !batch.changesUserData || time > this.#state.appendedTime) return undefined
    const bytes = batch.segment.end - batch.start + bytesMax
    return bytes > extendedBytesMax || !this.#log.hasRoom(bytesMax) ? undefined : batch
  }

  #extended(batch: NewestBatch, end: number): void {
    batch.noteEnd(end)
    ;(this.#unpublished.at(-1) as Unpublished).end = end
  }

  #advance(segment: Segment, head: BatchHead): void {
    this.#options.directory.add(segment.number, head)
    this.#markAppended(segment, head)
    this.epoch = head.epoch
  }

  #hide({ number: segment }: Segment, { position, revision, time, offset, batchBytes }: BatchHead): void {
    if (this.#unpublished.length === 0) this.#state.hideFrom(segment, offset)
    this.#unpublished.push({ position, revision, time, segment, start: offset, end: offset + batchBytes })
  }

  #markAppended({ lastBatch }: Segment, { position, revision, time }: Segment['lastBatch']): void {
    this.#state.appendedPosition = lastBatch.position = position
    this.#state.appendedRevision = lastBatch.revision = revision
    this.#state.appendedTime = lastBatch.time = time
  }

  #markPublished({ position, revision, time }: Segment['lastBatch']): void {
    this.#state.publishedPosition = position
    this.#state.publishedRevision = revision
    this.#state.publishedTime = time
  }

  /** Reverts the batches after a position in memory, and returns where the first of them began. */
  #undoAfter(position: number): LogAddress {
    const state = this.#state
    this.seal()
    const batches = Array.from(this.walk(position), ({ segment, head }) => ({ segment, head: { ...head } }))
    const [first] = batches
    assert(first !== undefined, 'there is a batch to truncate')
    for (const { segment, head } of batches.reverse()) state.undoBatch(segment, head)
    while ((this.#unpublished.at(-1)?.position ?? 0) > position) this.#unpublished.pop()
    const published = { position, revision: state.publishedRevision, time: state.publishedTime }
    this.#markAppended(first.segment, this.#unpublished.at(-1) ?? published)
    this.durablePosition = Math.min(this.durablePosition, position)
    this.#options.directory.truncateAfter(position)
    if (this.#unpublished.length === 0) state.showAll()
    return { segment: first.segment.number, bytes: first.head.offset }
  }
}
