/**
 * The table engine: a write-ahead log in front of an ordered table. open.ts handles opening and recovery.
 *
 * A change goes to the log and the overlay. Once published it moves to the table, a few hundred at a time. The table is
 * flushed in the background, and a log segment is deleted once the flushed table holds it and no retained state needs it.
 */

import { assert, KiB, MiB, OrbitError, unlessCode } from '@orbitkv/base'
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
  type FlushLevel,
  type Health,
  Loads,
  type LogReplication,
  markCopied,
  missed,
  retryCold,
  type Space,
  type StatePlace,
  type VerifyReport,
} from '@orbitkv/engine'
import {
  type AppliedState,
  type BatchHead,
  BatchLog,
  describeFaults,
  guardLog,
  type Log,
  type LogBase,
  mayUseReserve,
  readEpochs,
  type Segment,
  Shipping,
  tableDirectoryOf,
  updateCommitMark,
} from '@orbitkv/log'
import { type DiskLock, type GuardedStore, handOver } from '@orbitkv/runtime'
import { Applier } from './applier.ts'
import { Maintenance, type MaintenanceOptions } from './maintenance.ts'
import { isRange, latestView, replacesAny } from './overlay.ts'
import { TablePointers } from './pointers.ts'
import { TableState } from './state.ts'
import { TableTiers } from './tiers.ts'
import { OverlayWriter } from './writer.ts'

/** The overlay is drained at this size if the table is ready for it. */
const drainAt = { changes: 512, bytes: 1 * MiB }
/** With each sync, a table that prefers small writes gets them at this size, so that reads wait for less. */
const earlyDrainAt = { changes: 16, bytes: 64 * KiB }
/** At this size it is drained even if the table stalls the event loop. */
const overlayMax = { changes: 65_536, bytes: 64 * MiB }
/**
 * Opening leaves up to two log segments' worth of changes in the overlay. With the default sizes, those are the overwrites of
 * a full memtable, whose memory is unused so far. Small changes count as a KiB each, beyond `changesMin`.
 */
const replayed = { bytesMax: 128 * MiB, changesMin: 49_152 }
/** Above `overlayMax`, each write drains up to this many steps, which a large range delete needs. */
const stepsPerWrite = 16
/** Log time between two updates of the commit mark. */
const commitMarkEveryMs = 100

export interface TableEngineOptions extends MaintenanceOptions {
  readonly name: string
  readonly lock: DiskLock
  readonly replica: boolean
  /** Why the store is read-only, if that is known before recovery. */
  readonly readOnly: string | undefined
}

export class TableEngine extends TableState implements Engine, AppliedState {
  readonly name: string
  readonly capabilities: Capabilities = {
    versions: true,
    durable: true,
    truncate: true,
    compaction: true,
    scansToCount: true,
  }
  readonly replication: LogReplication | undefined
  readonly tiers: TableTiers | undefined
  readonly #pointers: TablePointers | undefined
  readonly #options: TableEngineOptions
  readonly #log: Log
  readonly #batches: BatchLog
  readonly #writer: OverlayWriter
  readonly #applier: Applier
  readonly #maintenance: Maintenance
  #faults: readonly Fault[] = []
  #readOnly: string | undefined
  /** Why the last table write failed, if it may succeed later: the disk is full, or too slow. */
  #refusal: Error | undefined
  /** A drain that waits for the disk. Never rejects. */
  #loading: Promise<void> | undefined
  /** Whether replay has left its changes in the overlay, because the records that they replace are on the disk, or the disk is full. */
  #isReplayDeferred = false
  /** `overlayMax`, plus what replay has left until that is drained. */
  #overlayMax = overlayMax
  #commitMarkTime = 0

