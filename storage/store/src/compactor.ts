/**
 * Schedules background compaction: monitors the amount of garbage and has the engine rewrite segments while the store runs.
 *
 * Compaction works in short slices, at the rate that compaction-pace.ts computes. While it keeps up, it sleeps between
 * slices for most of the time. When it falls behind, writers are throttled: after a number of records, a writer waits for
 * some slices before it is acknowledged (`wait`), and slices run back to back meanwhile. Writes also check the garbage every
 * few thousand records, because a writer that never yields to the event loop would starve the timer.
 */

import { hasCode, isError, OrbitError } from '@orbitkv/base'
import type { Engine } from '@orbitkv/engine'
import { type Clock, every, Sleeper, type Timer, UpkeepJob } from '@orbitkv/runtime'
import { idlePace, paceOf } from './compaction-pace.ts'
import type { StoreConfig } from './config.ts'
import type { History } from './history.ts'

const tickMs = 1000
/** A large record counts as one for each this many bytes, since compaction's work grows with its size. */
const bytesPerRecord = 512
/** Records written between two garbage checks. */
const recordsPerCheck = 4096
/**
 * While there are more old versions than `historyVersionsMax`, history is trimmed every time this many records have
 * been written, which keeps each trim small.
 */
const recordsPerTick = 512
/** A writer waits at most this long per slice, because a slice may itself be blocked by verification or the disk. */
const waitMsPerSlice = 4
/**
 * A compaction slice that takes longer than this is assumed to be blocked on the disk, and writers stop waiting for it.
 */
const sliceMsMax = 3
/**
 * If writers must wait for more slices than this, they also wait for slices that are blocked on the disk. Otherwise
 * they would outrun compaction on a slow disk.
 */
const slicesOwedToDisk = 8
/** The polling interval of a throttled writer. */
const writerSleepMs = 1
/** Records written between two waits of a throttled writer. */
const recordsPerWait = 512
/** An embedded write of more records waits longer in proportion, up to this many times. */
const waitsPerWriteMax = 4
/** The delay before retrying after a transient failure, such as a full disk. */
const retryMs = 30_000

export interface CompactorOptions {
  readonly engine: Engine
  readonly clock: Clock
  readonly config: StoreConfig
  readonly history: History
}

export class Compactor {
  readonly #options: CompactorOptions
  #running: Promise<void> | undefined
  #recordsSinceCheck = 0
  #recordsSinceTick = 0
  readonly #timer: Timer | undefined
  #stopped = false
  /** The error of the last attempt. Compaction is retried when there is more garbage, or after `retryMs`. */
  #failure: Error | undefined
  #failedAtBytes = 0
  #retryAtMs = Number.POSITIVE_INFINITY
  /** Set when a write fails for lack of space, until all garbage worth rewriting has been reclaimed. */
  #isFull = false

  #pace = idlePace
  #recordsSinceWait = 0
  #waiters = 0
  #slicesDone = 0
  readonly #compaction: UpkeepJob
  /** Throttled writers sleep during slices. */
  readonly #writers: Sleeper
  /** Whether compaction is pausing between two slices. */
  #isPausing = false

