/**
 * The log engine: the Engine contract over a log and a multi-version index of it.
 *
 * A batch is encoded straight into the active segment, indexed, and only then counts as appended; what can fail (limits,
 * space) is checked before the first byte. Format: format.ts. Opening and recovery: open.ts.
 */

import { assert, MiB } from '@orbitkv/base'
import {
  type Batch,
  type Capabilities,
  type Change,
  type CommittedBatch,
  type Engine,
  type EngineStats,
  engineErrors,
  type Fault,
  type FilesHold,
  type StatePlace,
  type VerifyReport,
} from '@orbitkv/engine'
import type { DiskLock } from '@orbitkv/runtime'
import type { Opening } from './checkpoint/checkpoints.ts'
import type { BatchDirectory } from './log/batch-directory.ts'
import { checkBatch, fitsLimits, onlyDeletes } from './log/batch-limits.ts'
import { LogFollower } from './log/follow.ts'
import { batchHeaderBytes } from './log/format.ts'
import type { Log } from './log/log.ts'
import { NewestBatch, RecordSpans } from './log/newest-batch.ts'
import { placeAt } from './log/place.ts'
import { encodeRecord, type Lineage, LogRecord, recordBytesMax } from './log/record.ts'
import { type BatchHead, newBatchHead } from './log/scan.ts'
import type { Segment } from './log/segment.ts'
import { walkBatches } from './log/walk.ts'
import { IndexCap } from './memory/index-cap.ts'
import { Memory } from './memory/memory.ts'
import type { Behind } from './sorted/compaction-policy.ts'
import type { Contents } from './sorted/contents.ts'
import { Upkeep } from './sorted/upkeep.ts'
import { LogState, type LogStateOptions, prefetchedMin } from './state.ts'
import { describeFaults, logStats, orderedStats } from './stats.ts'
import { prefetchedMost } from './versions/prefetch.ts'

/** A batch that changes are added to ends at this: what a crash loses together, and checks read together, stays small. */
const extendedBytesMax = 1 * MiB
/** No record ends here: a change took the place of one that is there. */
const rewritten = 0

export interface LogEngineOptions extends LogStateOptions {
  readonly storeId: string
  readonly lock: DiskLock
  readonly directory: BatchDirectory
  /** Why nothing may be written, where that is known before. */
  readonly readOnly?: string | undefined
}

interface UnpublishedEnd {
  readonly position: number
  readonly revision: number
  readonly time: number
  readonly segment: number
  end: number
}

export class LogEngine extends LogState implements Engine {
  readonly name = 'mmap'
  readonly capabilities: Capabilities
  readonly #options: LogEngineOptions
  readonly #log: Log
  readonly #indexCap: IndexCap
  readonly #memory: Memory
  readonly #directory: BatchDirectory
  #faults: readonly Fault[] = []
  #readOnly: string | undefined

  #durablePosition = 0
  #sync: Promise<number> | undefined
  readonly #upkeep: Upkeep
  readonly #unpublished: UnpublishedEnd[] = []

  /** Undefined once the newest batch is sealed. */
  #newest: NewestBatch | undefined
  // Reused by append.
  readonly #spans = new RecordSpans()
  readonly #lineage: Lineage = { exists: false, createRevision: 0, previousRevision: 0, version: 0 }
  readonly #head = newBatchHead()
  readonly #rangeDelete = new LogRecord()

