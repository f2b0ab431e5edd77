/**
 * Group commit on the local disk: writes and syncs appended batches, publishes them (makes them visible to readers),
 * and acknowledges their writers.
 *
 * Batches that arrive during a sync share the next one. Writes are published in log order once their durability level
 * is met, so a write with weaker durability waits for those before it. After a failure nothing more is published:
 * waiting writes are rejected and unpublished batches are rolled back. A disk that is only full or busy is tried again
 * until it accepts the batches, but their writers wait for a limited time.
 */

import { AssertionError, assert, hasCode } from '@orbitkv/base'
import { engineErrors, type FlushLevel, isRefusal, type Log } from '@orbitkv/engine'
import { awaited, type Clock, type Timer } from '@orbitkv/runtime'
import type { StoreConfig } from './config.ts'
import { storeErrors } from './errors.ts'
import type { Durability } from './types.ts'

/**
 * As long as syncs finish within this time, they run on the event loop, at the end of the current iteration. That
 * avoids waking a thread, which takes longer than a sync on a fast disk. Requests that arrive meanwhile queue up and
 * share the next sync.
 */
export const inlineSyncMsMax = 2
/** Syncs run in the thread pool until this many have been fast, so that an unknown disk cannot block the event loop. */
const initialPoolSyncs = 8
const syncsAfterSlowMax = 200

/**
 * How many syncs run in the thread pool after a slow one. Few if it was only slightly slow, since fast disks have outliers
 * too.
 */
function syncsAfterSlow(tookMs: number): number {
  return Math.min(Math.ceil(2 * (tookMs / inlineSyncMsMax) ** 2), syncsAfterSlowMax)
}

/**
 * Writes that need no sync are acknowledged in a microtask. After this many, a writer must yield to the event loop.
 * Otherwise a loop of awaited writes would starve timers, sockets and the syncs of `interval` durability.
 */
const writesPerTurn = 128
const bytesPerWrite = 8192

/** How often a commit that the disk has refused is tried again, and how many refusals its writers wait out. */
const retryMs = 100
const refusalsMax = 20

/** `task.then` schedules a microtask, like `queueMicrotask` but without a call into the runtime. */
const task = Promise.resolve()

export type Done = (error?: Error) => void

/** A log with a name for error messages. */
type NamedLog = Log & { readonly name: string }

interface Waiter {
  readonly position: number
  readonly onDisk: boolean
  readonly done: Done
}

export class Committer {
  readonly #log: NamedLog
  readonly #clock: Clock
  readonly #config: StoreConfig
  /**
   * The writes that await acknowledgement, in log order. The length is bounded by the writes that callers have in
   * flight.
   */
  #queue: Waiter[] = []
  #scheduled = false
  /** The batches that arrive during a flush share the next one of that level. */
  readonly #isFlushing: Record<FlushLevel, boolean> = { written: false, durable: false }
  #written = 0
  #durable = 0
  #unsyncedWrites = 0
  #suspensions = 0
  /** How many more fast syncs in the thread pool are required before syncs may run on the event loop. */
  #syncsOffLoop: number
  /** Writes acknowledged since the last known turn of the event loop. */
  #writesThisTurn = 0
  /** Whether a sync is scheduled for the end of this turn. */
  #isTurnSyncScheduled = false
  #timer: Timer | undefined
  #failure: Error | undefined
  /** The refusals of the disk since the last sync that succeeded. */
  #refusals = 0
  #retryTimer: Timer | undefined
  /** The longest time that a sync blocked the event loop. */
  longestInlineMs = 0
  /**
   * Called after batches become visible to readers, before their writers are acknowledged. It must not write to the
   * store. Unset while there are no watches.
   */
  onPublished: (() => void) | undefined
  /** Called once, when a failure stops all writes. */
  onFailure: ((failure: Error) => void) | undefined

  constructor(log: NamedLog, clock: Clock, config: StoreConfig, syncOnLoop = true) {
    this.#log = log
    this.#clock = clock
    this.#config = config
    this.#syncsOffLoop = syncOnLoop ? initialPoolSyncs : Number.POSITIVE_INFINITY
    this.#written = this.#durable = log.appendedPosition
  }

  get waiting(): number {
    return this.#queue.length
  }

  /** The error that stopped all writes. */
  get failure(): Error | undefined {
    return this.#failure
  }

