/** Sleep that others can cut short: for work that pauses until a time has passed or something has happened, whichever is first. */

import type { Clock } from './clock.ts'

export class Sleeper {
  readonly #clock: Clock
  #sleep: Promise<void> | undefined
  #end: (() => void) | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves after so long, or at `wake`. Who comes while another sleeps wakes with that one. */
  sleep(ms: number): Promise<void> {
    this.#sleep ??= new Promise((end) => {
      this.#end = end
      void this.#clock.sleep(ms).then(() => {
        if (this.#end === end) this.wake()
      })
    })
    return this.#sleep
  }

  /** Ends the sleep under way; it has no effect on a later one. */
  wake(): void {
    this.#end?.()
    this.#sleep = this.#end = undefined
  }
}
