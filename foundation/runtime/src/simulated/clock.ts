/**
 * A clock that advances only on request, for tests and cluster simulation.
 *
 * Invariants: timers run in order of due time, and then of creation. Each sees its due time as the current time. Stepping
 * the wall clock in either direction does not affect timers.
 */

// Imported because a test runner's fake timers may replace the member of `process`.
import { nextTick } from 'node:process'
import { assert, MinHeap } from '@orbitkv/base'
import { type Clock, realClock, type Timer } from '../clock.ts'

interface Entry extends Timer {
  readonly dueMs: number
  readonly order: number
  readonly run: () => void
  isCancelled: boolean
}

/** More timers than this in one advance indicate a timer that rearms itself with no delay. */
const timersPerAdvanceMax = 10_000_000

export class SimulatedClock implements Clock {
  #monotonicMs = 0
  /** The wall clock minus the monotonic clock. */
  #wallOffsetMs: number
  #order = 0
  readonly #timers = new MinHeap(isBefore)

  /** `startMs` is the initial wall time in Unix milliseconds; by default, the start of 2024. */
  constructor(startMs = Date.UTC(2024, 0, 1)) {
    this.#wallOffsetMs = startMs
  }

  now(): number {
    return Math.floor(this.#wallOffsetMs + this.#monotonicMs)
  }

  monotonic(): number {
    return this.#monotonicMs
  }

  after(delayMs: number, run: () => void): Timer {
    const entry: Entry = {
      dueMs: this.#monotonicMs + Math.max(0, delayMs),
      order: this.#order++,
      run,
      isCancelled: false,
      cancel() {
        entry.isCancelled = true
      },
    }
    this.#timers.push(entry)
    return entry
  }

  turn(): Promise<void> {
    return turn()
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.after(ms, resolve))
  }

  /** Steps only the wall clock, as an operator or NTP would. A negative value steps it back. */
  stepWall(stepMs: number): void {
    this.#wallOffsetMs += stepMs
  }

  /** Milliseconds until the next timer is due; undefined when none is armed. */
  nextTimerMs(): number | undefined {
    const next = this.#peek()
    return next === undefined ? undefined : next.dueMs - this.#monotonicMs
  }

  /** Advances time and runs the timers that fall due, including those created along the way. */
  advance(ms: number): void {
    const untilMs = this.#monotonicMs + ms
    for (let ran = 0; this.#runNext(untilMs); ran++) {
      assert(ran < timersPerAdvanceMax, 'timers do not reschedule themselves forever without a delay')
    }
    this.#monotonicMs = untilMs
  }

  /** Like `advance`, but runs promises and immediates after each timer, for code that awaits between timers. */
  advanceAwaiting(ms: number): Promise<void> {
    return this.#advanceWith(ms, turn)
  }

  /** Like `advanceAwaiting`, but runs only promises between timers, which saves one event loop iteration per timer. */
  advanceSettling(ms: number): Promise<void> {
    return this.#advanceWith(ms, afterPromises)
  }

  async #advanceWith(ms: number, pause: () => Promise<void>): Promise<void> {
    const untilMs = this.#monotonicMs + ms
    await turn()
    while (this.#runNext(untilMs)) await pause()
    this.#monotonicMs = untilMs
    await turn()
  }

  #runNext(untilMs: number): boolean {
    const next = this.#peek()
    if (next === undefined || next.dueMs > untilMs) return false
    this.#timers.shift()
    this.#monotonicMs = Math.max(this.#monotonicMs, next.dueMs)
    next.run()
    return true
  }

  /** The earliest timer that was not cancelled. */
  #peek(): Entry | undefined {
    for (;;) {
      const first = this.#timers.first
      if (first === undefined || !first.isCancelled) return first
      this.#timers.shift()
    }
  }
}

function isBefore(a: Entry, b: Entry): boolean {
  return a.dueMs < b.dueMs || (a.dueMs === b.dueMs && a.order < b.order)
}

/** Waits for one iteration of the event loop, in which pending promises and immediates run. Fake timers do not affect it. */
function turn(): Promise<void> {
  return realClock.turn()
}

/** When called from a promise continuation, resolves once the microtask queue is empty. */
function afterPromises(): Promise<void> {
  return new Promise((resolve) => nextTick(resolve))
}
