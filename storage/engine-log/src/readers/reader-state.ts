/**
 * A reader's view of a store: its own indexes, built from the writer's files and kept current from the log. It keeps
 * its files open, so segments that the writer's compaction removes stay readable for its lifetime.
 */

import { engineErrors, type Fault } from '@orbitkv/engine'
import {
  findNewerFile,
  hasStore,
  Log,
  lockPath,
  logDirectoryOf,
  type PublishedWatermark,
  readSegmentManifest,
  rewriteIdOf,
  runAtOnce,
  runInSlices,
  type SegmentManifest,
  type Steps,
  shardDirectoryOf,
  unboundedGap,
  updateMode,
  type WatermarkReader,
} from '@orbitkv/log'
import type { Clock, Disk, RandomUint32 } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import type { LogEngine } from '../engine.ts'
import { type Loaded, loadEngine } from '../recovery/load.ts'
import { findLeftovers } from '../recovery/sorted-recovery.ts'
import { LogTail, type LogTailOptions } from './log-tail.ts'

export interface ReaderOptions {
  readonly disk: Disk
  readonly clock: Clock
  /** The folder of the store. */
  readonly path: string
  readonly config: LogConfig
  readonly storeId: string
  readonly rewriteId?: string | undefined
  readonly randomUint32: RandomUint32
  readonly watermark: WatermarkReader
  readonly inspect?: boolean
  readonly progress?: ((bytesDone: number, bytesTotal: number) => void) | undefined
}

/** The reason reported for rejected writes. */
const reason = 'it was opened with readOnly'
/**
 * Maximum load attempts. Compaction or a newly started writer can remove files during a load, but not this many times
 * in a row.
 */
const triesMax = 20

/**
 * Loads the store up to the last batch that the writer has made visible. Returns undefined while a writer is opening
 * the store, since the outcome of its recovery is not known yet.
 */
export function loadState(options: ReaderOptions): ReaderState | undefined {
  for (let tries = 1; ; tries++) {
    const hasWriter = isWriterAlive(options)
    const watermark = options.watermark.read()
    if (hasWriter && (watermark === undefined || watermark.updateMode === updateMode.opening)) return undefined
    const { generation } = readManifestOf(options)
    const isSettled = (): boolean => tries === triesMax || readManifestOf(options).generation === generation
    let state: ReaderState
    try {
      state = runAtOnce(ReaderState.load(options, hasWriter ? watermark : undefined))
    } catch (error) {
      if (isSettled()) throw error
      continue
    }
    // With no writer running, every complete batch was loaded. That is wrong if a writer started meanwhile, because
    // some of those batches may be its uncommitted ones.
    const isConsistent =
      hasWriter || (options.watermark.read()?.writer === watermark?.writer && !isWriterAlive(options))
    if (isConsistent && (state.faults.length === 0 || isSettled())) {
      if (!hasWriter) state.drainedWriter = watermark?.writer
      return state
    }
    void state.close()
  }
}

/** Batches applied between clock checks. */
const batchesPerCheck = 8

/**
 * Like `loadState`, but in time slices while the previous state keeps serving. Returns undefined if the store is
 * damaged, its files change too quickly, or `shouldContinue` returns false.
 */
export async function loadInSlices(
  options: ReaderOptions,
  shouldContinue: () => boolean,
): Promise<ReaderState | undefined> {
  const { clock, config, watermark } = options
  const first = watermark.read()
  if (first === undefined || first.updateMode === updateMode.opening) return undefined
  const slices = { clock, sliceMs: config.sliceMs, shouldContinue }
  const state = await runInSlices(ReaderState.loadBase(options, first), slices)
  if (state === undefined) return undefined
  let isComplete: boolean | undefined = false
  try {
    isComplete =
      state.faults.length === 0 && !isRewritten(options) && (await runInSlices(catchUp(state, watermark), slices))
  } finally {
    if (isComplete !== true) await state.close()
  }
  if (isComplete !== true) return undefined
  state.start()
  return state
}

/**
 * Applies batches, a few per step, until the state has caught up with the writer. Returns false if the batches that it
 * needs are no longer in the log.
 */
function* catchUp(state: ReaderState, watermark: WatermarkReader): Steps<boolean> {
  for (;;) {
    const end = watermark.read()
    const { publishedPosition } = state.engine
    if (end === undefined || end.position <= publishedPosition) return true
    if (!state.follow({ ...end, position: Math.min(end.position, publishedPosition + batchesPerCheck) })) return false
    yield
  }
}

export function isWriterAlive({ disk, path }: Pick<ReaderOptions, 'disk' | 'path'>): boolean {
  return disk.isLocked(lockPath(path))
}

function readManifestOf(options: ReaderOptions): SegmentManifest {
  const { disk, path, storeId } = options
  const contents = readSegmentManifest(disk, shardDirectoryOf(path), storeId)
  if (!isRewritten(options)) return contents
  throw engineErrors.corrupt({ file: path, offset: 0, problem: 'it was converted or repaired; open it again' })
}

