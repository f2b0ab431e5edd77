/**
 * Schedules upkeep: the work for which no request waits, such as compaction, checkpoints and backups. A job works in small
 * pieces and rests between them, so that a request waits for one piece and not for a burst. Rationale: docs/decisions/upkeep.md
 *
 * Invariants:
 * 1. A job takes its share of the time. Waiting for the disk counts as work, so a slower disk gets less of it.
 * 2. Of all the jobs that rest on one clock, at most one resumes in a tick.
 * 3. At a share of 1, `rest` waits only for the job's limit and for the next turn of the event loop.
 */

import { day, KiB, MiB, type TokenBucket } from '@orbitkv/base'
import { awaited, type Clock, realClock, type Timer } from './clock.ts'

/** A local disk transfers this much in about the time of a commit, and a cloud volume counts it as one operation. */
export const upkeepPieceBytes: number = 256 * KiB

/** The share of a job that has no backlog. */
const usualShare = 1 / 5
const urgentPieceBytes = 1 * MiB
const restingBytesPerSecondMax = 64 * MiB
/** The resolution of timers. It is also the time after which any job yields. */
const tickMs = 1
/** A piece may have waited long for something other than the CPU or the disk. */
const restMsMax = 50

export interface UpkeepOptions {
  /** The fraction of the time that the job needs now. If the job has a backlog, it must reach 1 as that grows. */
  readonly share?: () => number
  /** Limits the bytes that are passed to `rest`. Jobs may have one limit together. */
  readonly limit?: Pick<TokenBucket, 'waitMs' | 'take'>
  /** Once it aborts, the job no longer rests. */
  readonly signal?: AbortSignal | undefined
  /** Whether a rest keeps the process alive. Default: true. */
  readonly keepsAlive?: boolean
  /**
   * Whether the job is abandoned, or finishes at full speed, once the process has nothing else to do. It applies only on
   * the real clock, because the timers of another need not be the process's.
   */
  readonly atExit?: 'abandon' | 'finish'
}

/** For each clock, the start of the first tick that no job has taken. */
const freeTicks = new WeakMap<Clock, number>()

/** Each hurries a resting job that finishes at exit. */
const hurries = new Set<() => void>()

function hurryAll(): void {
  for (const hurry of hurries) hurry()
}

/** One job. Its pieces run one after another. */
export class UpkeepJob {
  readonly #clock: Clock
  readonly #options: UpkeepOptions
  #resumedMs: number
  #bytes = 0
  #isFinishing = false
  #wake: (() => void) | undefined

  constructor(clock: Clock, options: UpkeepOptions = {}) {
    this.#clock = clock.base ?? clock
    this.#options = options
    this.#resumedMs = clock.monotonic()
  }

  /** A job for which a caller waits. */
  static urgent(clock: Clock): UpkeepJob {
    return new UpkeepJob(clock, { share: () => 1 })
  }

  /** How much the next piece should read or write. */
  get pieceBytes(): number {
    return this.#share < 1 ? upkeepPieceBytes : urgentPieceBytes
  }

  /** The time since the job last resumed. */
  get workedMs(): number {
    return this.#clock.monotonic() - this.#resumedMs
  }

  /** Call it before the first piece, if the job has been idle. */
  begin(): void {
    this.#resumedMs = this.#clock.monotonic()
    this.#bytes = 0
  }

