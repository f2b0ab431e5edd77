/** Long polls for the next event of an instrument. A poll ends after a few seconds at most, with or without an event. */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { ordersErrors } from './errors.ts'

const waitMsMax = 3 * second
const waitersMax = 10_000

/** All polls of an instrument wait for the same event, so they share a promise. */
interface Wait {
  readonly after: number
  readonly untilMs: number
  readonly done: Promise<void>
  readonly wake: () => void
}

export class EventWaiters {
  readonly #clock: Clock
  readonly #waits = new Map<string, Wait>()
  #count = 0
  #isClosed = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  async wait(instrument: string, after: number): Promise<void> {
    if (this.#isClosed) return
    if (this.#count >= waitersMax) throw ordersErrors.too_many_streams({ max: waitersMax })
    if (!this.#waits.has(instrument)) {
      let wake!: () => void
      const done = new Promise<void>((resolve) => {
        wake = resolve
      })
      this.#waits.set(instrument, { after, untilMs: this.#clock.monotonic() + waitMsMax, done, wake })
    }
    this.#count++
    await this.#waits.get(instrument)!.done
    this.#count--
  }

  wake(instrument: string): void {
    this.#waits.get(instrument)?.wake()
    this.#waits.delete(instrument)
  }

  wakeWhere(isDue: (instrument: string, after: number) => boolean): void {
    for (const [instrument, { after }] of this.#waits) if (isDue(instrument, after)) this.wake(instrument)
  }

  wakeOverdue(): void {
    const nowMs = this.#clock.monotonic()
    this.wakeWhere((instrument) => this.#waits.get(instrument)!.untilMs <= nowMs)
  }

  close(): void {
    this.#isClosed = true
    this.wakeWhere(() => true)
  }
}
