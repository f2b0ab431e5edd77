/**
 * The table scrub: verifies a table slowly in the background, so that corruption is found while a backup or replica still
 * has the data. Log segments have their own scrub.
 *
 * Passes start at fixed wall clock times, which differ between stores, so restarts do not postpone them.
 */

import { hasCode, messageOf, OrbitError } from '@orbitkv/base'
import type { Fault, Pace, VerifyReport } from '@orbitkv/engine'
import { type LogSettings, scrubJob } from '@orbitkv/log'
import type { Clock, Timer, UpkeepJob } from '@orbitkv/runtime'

export interface TableScrubOptions {
  readonly clock: Clock
  readonly config: LogSettings
  readonly storeId: string
  /** The table's directory. */
  readonly directory: string
  /** Fails with `engine.closed` once the store closes. */
  readonly verify: (pace: Pace) => Promise<VerifyReport>
  readonly onFault: (fault: Fault) => void
}

export class TableScrub {
  scrubbedBytes = 0
  /** The corruption that the last pass found. */
  faultCount = 0
  readonly #options: TableScrubOptions
  #timer: Timer | undefined
  readonly #upkeep: UpkeepJob
  #isStopped = false

  constructor(options: TableScrubOptions) {
    this.#options = options
    this.#upkeep = scrubJob(options)
  }

  start(): void {
    const { clock, config, storeId } = this.#options
    if (config.scrubBytesPerSecond === 0 || this.#isStopped) return
    const sinceMs = (clock.now() + Number.parseInt(storeId.slice(0, 8), 16)) % config.scrubEveryMs
    this.#timer = clock.after(config.scrubEveryMs - sinceMs, () => void this.#pass())
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#upkeep.wake()
  }

  async #pass(): Promise<void> {
    const { verify, onFault, directory } = this.#options
    this.#upkeep.begin()
    try {
      this.faultCount = (await verify((bytes) => this.#wait(bytes))).faults.length
    } catch (error) {
      // Other failures, such as a lack of file descriptors, say nothing about the data.
      if (hasCode(error, 'disk.failed')) {
        this.faultCount = 1
        onFault({ file: directory, offset: 0, problem: messageOf(error) })
      } else if (!(error instanceof OrbitError)) throw error
    }
    this.start()
  }

  async #wait(bytes: number): Promise<void> {
    this.scrubbedBytes += bytes
    if (!this.#isStopped) await this.#upkeep.rest(bytes)
  }
}
