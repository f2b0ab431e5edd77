/**
 * The log engine: combines the write-ahead log (`BatchLog`), the indexes over it (state.ts) and background maintenance
 * into one `Engine`. Opening and recovery are in open.ts.
 */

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
  type Keyspace,
  type LogReplication,
  markCopied,
  type ScanStep,
  type Space,
  type StatePlace,
  type VerifyReport,
} from '@orbitkv/engine'
import {
  type BatchDirectory,
  type BatchHead,
  BatchLog,
  describeFaults,
  type Gap,
  guardLog,
  type Log,
  readEpochs,
  type Segment,
  type SegmentManifest,
  Shipping,
  updateCommitMark,
} from '@orbitkv/log'
import type { DiskLock, GuardedStore, MemoryShare } from '@orbitkv/runtime'
import type { Opening } from './checkpoint/checkpoints.ts'
import { scanFiles } from './file-scan.ts'
import { IndexingWriter } from './indexing-writer.ts'
import { IndexCap } from './memory/index-cap.ts'
import { Memory, shareBytesOf } from './memory/memory.ts'
import { mapCachedPages } from './memory/prefault.ts'
import type { Horizon } from './sorted/compaction-policy.ts'
import { Maintenance } from './sorted/maintenance.ts'
import { LogState, type LogStateOptions } from './state.ts'
import { logStats, orderedStats } from './stats.ts'
import { LogTiers } from './tiers/log-tiers.ts'

/** How often a replica persists its commit position, measured by the batches' timestamps. */
const commitMarkEveryMs = 100
/** On a cloud volume, one random read takes as long as reading this much in sequence. */
const bytesPerRandomRead = 40_000

export interface LogEngineOptions extends LogStateOptions {
  readonly storeId: string
  readonly lock: DiskLock
  readonly directory: BatchDirectory
  /** Why the store is read-only, if that is known before recovery. */
  readonly readOnly?: string | undefined
  /** Set for an engine that only reads the files. */
  readonly reader?: object | undefined
  readonly replica?: boolean | undefined
  readonly memory?: MemoryShare | undefined
  readonly indexBudgetBytes?: number | undefined
  /** Recovered batches above this position stay invisible to readers. If undefined, all batches become visible. */
  readonly committedPosition?: number | undefined
}

export class LogEngine extends LogState implements Engine {
  readonly name = 'mmap'
  readonly capabilities: Capabilities = { versions: true, durable: true, truncate: true, compaction: true }
  readonly replication: LogReplication | undefined
  readonly tiers: LogTiers
  readonly #options: LogEngineOptions
  readonly #log: Log
  readonly #batches: BatchLog
  readonly #indexCap: IndexCap
  readonly #memory: Memory
  readonly #maintenance: Maintenance
  /** Damage found by recovery. */
  #faults: readonly Fault[] = []
  /** The first damage found after the store was opened. */
  #laterFault: Fault | undefined
  #readOnly: string | undefined
  #commitMarkTime = 0

