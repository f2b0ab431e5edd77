/**
 * Measures how long reads block the event loop.
 *
 * Reading the clock twice costs as much as an in-memory read, so only one read in 128 is timed. After a slow read, which
 * usually means a page fault, every read is timed for a while.
 */

import type { Clock } from '@orbitkv/runtime'

const readsPerMeasure = 128
/** In-memory reads take microseconds, so anything above this counts as slow. */
const slowMs = 0.2
const readsAfterSlow = 256

/** Returned by `begin` for a read that is not timed. */
export const notMeasured = -1

export class ReadMeter {
  readonly #clock: Clock
  #readsUntilNext = 1
  #readsSinceSlow = readsAfterSlow
  /** The longest timed read. */
  longestMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Yields to the event loop during a long series of reads. */
  turn(): Promise<void> {
    return this.#clock.turn()
  }

  /**
   * Starts timing a read if it is sampled. Returns the start time, which the caller must pass to `end`, or
   * `notMeasured`.
   */
  begin(): number {
    return --this.#readsUntilNext > 0 ? notMeasured : this.#clock.monotonic()
  }

  /** Like `begin`, for operations long enough to be timed every time. */
  beginLong(): number {
    return this.#clock.monotonic()
  }

  end(startedMs: number): void {
    const ms = this.#clock.monotonic() - startedMs
    if (ms > this.longestMs) this.longestMs = ms
    this.#readsSinceSlow = ms >= slowMs ? 0 : this.#readsSinceSlow + 1
    this.#readsUntilNext = this.#readsSinceSlow < readsAfterSlow ? 1 : readsPerMeasure
  }
}
