/**
 * Schedules the background maintenance that reads or rewrites whole files: compaction, checkpoints, scrub and
 * verification. Tasks run one at a time, so that none removes a file that another is using. `stop` abandons the running
 * task.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { engineErrors, type Fault, type Space, type VerifyReport } from '@orbitkv/engine'
import {
  checkpointPath,
  HeldFiles,
  type LogAddress,
  Scrub,
  type Segment,
  type SegmentManifest,
  shardDirectoryOf,
  verifyLog,
} from '@orbitkv/log'
import { keepAliveUntil, makeDurableDirectory, type NeededFile, type Timer } from '@orbitkv/runtime'
import { Checkpoints, type CheckpointsOptions, type Opening } from '../checkpoint/checkpoints.ts'
import { shareBytesOf, usableBytesOf } from '../memory/memory.ts'
import { evictSegment } from '../memory/residency.ts'
import type { ValueMover } from '../tiers/value-mover.ts'
import { IndexAudit } from '../versions/index-audit.ts'
import { type Compacted, type CompactionOptions, compactSegments } from './compaction.ts'
import { inPasses, isBeforeHorizon, pickInputs, reclaimableBytes } from './compaction-policy.ts'
import { PendingCommit } from './pending-commit.ts'

/**
 * File descriptors that a compaction needs besides its outputs: the manifest, its directory, and a spare for concurrent
 * work.
 */
const otherFiles = 3

/**
 * Delay after a compaction before a checkpoint may start, unless it is essential. Under steady overwrites,
 * another compaction would soon follow and invalidate the checkpoint.
 */
const cooldownMs = 5000
/** Compactions stay pending only while the free disk space is this many times the size of their inputs and the index. */
const freeSpaceFactor = 4
/**
 * A pass reads at most this fraction of the memory that the index leaves. Its inputs are read in order and then copied in key
 * order, so they must stay in the page cache in between.
 */
const passShare = 1 / 8
/** In a store of this many times the memory, a compaction's outputs leave the page cache, where they would displace hot pages. */
const uncachedOutputsFactor = 2
/**
 * The checkpoint file counts as garbage, but only up to this fraction of the garbage in segments. The store starts
 * compaction at 24% garbage, and a sorted segment is worth rewriting from 15%, so the checkpoint may add at most the
 * difference.
 */
const checkpointShareMax = 0.6

/** What maintenance needs from the engine. */
export interface MaintenanceOptions
  extends Omit<CheckpointsOptions, 'pending' | 'isStopping' | 'isAwaited' | 'inheritedPause'> {
  /** Drops a bounded number of versions that no retained revision needs. Returns false if more remain. */
  readonly retain: () => boolean
  readonly sync: () => Promise<number>
  /** Preallocates some log if the reserve file is gone. */
  readonly keepSpaceForDeletes: () => Promise<void>
}

export class Maintenance {
  readonly #options: MaintenanceOptions
  readonly #scrub: Scrub
  readonly #checkpoints: Checkpoints
  readonly #pending: PendingCommit
  readonly held: HeldFiles
  #running: Promise<void> | undefined
  /** Number of tasks waiting for the running one, or for their own checkpoint. */
  #waiting = 0
  /** The pauses of the compactions among them. */
  readonly #waitingPauses: (() => Promise<void>)[] = []
  #isStopping = false
  /** Set during the delay after a compaction. */
  #cooldownTimer: Timer | undefined
  /** Set during the delay after a checkpoint. */
  #spacingTimer: Timer | undefined
  /** How much has been logged since the log became durable up to `after`. */
  #unsynced: { readonly after?: LogAddress; bytes: number } = { bytes: 0 }
  #syncing: Promise<unknown> | undefined
  #isReadOnly = true
  #compactions = 0
  #compactedBytes = 0