  constructor(options: CompactorOptions) {
    this.#options = options
    const share = (): number => (this.#waiters > 0 || this.#stopped ? 1 : 1 / (1 + this.#pace.pauseFactor))
    this.#compaction = new UpkeepJob(options.clock, { share, atExit: 'abandon' })
    this.#writers = new Sleeper(options.clock)
    if (options.config.compaction && options.engine.capabilities.compaction)
      this.#timer = every(options.clock, tickMs, () => this.#check())
    else this.#stopped = true
  }

  /** The error that blocks compaction, if any. */
  get failure(): Error | undefined {
    return this.#failure
  }

  /** Counts written records, and periodically trims history and checks the garbage. */
  countWrites(count: number, bytes = 0): void {
    const records = Math.max(count, bytes / bytesPerRecord)
    this.#recordsSinceCheck += records
    this.#recordsSinceWait += records
    this.#recordsSinceTick += records
    if (this.#recordsSinceTick < recordsPerTick) return
    this.#recordsSinceTick = 0
    const { engine, config, history } = this.#options
    if (engine.versionsRetained > config.historyVersionsMax) history.trim()
    if (this.#recordsSinceCheck < recordsPerCheck) return
    this.#recordsSinceCheck = 0
    if (!this.#stopped) this.#check()
  }

  /** Called when a write fails for lack of space. Compaction then ignores its threshold until no garbage is worth rewriting. */
  markFull(): void {
    this.#isFull = true
  }

  /** Whether an embedded writer must wait for compaction before it is acknowledged. */
  get mustWait(): boolean {
    return this.#pace.slicesOwed > 0 && this.#recordsSinceWait >= recordsPerWait
  }

  /** Whether a server must delay all of its replies for compaction. */
  get mustServerWait(): boolean {
    return this.#pace.serverSlicesOwed > 0 && this.mustWait
  }

  /** Throttles a writer until compaction has run the required slices, or the time limit has passed. */
  async wait(isServer = false): Promise<void> {
    const waits = Math.min(Math.max(1, Math.floor(this.#recordsSinceWait / recordsPerWait)), waitsPerWriteMax)
    const slicesOwed = isServer ? this.#pace.serverSlicesOwed : waits * this.#pace.slicesOwed
    this.#recordsSinceWait = 0
    const { clock } = this.#options
    const endsAtMs = clock.monotonic() + waitMsPerSlice * slicesOwed
    const doneBefore = this.#slicesDone
    const until = doneBefore + slicesOwed
    this.#waiters++
    this.#compaction.wake()
    await clock.turn()
    while (
      this.#running !== undefined &&
      this.#slicesDone < until &&
      this.#pace.slicesOwed > 0 &&
      clock.monotonic() < endsAtMs &&
      (slicesOwed > slicesOwedToDisk || !this.#isBlockedOnDisk)
    ) {
      // Sleep instead of spinning, which would take CPU from the threads that read and sync for compaction.
      await this.#writers.sleep(writerSleepMs)
    }
    this.#waiters--
    // Compaction made no progress, so stop throttling until the next check.
    if (this.#slicesDone === doneBefore) this.#pace = { ...this.#pace, slicesOwed: 0, serverSlicesOwed: 0 }
  }

  get #isBlockedOnDisk(): boolean {
    return !this.#isPausing && this.#compaction.workedMs > sliceMsMax
  }

  /** Rewrites the whole store or, if there is not enough space, only the parts with garbage, one at a time. */
  async compactAll(): Promise<number> {
    try {
      return await this.#compactNow('all')
    } catch (error) {
      if (!hasCode(error, 'engine.full')) throw error
    }
    let totalBytes = 0
    for (let bytes = await this.#compactNow('garbage'); bytes > 0; bytes = await this.compactOnce()) totalBytes += bytes
    return totalBytes
  }

  /** One compaction pass at full speed. Resolves to the bytes freed, or 0 if there is not enough free space to compact. */
  async compactOnce(): Promise<number> {
    try {
      return await this.#compactNow('garbage')
    } catch (error) {
      if (hasCode(error, 'engine.full')) return 0
      throw error
    }
  }

  /** Compacts without sleeping between slices. These slices also count as progress for throttled writers. */
  #compactNow(scope: 'garbage' | 'all'): Promise<number> {
    return this.hurry(() => this.#options.engine.compact(scope, this.#pause))
  }

  /**
   * Runs an operation that has to wait for the current compaction. Until the operation ends, compaction skips its
   * pauses.
   */
  async hurry<Result>(run: () => Promise<Result>): Promise<Result> {
    this.#waiters++
    this.#compaction.wake()
    try {
      return await run()
    } finally {
      this.#waiters--
    }
  }

  /** Called between two pieces of compaction. A slice has one or more. */
  readonly #pause = async (): Promise<void> => {
    const rest = this.#compaction.rest()
    if (rest === undefined) return
    this.#slicesDone++
    this.#writers.wake()
    this.#isPausing = true
    await rest
    this.#isPausing = false
  }

  stop(): void {
    this.#stopped = true
    this.#pace = idlePace
    this.#compaction.wake()
    this.#writers.wake()
    this.#timer?.cancel()
  }

  #check(): void {
    const { engine, config } = this.#options
    const garbageBytes = engine.reclaimableBytes
    if (this.#isFull) this.#reclaimOnFullDisk(garbageBytes)
    const pace = paceOf({ garbageBytes, storedBytes: engine.storedBytes }, config)
    this.#pace = this.#failure === undefined ? pace : idlePace
    if (!pace.isDue || this.#running !== undefined) return
    if (this.#hasFailedAt(garbageBytes - config.garbageBytesMin + 1)) return
    this.#start()
  }

  /**
   * Starts compaction on a full disk. Any new garbage justifies a retry, because a segment that holds only garbage can
   * be reclaimed without free space.
   */
  #reclaimOnFullDisk(garbageBytes: number): void {
    if (garbageBytes > 0 && this.#running === undefined && !this.#hasFailedAt(garbageBytes)) this.#start()
  }

  /** Whether the last attempt failed with at least this much garbage, and the retry delay has not passed. */
  #hasFailedAt(garbageBytes: number): boolean {
    const { clock } = this.#options
    return this.#failure !== undefined && garbageBytes <= this.#failedAtBytes && clock.monotonic() < this.#retryAtMs
  }

  #start(): void {
    this.#running = this.#run().finally(() => {
      this.#running = undefined
      this.#writers.wake()
    })
  }

  async #run(): Promise<void> {
    const { engine, clock } = this.#options
    this.#compaction.begin()
    try {
      const freedBytes = await engine.compact('garbage', this.#pause)
      this.#failure = undefined
      if (freedBytes === 0) {
        // The garbage is too sparse to be worth rewriting. Checking again now would spin, so wait for writes or the
        // timer.
        this.#pace = idlePace
        this.#isFull = false
        return
      }
    } catch (error) {
      // A full disk or corruption. The store keeps running with its garbage, and reports the error in `stats`.
      this.#failure = isError(error) ? error : new Error(String(error))
      this.#failedAtBytes = engine.reclaimableBytes
      const isTransient = error instanceof OrbitError && error.retry === 'later'
      this.#retryAtMs = isTransient ? clock.monotonic() + retryMs : Number.POSITIVE_INFINITY
      this.#pace = idlePace
      return
    }
    if (!this.#stopped) queueCheck(this.#options.clock, () => this.#check())
  }
}

/** Schedules a garbage check for after the current run has finished. */
function queueCheck(clock: Clock, check: () => void): void {
  void clock.turn().then(check)
}