  constructor(options: LogEngineOptions) {
    super(options)
    const { disk, log, index, directory, config } = options
    this.#options = options
    this.#log = log
    this.#readOnly = options.readOnly
    this.#indexCap = new IndexCap(config.indexBytesMax, index, directory, options.indexBudgetBytes)
    this.#memory = new Memory({ ...options, accesses: index.accesses })
    const writer = new IndexingWriter(index, this.#indexCap)
    const onSealed = (bytes: number): void => {
      this.#maintenance.wroteLog(bytes)
      // A follower's batches are not checked against the limit, but their keys take memory too.
      if (options.replica === true) this.#indexCap.publishSize()
    }
    const batches = new BatchLog({ log, directory, state: this, writer, valueBytesMax: config.valueBytesMax, onSealed })
    this.#batches = batches
    this.#maintenance = new Maintenance({
      ...options,
      horizon: () => this.#horizon,
      retain: () => this.retain(this.oldestRevision),
      sync: () => this.sync(),
      seal: () => batches.seal(),
      keepSpaceForDeletes: () => batches.keepSpaceForDeletes(),
      appended: () => ({ position: this.appendedPosition, revision: this.appendedRevision, time: this.appendedTime }),
    })
    const assertWritable = (): void => this.assertWritable()
    this.tiers = new LogTiers({
      disk,
      log,
      index,
      maintenance: this.#maintenance,
      horizon: () => this.#horizon,
      assertOpen: () => this.assertOpen(),
      assertWritable,
    })
    if (options.replica === true) this.replication = new Shipping({ disk, log, batches, engine: this, onSealed })
  }

  // ---- opening (open.ts)

  /**
   * Sets the initial position and revision to those of the checkpoint or the sorted segments, before the log is
   * replayed. Both hold only committed batches, so everything in them is visible to readers at once.
   */
  recoverBase({ oldestRevision, base }: Pick<SegmentManifest, 'oldestRevision' | 'base'>): void {
    this.oldestRevision = oldestRevision
    this.appendedPosition = this.publishedPosition = base.position
    this.appendedRevision = this.publishedRevision = base.revision
    this.appendedTime = this.publishedTime = base.time
  }

  /** Applies a batch found by recovery. */
  recover(segment: Segment, head: BatchHead): void {
    const { committedPosition = head.position } = this.#options
    // Batches up to the oldest retained revision must have committed, even if the persisted commit position is older.
    const isPublished = head.position <= committedPosition || this.appendedRevision < this.oldestRevision
    this.#batches.adopt(segment, head, isPublished)
  }

  /** Completes opening. Everything recovered is durable. If recovery found damage, the store is read-only. */
  start({ faults, gaps }: { faults: readonly Fault[]; gaps: readonly Gap[] }, opening: Opening): void {
    const batches = this.#batches
    this.#faults = faults
    // A damaged replica serves nothing. It opens so that it can be repaired from its peers.
    this.refuseDamaged(faults, this.replication === undefined ? gaps : [])
    if (faults.length > 0) this.#readOnly = describeFaults(faults)
    batches.isDamaged = faults.length > 0
    batches.durablePosition = this.appendedPosition
    if (this.#readOnly === undefined) batches.epoch = Math.max(batches.epoch, this.#lastEpoch)
    this.#maintenance.start(opening, this.#readOnly !== undefined)
    this.#memory.start()
    this.#indexCap.publishSize()
    this.#log.publisher?.start(this.publishedPosition, batches.publishedEnd)
  }

  warmUp(): void {
    // With a limit, residency.ts decides which pages stay in memory.
    if (this.#log.prefaults) mapCachedPages(this.#log, this.index.parts.point.size)
  }

  // ---- the log

  append(batch: Batch): number {
    this.assertWritable()
    return this.#batches.append(batch)
  }

  extend(change: Change, time: number): boolean {
    this.assertWritable()
    return this.#batches.extend(change, time)
  }

  join(changes: readonly Change[], time: number): boolean {
    this.assertWritable()
    return this.#batches.join(changes, time)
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
    return this.#batches.sync()
  }

  trySync(): number | undefined {
    this.assertWritable()
    return this.#batches.trySync()
  }

  observeSyncs(observe: (ms: number) => void): void {
    this.#log.observeSyncs(observe)
  }

  publish(position: number): void {
    this.#batches.publish(position)
    if (this.replication !== undefined && this.publishedTime >= this.#commitMarkTime + commitMarkEveryMs) {
      this.#updateCommitMark()
    }
  }

  async truncateAfter(position: number): Promise<void> {
    // After a failed write or sync, the log can be truncated only in memory. A replica needs a durable truncation, so
    // it gets an error instead.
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

  override undoBatch(segment: Segment, head: BatchHead): void {
    // New records may soon overwrite the locations that open cursors point to.
    this.index.cursors.leave()
    super.undoBatch(segment, head)
  }

  /** The newest leadership epoch recorded in the store, or 0 if the store was never a replica. */
  get #lastEpoch(): number {
    return readEpochs(this).at(-1)?.epoch ?? 0
  }

  #updateCommitMark(): void {
    this.#commitMarkTime = this.publishedTime
    const position = Math.min(this.publishedPosition, this.#batches.durablePosition)
    updateCommitMark(this.#options.disk, this.#log.directory, position)
  }

  // ---- maintenance

  get health(): Health {
    if (this.#log.poison !== undefined) return { status: 'failed', reason: this.#log.poison }
    const fault =
      this.#faults[0] ??
      this.#laterFault ??
      this.index.trust.fault ??
      this.damage[0] ??
      this.#maintenance.scrubFaults[0]
    return fault === undefined ? { status: 'ok', reason: '' } : { status: 'damaged', reason: describeFaults([fault]) }
  }

  get guarded(): GuardedStore {
    return guardLog(this.#options, this.#log, this.#batches, this.#maintenance)
  }

  commitCompactions(): Promise<void> {
    return this.#maintenance.exclusive(() => this.#maintenance.commitNow())
  }

  reportDamage(fault: Fault): Error {
    this.#laterFault ??= fault
    return engineErrors.corrupt({ ...fault })
  }

  protected get isCheckpointing(): boolean {
    return this.#maintenance.isReadingVersions
  }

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

  scanFiles(keyspace: Keyspace): ScanStep | undefined {
    this.assertOpen()
    this.index.trust.assertTrusted()
    const { storedBytes } = this
    const keys = this.index.existing(keyspace)?.index.size ?? 0
    if (storedBytes <= shareBytesOf(this.#options.memory) || storedBytes > keys * bytesPerRandomRead) return undefined
    this.#batches.seal()
    return scanFiles(this, this.#log, this.index, keyspace)
  }

  get #horizon(): Horizon {
    return { revision: this.oldestRevision, position: this.publishedPosition }
  }

  async verify(progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport> {
    this.assertOpen()
    if (this.#readOnly === undefined && this.#log.poison === undefined) this.#batches.writePublished()
    const report = await this.#maintenance.verify(this.#faults, progress)
    this.#laterFault ??= report.faults[0]
    return report
  }

  async holdFiles(): Promise<FilesHold> {
    const { disk, path, clock, reader } = this.#options
    if (reader === undefined) await this.sync()
    else if (this.#faults[0] !== undefined) throw engineErrors.corrupt({ ...this.#faults[0] })
    const take = (): FilesHold => {
      const position = Math.min(this.#batches.durablePosition, this.publishedPosition)
      const [newest] = this.#batches.walk(position - 1)
      return this.#maintenance.held.hold(position, newest, this.timeAt(this.oldestRevision))
    }
    return markCopied(take, { disk, path, clock, references: this.tiers.references })
  }

  stats(): EngineStats {
    return {
      ...logStats(this.#log, this.index, this.#options.directory),
      versionsRetained: this.index.parts.versions.count,
      appendedPosition: this.appendedPosition,
      publishedPosition: this.publishedPosition,
      durablePosition: this.#batches.durablePosition,
      revision: this.publishedRevision,
      details: {
        disk: this.#options.disk.kind,
        oldestRevision: this.oldestRevision,
        syncs: this.#log.syncs,
        reclaimableBytes: this.#maintenance.garbageBytes,
        ...this.#log.space.stats(),
        ...this.#indexCap.stats(),
        ...orderedStats(this.index),
        ...this.#maintenance.stats(),
        ...this.#memory.stats(),
        ...this.tiering.stats(),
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
    await this.#batches.idle()
    await this.#memory.stop()
    await this.#maintenance.stop()
    if (this.closed) return
    this.closed = true
    this.#batches.seal()
    try {
      if (this.#readOnly === undefined && this.#log.poison === undefined) {
        await this.#log.finish()
        this.#batches.durablePosition = this.appendedPosition
        if (this.replication !== undefined) this.#updateCommitMark()
        // Skip the final checkpoint if a replica has uncommitted batches: the next open would make them visible.
        if (this.replication === undefined || this.publishedPosition === this.appendedPosition)
          await this.#maintenance.close()
      }
    } finally {
      this.#log.close()
      this.#indexCap.close()
      this.#options.lock.release()
    }
  }

  assertWritable(): void {
    this.assertOpen()
    if (this.#readOnly !== undefined) throw engineErrors.read_only({ path: this.#options.path, reason: this.#readOnly })
    if (this.#log.poison !== undefined) {
      throw engineErrors.poisoned({ path: this.#options.path, reason: this.#log.poison })
    }
  }
}
