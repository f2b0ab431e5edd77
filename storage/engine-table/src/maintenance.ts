/** Flushes the table, reclaims the log, pins files and verifies. All tasks except table checks run one at a time. */

import { hasCode, MiB, Mutex, messageOf } from '@orbitkv/base'
import {
  engineErrors,
  type Fault,
  type FilesHold,
  type Pace,
  retryCold,
  type Space,
  type TableStats,
  type VerifyReport,
} from '@orbitkv/engine'
import {
  type BatchDirectory,
  type BatchLog,
  commitSegmentManifest,
  HeldFiles,
  holdTableFiles,
  type Log,
  type LogSettings,
  Scrub,
  type Segment,
  type SegmentManifest,
  shardDirectoryOf,
  stageSegmentManifest,
  tableDirectoryOf,
  verifyLog,
} from '@orbitkv/log'
import { type Disk, keepAliveUntil } from '@orbitkv/runtime'
import type { Applier, LogMarks } from './applier.ts'
import type { Sources } from './scan.ts'
import { TableScrub } from './scrub.ts'
import type { SegmentSummaries } from './segments.ts'
import type { TableStateOptions } from './state.ts'
import { verifyTable } from './verify.ts'

/** The table's size is measured again after this many bytes of log. */
const sizeEveryBytes = 1 * MiB
/** At most this share of the store's disk space is kept free for the table. */
const headroomShareMax = 2 / 3
/** A table is not compacted early for less garbage than this share of it. */
const garbageShareMin = 1 / 16
/** A compaction that lacked room is tried again once the room has grown by this share of the table's live bytes. */
const retryShare = 1 / 8

export interface MaintenanceOptions extends TableStateOptions {
  readonly disk: Disk
  readonly config: LogSettings
  readonly storeId: string
  readonly log: Log
  readonly directory: BatchDirectory
  readonly summaries: SegmentSummaries
  /** False for a reader of a disk that it may not write to. */
  readonly mayWrite?: boolean
}

interface Parts {
  readonly engine: LogMarks & Sources & { retain(revision: number): boolean }
  readonly batches: BatchLog
  readonly applier: Applier
}

export class Maintenance {
  /** The error of the last background flush, or empty. */
  flushProblem = ''
  /** How many times log segments were reclaimed. */
  reclaims = 0
  readonly #options: MaintenanceOptions
  readonly #parts: Parts
  readonly #held: HeldFiles
  readonly #mutex = new Mutex()
  readonly #logScrub: Scrub
  readonly #tableScrub: TableScrub
  readonly #checks = new Set<Promise<unknown>>()
  #isFlushQueued = false
  #isStopped = false
  #unflushedBytes = 0
  /** The size of all undo entries up to the last flush, including retired ones. */
  #flushedUndoBytes: number
  /** The position up to which the table has flushed by itself. */
  #selfFlushedPosition = 0
  /** The active segment when the sealed ones were last summarized. */
  #summarizedBefore: Segment | undefined
  #tableBytes = 0
  #memtableBytes = 0
  #bytesSinceSize = sizeEveryBytes
  /** The `roomBytes` at which the table is compacted again. Every failed attempt uses some of the last free space. */
  #retryAtRoomBytes = 0

