/** The released form of a job of upkeep. */

import { type Clock, Upkeep } from '@orbitkv/runtime'

/** @deprecated Use `Upkeep` of @orbitkv/runtime. */
export class Pacer {
  readonly #clock: Clock
  readonly #upkeep: Upkeep

  constructor(clock: Clock) {
    this.#clock = clock
    this.#upkeep = new Upkeep(clock)
  }

  async rest(delayMsMin = 0): Promise<void> {
    await Promise.all([this.#upkeep.rest(), this.#clock.sleep(delayMsMin)])
    this.#upkeep.begin()
  }
}