/** A conversion may keep the store's id, and moves the store's manifest last. */
function isRewritten({ disk, path, rewriteId }: ReaderOptions): boolean {
  if (!hasStore(disk, path)) return hasStore(disk, `${path}/convert`)
  return (rewriteIdOf(disk, path) ?? rewriteId) !== rewriteId
}

export class ReaderState {
  readonly engine: LogEngine
  readonly faults: readonly Fault[]
  /**
   * The id of a dead writer whose batches have all been applied. The log position that this writer last announced is
   * ignored from then on.
   */
  drainedWriter: number | undefined
  readonly #options: ReaderOptions
  readonly #log: Log
  readonly #loaded: Loaded
  readonly #tail: LogTail
  /** Asynchronous reads in progress. */
  #users = 0
  #isRetired = false

  private constructor(options: ReaderOptions, log: Log, loaded: Loaded) {
    const { engine, faults } = loaded
    this.#options = options
    this.#log = log
    this.#loaded = loaded
    this.engine = engine
    this.faults = faults
    const { disk, storeId } = options
    const take: LogTailOptions['take'] = (segment, head) => engine.recover(segment, head)
    this.#tail = new LogTail({ disk, log, storeId, position: engine.appendedPosition, take })
  }

  /**
   * Loads the store up to `watermark`, the last position that the writer has made visible to readers. Without one,
   * loads the whole log.
   */
  static *load(options: ReaderOptions, watermark: PublishedWatermark | undefined): Steps<ReaderState> {
    const state = yield* ReaderState.#load(options, watermark?.position ?? Number.POSITIVE_INFINITY, watermark)
    state.start()
    return state
  }

  /** Loads only the checkpoint or sorted segments. The caller then calls `follow` and `start`. */
  static *loadBase(options: ReaderOptions, watermark: PublishedWatermark): Steps<ReaderState> {
    return yield* ReaderState.#load(options, 0, watermark)
  }

  static *#load(
    options: ReaderOptions,
    positionMax: number,
    watermark: PublishedWatermark | undefined,
  ): Steps<ReaderState> {
    const { path, config } = options
    const log = new Log({ ...options, directory: logDirectoryOf(path) })
    let isLoaded = false
    try {
      const loaded = yield* loadEngine({
        ...options,
        config: { ...config, segmentBytes: Math.max(config.segmentBytes, watermark?.capacity ?? 0) },
        log,
        lock: { release: () => {} },
        reader: { reason, positionMax },
      })
      const { faults, gaps, engine } = loaded
      if (
        watermark !== undefined &&
        engine.appendedPosition < Math.min(watermark.position, positionMax) &&
        faults.length === 0
      ) {
        const { file, end } = log.newestLog ?? { file: { path: log.directory }, end: 0 }
        const problem = `the log ends here with position ${engine.appendedPosition}, but was published up to ${watermark.position}`
        faults.push({ file: file.path, offset: end, problem })
        gaps.push(unboundedGap(faults[0]!))
      }
      if (watermark === undefined) {
        // An inspection reports the files that would make the next writer open read-only.
        const shard = { ...options, log, directory: shardDirectoryOf(path) }
        const leftovers = findLeftovers(shard, options.inspect ? faults : [])
        const newer = faults.length === 0 ? findNewerFile(options.disk, leftovers, engine.appendedRevision) : undefined
        if (newer !== undefined) throw engineErrors.corrupt({ ...newer })
      }
      isLoaded = true
      return new ReaderState(options, log, loaded)
    } finally {
      if (!isLoaded) log.close()
    }
  }

  start(): void {
    this.engine.start(this.#loaded, this.#loaded.opening())
  }

  /**
   * Applies the batches that the writer has made visible since the last call. Returns false if they cannot be found in
   * the log, in which case the store must be reloaded.
   */
  follow(watermark: PublishedWatermark): boolean {
    return this.#tail.follow(watermark)
  }

  /** Like `follow`, after the writer has died: applies batches up to the end of the log. */
  finish(isWriterGone: () => boolean): boolean {
    return this.#tail.finish(isWriterGone)
  }

  /** Identifies the list of live segments that this state was loaded from. Each compaction increments it. */
  get generation(): number {
    return this.#log.contents.generation
  }

  /** Bytes of files that the writer has deleted but that still occupy disk space because this state has them open. */
  get heldBytes(): number {
    const { sorted, logStart } = readManifestOf(this.#options)
    const live = new Set(sorted.map(({ number }) => number))
    let bytes = 0
    for (const { kind, number, end } of this.#log.inOrder()) {
      if (kind === 'log' ? number < logStart : !live.has(number)) bytes += end
    }
    return bytes
  }

  /** Keeps the files open for an asynchronous read until the returned function is called. */
  hold(): () => void {
    this.#users++
    return () => {
      this.#users--
      if (this.#isRetired) this.#closeUnused()
    }
  }

  /**
   * Closes this state, which a newer one has replaced, once the reads in progress have ended. Its memory is freed when
   * it is garbage collected.
   */
  retire(): void {
    this.#isRetired = true
    this.#closeUnused()
  }

  #closeUnused(): void {
    if (this.#users > 0) return
    this.#log.isReadAfterClose = true
    void this.engine.close()
  }

  close(): Promise<void> {
    return this.engine.close()
  }
}