  constructor(options: MaintenanceOptions, parts: Parts) {
    this.#options = options
    this.#parts = parts
    this.#flushedUndoBytes = options.stored.meta.undoBytes
    this.#held = new HeldFiles(options)
    this.#logScrub = new Scrub({
      ...options,
      publishedPosition: () => parts.engine.publishedPosition,
      exclusive: (run) => this.#mutex.run(run),
    })
    this.#tableScrub = new TableScrub({
      ...options,
      directory: tableDirectoryOf(options.path),
      verify: (pace) => this.#verifyTable(pace),
      onFault: (fault) => {
        options.stored.damage ??= fault
      },
    })
    options.stored.table.observeFlushes?.((flushed) => this.#noteFlush(flushed))
    options.log.space.stateHeadroomBytes = (availableBytes) => {
      const { diskBytes, headroomBytes } = this.tableStats()
      return Math.min(headroomBytes, headroomShareMax * (availableBytes + diskBytes + options.log.storedBytes))
    }
  }

  start(): void {
    this.#logScrub.start()
    this.#tableScrub.start()
  }

  noteReplayed(bytes: number): void {
    this.#unflushedBytes += bytes
  }

  noteLogged(bytes: number): void {
    this.#unflushedBytes += bytes
    this.#bytesSinceSize += bytes
    const { config, log } = this.#options
    if (config.checkpointBytes === 0) return
    this.#summarizedBefore ??= log.active
    if (this.#unflushedBytes >= config.checkpointBytes) this.flushSoon()
    else if (log.active !== this.#summarizedBefore) this.#summarizeSoon()
  }

  /** The table's own flush serves as a checkpoint. Another one soon after it would only add a small run to compact. */
  #noteFlush(flushed: Promise<void>): void {
    const { position } = this.#options.stored.meta
    this.#unflushedBytes = 0
    const advance = (): void => {
      this.#selfFlushedPosition = position
    }
    // The table reports its own failures.
    flushed.then(advance, () => undefined)
  }

  /** A table also flushes by itself. With the summaries in that flush, opening skips the segments that it holds. */
  #summarizeSoon(): void {
    this.#summarizedBefore = this.#options.log.active
    // The next flush summarizes them too, and reports any error.
    this.#enqueue(async () => {
      await this.#drainSoon()
      await this.#summarize()
    }).catch(() => undefined)
  }

  flushSoon(): void {
    if (this.#isFlushQueued || this.#isStopped) return
    this.#isFlushQueued = true
    this.#unflushedBytes = 0
    void this.#enqueue(async () => {
      try {
        await this.#flush()
        this.flushProblem = ''
      } catch (error) {
        // The log still holds everything, and the next flush tries again.
        this.flushProblem = messageOf(error)
      }
    })
      .catch(() => undefined)
      .finally(() => {
        this.#isFlushQueued = false
        if (this.#parts.applier.range !== undefined && this.flushProblem === '') this.flushSoon()
      })
  }

  flush(): Promise<number> {
    return this.#exclusive(() => this.#flush())
  }

  /** Call it after `stop`, once the log is durable. A large range delete is left for the next open. */
  async flushAtClose(): Promise<void> {
    try {
      await this.#options.log.space.reserveFile.spendOn(async () => {
        const { applier } = this.#parts
        while (!(await retryCold(() => applier.drain())) && applier.range === undefined);
        return this.#flushTable()
      })
    } catch (error) {
      if (!hasCode(error, 'engine.full')) throw error
    }
  }

  idle(): Promise<void> {
    return this.#exclusive(async () => {})
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#logScrub.stop()
    this.#tableScrub.stop()
    await Promise.allSettled([this.#mutex.idle(), ...this.#checks])
    this.#held.end()
  }

  tableStats(): TableStats {
    const stats = this.#options.stored.table.stats()
    this.#tableBytes = stats.diskBytes - (stats.reusableBytes ?? 0)
    this.#memtableBytes = stats.unflushedBytes ?? 0
    this.#bytesSinceSize = 0
    return stats
  }

  scrubStats(): Record<'scrubbedBytes' | 'scrubFaults', number> {
    const { scrubbedBytes, scrubFaults } = this.#logScrub.stats()
    return {
      scrubbedBytes: scrubbedBytes + this.#tableScrub.scrubbedBytes,
      scrubFaults: scrubFaults + this.#tableScrub.faultCount,
    }
  }

  /** What the table takes of the quota, cached. */
  get tableBytes(): number {
    if (this.#bytesSinceSize >= sizeEveryBytes) this.tableStats()
    return this.#tableBytes
  }

  get reclaimableBytes(): number {
    return sizeOf(this.#unneeded(this.#parts.engine.publishedPosition)) + this.#urgentGarbageBytes
  }

  /** Every sealed segment and undo entry becomes garbage once history is dropped, as do the old versions in the overlay. */
  space(): Space {
    const { log, stored } = this.#options
    // The log can be reclaimed only after a flush, so what that will write is not free.
    const quotaBytes = log.space.quotaBytes - this.tableBytes - this.#memtableBytes
    return {
      freeBytes: Math.max(0, Math.min(log.space.budget().freeBytes, quotaBytes - log.storedBytes)),
      deadBytes: log.storedBytes - (log.newestLog?.end ?? 0) + stored.meta.undoBytes + this.#parts.engine.overlay.bytes,
    }
  }

  /** Garbage in the table that cannot wait for its routine compaction, because it exceeds the free space. */
  get #urgentGarbageBytes(): number {
    const { droppedBytes } = this.#parts.applier
    const isUrgent = droppedBytes > garbageShareMin * this.tableBytes && droppedBytes > this.space().freeBytes
    return isUrgent && this.#roomBytes >= Math.min(this.#retryAtRoomBytes, this.tableBytes) ? droppedBytes : 0
  }

  /** A table of this size could be rewritten now, with a margin. */
  get #roomBytes(): number {
    return this.#parts.applier.droppedBytes + this.#options.log.space.freeBytes / 2
  }

  compact(scope: 'garbage' | 'all', pause = () => this.#options.clock.turn()): Promise<number> {
    return this.#enqueue(() => this.#options.log.space.reserveFile.spendOn(() => this.#compact(scope, pause)))
  }

  compactTable(garbageBytes: number): Promise<number> {
    this.#parts.applier.droppedBytes += garbageBytes
    return this.#exclusive(() => this.#compactTable('garbage'))
  }

  async #compact(scope: 'garbage' | 'all', pause: () => Promise<void>): Promise<number> {
    const { engine, batches } = this.#parts
    const { log, stored } = this.#options
    await batches.keepSpaceForDeletes()
    // On a full disk, changes wait until their history is dropped, because undo entries would copy the deleted values.
    const waits = log.space.lacksRoom && engine.overlay.queue[0]?.revision > engine.oldestRevision
    if (scope === 'all' || !waits) await this.#drainAll(pause)
    while (!(await retryCold(() => engine.retain(engine.oldestRevision)))) await this.#pause(pause)
    if (scope === 'garbage' && this.#urgentGarbageBytes === 0) {
      return (await this.#reclaim(this.#selfFlushedPosition)) || this.#reclaim(stored.meta.position)
    }
    await batches.idle()
    if (log.active.lastBatch.revision <= engine.oldestRevision) {
      batches.seal()
      log.sealActive()
    }
    return (await this.#reclaim(stored.meta.position)) + (await this.#compactTable(scope))
  }

  async #compactTable(scope: 'garbage' | 'all'): Promise<number> {
    const { applier } = this.#parts
    const { table } = this.#options.stored
    await this.#flushTable()
    const { diskBytes } = this.tableStats()
    const { droppedBytes } = applier
    this.#retryAtRoomBytes = 0
    try {
      // The estimate omits what was dropped before the store was opened, so an explicit compaction ignores it.
      if (!(await table.compact(droppedBytes)) && !(scope === 'all' && (await table.compact()))) {
        this.#retryAtRoomBytes = this.#roomBytes + retryShare * (diskBytes - droppedBytes)
        return 0
      }
    } catch (error) {
      // The estimate was too high: it still counts what routine compaction has freed.
      if (hasCode(error, 'engine.full')) applier.droppedBytes = Math.floor(Math.min(droppedBytes, diskBytes) / 2)
      throw error
    }
    const freedBytes = Math.max(0, diskBytes - this.tableStats().diskBytes)
    // RocksDB frees large values over several passes, so the rest counts until a pass frees nothing.
    applier.droppedBytes -= Math.min(droppedBytes, freedBytes || droppedBytes)
    return freedBytes
  }

  /** A checkpoint of the table, and the retained log. No state older than the checkpoint can be restored from them. */
  holdFiles(backend: string): Promise<FilesHold> {
    return this.#exclusive(async () => {
      const { engine, batches } = this.#parts
      const { log, stored, mayWrite } = this.#options
      const checkpoint = await stored.table.checkpoint()
      try {
        const oldest = { revision: engine.publishedRevision, time: engine.publishedTime }
        if (mayWrite !== false) await batches.sync()
        const position = Math.min(batches.durablePosition, engine.publishedPosition)
        const [newest] = batches.walk(position - 1)
        const hold = this.#held.hold(position, newest, oldest.time)
        const release = async (): Promise<void> => (this.#isStopped ? undefined : checkpoint.release())
        const check = (names: readonly string[], pace: Pace): Promise<readonly Fault[]> =>
          this.#check(async (paced) => (await checkpoint.verify?.(names, paced)) ?? [], pace)
        const allNames = checkpoint.files.map(({ name }) => name)
        let ofAll: Promise<readonly Fault[]> | undefined
        const verify = async (names: readonly string[], pace: Pace): Promise<readonly Fault[]> => {
          if (checkpoint.verifiesByFile !== true) ofAll ??= check(allNames, pace)
          const faults = await (ofAll ?? check(names, pace))
          stored.damage ??= faults[0]
          return faults
        }
        const held = { files: checkpoint.files, release, verify }
        return holdTableFiles({ ...hold, oldest }, backend, held, () => log.randomUint32())
      } catch (error) {
        await checkpoint.release()
        throw error
      }
    })
  }

  async verify(
    known: readonly Fault[],
    progress?: (bytesDone: number, bytesTotal: number) => void,
  ): Promise<VerifyReport> {
    const { log, clock } = this.#options
    const assertGoesOn = (): void => this.#assertRunning()
    const ofLog = await this.#exclusive(() => verifyLog(log, known, { progress, assertGoesOn }))
    const ofTable = await this.#verifyTable(() => clock.turn())
    return {
      ...ofTable,
      faults: [...ofLog.faults, ...ofTable.faults],
      batchesChecked: ofLog.batchesChecked,
      recordsChecked: ofLog.recordsChecked + ofTable.recordsChecked,
      bytesChecked: ofLog.bytesChecked + this.tableStats().diskBytes,
    }
  }

  #verifyTable(pace: Pace): Promise<VerifyReport> {
    const { stored, path } = this.#options
    return this.#check((paced) => verifyTable(stored, tableDirectoryOf(path), paced), pace)
  }

  /** Runs a table check concurrently with other maintenance. `stop` aborts it and waits for it. */
  async #check<Result>(run: (pace: Pace) => Promise<Result>, pace: Pace): Promise<Result> {
    this.#assertRunning()
    const check = run((bytes) => this.#pause(() => pace(bytes)))
    this.#checks.add(check)
    return check.finally(() => this.#checks.delete(check))
  }

  #exclusive<Result>(run: () => Promise<Result>): Promise<Result> {
    return keepAliveUntil(this.#options.clock, this.#enqueue(run))
  }

  /** Like `exclusive`, for a task that nobody awaits, or whose caller hurries the compaction before it. */
  #enqueue<Result>(run: () => Promise<Result>): Promise<Result> {
    this.#logScrub.requestYield()
    return this.#mutex.run(() => {
      this.#assertRunning()
      return run()
    })
  }

  async #flush(): Promise<number> {
    await this.#drainSoon()
    return this.#flushTable()
  }

  async #drainSoon(): Promise<void> {
    // Yield first: the caller may be in the middle of a write.
    await this.#pause(() => this.#options.clock.turn())
    await this.#drainAll(() => this.#options.clock.turn())
  }

  async #drainAll(pause: () => Promise<void>): Promise<void> {
    const { applier, batches } = this.#parts
    const { stored } = this.#options
    for (;;) {
      await stored.table.ready?.()
      if (applier.needsSync || batches.isDiskBehind) await batches.sync()
      const isDone = retryCold(() => {
        batches.writePublished()
        return applier.drain()
      })
      if (isDone === true || (await isDone)) return
      await this.#pause(pause)
    }
  }

  /** Resolves to the position up to which the table is durable. */
  async #flushTable(): Promise<number> {
    const position = await this.#summarize()
    this.#unflushedBytes = 0
    const { table, meta } = this.#options.stored
    const { retiredBytes } = this.#parts.applier
    // Undo entries retire oldest first, so those beyond the flushed ones were written since.
    await table.flush(Math.max(0, retiredBytes - this.#flushedUndoBytes))
    this.#flushedUndoBytes = retiredBytes + meta.undoBytes
    return position
  }

  /** Makes the log durable as far as the table holds it, and resolves to that position. */
  async #summarize(): Promise<number> {
    const { stored, summaries } = this.#options
    const { batches } = this.#parts
    const { position } = stored.meta
    if (batches.durablePosition < position) await batches.sync()
    await retryCold(() => summaries.save(position))
    return position
  }

  /** Deletes the unneeded segments up to a position that the table holds, and resolves to their size. */
  async #reclaim(position: number): Promise<number> {
    const { disk, path, storeId, log, directory } = this.#options
    const segments = this.#unneeded(position)
    const last = segments.at(-1)
    if (last === undefined) return 0
    const { oldestRevision } = this.#parts.engine
    // The new first segment must be durable before the manifest refers to it.
    await this.#parts.batches.sync()
    if (position > this.#selfFlushedPosition) await this.#flushTable()
    const base = segments.findLast(({ lastBatch }) => lastBatch.position > 0)?.lastBatch ?? log.contents.base
    const { generation } = log.contents
    const logStart = log.logAfter(last.number).number
    const contents: SegmentManifest = {
      generation: generation + 1,
      oldestRevision,
      logStart,
      base: { ...base },
      sorted: [],
    }
    await stageSegmentManifest(disk, shardDirectoryOf(path), storeId, contents)
    await commitSegmentManifest(disk, shardDirectoryOf(path))
    log.contents = contents
    this.reclaims++
    directory.forgetBefore(logStart)
    for (const segment of segments) log.drop(segment, true)
    for (const segment of segments) await this.#held.discard(segment.file.path)
    return sizeOf(segments)
  }

  /** The oldest sealed segments whose batches are at or before both a position and the oldest retained revision. */
  #unneeded(position: number): Segment[] {
    const { log } = this.#options
    const { newestLog } = log
    const segments: Segment[] = []
    for (const segment of log.inOrder()) {
      const { lastBatch } = segment
      if (
        segment === newestLog ||
        lastBatch.position > position ||
        lastBatch.revision > this.#parts.engine.oldestRevision
      )
        break
      segments.push(segment)
    }
    return segments
  }

  async #pause(pause: () => Promise<void>): Promise<void> {
    await pause()
    this.#assertRunning()
  }

  #assertRunning(): void {
    if (this.#isStopped) throw engineErrors.closed({ path: this.#options.path })
  }
}

function sizeOf(segments: readonly Segment[]): number {
  return segments.reduce((sum, { end }) => sum + end, 0)
}