  /**
   * Calls `done` once everything appended so far meets `durability` and is visible to readers. If `now` is true, the
   * commit begins (and on a fast disk ends) before this returns, so `done` may be called synchronously. Otherwise
   * the work is deferred to a microtask and shared with the writes that arrive until then.
   */
  settle(durability: Durability, done: Done, now: boolean): void {
    if (this.#failure !== undefined) {
      done(this.#failure)
      return
    }
    this.#queue.push({ position: this.#log.appendedPosition, onDisk: durability === 'always', done })
    if (durability === 'interval') this.#unsyncedWrites++
    if (now) this.#run(true)
    else if (!this.#scheduled) {
      this.#scheduled = true
      // Defer to a microtask, so that all writes of the current task share one system call.
      void task.then(this.#endTask)
    }
  }

  /** Resolves once everything appended so far is durable and published. */
  flush(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.settle('always', (error) => (error === undefined ? resolve() : reject(error)), false)
    })
  }

  /** Writes everything appended so far to the operating system, without syncing or publishing it. */
  write(): void {
    try {
      // This must not advance `#written`: the log does not report here that an earlier, queued write has failed.
      if (this.#failure === undefined && this.#log.appendedPosition > this.#written) this.#log.write()
    } catch (error) {
      this.#fail(error)
      if (isRefusal(error)) throw storeErrors.stalled({ path: this.#log.name }, error)
    }
    if (this.#failure !== undefined) throw this.#failure
  }

  publish(position: number): void {
    this.#log.publish(position)
    this.onPublished?.()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#retryTimer?.cancel()
    this.#timer = this.#retryTimer = undefined
  }

  /** Stops committing and returns the waiters. Their batches stay in the log. */
  suspend(): Done[] {
    this.stop()
    this.#suspensions++
    this.#unsyncedWrites = 0
    return this.#queue.splice(0).map(({ done }) => done)
  }

  /** Resumes committing. The log may have been truncated since `suspend`. */
  resume(durablePosition: number): void {
    this.#written = this.#durable = durablePosition
  }

  /** Counts a write's size towards `mustWait`, so that large values do not pile up within one turn. */
  countBytes(bytes: number): void {
    this.#writesThisTurn += Math.floor(bytes / bytesPerWrite)
  }

  /** Whether a writer must yield to the event loop before it is acknowledged. */
  get mustWait(): boolean {
    return this.#writesThisTurn >= writesPerTurn
  }

  /** Yields to the event loop. */
  wait(): Promise<void> {
    this.#writesThisTurn = 0
    return this.#clock.turn()
  }

  readonly #endTask = (): void => {
    this.#scheduled = false
    this.#run(false)
  }

  #run(mayWait: boolean): void {
    if (this.#failure !== undefined) return
    if (this.#retryTimer !== undefined && this.#refusals <= refusalsMax) return
    // If the first waiter needs a sync, the others wait for it too. The sync then writes for all of them, and can do so
    // directly.
    const needsWrite = this.#queue[0]?.onDisk === false
    if (this.#isFlushing.durable && !needsWrite) return
    try {
      if (needsWrite) this.#startWrite()
      if (mayWait) this.#syncInline()
    } catch (error) {
      this.#fail(error)
      return
    }
    this.#advance()
    const awaitsSync = this.#isFlushing.written ? this.#queue[0]?.onDisk === true : this.#queue.length > 0
    if (awaitsSync || this.#unsyncedWrites >= this.#config.syncIntervalWrites) {
      if (!mayWait && this.#maySyncInline) this.#syncAtEndOfTurn()
      else this.#startSync()
    } else if (this.#unsyncedWrites > 0) this.#startTimer()
  }

  /** Whether a write is waiting for a sync and the disk is fast enough to sync on the event loop. */
  get #maySyncInline(): boolean {
    return this.#syncsOffLoop === 0 && !this.#isFlushing.durable && this.#queue.at(-1)?.onDisk === true
  }

  /** Schedules a sync for the end of this turn, so that all writes of the turn share it. */
  #syncAtEndOfTurn(): void {
    if (this.#isTurnSyncScheduled) return
    this.#isTurnSyncScheduled = true
    void this.#clock.turn().then(() => {
      this.#isTurnSyncScheduled = false
      this.#writesThisTurn = 0
      this.#run(true)
    })
  }

  #syncInline(): void {
    if (!this.#maySyncInline) return
    const startedMs = this.#clock.monotonic()
    const durable = this.#log.trySync()
    if (durable !== undefined) {
      this.#noteFlushed('durable', durable)
      this.#unsyncedWrites = 0
    }
    const tookMs = this.#clock.monotonic() - startedMs
    if (tookMs > this.longestInlineMs) this.longestInlineMs = tookMs
    if (tookMs > inlineSyncMsMax) this.#syncsOffLoop = syncsAfterSlow(tookMs)
  }

  /** Publishes and acknowledges the writes at the head of the queue that have met their durability level. */
  #advance(): void {
    const queue = this.#queue
    let count = 0
    while (count < queue.length) {
      const { position, onDisk } = queue[count]
      if (position > (onDisk ? this.#durable : this.#written)) break
      count++
    }
    if (count === 0) return
    this.#writesThisTurn += count
    this.publish(queue[count - 1].position)
    // The common case is a single waiter. Popping it reuses the array.
    if (queue.length === 1) {
      const { done } = queue.pop() as Waiter
      done()
      return
    }
    const met = count === queue.length ? queue : queue.splice(0, count)
    if (met === queue) this.#queue = []
    for (const { done } of met) done()
  }

  #startSync(): void {
    if (this.#isFlushing.durable) return
    this.#unsyncedWrites = 0
    this.#timer?.cancel()
    this.#timer = undefined
    void this.#awaitFlush('durable', this.#log.flush('durable'))
  }

  #startWrite(): void {
    if (this.#isFlushing.written || this.#log.appendedPosition <= this.#written) return
    const written = this.#log.flush('written')
    if (typeof written === 'number') this.#written = written
    else void this.#awaitFlush('written', written)
  }

  async #awaitFlush(level: FlushLevel, flushed: number | Promise<number>): Promise<void> {
    const startedMs = this.#clock.monotonic()
    const suspensions = this.#suspensions
    let position: number
    this.#isFlushing[level] = true
    try {
      position = await flushed
    } catch (error) {
      this.#isFlushing[level] = false
      return this.#fail(error)
    }
    this.#isFlushing[level] = false
    if (level === 'durable') {
      if (this.#syncsOffLoop > 0 && this.#clock.monotonic() - startedMs <= inlineSyncMsMax) this.#syncsOffLoop--
      this.#refusals = 0
    }
    // After `suspend` or a failure, the log may have been truncated.
    if (suspensions === this.#suspensions && this.#failure === undefined) this.#noteFlushed(level, position)
    this.#advance()
    // Writes that arrived meanwhile need another flush, or a timer for one.
    if (this.#queue.length > 0 || this.#unsyncedWrites > 0) this.#run(false)
  }

  #noteFlushed(level: FlushLevel, position: number): void {
    assert(position <= this.#log.appendedPosition, 'only appended batches are flushed')
    if (level === 'durable') this.#durable = position
    this.#written = Math.max(this.#written, position)
  }

  #startTimer(): void {
    this.#timer ??= this.#clock.after(this.#config.syncIntervalMs, () => {
      this.#timer = undefined
      if (this.#failure === undefined) this.#startSync()
    })
  }

  /** The batches stay in the log, which refuses further ones meanwhile. So a write that times out here may still commit. */
  #retryLater(refusal: unknown): void {
    if (++this.#refusals > refusalsMax) {
      const stalled = storeErrors.stalled({ path: this.#log.name }, refusal)
      const waiters = this.#queue
      this.#queue = [{ position: this.#log.appendedPosition, onDisk: true, done: () => {} }]
      for (const { done } of waiters) done(stalled)
    }
    const retry = (): void => {
      this.#retryTimer = undefined
      if (this.#failure === undefined) this.#startSync()
    }
    if (this.#refusals === 1) retry()
    else this.#retryTimer ??= this.#clock.after(retryMs, retry, this.#refusals > refusalsMax ? undefined : awaited)
  }

  /** Stops all writes, and rolls back unacknowledged batches so that they never become visible. */
  #fail(error: unknown): void {
    // A write and a concurrent sync may both fail. The first failure has already rejected every waiter.
    if (this.#failure !== undefined) return
    if (isRefusal(error)) {
      this.#retryLater(error)
      return
    }
    const failure = hasCode(error, 'engine.poisoned')
      ? (error as Error)
      : engineErrors.poisoned({ path: this.#log.name, reason: String(error) }, error)
    this.#failure = failure
    this.stop()
    const refused = this.#queue
    this.#queue = []
    const rolledBack = this.#log.truncateAfter(this.#log.publishedPosition)
    const refuse = (): void => {
      for (const { done } of refused) done(failure)
      this.onFailure?.(failure)
    }
    rolledBack.then(refuse, (problem: unknown) => {
      refuse()
      // A failed disk may also fail the truncation, which is expected. An assertion failure is a bug and must surface.
      if (problem instanceof AssertionError) throw problem
    })
  }
}
