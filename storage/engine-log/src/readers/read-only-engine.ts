/**
 * A read-only engine over the files of a store that another process or thread may be writing.
 *
 * Invariant: a read sees every write that the writer acknowledged and made visible before the read's event-loop task
 * began, and the state does not change until that task ends. The first read of each task therefore checks the writer's
 * watermark, which says how far the log is visible (published-watermark.ts in @orbitkv/log), and applies any new
 * batches. Where files can be mapped, the watermark is in shared memory. A timer does the same, to keep the backlog
 * small.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import {
  type At,
  type Capabilities,
  type CommittedBatch,
  type Engine,
  type EngineStats,
  engineErrors,
  type FilesHold,
  type Keyspace,
  noTiering,
  type Range,
  type RecordView,
  type StatePlace,
  type Tiering,
  type VerifyReport,
} from '@orbitkv/engine'
import { lockSource, type Registration, registerReader } from '@orbitkv/log'
import { inMicrotask, type Timer } from '@orbitkv/runtime'
import type { LogEngine } from '../engine.ts'
import { isWriterAlive, loadInSlices, loadState, type ReaderOptions, type ReaderState } from './reader-state.ts'

/** Polling interval for new batches, which bounds the backlog. */
const followMs = 25
/**
 * How often the reader checks that the writer is alive, retries a failed registration with the writer, and measures the
 * deleted files that it still holds open.
 */
const livenessCheckMs = 1000
/**
 * The store is reloaded once the deleted files held open here exceed both one segment and this fraction of the store.
 */
const heldShareMax = 1 / 4
/** Minimum time between reloads, as a multiple of the last load's duration. */
const reloadIntervalFactor = 20

export interface ReadOnlyEngineOptions extends ReaderOptions {
  /** Undefined if the reader could not register with the writer yet. */
  readonly registration: Registration | undefined
}

const refuseBackup = (cause?: unknown): Error =>
  engineErrors.not_supported({ engine: 'mmap', what: 'be backed up with readOnly; use its writer' }, cause)

