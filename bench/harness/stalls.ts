/**
 * Measures the longest event loop stall, with and without garbage collection pauses. Call `turn()` in a separate loop while
 * the workload runs: the time between two turns is the time that other code took.
 */

import { PerformanceObserver } from 'node:perf_hooks'

export class StallWatch {
  #turnedMs = performance.now()
  #longestMs = 0
  #longestWithoutGcMs = 0
  #longestGcMs = 0
  #collections: { readonly startMs: number; readonly durationMs: number }[] = []
  readonly #gaps: { readonly startMs: number; readonly endMs: number }[] = []
  readonly #observer: PerformanceObserver

  constructor() {
    this.#observer = new PerformanceObserver((list) => {
      for (const { startTime, duration } of list.getEntries()) {
        this.#collections.push({ startMs: startTime, durationMs: duration })
      }
    })
    this.#observer.observe({ entryTypes: ['gc'] })
  }

  /** Yields to the event loop and records how long that took. */
  async turn(): Promise<void> {
    await new Promise<void>((resolve) => setImmediate(resolve))
    this.#note()
    this.#turnedMs = performance.now()
  }

  #note(): void {
    const endMs = performance.now()
    const tookMs = endMs - this.#turnedMs
    if (tookMs > this.#longestMs) this.#longestMs = tookMs
    // Keep only gaps that could be the longest. They are evaluated once their GC pauses are known.
    if (tookMs > 1) this.#gaps.push({ startMs: this.#turnedMs, endMs })
    if (this.#gaps.length >= 10_000) this.#settle()
  }

  #settle(): void {
    for (const { startMs, endMs } of this.#gaps) {
      let collectedMs = 0
      for (const collection of this.#collections) {
        if (collection.startMs < endMs && collection.startMs + collection.durationMs > startMs) {
          collectedMs += collection.durationMs
        }
      }
      this.#longestGcMs = Math.max(this.#longestGcMs, collectedMs)
      this.#longestWithoutGcMs = Math.max(this.#longestWithoutGcMs, endMs - startMs - collectedMs)
    }
    this.#gaps.length = 0
    this.#collections = []
  }

  /** Stops measuring. */
  async end(): Promise<{ readonly longestMs: number; readonly withoutGcMs: number; readonly gcMs: number }> {
    // The observer is notified of GC pauses a turn later.
    for (let i = 0; i < 3; i++) await new Promise<void>((resolve) => setImmediate(resolve))
    for (const { startTime, duration } of this.#observer.takeRecords()) {
      this.#collections.push({ startMs: startTime, durationMs: duration })
    }
    this.#settle()
    this.#observer.disconnect()
    return { longestMs: this.#longestMs, withoutGcMs: this.#longestWithoutGcMs, gcMs: this.#longestGcMs }
  }
}