  constructor(options: TableEngineOptions) {
    super(options)
    const { disk, log, directory, config, stored } = options
    this.name = options.name
    this.#options = options
    this.#log = log
    this.#readOnly = options.readOnly
    this.oldestRevision = Math.max(log.contents.oldestRevision, stored.meta.oldestRevision)
    const admit = (changes: readonly Change[]): void => this.#admit(changes)
    const writer = new OverlayWriter({
      stored,
      overlay: this.overlay,
      admit,
      appendedPosition: () => this.appendedPosition,
    })
    const onSealed = (bytes: number): void => this.#maintenance.noteLogged(bytes)
    const batches = new BatchLog({ log, directory, state: this, writer, valueBytesMax: config.valueBytesMax, onSealed })
    this.#writer = writer
    this.#batches = batches
    this.#applier = new Applier(this, this)
    this.#maintenance = new Maintenance(options, { engine: this, batches, applier: this.#applier })
    const { files } = stored.table
    const flush = (): Promise<number> => this.#maintenance.flush()
    const compact = (garbageBytes: number): Promise<number> => this.#maintenance.compactTable(garbageBytes)
    const pointers = new TablePointers(stored, () => this.#isWritable)
    const assertWritable = (): void => this.assertWritable()
    this.tiers = files && new TableTiers({ stored, files, pointers, flush, compact, assertWritable })
    // The table of a reader that may not write has no files to move, but still has its pointers.
    this.#pointers = files !== undefined || options.name === 'lsm_tree' ? pointers : undefined
    if (options.replica) this.replication = new Shipping({ disk, log, batches, engine: this, onSealed })
  }

  // ---- opening (open.ts)

  /** Starts after a batch that the table holds. */
  recoverBase({ position, revision, time }: LogBase): void {
    this.appendedPosition = this.publishedPosition = position
    this.appendedRevision = this.publishedRevision = revision
    this.appendedTime = this.publishedTime = time
  }

  /**
   * Applies a durable batch that recovery found. The caller awaits any result before the next batch. What the changes
   * replace is loaded after opening, as far as the overlay has room for them.
   */
  recover(segment: Segment, head: BatchHead, isPublished: boolean): Promise<void> | undefined {
    this.#batches.adopt(segment, head, isPublished)
    this.#batches.durablePosition = head.position
    if (head.position <= this.stored.meta.position) return undefined
    this.#maintenance.noteReplayed(head.batchBytes)
    if (!this.#isOverlayAt(drainAt)) return undefined
    while (!this.#isReplayDeferred) {
      const isDone = unlessCode('engine.full', () => new Loads().attempt(() => this.#applier.drain()))
      if (isDone === missed || isDone === undefined) this.#isReplayDeferred = true
      else if (isDone) break
    }
    const bytes = Math.min(replayed.bytesMax, 2 * this.#options.config.segmentBytes)
    const limit = { bytes, changes: Math.max(replayed.changesMin, bytes / KiB) }
    return this.#isReplayDeferred && this.#isOverlayAt(limit) ? this.#drainBelow(limit) : undefined
  }

  async #drainBelow(limit: typeof drainAt): Promise<void> {
    while (this.#isOverlayAt(limit) && !(await retryCold(() => this.#applier.drain())));
  }

  /** Completes opening. If there is corruption, the engine becomes read-only. */
  start(faults: readonly Fault[]): void {
    const batches = this.#batches
    this.#faults = faults
    if (faults.length > 0) this.#readOnly = describeFaults(faults)
    batches.isDamaged = faults.length > 0
    batches.durablePosition = this.appendedPosition
    batches.epoch = Math.max(batches.epoch, this.#lastEpoch)
    this.retain(this.oldestRevision)
    this.#maintenance.start()
    if (!this.#isReplayDeferred || !this.#isWritable) return
    const { queue, bytes } = this.overlay
    this.#overlayMax = { changes: overlayMax.changes + queue.length, bytes: overlayMax.bytes + bytes }
    this.#loading = this.#drainLater()
  }

  // ---- the state that the log drives

  applyBatch(segment: Segment, head: BatchHead): void {
    const { position, resumeIndex = 0 } = this.stored.meta
    if (head.position <= position) return
    try {
      Loads.outside(() => this.#writer.apply(segment, head, head.position === position + 1 ? resumeIndex : 0))
    } catch (error) {
      // The batch is in the log already, and only recovery can apply it now.
      this.#log.poisonWith(error)
      throw error
    }
  }

  undoBatch(_segment: Segment, head: BatchHead): void {
    this.overlay.truncateAfter(head.position - 1)
    // Open scans may have skipped the keys of a range delete that is now undone.
    this.stored.generation++
  }

  /** The overlay identifies published changes by position, so log addresses do not matter. */
  hideFrom(): void {}
  showAll(): void {}

  // ---- the log

  get durablePosition(): number {
    return this.#batches.durablePosition
  }

  readForWrite(change: Change): void {
    this.assertOpen()
    this.#writer.read(change)
  }

  append(batch: Batch): number {
    this.assertWritable()
    return this.#batches.append(batch)
  }

  extend(change: Change, time: number): boolean {
    this.assertWritable()
    return this.#refusal === undefined && this.#batches.extend(change, time)
  }

  join(changes: readonly Change[], time: number): boolean {
    this.assertWritable()
    return this.#refusal === undefined && this.#batches.join(changes, time)
  }

  write(): number {
    this.assertWritable()
    return this.#batches.write()
  }

  flush(level: FlushLevel): number | Promise<number> {
    if (level === 'durable') return this.sync()
    this.assertWritable()
    return this.#batches.flush(level)
  }

  async sync(): Promise<number> {
    this.assertWritable()
    const position = await this.#batches.sync()
    // A drain may have waited for the log.
    this.#drainIfReady(this.stored.table.prefersSmallWrites ? earlyDrainAt : drainAt)
    const { backlog } = this
    if (backlog !== undefined) await backlog
    return position
  }

  trySync(): number | undefined {
    this.assertWritable()
    if (this.stored.table.prefersSmallWrites) this.#drainIfReady(earlyDrainAt)
    return this.backlog === undefined ? this.#batches.trySync() : undefined
  }

  observeSyncs(observe: (ms: number) => void): void {
    this.#log.observeSyncs(observe)
  }

  publish(position: number): void {
    this.#batches.publish(position)
    if (this.replication !== undefined && this.publishedTime >= this.#commitMarkTime + commitMarkEveryMs) {
      this.#updateCommitMark()
    }
    if (this.#applier.range !== undefined) this.#maintenance.flushSoon()
    if (!this.#isOverlayAt(this.#overlayMax)) this.#drainIfReady()
    for (
      let step = 0;
      step < stepsPerWrite && this.#isOverlayAt(this.#overlayMax) && this.#refusal === undefined;
      step++
    ) {
      Loads.outside(() => this.#drain())
    }
  }

  async truncateAfter(position: number): Promise<void> {
    // A poisoned log is truncated in memory only, which a replica must not mistake for a durable truncation.
    if (this.replication !== undefined || this.#readOnly !== undefined) this.assertWritable()
    await this.#batches.truncateAfter(position)
    if (!this.closed) this.#batches.epoch = this.#lastEpoch
  }

  changes(position: number): IterableIterator<CommittedBatch> {
    return this.#batches.changes(position)
  }

  timeAt(revision: number): number {
    return this.placeAt(revision).time
  }

  placeAt(revision: number): StatePlace {
    this.assertKept(revision)
    return this.#batches.placeAt(revision)
  }

  get #lastEpoch(): number {
    return readEpochs(this).at(-1)?.epoch ?? 0
  }

  #updateCommitMark(): void {
    this.#commitMarkTime = this.publishedTime
    updateCommitMark(this.#options.disk, this.#log.directory, Math.min(this.publishedPosition, this.durablePosition))
  }

  // ---- from the overlay to the table

  retain(revision: number, isOver?: () => boolean): boolean {
    assert(revision <= this.publishedRevision, 'only published revisions are discarded')
    this.oldestRevision = Math.max(this.oldestRevision, revision)
    if (this.closed || this.#readOnly !== undefined) return true
    const first = this.overlay.queue[0]
    const isDue = first !== undefined && first.revision <= this.oldestRevision
    if (isDue && !this.#batches.isDiskBehind && this.#drain() === false && this.#applier.range === undefined)
      return false
    return this.#writeTable(() => this.#applier.retire(isOver)) ?? true
  }

  get versionsRetained(): number {
    let pending = 0
    for (const change of this.overlay.queue) if (isRange(change) || replacesAny(change)) pending++
    // A tombstone that replaced nothing has no undo version, and must be dropped too.
    return Math.max(this.stored.meta.undoVersions, this.stored.total('deleted')) + pending
  }

  #isOverlayAt({ changes, bytes }: typeof drainAt): boolean {
    return this.overlay.bytes >= bytes || (this.overlay.queue.length >= changes && this.#applier.backlog >= changes)
  }

  /** On a full disk, the changes wait until history is dropped, after which they need no undo entries. */
  get #isTableReady(): boolean {
    return !this.#log.space.lacksRoom && this.stored.table.ready?.() === undefined
  }

  /** Writers wait for the table once the overlay is a quarter full, or sooner if a memory budget has made segments small. */
  get backlog(): Promise<void> | undefined {
    const { queue, bytes } = this.overlay
    const share = Math.min(1, Math.max(1 / 8, this.#options.config.segmentBytes / overlayMax.bytes)) / 4
    const isLarge = queue.length >= share * overlayMax.changes || bytes >= share * overlayMax.bytes
    return isLarge && !this.closed ? (this.stored.table.ready?.() ?? this.#loading) : undefined
  }

  #drainIfReady(size = drainAt): void {
    if (this.#refusal !== undefined || this.#loading !== undefined || this.closed) return
    if (this.#isOverlayAt(size) && this.#isTableReady) this.#startDrain()
  }

  /** Drains one step without waiting for the disk. After a miss, the step and those that remain run in the background. */
  #startDrain(): void {
    const mayDrain = (): boolean => this.#isWritable && !this.closed && !this.#batches.isDiskBehind
    const isDone = retryCold(() => (mayDrain() ? this.#drain() : undefined))
    if (isDone instanceof Promise) this.#loading = isDone.then((isDone) => this.#continueDrain(isDone))
    else this.#continueDrain(isDone)
  }

  #continueDrain(isDone: boolean | undefined): void {
    // Maintenance drains a large range delete.
    this.#loading = isDone === false && this.#applier.range === undefined ? this.#drainLater() : undefined
  }

  async #drainLater(): Promise<void> {
    await this.#options.clock.turn()
    if (!this.closed) await this.stored.table.ready?.()
    this.#startDrain()
  }

  /** Returns what `Applier.drain` does, or undefined if it failed. It throws only a miss. */
  #drain(): boolean | undefined {
    const isDone = this.#writeTable(() => {
      // Write the log first: after a process crash, it must hold everything that the table does.
      this.#batches.writePublished()
      return this.#applier.drain()
    })
    if (isDone !== undefined) this.#refusal = undefined
    if (isDone === true) this.#overlayMax = overlayMax
    return isDone
  }

  /** For callers that may throw only a miss. A transient error refuses later puts, and any other poisons the engine. */
  #writeTable(write: () => boolean): boolean | undefined {
    if (this.#log.poison !== undefined) return undefined
    try {
      return write()
    } catch (error) {
      Loads.throwIfMissed()
      if (error instanceof OrbitError && error.retry === 'later') this.#refusal = error
      else this.#log.poisonWith(error)
      return undefined
    }
  }

  #admit(changes: readonly Change[]): void {
    const { config } = this.#options
    if (this.#refusal !== undefined) Loads.outside(() => this.#drain())
    if (this.#refusal !== undefined && (!mayUseReserve(changes) || this.#isOverlayAt(this.#overlayMax)))
      throw this.#refusal
    if (config.storedBytesMax === 0 || mayUseReserve(changes)) return
    const bytes = this.#maintenance.tableBytes + this.storedBytes
    const { quotaBytes } = this.#options.log.space
    if (bytes > quotaBytes) throw engineErrors.store_full({ bytes, max: quotaBytes })
  }

  // ---- maintenance

  get health(): Health {
    if (this.#log.poison !== undefined) return { status: 'failed', reason: this.#log.poison }
    const fault = this.#faults[0] ?? this.stored.damage ?? this.#log.segments.find((segment) => segment?.damage)?.damage
    return fault === undefined ? { status: 'ok', reason: '' } : { status: 'damaged', reason: describeFaults([fault]) }
  }

  get guarded(): GuardedStore {
    return guardLog(this.#options, this.#log, this.#batches, {
      neededFiles: () => this.stored.table.neededFiles?.() ?? [],
      stopWrites: () => this.#maintenance.idle(),
    })
  }

  reportDamage(fault: Fault): Error {
    if (this.#faults.length === 0) this.#faults = [fault]
    return engineErrors.corrupt({ ...fault })
  }

  /** Counts only the log: the store paces `compact` by it, and the table compacts itself. */
  get storedBytes(): number {
    return this.#log.storedBytes
  }

  get reclaimableBytes(): number {
    return this.#maintenance.reclaimableBytes
  }

  space(): Space {
    return this.#maintenance.space()
  }

  async compact(scope: 'garbage' | 'all' = 'garbage', pause?: () => Promise<void>): Promise<number> {
    this.assertWritable()
    return this.#maintenance.compact(scope, pause)
  }

  async verify(progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport> {
    this.assertOpen()
    if (this.#isWritable) this.#batches.writePublished()
    const report = await this.#maintenance.verify(this.#batches.isDamaged ? this.#faults : [], progress)
    if (this.#faults.length === 0) this.#faults = report.faults.slice(0, 1)
    return report
  }

  async holdFiles(): Promise<FilesHold> {
    const { disk, path, clock, mayWrite } = this.#options
    if (mayWrite === false) this.assertOpen()
    else this.assertWritable()
    // A backup of a damaged store would displace valid backups.
    const damage = this.stored.damage ?? (mayWrite === false ? this.#faults[0] : undefined)
    if (damage !== undefined) throw engineErrors.corrupt({ ...damage })
    const references = this.#pointers?.references
    return markCopied(() => this.#maintenance.holdFiles(this.name), { disk, path, clock, references })
  }

  stats(): EngineStats {
    const { stored, overlay } = this
    const table = this.#maintenance.tableStats()
    const keysLive = stored.total('live') + this.pendingGrowth(latestView)
    const newKeys = overlay.queue.filter((change) => !isRange(change) && !replacesAny(change)).length
    return {
      keysIndexed: stored.total('live') + stored.total('deleted') + newKeys,
      keysLive,
      versionsRetained: this.versionsRetained,
      indexBytes: table.memoryBytes + overlay.bytes + this.#options.directory.bytes,
      logBytes: this.storedBytes,
      diskBytes: [...this.#log.inOrder()].reduce((sum, { zeroedEnd }) => sum + zeroedEnd, table.diskBytes),
      segments: [...this.#log.inOrder()].length,
      appendedPosition: this.appendedPosition,
      publishedPosition: this.publishedPosition,
      durablePosition: this.durablePosition,
      revision: this.publishedRevision,
      details: {
        ...table.details,
        ...this.tiering.stats(),
        ...this.#maintenance.scrubStats(),
        disk: this.#options.disk.kind,
        oldestRevision: this.oldestRevision,
        syncs: this.#log.syncs,
        compactions: this.#maintenance.reclaims + Number(table.details.compactions ?? 0),
        reclaimableBytes: this.reclaimableBytes,
        ...this.#log.space.stats(this.#maintenance.tableBytes),
        tableBytes: table.diskBytes,
        tablePosition: stored.meta.position,
        overlayChanges: overlay.queue.length,
        checkpointProblem: this.#maintenance.flushProblem,
        readOnly: this.#readOnly ?? '',
        directCommitsProblem: this.#log.directProblem,
        poisoned: this.#log.poison ?? '',
        faults: this.#faults.length,
      },
    }
  }

  async close(): Promise<void> {
    if (this.closed) return
    await this.tiering.stop()
    await this.#maintenance.stop()
    await this.#batches.idle()
    if (this.closed) return
    this.closed = true
    this.#batches.seal()
    try {
      if (this.#isWritable) {
        await this.#log.finish()
        this.#batches.durablePosition = this.appendedPosition
        if (this.replication !== undefined) this.#updateCommitMark()
        await this.#maintenance.flushAtClose()
      }
    } finally {
      this.#log.close()
      await this.stored.table.close().finally(() => {
        handOver(this.#options.disk, tableDirectoryOf(this.#options.path))
        this.#options.lock.release()
      })
    }
  }

  get #isWritable(): boolean {
    return this.#readOnly === undefined && this.#log.poison === undefined
  }

  assertWritable(): void {
    this.assertOpen()
    const { path } = this.#options
    if (this.#readOnly !== undefined) throw engineErrors.read_only({ path, reason: this.#readOnly })
    if (this.#log.poison !== undefined) throw engineErrors.poisoned({ path, reason: this.#log.poison })
  }
}
