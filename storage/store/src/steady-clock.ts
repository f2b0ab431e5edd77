/**
 * The store's clock. It follows the wall clock but never goes backwards, so an expired key stays expired.
 *
 * While the wall clock is behind, for example after a wrong setting was corrected, time advances with the monotonic clock,
 * so keys still get their full time to live.
 */

import type { Clock, Timer, TimerOptions } from '@orbitkv/runtime'

const leadStepMs = 1000

export class SteadyClock implements Clock {
  /** How far this clock was ahead of the wall clock at the last reading. */
  skewMs = 0
  /** See `Owner.leadMs`. */
  leadMs = 0
  readonly base: Clock
  #newest = 0
  /** The offset that converts the monotonic clock to the store's time. Set only while the wall clock is behind. */
  #offsetMs: number | undefined

  constructor(clock: Clock) {
    this.base = clock
  }

  now(): number {
    return this.notBefore(0)
  }

  /** Returns the current time, after first advancing this clock to `time` if that is later. */
  notBefore(time: number): number {
    const wall = this.base.now()
    if (wall >= this.#newest && wall >= time) {
      this.#offsetMs = undefined
      this.#newest = wall
      this.skewMs = 0
      this.leadMs = 0
      return wall
    }
    const now = this.#advanceMonotonically(time)
    this.skewMs = now - wall
    if (Math.abs(this.skewMs - this.leadMs) >= leadStepMs) this.leadMs = this.skewMs
    return now
  }

  /** Forgets earlier readings, so that the next one may go backwards. */
  reset(): void {
    this.#newest = 0
    this.#offsetMs = undefined
  }

  #advanceMonotonically(time: number): number {
    const monotonic = this.base.monotonic()
    const now = monotonic + (this.#offsetMs ?? Number.NEGATIVE_INFINITY)
    const least = Math.max(this.#newest, time)
    if (now < least) this.#offsetMs = least - monotonic
    this.#newest = Math.max(Math.floor(now), least)
    return this.#newest
  }

  monotonic(): number {
    return this.base.monotonic()
  }

  after(delayMs: number, run: () => void, options?: TimerOptions): Timer {
    return this.base.after(delayMs, run, options)
  }

  turn(): Promise<void> {
    return this.base.turn()
  }

  sleep(ms: number): Promise<void> {
    return this.base.sleep(ms)
  }
}
