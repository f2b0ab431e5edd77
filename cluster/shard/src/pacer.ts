/** Limits background work to a share of the time. Steps take longer on a busy node, so the rests there grow too. */

import type { Clock } from '@orbitkv/runtime'

const restPerWork = 4
/** Bounds the cost of one slow step, and the wait of a shutdown. */
const restMsMax = 200

export class Pacer {
  readonly #clock: Clock
  #stepStartedMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#stepStartedMs = clock.monotonic()
  }

  /** Call between steps. */
  async rest(delayMsMin = 0): Promise<void> {
    const workMs = this.#clock.monotonic() - this.#stepStartedMs
    await this.#clock.sleep(Math.max(delayMsMin, Math.min(restMsMax, restPerWork * workMs)))
    this.#stepStartedMs = this.#clock.monotonic()
  }
}
