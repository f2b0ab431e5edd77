/**
 * Time and timers. Code outside `apps/` never calls Date.now, performance.now or setTimeout; it is given a Clock.
 *
 * Implementations: `realClock` here, and `SimulatedClock` (simulated/clock.ts), which advances only on request.
 */

// Imported because jsdom replaces or removes the globals.
import { clearTimeout, setImmediate, setTimeout } from 'node:timers'
import { sinceBoot } from './boot-time.ts'

export interface Clock {
  /** The clock whose timers this one uses. Upkeep on the two shares one schedule. */
  readonly base?: Clock
  /** The clock whose time this one corrects. Periodic work on the two shares its timers. */
  readonly system?: Clock
  /** Unix time in whole milliseconds. It may step backwards, so callers that need ordering must take the maximum. */
  now(): number
  /** Fractional milliseconds from an arbitrary origin. Never decreases; use it to measure durations. */
  monotonic(): number
  /** Like `monotonic`, but keeps counting while the machine is suspended, so that a leader's lease expires on time. */
  sinceBoot?(): number
  /** Calls `run` once after `delayMs`. The timer keeps the process alive only with the `keepsAlive` option. */
  after(delayMs: number, run: () => void, options?: TimerOptions): Timer
  /** Yields to the event loop: resolves in a later iteration, after pending work has run. No time needs to pass. */
  turn(): Promise<void>
  /** Resolves after `ms`. Unlike a timer, it keeps the process alive. */
  sleep(ms: number): Promise<void>
}

export interface Timer {
  cancel(): void
}

export interface TimerOptions {
  readonly keepsAlive: boolean
}

/**
 * Options that keep the process alive. Use them for a timer that a caller is waiting on, such as a retry delay or a
 * deadline, and cancel the timer when the wait ends.
 */
export const awaited: TimerOptions = { keepsAlive: true }

const settled = Promise.resolve()

/** Like `queueMicrotask`, which Jest's fake timers replace. */
export function inMicrotask(run: () => void): void {
  void settled.then(run)
}

/** Runs after the pending promise callbacks. Fake timers mark the functions that they replace with their `clock`. */
export function afterMicrotasks(run: () => void): void {
  if ('clock' in process.nextTick) setImmediate(run)
  else process.nextTick(run)
}

export const realClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  sinceBoot,
  after(delayMs, run, options) {
    const handle = setTimeout(run, delayMs)
    if (options?.keepsAlive !== true) handle.unref()
    return { cancel: () => clearTimeout(handle) }
  },
  turn: () => new Promise((resolve) => void setImmediate(resolve)),
  sleep: (ms) => new Promise((resolve) => void setTimeout(resolve, ms)),
}
