/** Latencies in microseconds, recorded to three significant digits in Node's HDR histogram. */

import { createHistogram } from 'node:perf_hooks'

export class Histogram {
  readonly #nanoseconds = createHistogram()

  get count(): number {
    return this.#nanoseconds.count
  }

  record(microseconds: number): void {
    this.#nanoseconds.record(Math.max(1, Math.round(microseconds * 1000)))
  }

  /** Returns the latency at the quantile `share` (above 0, at most 1), or 0 if nothing was recorded. */
  percentile(share: number): number {
    return this.count === 0 ? 0 : this.#nanoseconds.percentile(share * 100) / 1000
  }
}
