/** The released form of a job of upkeep. */

import { type Clock, UpkeepJob } from '@orbitkv/runtime'

/** @deprecated Use `UpkeepJob` of @orbitkv/runtime. */
export class Pacer {
  readonly #clock: Clock
  readonly #upkeep: UpkeepJob

  constructor(clock: Clock) {
    this.#clock = clock
    this.#upkeep = new UpkeepJob(clock)
  }

  async rest(delayMsMin = 0): Promise<void> {
    await Promise.all([this.#upkeep.rest(), this.#clock.sleep(delayMsMin)])
    this.#upkeep.begin()
  }
}