  /** How many items earn a rest of one tick, if the piece that ends now had `count`. It is infinite at a share of 1. */
  nextCount(count: number): number {
    return Math.ceil((count * this.#sliceMs) / this.workedMs)
  }

  /** Call it after each piece. It returns undefined if the next may follow at once. */
  rest(bytes = 0): Promise<void> | undefined {
    const { workedMs } = this
    this.#bytes += bytes
    const { limit, signal } = this.#options
    const limitMs = limit?.waitMs(this.#clock.monotonic()) ?? 0
    limit?.take(this.#clock.monotonic(), bytes)
    const isAborted = signal?.aborted === true
    if (limitMs > 0 && !isAborted) return this.#sleep(limitMs)
    if (workedMs > 0 && workedMs < Math.min(this.#sliceMs, tickMs) && this.#bytes < this.pieceBytes) return undefined
    // Work takes no time on a simulated clock, which may never advance.
    if (workedMs === 0 || this.#share === 1 || isAborted) return this.#clock.turn().then(() => this.begin())
    return this.#sleep(tickMs)
  }

  /** Calls `visit` for each piece of `length` bytes, and rests after each. */
  async inPieces(length: number, visit: (start: number, end: number) => unknown): Promise<void> {
    for (let start = 0; start < length; ) {
      const end = Math.min(length, start + this.pieceBytes)
      await visit(start, end)
      await this.rest(end - start)
      start = end
    }
  }

  /** The form of `rest` for a job that timers drive. It always waits. */
  afterRest(run: () => void, delayMsMin: number = tickMs): Timer {
    const restMs = Math.min(this.workedMs * (1 / this.#share - 1), restMsMax)
    const resume = (): void => {
      this.begin()
      run()
    }
    let timer = this.#after(Math.max(delayMsMin, Math.round(restMs)), () => {
      const delayMs = this.#share < 1 ? takeTick(this.#clock) : 0
      if (delayMs === 0) resume()
      else timer = this.#after(delayMs, resume)
    })
    return { cancel: () => timer.cancel() }
  }

  /** Ends the current rest, because the job's share has risen or it must stop. */
  wake(): void {
    this.#wake?.()
  }

  get #share(): number {
    return this.#isFinishing ? 1 : Math.min(1, this.#options.share?.() ?? usualShare)
  }

  /** The work that earns a rest of one tick. */
  get #sliceMs(): number {
    return tickMs / (1 / this.#share - 1)
  }

  /** A sleep outlasts its cancellation, so it serves only a job that no signal can stop in a long wait for its limit. */
  #after(delayMs: number, run: () => void): Timer {
    const { atExit, keepsAlive = atExit === undefined || this.#clock !== realClock, signal } = this.#options
    if (!keepsAlive || signal !== undefined) return this.#clock.after(delayMs, run, { keepsAlive })
    let isCancelled = false
    void this.#clock.sleep(delayMs).then(() => isCancelled || run())
    return {
      cancel() {
        isCancelled = true
      },
    }
  }

  #sleep(delayMsMin: number): Promise<void> {
    const { signal } = this.#options
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel()
        if (hurries.delete(hurry) && hurries.size === 0) process.off('beforeExit', hurryAll)
        signal?.removeEventListener('abort', wake)
        this.#wake = undefined
        this.begin()
        resolve()
      }
      const hurry = (): void => {
        this.#isFinishing = true
        wake()
      }
      if (this.#options.atExit === 'finish' && this.#clock === realClock && hurries.add(hurry).size === 1)
        process.on('beforeExit', hurryAll)
      const timer = this.afterRest(wake, delayMsMin)
      signal?.addEventListener('abort', wake)
      this.#wake = wake
    })
  }
}

/** Keeps the process alive for a caller who may wait behind a job whose rests do not. */
export function keepAliveUntil<Result>(clock: Clock, result: Promise<Result>): Promise<Result> {
  if ((clock.base ?? clock) !== realClock) return result
  const timer = clock.after(day, () => {}, awaited)
  const cancel = (): void => timer.cancel()
  result.then(cancel, cancel)
  return result
}

/** Reserves the next free tick, and returns the time until it starts. */
function takeTick(clock: Clock): number {
  const nowMs = Math.floor(clock.monotonic())
  const startMs = Math.max(nowMs, freeTicks.get(clock) ?? nowMs)
  freeTicks.set(clock, startMs + tickMs)
  return startMs - nowMs
}

/** The share of a job whose backlog is this fraction of the most that it may be. */
export function shareOfBacklog(fraction: number): number {
  return Math.min(1, Math.max(usualShare, fraction))
}

/** The share of a job that a configured rate paces, where 0 is no limit. Rests must not keep it from a high rate. */
export function shareOfRate(bytesPerSecond: number): number {
  return bytesPerSecond === 0 || bytesPerSecond > restingBytesPerSecondMax ? 1 : 1 / 2
}
