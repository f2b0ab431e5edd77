/** Decides when a compaction must pause: a slice ends with its time or with its bytes. */

import { KiB } from '@orbitkv/base'
import { type Clock, upkeepPieceBytes } from '@orbitkv/runtime'
import { type LogConfig, piecesPerSlice } from '../config.ts'

/** The clock is checked after this many bytes, since large records are slow to copy and slower to compress. */
const bytesPerCheck = 32 * KiB

export class SliceBudget {
  readonly #clock: Clock
  readonly #config: LogConfig
  #endMs = Number.NEGATIVE_INFINITY
  #bytes = 0
  #uncheckedBytes = 0

  constructor(clock: Clock, config: LogConfig) {
    this.#clock = clock
    this.#config = config
  }

  get isSpent(): boolean {
    return this.#bytes >= upkeepPieceBytes || this.#clock.monotonic() >= this.#endMs
  }

  renew(): void {
    this.#endMs = this.#clock.monotonic() + this.#config.sliceMs / piecesPerSlice
    this.#bytes = 0
  }

  spend(bytes: number): void {
    this.#bytes += bytes
    this.#uncheckedBytes += bytes
  }

  /** Whether so much was spent since this last returned true that the caller should read `isSpent`. */
  isCheckDue(): boolean {
    if (this.#uncheckedBytes < bytesPerCheck) return false
    this.#uncheckedBytes = 0
    return true
  }
}