export class ReadOnlyEngine implements Engine {
  readonly name = 'mmap'
  readonly capabilities: Capabilities = {
    versions: true,
    durable: true,
    truncate: false,
    compaction: false,
    follows: true,
  }
  tiering: Tiering = noTiering
  /**
   * Forwards to `tiering` but ignores `stop`. Each loaded `ReaderState` gets this wrapper, so that closing an old state
   * after a reload does not stop tiering.
   */
  readonly #sharedTiering: Tiering = {
    read: (pointer) => this.tiering.read(pointer),
    fetch: (pointer) => this.tiering.fetch(pointer),
    stats: () => this.tiering.stats(),
    async stop() {},
  }
  readonly #options: ReadOnlyEngineOptions
  #registration: Registration | undefined
  #state: ReaderState
  #loadedMs: number
  #loadMs: number
  /**
   * The writer announces how far its log is readable in a small record, the watermark. This is the checksum of the last
   * watermark that this reader caught up with. While it still matches, there are no new batches to apply.
   */
  #followed: number | undefined
  /** Whether the current event-loop task has already checked for new batches. */
  #isFresh = false
  readonly #endTask = (): void => {
    this.#isFresh = false
  }
  #timer: Timer | undefined
  #checkedMs = 0
  #loads = 1
  #loading: Promise<void> | undefined
  #isClosed = false
  #isAwaited = false
  #onFollowed: (() => void) | undefined

  constructor(options: ReadOnlyEngineOptions, state: ReaderState, loadMs: number) {
    this.#options = options
    this.#registration = options.registration
    this.#state = state
    this.#loadMs = loadMs
    this.#loadedMs = this.#checkedMs = options.clock.monotonic()
    this.#schedule()
  }

  /** A reader cannot pin a writer's files. On a disk that it may not write to, its lock keeps all writers out instead. */
  async holdFiles(): Promise<FilesHold> {
    if (this.#registration !== undefined) throw refuseBackup()
    const { lock, isWritable } = await lockSource(this.#options.disk, this.#options.path).catch((error: unknown) => {
      throw hasCode(error, 'disk.locked') ? refuseBackup(error) : error
    })
    try {
      if (isWritable) throw refuseBackup()
      const hold = await this.#current.holdFiles()
      const left = new Set(hold.files)
      if (left.size === 0) lock.release()
      const release = async (files = hold.files): Promise<void> => {
        if (files.filter((file) => left.delete(file)).length > 0 && left.size === 0) lock.release()
        await hold.release(files)
      }
      return { ...hold, release }
    } catch (error) {
      lock.release()
      throw error
    }
  }

  // ---- following the writer

  /** The engine to read from, after applying every batch that the writer has made visible. */
  get #current(): LogEngine {
    if (!this.#isFresh) this.#refresh()
    if (this.tiering !== noTiering) this.#state.engine.tiering = this.#sharedTiering
    return this.#state.engine
  }

  #refresh(): void {
    if (this.#isClosed) throw engineErrors.closed({ path: this.#options.path })
    if (!this.#options.watermark.isUnchanged(this.#followed)) this.#follow()
    this.#isFresh = true
    // Runs when the task ends, before this process can learn of a newer write.
    inMicrotask(this.#endTask)
  }

  #follow(): void {
    const watermark = this.#options.watermark.read()
    if (watermark === undefined) return
    const before = this.#state.engine.publishedPosition
    const hasNewBatches = watermark.position > before && watermark.writer !== this.#state.drainedWriter
    if (hasNewBatches && !this.#state.follow(watermark)) this.#reload()
    this.#followed = watermark.checksum
    this.#notifyIfAdvanced(before)
  }

  #notifyIfAdvanced(before: number): void {
    if (this.#onFollowed === undefined || this.#state.engine.publishedPosition === before) return
    // Deferred, because a read may be in progress and the listeners read too.
    inMicrotask(this.#onFollowed)
  }

  /**
   * Reloads the store. The old state keeps serving while a writer is still opening the store. Reloads of a damaged
   * store are rate limited.
   */
  #reload(): void {
    const startedMs = this.#options.clock.monotonic()
    if (this.#state.faults.length > 0 && !this.#mayLoad(startedMs)) return
    this.#replaceState(loadState(this.#options), startedMs)
  }

  #mayLoad(now: number): boolean {
    return now > this.#loadedMs + reloadIntervalFactor * this.#loadMs
  }

  #replaceState(state: ReaderState | undefined, startedMs: number): void {
    this.#loadedMs = this.#options.clock.monotonic()
    this.#loadMs = this.#loadedMs - startedMs
    if (state === undefined) return
    this.#loads++
    this.#state.retire()
    this.#state = state
    // The new state may be behind the old one, so make the next read catch up.
    this.#followed = undefined
    this.#isFresh = false
  }

  get onFollowed(): (() => void) | undefined {
    return this.#onFollowed
  }

  set onFollowed(listener: (() => void) | undefined) {
    this.#onFollowed = listener
    if (listener !== undefined && !this.#isAwaited) void this.#keepAlive()
  }

  /** Keeps the process alive while a listener waits for changes, which the polling timer does not. */
  async #keepAlive(): Promise<void> {
    this.#isAwaited = true
    while (this.#onFollowed !== undefined && !this.#isClosed) await this.#options.clock.sleep(followMs)
    this.#isAwaited = false
  }

  #schedule(): void {
    this.#timer = this.#options.clock.after(followMs, () => {
      this.#schedule()
      try {
        this.#tick()
      } catch (error) {
        // The next read hits the same error and reports it.
        if (!(error instanceof OrbitError)) throw error
      }
    })
  }

  #tick(): void {
    this.#follow()
    const now = this.#options.clock.monotonic()
    if (now < this.#checkedMs + livenessCheckMs) return
    this.#checkedMs = now
    this.#drainIfWriterGone()
    this.#releaseDeletedFiles(now)
    this.#registration ??= registerReader(this.#options)
  }

  /**
   * If the writer has died, applies the complete batches that it wrote but never made visible, since the next writer
   * will recover them too.
   */
  #drainIfWriterGone(): void {
    const { watermark } = this.#options
    const writer = watermark.read()?.writer
    if (writer === undefined || writer === this.#state.drainedWriter || isWriterAlive(this.#options)) return
    const before = this.#state.engine.publishedPosition
    const isWriterGone = (): boolean => watermark.read()?.writer === writer && !isWriterAlive(this.#options)
    if (!this.#state.finish(isWriterGone)) this.#reload()
    if (isWriterGone()) this.#state.drainedWriter = writer
    this.#notifyIfAdvanced(before)
  }

  /** Reloads the store if this reader holds open too many bytes of files that the writer has deleted. */
  #releaseDeletedFiles(now: number): void {
    const watermark = this.#options.watermark.read()
    // A reload here only frees disk space for the writer, so skip it if the writer is gone or has not compacted.
    if (
      watermark === undefined ||
      watermark.writer === this.#state.drainedWriter ||
      watermark.generation === this.#state.generation
    )
      return
    if (this.#loading !== undefined || !this.#mayLoad(now)) return
    const { heldBytes } = this.#state
    const { storedBytes } = this.#state.engine
    if (heldBytes <= Math.max(this.#options.config.segmentBytes, heldShareMax * storedBytes)) return
    this.#loading = this.#reloadInBackground(now).finally(() => {
      this.#loading = undefined
    })
  }

  async #reloadInBackground(startedMs: number): Promise<void> {
    const before = this.#state
    const shouldContinue = (): boolean => !this.#isClosed && this.#state === before
    let state: ReaderState | undefined
    try {
      try {
        state = await loadInSlices(this.#options, shouldContinue)
        const watermark = this.#options.watermark.read()
        if (watermark !== undefined) state?.follow(watermark)
        // Keep the old state if it is further ahead. That happens if the writer died meanwhile and the old state
        // applied its remaining batches.
        const isCurrent = state !== undefined && state.engine.publishedPosition >= before.engine.publishedPosition
        if (shouldContinue()) this.#replaceState(isCurrent ? state : undefined, startedMs)
      } finally {
        if (this.#state !== state) await state?.close()
      }
    } catch (error) {
      // A file was removed or the disk failed. Keep serving the old state and retry later.
      if (!(error instanceof OrbitError)) throw error
      this.#replaceState(undefined, startedMs)
    }
  }

  // ---- reading

  get appendedPosition(): number {
    return this.#current.publishedPosition
  }

  get appendedRevision(): number {
    return this.#current.publishedRevision
  }

  get appendedTime(): number {
    return this.#current.publishedTime
  }

  get publishedPosition(): number {
    return this.#current.publishedPosition
  }

  get publishedRevision(): number {
    return this.#current.publishedRevision
  }

  get publishedTime(): number {
    return this.#current.publishedTime
  }

  get versionsRetained(): number {
    return this.#state.engine.versionsRetained
  }

  get oldestRevision(): number {
    return this.#current.oldestRevision
  }

  get storedBytes(): number {
    return this.#state.engine.storedBytes
  }

  get reclaimableBytes(): number {
    return 0
  }

  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at?: At): RecordView | undefined {
    return this.#current.get(keyspace, key, start, end, at)
  }

  get mayMiss(): boolean {
    return this.#current.mayMiss
  }

  readForWrite(): void {}

  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void {
    this.#current.prefetch(keyspace, bytes, spans, count)
  }

  async getAsync(keyspace: Keyspace, key: Uint8Array, at?: At): Promise<RecordView | undefined> {
    const engine = this.#current
    const release = this.#state.hold()
    try {
      return await engine.getAsync(keyspace, key, at)
    } finally {
      release()
    }
  }

  range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    return this.#current.range(keyspace, range)
  }

  async *rangeAsync(keyspace: Keyspace, range: Range): AsyncIterable<RecordView> {
    const engine = this.#current
    const release = this.#state.hold()
    try {
      yield* engine.rangeAsync(keyspace, range)
    } finally {
      release()
    }
  }

  count(keyspace: Keyspace, range: Range): number {
    return this.#current.count(keyspace, range)
  }

  sample(keyspace: Keyspace, fraction: number): RecordView | undefined {
    return this.#current.sample(keyspace, fraction)
  }

  keyspaces(): Keyspace[] {
    return this.#current.keyspaces()
  }

  changes(position: number): IterableIterator<CommittedBatch> {
    return new ReaderChanges(position, () => this.#current)
  }

  timeAt(revision: number): number {
    return this.#current.timeAt(revision)
  }

  placeAt(revision: number): StatePlace {
    return this.#current.placeAt(revision)
  }

  /** Drops old versions from this reader's indexes only. The writer decides what the store retains. */
  retain(revision: number): boolean {
    return this.#state.engine.retain(revision)
  }

  async verify(progress?: (bytesDone: number, bytesTotal: number) => void): Promise<VerifyReport> {
    const engine = this.#current
    const release = this.#state.hold()
    try {
      return await engine.verify((bytesDone, bytesTotal) => {
        if (this.#isClosed) throw engineErrors.closed({ path: this.#options.path })
        progress?.(bytesDone, bytesTotal)
      })
    } finally {
      release()
    }
  }

  stats(): EngineStats {
    const stats = this.#current.stats()
    const isKnownToWriter = this.#registration !== undefined
    return { ...stats, details: { ...stats.details, timesRead: this.#loads, isKnownToWriter } }
  }

  /** Checks the invariants of the indexes and throws on a violation. For tests. */
  validate(): void {
    this.#current.validate()
  }

  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#timer?.cancel()
    await this.tiering.stop()
    await this.#loading
    try {
      await this.#state.close()
    } finally {
      this.#options.watermark.close()
      this.#registration?.unregister()
    }
  }

  // ---- writes: rejected, except for calls that change nothing

  append(): number {
    throw this.#writeError()
  }

  extend(): boolean {
    throw this.#writeError()
  }

  join(): boolean {
    throw this.#writeError()
  }

  /**
   * Does nothing but return the current position: everything that a reader sees is already written, and is as durable
   * as the writer made it.
   */
  write(): number {
    return this.#current.publishedPosition
  }

  flush(): number {
    return this.#current.publishedPosition
  }

  async sync(): Promise<number> {
    return this.#current.publishedPosition
  }

  trySync(): number {
    return this.#current.publishedPosition
  }

  publish(): void {}

  async truncateAfter(): Promise<void> {
    throw this.#writeError()
  }

  async compact(): Promise<number> {
    throw this.#writeError()
  }

  #writeError(): Error {
    const { path } = this.#options
    if (this.#isClosed) return engineErrors.closed({ path })
    return engineErrors.read_only({ path, reason: String(this.#state.engine.stats().details.readOnly) })
  }
}

/** Implements `Engine.changes` for a reader, continuing across reloads of its state. */
class ReaderChanges implements IterableIterator<CommittedBatch> {
  readonly #currentEngine: () => Engine
  #engine: Engine
  #changes: IterableIterator<CommittedBatch>
  /** Position of the last batch returned. */
  #position: number

  constructor(position: number, currentEngine: () => Engine) {
    this.#currentEngine = currentEngine
    this.#position = position
    this.#engine = currentEngine()
    this.#changes = this.#engine.changes(position)
  }

  [Symbol.iterator](): this {
    return this
  }

  next(): IteratorResult<CommittedBatch, undefined> {
    const engine = this.#currentEngine()
    if (engine !== this.#engine) {
      this.#changes = engine.changes(this.#position)
      this.#engine = engine
    }
    const step = this.#changes.next() as IteratorResult<CommittedBatch, undefined>
    if (step.done !== true) this.#position = step.value.position
    return step
  }
}
