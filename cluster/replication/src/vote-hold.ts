/**
 * A follower's side of the read lease (rule 11): after confirming a round, it waits before it enters a newer epoch.
 *
 * The monotonic clock is enough here: if it stops, the wait only gets longer.
 */

import type { Clock } from '@orbitkv/runtime'

const pollMs = 2

export class VoteHold {
  readonly #clock: Clock
  #confirmedAtMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    // The process before this one may have confirmed a round just before it ended.
    this.#confirmedAtMs = clock.monotonic()
  }

  noteConfirmation(): void {
    this.#confirmedAtMs = this.#clock.monotonic()
  }

  /** The leader has given up its lease for good. */
  release(): void {
    this.#confirmedAtMs = Number.NEGATIVE_INFINITY
  }

  /** Waits until the hold has ended. The replica must already have stopped confirming rounds. */
  async waitOut(holdMs: number): Promise<void> {
    while (this.#clock.monotonic() < this.#confirmedAtMs + holdMs) await this.#clock.sleep(pollMs)
  }
}
