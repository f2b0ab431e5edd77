/** Measures event loop lag: how late a timer fires that is due every 100 ms. It detects blocking from any cause. */

import type { Clock, Timer } from '@orbitkv/runtime'
import { Durations } from './durations.ts'

const intervalMs = 100

export class LoopLag {
  readonly durations = new Durations()
  /** The latest measurement. */
  lastMicroseconds = 0
  /** Called with each measurement. */
  onMeasured: (microseconds: number) => void = () => {}
  readonly #clock: Clock
  #dueMs = 0
  #timer: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
    this.#schedule()
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #schedule(): void {
    this.#dueMs = this.#clock.monotonic() + intervalMs
    this.#timer = this.#clock.after(intervalMs, () => {
      this.lastMicroseconds = Math.max(0, this.#clock.monotonic() - this.#dueMs) * 1000
      this.durations.add(this.lastMicroseconds)
      this.#schedule()
      this.onMeasured(this.lastMicroseconds)
    })
  }
}