  constructor(options: LogEngineOptions) {
    super(options)
    this.#options = options
    this.#log = options.log
    this.#directory = options.directory
    this.#readOnly = options.readOnly
    this.#indexCap = new IndexCap(options.config.indexBytesMax, this.index, this.#directory)
    this.#memory = new Memory({ ...options, accesses: this.index.accesses })
    this.#upkeep = new Upkeep({
      ...options,
      behind: () => this.#behind,
      retain: () => this.retain(this.oldestRevision),
      sync: () => this.sync(),
      seal: () => this.#seal(),
      appended: () => ({ position: this.appendedPosition, revision: this.appendedRevision, time: this.appendedTime }),
    })
    this.capabilities = { versions: true, durable: true, truncate: true, compaction: true }
  }

  // ---- opening (open.ts)

  /** Takes in a batch that recovery found. */
  recover(segment: Segment, head: BatchHead): void {
    this.applyBatch(segment, head)
    this.#directory.add(segment.number, head)
    this.appendedPosition = head.position
    this.appendedRevision = head.revision
    this.appendedTime = head.time
    this.#noteLast(segment)
  }

  /** Takes in what is not replayed: the batches before it happened, and are in the index, or left the records of the sorted segments. */
  recoverBase({ oldestRevision, base }: Pick<Contents, 'oldestRevision' | 'base'>): void {
    this.oldestRevision = oldestRevision
    this.appendedPosition = base.position
    this.appendedRevision = base.revision
    this.appendedTime = base.time
  }

  /** Ends opening: everything recovered is durable and published. With faults, nothing may be written. */
  start(faults: readonly Fault[], opening: Opening): void {
    this.#faults = faults
    if (faults.length > 0) this.#readOnly = describeFaults(faults)
    this.publishedPosition = this.#durablePosition = this.appendedPosition
    this.publishedRevision = this.appendedRevision
    this.publishedTime = this.appendedTime
    // What was given up before stays so: the log may still hold it.
    while (!this.retain(this.oldestRevision));
    this.#upkeep.start(opening, this.#readOnly !== undefined)
    this.#memory.start()
    this.#log.teller?.start(this.publishedPosition)
  }

  // ---- writing

  append(batch: Batch): number {
    this.#assertWritable()
    const { changes } = batch
    const bytesMax = checkBatch(changes, this.#options.config.valueBytesMax)
    this.#indexCap.admit(changes)
    this.#seal()
    this.#log.reserve(bytesMax, onlyDeletes(changes))
    const { active, durable } = this.#log
    const newest = new NewestBatch(active, batch.revision > this.appendedRevision, this.#spans)
    const { start } = newest

    let at = start + batchHeaderBytes
    for (let i = 0; i < changes.length; i++) {
      if (i % prefetchedMost === 0 && changes.length - i >= prefetchedMin) {
        this.index.prefetch.changes(changes, i, Math.min(prefetchedMost, changes.length - i))
      }
      at = newest.add(at, this.#appendChange(active, at, changes[i] as Change, batch.revision))
    }
    const position = this.appendedPosition + 1
    const time = batch.time > this.appendedTime ? batch.time : this.appendedTime
    newest.writeHead({ position, revision: batch.revision, time, epoch: batch.epoch ?? 0, durable })
    newest.noteEnd(at)
    this.#newest = newest

    this.appendedPosition = position
    this.appendedRevision = batch.revision
    this.appendedTime = time
    this.#noteBatch(active, start, at - start)
    this.#noteLast(active)
    if (this.#unpublished.length === 0) this.hideFrom(active.number, start)
    this.#unpublished.push({ position, revision: batch.revision, time, segment: active.number, end: at })
    return position
  }

  extend(change: Change, time: number): boolean {
    if (change.kind === 'delete-range' || !fitsLimits(change, this.#options.config.valueBytesMax)) return false
    const newest = this.#newestWithRoom(recordBytesMax(change), time)
    if (newest === undefined) return false

    const revision = this.appendedRevision
    const { segment } = newest
    const at = segment.end
    const { keyspace, key, keyStart, keyEnd } = change
    const isPut = change.kind === 'put'
    const lineage = this.#lineage
    const space = this.index.space(keyspace)
    const found = this.index.inherit(space, key, keyStart, keyEnd, revision, isPut, lineage)
    // Each change of a key has a revision of its own.
    if (lineage.previousRevision === revision) return false
    if (isPut && !found && !this.#indexCap.admitsOne()) return false
    const valueEnd = encodeRecord(segment, at, change, revision, lineage)
    this.index.place(space, found, key, keyStart, keyEnd, segment.number, at >>> 3, isPut, revision)
    this.#extended(newest, newest.add(at, valueEnd))
    return true
  }

  join(changes: readonly Change[], time: number): boolean {
    for (let i = 0; i < changes.length; i++) if ((changes[i] as Change).kind === 'delete-range') return false
    const newest = this.#newestWithRoom(checkBatch(changes, this.#options.config.valueBytesMax), time)
    if (newest === undefined) return false
    this.#indexCap.admit(changes)
    const { segment } = newest
    let at = segment.end
    for (let i = 0; i < changes.length; i++) {
      const valueEnd = this.#appendChange(segment, at, changes[i] as Change, this.appendedRevision, true)
      if (valueEnd !== rewritten) at = newest.add(at, valueEnd)
    }
    this.#extended(newest, at)
    return true
  }

  /** The newest batch, if changes that take so many bytes may be added to it. */
  #newestWithRoom(bytesMax: number, time: number): NewestBatch | undefined {
    this.#assertWritable()
    const newest = this.#newest
    if (newest === undefined || !newest.changesUserData || time > this.appendedTime) return undefined
    const bytes = newest.segment.end - newest.start + bytesMax
    return bytes > extendedBytesMax || !this.#log.hasRoom(bytesMax) ? undefined : newest
  }

  #extended(newest: NewestBatch, end: number): void {
    newest.noteEnd(end)
    ;(this.#unpublished.at(-1) as UnpublishedEnd).end = end
  }

  /** Gives the newest batch its checksums: from here on it is as the disk will have it. */
  #seal(): void {
    const newest = this.#newest
    if (newest === undefined) return
    this.#newest = undefined
    this.#upkeep.wroteLog(newest.seal())
  }

  /**
   * Encodes and indexes one change at a place of the active segment; returns where its value ends. Where `mayRewrite`, it may take the
   * place of the change before it that the same batch made to the key: `rewritten`.
   */
  #appendChange(active: Segment, at: number, change: Change, revision: number, mayRewrite = false): number {
    const { bytes, words, number } = active
    const lineage = this.#lineage
    const space = this.index.space(change.keyspace)
    if (change.kind === 'delete-range') {
      assert(revision > this.appendedRevision, 'a batch that deletes a range has a revision of its own')
      lineage.exists = false
      const end = encodeRecord(active, at, change, revision, lineage)
      this.index.applyDeleteRange(this.#rangeDelete.moveTo(bytes, words, at), number)
      return end
    }
    const isPut = change.kind === 'put'
    const { key, keyStart, keyEnd } = change
    const found = this.index.inherit(space, key, keyStart, keyEnd, revision, isPut, lineage)
    if (mayRewrite && isPut && lineage.previousRevision === revision && this.index.rewrite(change)) return rewritten
    const end = encodeRecord(active, at, change, revision, lineage)
    this.index.place(space, found, key, keyStart, keyEnd, number, at >>> 3, isPut, revision)
    return end
  }

  #noteLast({ lastBatch }: Segment): void {
    lastBatch.position = this.appendedPosition
    lastBatch.revision = this.appendedRevision
    lastBatch.time = this.appendedTime
  }

  #noteBatch(segment: Segment, offset: number, batchBytes: number): void {
    const head = this.#head
    head.offset = offset
    head.batchBytes = batchBytes
    head.position = this.appendedPosition
    head.revision = this.appendedRevision
    this.#directory.add(segment.number, head)
  }

  write(): number {
    this.#assertWritable()
    this.#seal()
    this.#log.write()
    return this.appendedPosition
  }

  async sync(): Promise<number> {
    this.#assertWritable()
    // One at a time: what was appended meanwhile goes with the next one.
    while (this.#sync !== undefined) await this.#sync
    this.#sync = this.#syncOnce()
    try {
      return await this.#sync
    } finally {
      this.#sync = undefined
    }
  }

  trySync(): number | undefined {
    this.#assertWritable()
    if (this.#sync !== undefined) return undefined
    this.#seal()
    if (!this.#log.trySync()) return undefined
    this.#durablePosition = this.appendedPosition
    return this.#durablePosition
  }

  async #syncOnce(): Promise<number> {
    const position = this.appendedPosition
    this.#seal()
    await this.#log.sync()
    this.#durablePosition = Math.max(this.#durablePosition, position)
    return this.#durablePosition
  }

  publish(position: number): void {
    assert(position <= this.appendedPosition, 'only what is appended is published')
    const unpublished = this.#unpublished
    let count = 0
    while (count < unpublished.length && (unpublished[count] as UnpublishedEnd).position <= position) count++
    if (count === 0) return
    const last = unpublished[count - 1] as UnpublishedEnd
    // What others see takes no more changes.
    if (count === unpublished.length) this.#seal()
    if (unpublished.length === 1) unpublished.pop()
    else if (count === unpublished.length) unpublished.length = 0
    else unpublished.splice(0, count)
    this.publishedPosition = last.position
    this.publishedRevision = last.revision
    this.publishedTime = last.time
    this.#log.teller?.published(last)
    if (unpublished.length === 0) this.showAll()
    else this.hideFrom(last.segment, last.end)
  }

  async truncateAfter(position: number): Promise<void> {
    if (position < this.publishedPosition) {
      throw engineErrors.published({ position, published: this.publishedPosition })
    }
    // Whoever asked for that sync hears of its failure.
    while (this.#sync !== undefined) await this.#sync.catch(() => undefined)
    if (position >= this.appendedPosition) return
    this.#seal()
    // Where they stand other records may stand soon.
    this.index.cursors.leave()
    const heads = Array.from(this.#walk(position), ({ segment, head }) => ({ segment, head: { ...head } }))
    for (const { segment, head } of heads.reverse()) {
      this.undoBatch(segment, head)
    }
    const first = heads.at(-1)
    assert(first !== undefined, 'there is a batch to take back')
    while ((this.#unpublished.at(-1)?.position ?? 0) > position) this.#unpublished.pop()
    const newest = this.#unpublished.at(-1)
    this.appendedPosition = position
    this.appendedRevision = newest?.revision ?? this.publishedRevision
    this.appendedTime = newest?.time ?? this.publishedTime
    this.#durablePosition = Math.min(this.#durablePosition, position)
    this.#directory.truncateAfter(position)
    if (this.#unpublished.length === 0) this.showAll()
    this.#noteLast(first.segment)
    await this.#log.cut({ segment: first.segment.number, bytes: first.head.offset })
  }

  #walk(position: number): Iterable<{ segment: Segment; head: BatchHead }> {
    return walkBatches(this.#log, this.#directory, position, this.#faults.length > 0)
  }

  // ---- reading the log

  changes(position: number): IterableIterator<CommittedBatch> {
    return new LogFollower(position, { ...this.#place, publishedPosition: () => this.publishedPosition })
  }

  timeAt(revision: number): number {
    return this.placeAt(revision).time
  }

  placeAt(revision: number): StatePlace {
    this.assertKept(revision)
    return placeAt(revision, { ...this.#place, publishedPosition: this.publishedPosition })
  }

  get #place() {
    return { log: this.#log, directory: this.#directory, isDamaged: this.#faults.length > 0 }
  }

  // ---- keeping

  protected get isCheckpointing(): boolean {
    return this.#upkeep.isReadingVersions
  }

  get storedBytes(): number {
    return this.#log.storedBytes
  }

  get reclaimableBytes(): number {
    return this.#upkeep.reclaimableBytes
  }

  async compact(scope: 'garbage' | 'all' = 'garbage', pause?: () => Promise<void>): Promise<number> {
    this.#assertWritable()
    return this.#upkeep.compact(scope, pause)
  }

  get #behind(): Behind {
    return { revision: this.oldestRevision, position: this.publishedPosition }
  }

  async verify(progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport> {
    this.assertOpen()
    if (this.#readOnly === undefined && this.#log.poison === undefined) {
      this.#seal()
      this.#log.write()
    }
    return this.#upkeep.verify(this.#faults, progress)
  }

  async holdFiles(): Promise<FilesHold> {
    await this.sync()
    const position = Math.min(this.#durablePosition, this.publishedPosition)
    const [newest] = this.#walk(position - 1)
    return this.#upkeep.held.hold(position, newest, this.timeAt(this.oldestRevision))
  }

  stats(): EngineStats {
    return {
      ...logStats(this.#log, this.index, this.#directory),
      versionsRetained: this.index.parts.versions.count,
      appendedPosition: this.appendedPosition,
      publishedPosition: this.publishedPosition,
      durablePosition: this.#durablePosition,
      revision: this.publishedRevision,
      details: {
        disk: this.#options.disk.kind,
        oldestRevision: this.oldestRevision,
        syncs: this.#log.syncs,
        reclaimableBytes: this.#upkeep.garbageBytes,
        ...this.#indexCap.stats(),
        ...orderedStats(this.index),
        ...this.#upkeep.stats(),
        ...this.#memory.stats(),
        readOnly: this.#readOnly ?? '',
        poisoned: this.#log.poison ?? '',
        faults: this.#faults.length,
      },
    }
  }

  async close(): Promise<void> {
    if (this.closed) return
    // Whoever asked for that sync hears of its failure.
    while (this.#sync !== undefined) await this.#sync.catch(() => undefined)
    await this.#memory.stop()
    await this.#upkeep.stop()
    if (this.closed) return
    this.closed = true
    this.#seal()
    try {
      if (this.#readOnly === undefined && this.#log.poison === undefined) {
        await this.#log.finish()
        await this.#upkeep.close()
      }
    } finally {
      this.#log.close()
      this.#options.lock.release()
    }
  }

  #assertWritable(): void {
    this.assertOpen()
    if (this.#readOnly !== undefined) throw engineErrors.read_only({ path: this.#options.path, reason: this.#readOnly })
    if (this.#log.poison !== undefined) {
      throw engineErrors.poisoned({ path: this.#options.path, reason: this.#log.poison })
    }
  }
}
