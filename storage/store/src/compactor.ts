/**
 * When to compact: the store watches how much of it is garbage, and has the engine rewrite it while it goes on.
 *
 * Compaction works in slices (compaction-pace.ts says how many). While it keeps pace it leaves most of the time between them to others. While the store is
 * behind, writers pay: each that has written so many records waits for some slices before it is acknowledged (`wait`), and
 * slices follow each other while one waits. Writes look at the garbage too, every few thousand records, since a writer who
 * never lets the event loop turn would outrun the timer.
 */

import { hasCode, isError, OrbitError } from '@orbitkv/base'
import type { Engine } from '@orbitkv/engine'
import { type Clock, Sleeper, type Timer } from '@orbitkv/runtime'
import { atEase, paceOf } from './compaction-pace.ts'
import type { StoreConfig } from './config.ts'
import type { History } from './history.ts'

const tickMs = 1000
/** Records written between two looks. */
const recordsPerLook = 4096
/** While there are more old versions than are kept, some are dropped each time so many records were written: no more than about as many at once. */
const recordsPerTick = 512
/** What a slice waited for, such as the disk, is no reason to sleep long. */
const sleepMsMax = 50
/** Slices may wait themselves, for a verification or the disk: after this for each that is owed a writer is acknowledged regardless. */
const waitMsPerSlice = 4
/** A slice takes less: after this compaction waits for the disk, and a writer goes on meanwhile … */
const sliceMsMax = 3
/** … unless more slices are owed than this: where the disk is what is slow, writers would outrun it. */
const slicesOwedToDisk = 8
/** A writer who waits looks at the time this often. */
const writerSleepMs = 1
/** Records that are written between two waits. */
const recordsPerWait = 512
/** What failed for want of room, which others may have made since, is tried again after this. */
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
  #recordsSinceLook = 0
  #recordsSinceTick = 0
  #timer: Timer | undefined
  #stopped = false
  /** Why the last try failed; it tries again when there is more garbage, or after a while. */
  #failure: Error | undefined
  #failedAtBytes = 0
  #retryAtMs = Number.POSITIVE_INFINITY
  /** A write found no room, and since then not all garbage was rewritten that is worth it. */
  #isFull = false

  #pace = atEase
  #recordsSinceWait = 0
  #waiters = 0
  #slicesDone = 0
  /** Compaction sleeps between two slices, and writers while it works. */
  readonly #compaction: Sleeper
  readonly #writers: Sleeper
  /** Compaction is between two slices. */
  #isPausing = false
  /** When compaction last went on. */
  #resumedMs = Number.NEGATIVE_INFINITY

  constructor(options: CompactorOptions) {
    this.#options = options
    this.#compaction = new Sleeper(options.clock)
    this.#writers = new Sleeper(options.clock)
    if (options.config.compaction && options.engine.capabilities.compaction) this.#schedule()
    else this.#stopped = true
  }

  /** Why compaction does not get on; undefined while it does. */
  get failure(): Error | undefined {
    return this.#failure
  }

  /** Tells of records written. */
  noteWrites(records: number): void {
    this.#recordsSinceLook += records
    this.#recordsSinceWait += records
    this.#recordsSinceTick += records
    if (this.#recordsSinceTick < recordsPerTick) return
    this.#recordsSinceTick = 0
    const { engine, config, history } = this.#options
    if (engine.versionsRetained > config.historyVersionsMax) history.tick()
    if (this.#recordsSinceLook < recordsPerLook) return
    this.#recordsSinceLook = 0
    if (!this.#stopped) this.#look()
  }

  /** A write found no room: from now on any garbage is too much, until there is none that is worth rewriting. */
  noteFull(): void {
    this.#isFull = true
  }

  /** Whether a writer is to wait before it is acknowledged. */
  get mustWait(): boolean {
    return this.#pace.slicesOwed > 0 && this.#recordsSinceWait >= recordsPerWait
  }

  /** Whether a server is to wait with all of its replies. */
  get mustServerWait(): boolean {
    return this.#pace.serverSlicesOwed > 0 && this.mustWait
  }

  /** What it awaits: compaction goes on. */
  async wait(isServer = false): Promise<void> {
    const slicesOwed = isServer ? this.#pace.serverSlicesOwed : this.#pace.slicesOwed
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
      (slicesOwed > slicesOwedToDisk || !this.#isAtDisk)
    ) {
      // Not turn after turn: that takes the core from the threads which read and sync for compaction.
      await this.#writers.sleep(writerSleepMs)
    }
    this.#waiters--
    // In vain: nobody waits again before the next look.
    if (this.#slicesDone === doneBefore) this.#pace = { ...this.#pace, slicesOwed: 0, serverSlicesOwed: 0 }
  }

  get #isAtDisk(): boolean {
    return !this.#isPausing && this.#options.clock.monotonic() - this.#resumedMs > sliceMsMax
  }

  /** Rewrites everything or, without the space for that, one part after another that holds garbage. */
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

  /** One pass over garbage at full speed. Resolves to the bytes freed, 0 if there is no space to work in. */
  async compactOnce(): Promise<number> {
    try {
      return await this.#compactNow('garbage')
    } catch (error) {
      if (hasCode(error, 'engine.full')) return 0
      throw error
    }
  }

  /** Its slices count for waiting writers like the paced ones. */
  #compactNow(scope: 'garbage' | 'all'): Promise<number> {
    const { engine, clock } = this.#options
    const pause = async (): Promise<void> => {
      this.#slicesDone++
      this.#writers.wake()
      await clock.turn()
    }
    return this.hurry(() => engine.compact(scope, pause))
  }

  /** Does what begins only once compaction has ended, for somebody who waits: slices that are under way follow each other. */
  async hurry<Result>(run: () => Promise<Result>): Promise<Result> {
    this.#waiters++
    this.#compaction.wake()
    try {
      return await run()
    } finally {
      this.#waiters--
    }
  }

  /** Between two slices of compaction. */
  readonly #pause = async (): Promise<void> => {
    const { clock } = this.#options
    this.#slicesDone++
    this.#writers.wake()
    const workedMs = clock.monotonic() - this.#resumedMs
    this.#isPausing = true
    if (this.#waiters > 0 || this.#stopped || workedMs <= 0) await clock.turn()
    else await this.#compaction.sleep(Math.min(workedMs * this.#pace.timesForOthers, sleepMsMax))
    this.#isPausing = false
    this.#resumedMs = clock.monotonic()
  }

  stop(): void {
    this.#stopped = true
    this.#pace = atEase
    this.#compaction.wake()
    this.#writers.wake()
    this.#timer?.cancel()
  }

  #schedule(): void {
    this.#timer = this.#options.clock.after(tickMs, () => {
      this.#look()
      if (!this.#stopped) this.#schedule()
    })
  }

  #look(): void {
    const { engine, config } = this.#options
    const garbageBytes = engine.reclaimableBytes
    if (this.#isFull) this.#makeRoom(garbageBytes)
    const pace = paceOf({ garbageBytes, storedBytes: engine.storedBytes }, config)
    this.#pace = this.#failure === undefined ? pace : atEase
    if (!pace.isDue || this.#running !== undefined) return
    if (this.#hasFailedAt(garbageBytes - config.garbageBytesMin + 1)) return
    this.#start()
  }

  /** What failed for want of room is tried again with any more garbage: what is all garbage needs none. */
  #makeRoom(garbageBytes: number): void {
    if (garbageBytes > 0 && this.#running === undefined && !this.#hasFailedAt(garbageBytes)) this.#start()
  }

  /** Whether it failed with so much garbage, and there is no reason yet to try again. */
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
    this.#resumedMs = clock.monotonic()
    try {
      const freedBytes = await engine.compact('garbage', this.#pause)
      this.#failure = undefined
      if (freedBytes === 0) {
        // What there is lies too thinly to be worth rewriting. More writes or the next tick look again: at once would spin.
        this.#pace = atEase
        this.#isFull = false
        return
      }
    } catch (error) {
      // A full disk, or damage: the store goes on with its garbage, and says so (`stats`).
      this.#failure = isError(error) ? error : new Error(String(error))
      this.#failedAtBytes = engine.reclaimableBytes
      const mayPass = error instanceof OrbitError && error.retry === 'later'
      this.#retryAtMs = mayPass ? clock.monotonic() + retryMs : Number.POSITIVE_INFINITY
      this.#pace = atEase
      return
    }
    if (!this.#stopped) queueLook(this.#options.clock, () => this.#look())
  }
}

/** Looks again once the run that ends now has ended. */
function queueLook(clock: Clock, look: () => void): void {
  void clock.turn().then(look)
}
