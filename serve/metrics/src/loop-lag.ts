/** Measures event loop lag: how late a timer fires that is due every 100 ms. It detects blocking from any cause. */

import { type Clock, every, type Timer } from '@orbitkv/runtime'
import { Durations } from './durations.ts'

const intervalMs = 100

export class LoopLag {
  readonly durations = new Durations()
  /** The latest measurement. */
  lastMicroseconds = 0
  /** Called with each measurement. */
  onMeasured: (microseconds: number) => void = () => {}
  readonly #timer: Timer

  constructor(clock: Clock) {
    this.#timer = every(clock, intervalMs, (lateMs) => {
      this.lastMicroseconds = lateMs * 1000
      this.durations.add(this.lastMicroseconds)
      this.onMeasured(this.lastMicroseconds)
    })
  }

  stop(): void {
    this.#timer.cancel()
  }
}
