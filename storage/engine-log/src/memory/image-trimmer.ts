/**
 * Frees the in-memory copy (image) of a sealed segment that has little live data, so that old versions do not take up
 * process memory. The segment is then read through a file mapping. Only the newest put of a key counts as live here,
 * even if older versions are retained.
 */

import { OrbitError } from '@orbitkv/base'
import type { Log } from '@orbitkv/log'
import type { Clock, Timer } from '@orbitkv/runtime'
import type { Superseded } from '../versions/superseded.ts'

const intervalMs = 1000

export class ImageTrimmer {
  readonly #log: Log
  readonly #clock: Clock
  readonly #superseded: Superseded
  #timer: Timer | undefined
  #isStopped = false

  constructor(log: Log, clock: Clock, superseded: Superseded) {
    this.#log = log
    this.#clock = clock
    this.#superseded = superseded
  }

  start(): void {
    const log = this.#log
    // A segment that a compaction is still writing is not in `log.segments` yet, and counts as having no dead bytes.
    log.deadBytesOf = (number) => (log.segments[number]?.end ?? 0) - this.#superseded.liveBytes(number)
    log.images.onKeep = () => this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #schedule(): void {
    if (!this.#isStopped) this.#timer ??= this.#clock.after(intervalMs, () => this.#trim())
  }

  #trim(): void {
    this.#timer = undefined
    try {
      if (this.#log.trimImages()) this.#schedule()
    } catch (error) {
      // If the file cannot be mapped, keep its in-memory copy and try again when the next segment is sealed.
      if (!(error instanceof OrbitError)) throw error
    }
  }
}