  constructor(options: MaintenanceOptions) {
    this.#options = options
    this.held = new HeldFiles(options)
    this.#pending = new PendingCommit(options, this.held)
    const { log, clock, config, horizon } = options
    const publishedPosition = (): number => horizon().position
    // Bypasses `exclusive`, which would ask the scrub to yield to itself.
    this.#scrub = new Scrub({ log, clock, config, publishedPosition, exclusive: (run) => this.#runExclusive(run) })
    this.#checkpoints = new Checkpoints({
      ...options,
      pending: this.#pending,
      isStopping: () => this.#isStopping,
      isAwaited: () => this.#isStopping || this.#waiting > this.#waitingPauses.length,
      inheritedPause: () => this.#waitingPauses.at(-1)?.(),
    })
  }

  /** Starts the automatic background tasks. */
  start(opening: Opening, isReadOnly: boolean): void {
    this.#isReadOnly = isReadOnly
    this.#checkpoints.opened(opening)
    this.#scrub.start()
    if (!isReadOnly) this.#checkpointIfDue()
  }

  /** True while a checkpoint is reading the indexes. No version may be dropped meanwhile. */
  get isReadingVersions(): boolean {
    return this.#checkpoints.isReading
  }

  /** Bytes of garbage in the segments that are eligible for compaction. */
  get garbageBytes(): number {
    const { log, index, horizon } = this.#options
    return reclaimableBytes(log, index.relocation, horizon())
  }

  /**
   * Estimates the bytes that `compact` would free. The checkpoint file counts only up to a limit, so a high estimate
   * always means that some segments are worth rewriting.
   */
  get reclaimableBytes(): number {
    const { garbageBytes } = this
    const pendingBytes = this.#pending.bytes > 0 && !this.#hasRoomToDefer(0) ? this.#pending.bytes : 0
    return garbageBytes + pendingBytes + Math.min(this.#checkpoints.garbageBytes, checkpointShareMax * garbageBytes)
  }

  get scrubFaults(): readonly Fault[] {
    return this.#scrub.faults
  }

  space(): Space {
    const { log, index } = this.#options
    let deadBytes = this.#pending.bytes
    for (const { number } of log.inOrder()) deadBytes += index.relocation.deadBytes(number)
    return { freeBytes: log.space.budget().freeBytes, deadBytes }
  }

  get #passBytesMax(): number {
    const { memory, index } = this.#options
    return (usableBytesOf(memory) - index.bytes) * passShare
  }

  get #isShortOfSpace(): boolean {
    const { freeBytes, deadBytes } = this.space()
    return deadBytes > freeBytes
  }

  /** Called when a batch of `bytes` is complete. Starts a checkpoint if one is now due. */
  wroteLog(bytes: number): void {
    this.#checkpoints.wroteLog(bytes)
    this.#checkpointIfDue()
    this.#syncIfDue(bytes)
  }

  /** After a crash, opening reads and writes the unsynced log a second time. Checkpoints of a large index are too rare to bound it. */
  #syncIfDue(bytes: number): void {
    const { log, config, sync } = this.#options
    if (this.#unsynced.after !== log.durable) this.#unsynced = { after: log.durable, bytes: 0 }
    this.#unsynced.bytes += bytes
    if (this.#unsynced.bytes < config.checkpointBytes || config.checkpointBytes === 0 || this.#isStopping) return
    this.#unsynced.bytes = 0
    // The caller may be in the middle of a batch. A failed sync poisons the log, which the next write reports.
    this.#syncing = Promise.resolve()
      .then(sync)
      .catch(() => {})
  }

  #checkpointIfDue(): void {
    if (this.#isStopping || this.#spacingTimer !== undefined) return
    if (!this.#checkpoints.becomesDue(this.#cooldownTimer !== undefined)) return
    // The `await` defers the start, since the caller may be in the middle of a batch. `create` never rejects.
    void this.#enqueue(async () => {
      await undefined
      if (!this.#checkpoints.isWanted) return
      const spacingMs = await this.#checkpoint()
      if (spacingMs === 0 || this.#isStopping) return
      this.#spacingTimer?.cancel()
      this.#spacingTimer = this.#options.clock.after(spacingMs, () => {
        this.#spacingTimer = undefined
        this.#checkpoints.resume()
        this.#checkpointIfDue()
      })
    })
  }

  /** Writes a checkpoint, which commits the pending compactions. Never rejects; see `Checkpoints.create`. */
  async #checkpoint(): Promise<number> {
    const spacingMs = await this.#checkpoints.create()
    // A failure leaves the files to the next compaction or the next open.
    if (!this.#isStopping) await this.#commitPending().catch(() => {})
    return spacingMs
  }

  /** Commits the pending compactions at once, with a checkpoint if one can be written. Call it inside `exclusive`. */
  async commitNow(): Promise<void> {
    if (this.#pending.bytes === 0) return
    if (!this.#options.log.space.lacksRoom) await this.#hurried(() => this.#checkpoints.create())
    await this.#commitPending()
  }

  neededFiles(): NeededFile[] {
    return this.#pending.listedFiles.map((path) => ({ path }))
  }

  /** The inputs of pending compactions are closed, and so cannot be saved. Their outputs take their place. */
  stopWrites(): Promise<void> {
    return this.exclusive(async () => {
      if (this.#pending.bytes === 0) return
      await this.#checkpoints.forget()
      await this.#pending.commit()
    })
  }

  /** Runs a checkpoint without sleeps between its time slices. */
  async #hurried(checkpoint: () => Promise<number>): Promise<void> {
    this.#waiting++
    await checkpoint()
    this.#waiting--
  }

  /** Commits the pending compactions at the cost of the checkpoint, unless a new one has. Then removes their inputs. */
  async #commitPending(): Promise<void> {
    if (this.#pending.bytes > 0 && this.#options.log.poison === undefined) {
      await this.#checkpoints.forget()
      await this.#options.log.space.reserveFile.spendOn(() => this.#pending.commit())
    }
    if (this.#options.log.poison === undefined) await this.#pending.removeInputs()
  }

  compact(scope: 'garbage' | 'all', pause = () => this.#options.clock.turn()): Promise<number> {
    const compactTask = async (): Promise<number> => {
      const { clock, log, index, retain } = this.#options
      const pendingBytes = this.#pending.bytes
      if (pendingBytes > 0 && !this.#isStopping && !this.#hasRoomToDefer(0)) {
        await this.commitNow()
        if (scope === 'garbage') return pendingBytes
      }
      if (scope === 'all') await this.sealActive()
      else if (
        !this.#isStopping &&
        index.relocation.deadBytes(log.active.number) > Math.max(log.space.budget().freeBytes, log.active.end / 2)
      ) {
        // If other programs have filled the disk, all the garbage may be in the segment that is still being written.
        // Seal it, so that it can be compacted.
        await this.sealActive()
      }
      // Drop expired versions only now, because retention may have advanced during the waits above. The version history
      // must no longer list any write in the input segments.
      while (!retain()) await clock.turn()
      const inputs = this.#pick(scope)
      if (inputs.length === 0 || this.#isStopping) return 0
      if (scope === 'all') return this.#compactAll(inputs, pause)
      const isStopping = (): boolean => this.#isStopping
      const { freedBytes, inputs: replaced } = await this.#compactInputs(inputs, {
        order: 'records',
        pause,
        isStopping,
      })
      // The log is compacted oldest first, so a pass may have moved only live data on its way to the garbage. If disk
      // space is short, run another pass at once.
      const movedOnlyLiveData = freedBytes === 0 && replaced.some(({ kind }) => kind === 'log')
      return movedOnlyLiveData && this.#isShortOfSpace ? compactTask() : freedBytes
    }
    const requestStop = (): void => {
      if (this.#isWorthwhile(scope)) this.#checkpoints.requestYield()
    }
    return this.exclusive(compactTask, requestStop, pause)
  }

  /** Rewrites all `inputs`: in one key order if they fit in memory, and otherwise in passes that each do. */
  async #compactAll(inputs: readonly Segment[], pause: () => Promise<void>): Promise<number> {
    const { clock, log, memory, retain } = this.#options
    const fits = log.storedBytes <= shareBytesOf(memory)
    const how = { order: fits ? 'keys' : 'records', pause, isStopping: () => this.#isStopping } as const
    const checkpoint = (): Promise<void> => this.#hurried(() => this.#checkpoint())
    let freedBytes = 0
    for (const pass of fits ? [inputs] : inPasses(inputs, this.#passBytesMax)) {
      if (this.#checkpoints.isWanted && this.#checkpoints.isEssential) await checkpoint()
      while (!retain()) await clock.turn()
      const compacted = await this.#compactInputs(pass, how)
      if (compacted.inputs.length === 0) break
      freedBytes += compacted.freedBytes
    }
    if (this.#pending.bytes > 0) await checkpoint()
    return freedBytes
  }

  /** Compacts the segments that `pick` returns, even if they hold no garbage. `pick` is called when the task starts. */
  rewrite(pick: () => Segment[], mover: ValueMover | undefined, pause: () => Promise<void>): Promise<void> {
    const { clock, retain } = this.#options
    const rewriteTask = async (): Promise<void> => {
      while (!retain()) await clock.turn()
      const inputs = pick()
      if (inputs.length === 0 || this.#isStopping) return
      // If `pause` throws, ask the compaction to stop and rethrow afterwards, because a compaction that has committed
      // must run to its end.
      const failures: unknown[] = []
      await this.#compactInputs(inputs, {
        order: 'records',
        mover,
        pause: () => pause().catch((error: unknown) => void failures.push(error)),
        isStopping: () => this.#isStopping || failures.length > 0,
      })
      if (failures.length > 0) throw failures[0]
    }
    return this.exclusive(rewriteTask, () => this.#checkpoints.requestYield())
  }

  async #compactInputs(
    inputs: readonly Segment[],
    how: Pick<CompactionOptions, 'order' | 'mover' | 'pause' | 'isStopping'>,
  ): Promise<Compacted> {
    const { path, disk, clock, log, memory, horizon, keepSpaceForDeletes } = this.#options
    this.#options.index.trust.assertTrusted()
    const oldestRevision = horizon().revision
    const directory = shardDirectoryOf(path)
    const oldestNow = (): number => horizon().revision
    const inputBytes = inputs.reduce((sum, { end }) => sum + end, 0)
    if (!this.#hasRoomToDefer(inputBytes)) await this.commitNow()
    const defers = this.#checkpoints.isKept && this.#hasRoomToDefer(inputBytes)
    const commit = async (contents: SegmentManifest): Promise<void> => {
      if (defers) log.contents = contents
      else await this.#pending.commit(contents)
    }
    const compacted = await log.space.reserveFile.spendOn(async () => {
      await makeDurableDirectory(disk, directory)
      if (!defers) await this.#checkpoints.forget()
      await keepSpaceForDeletes()
      const config = { ...this.#options.config, segmentBytes: log.space.budget().segmentBytes }
      return compactSegments({ ...this.#options, config, directory, ...how, oldestRevision, oldestNow, commit }, inputs)
    })
    this.#pending.add(compacted.inputs, defers)
    this.#options.directory.forgetBefore(log.contents.logStart)
    this.#compactions++
    this.#compactedBytes += compacted.writtenBytes
    if (!defers) this.#checkpoints.wroteSorted(compacted.writtenBytes)
    this.#startCooldown()
    this.#checkpointIfDue()
    if (!defers) await this.#pending.removeInputs()
    else if (log.storedBytes > shareBytesOf(memory)) await this.#pending.dropCached(compacted.inputs)
    if (log.storedBytes > uncachedOutputsFactor * usableBytesOf(memory)) {
      for (const segment of compacted.outputs) await evictSegment(segment, clock)
    }
    return compacted
  }

  /**
   * Whether the disk and the quota have room to keep the inputs of pending compactions, and `bytes` more of them. While
   * space is short, they are kept only until they outweigh the checkpoint that commits them.
   */
  #hasRoomToDefer(bytes: number): boolean {
    const { path, disk, log, index } = this.#options
    if (log.space.lacksRoom || (this.#pending.bytes > index.bytes && this.#isShortOfSpace)) return false
    const leftBytes = log.space.quotaBytes - log.storedBytes
    return Math.min(leftBytes, disk.freeBytes(path)) >= freeSpaceFactor * (this.#pending.bytes + bytes + index.bytes)
  }

  #startCooldown(): void {
    this.#cooldownTimer?.cancel()
    if (this.#isStopping) return
    this.#cooldownTimer = this.#options.clock.after(cooldownMs, () => {
      this.#cooldownTimer = undefined
      this.#checkpointIfDue()
    })
  }

  #pick(scope: 'garbage' | 'all'): Segment[] {
    try {
      return this.#pickWith(scope, 0)
    } catch (error) {
      if (!hasCode(error, 'engine.full')) throw error
      return this.#pickWith(scope, this.#options.log.space.reservedBytes)
    }
  }

  #pickWith(scope: 'garbage' | 'all', reservedBytes: number): Segment[] {
    const { path, disk, config, log, index, horizon } = this.#options
    // Outputs coexist with the inputs until those are removed, taking both disk space and file descriptors.
    const outputs = Math.max(1, disk.openFilesLeft() - otherFiles)
    const freeBytes = Math.min(disk.freeBytes(path) + reservedBytes, outputs * config.segmentBytes)
    const limits = {
      freeBytes,
      packs: config.compression === 'zstd',
      segmentBytes: config.segmentBytes,
      isShort: this.#isShortOfSpace,
      passBytesMax: this.#passBytesMax,
    }
    return pickInputs(log, index.relocation, horizon(), scope, limits)
  }

  /** Whether a compaction started now would rewrite anything. */
  #isWorthwhile(scope: 'garbage' | 'all'): boolean {
    try {
      return this.#pick(scope).length > 0
    } catch (error) {
      // The compaction will hit the same error when it runs, and report it then.
      if (error instanceof OrbitError) return false
      throw error
    }
  }

  verify(known: readonly Fault[], progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport> {
    const { log, path, index } = this.#options
    const assertGoesOn = (): void => {
      if (this.#isStopping) throw engineErrors.closed({ path })
    }
    return this.exclusive(async () => {
      assertGoesOn()
      const audit = new IndexAudit(log, index.parts, checkpointPath(shardDirectoryOf(path)))
      const report = await verifyLog(log, [...known, ...this.#scrub.faults], {
        progress,
        assertGoesOn,
        visit: audit.visit,
      })
      if (report.faults.length > 0) return report
      index.trust.distrust(audit.fault, 'lookups')
      if (audit.fault !== undefined && !this.#isReadOnly) await this.#checkpoints.revoke()
      return index.trust.fault === undefined ? report : { ...report, faults: [index.trust.fault] }
    })
  }

  /** Resolves once the running task has ended and no more will start. */
  async stop(): Promise<void> {
    this.#isStopping = true
    this.#scrub.stop()
    this.#checkpoints.skipPause()
    this.#cooldownTimer?.cancel()
    this.#spacingTimer?.cancel()
    while (this.#running !== undefined) await this.#running
    await this.#syncing
    this.held.end()
  }

  /** Writes the final checkpoint. Call after `stop`, once writes have ended. */
  async close(): Promise<void> {
    await this.#checkpoints.close()
    // If that failed, the last checkpoint is worth more than the pending compactions, which the next open undoes.
    if (this.#options.log.poison === undefined) await this.#pending.removeInputs()
  }

  stats(): Record<string, number | string | boolean> {
    const { contents, publisher, segments, blocks } = this.#options.log
    const { sorted } = contents
    const counts = {
      readers: publisher?.readers ?? 0,
      compactions: this.#compactions,
      compactedBytes: this.#compactedBytes,
      /** Disk space saved by compression, and memory held by the cache of decompressed blocks. */
      compressionSavedBytes: segments.reduce((sum, segment) => sum + (segment?.savedBytes ?? 0), 0),
      unpackedBytes: blocks.bytes,
      heldGarbageBytes: this.held.leftBehindBytes,
      pendingCompactionBytes: this.#pending.bytes,
    }
    return { sortedSegments: sorted.length, ...counts, ...this.#checkpoints.stats(), ...this.#scrub.stats() }
  }

  /** Seals the active segment if all of it is eligible for compaction. */
  async sealActive(horizon = this.#options.horizon): Promise<void> {
    const { log, seal, sync } = this.#options
    await sync()
    if (!isBeforeHorizon(log.active, horizon())) return
    seal()
    log.sealActive()
    await sync()
  }

  /**
   * Runs a task once no other task is running. While waiting, it asks a running scrub to stop and calls `requestStop`,
   * through which the caller can ask a running checkpoint to stop too. That goes on at the pace of `pause`, or at full speed.
   */
  exclusive<Result>(
    run: () => Promise<Result>,
    requestStop?: () => void,
    pause?: () => Promise<void>,
  ): Promise<Result> {
    const result = this.#enqueue(run, requestStop, pause)
    return pause === undefined ? keepAliveUntil(this.#options.clock, result) : result
  }

  /** Like `exclusive`, for a task that nobody awaits. */
  async #enqueue<Result>(
    run: () => Promise<Result>,
    requestStop = () => {},
    pause?: () => Promise<void>,
  ): Promise<Result> {
    while (this.#running !== undefined) {
      this.#scrub.requestYield()
      this.#checkpoints.skipPause()
      requestStop()
      this.#waiting++
      if (pause !== undefined) this.#waitingPauses.push(pause)
      await this.#running
      if (pause !== undefined) this.#waitingPauses.shift()
      this.#waiting--
    }
    return this.#runExclusive(run)
  }

  async #runExclusive<Result>(run: () => Promise<Result>): Promise<Result> {
    while (this.#running !== undefined) await this.#running
    // Take the lock before running anything, because the task may itself schedule another.
    const { promise, resolve: ended } = Promise.withResolvers<void>()
    this.#running = promise
    try {
      return await run()
    } finally {
      this.#running = undefined
      ended()
    }
  }
}
