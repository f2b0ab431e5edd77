/**
 * Notices a forgotten `await` in the function of a transaction, which would otherwise commit half of its writes. The client
 * shares this code, so nothing here may import Node modules.
 *
 * Invariant: a transaction commits only once none of its reads is running, and only if it has written nothing since its
 * function returned.
 */

import { indexErrors } from '../index-errors.ts'

/** The code that awaits a read resumes within this many microtasks of the read's end. */
const resumingTicks = 4

export class RunningReads {
  #runningCount = 0
  #startedCount = 0
  #onIdle: (() => void) | undefined
  #hasReturned = false
  #lateWrite: Error | undefined

  readonly #endRead = (): void => {
    if (--this.#runningCount === 0) this.#onIdle?.()
  }

  track<Result>(read: Promise<Result>): Promise<Result> {
    this.#runningCount++
    this.#startedCount++
    // One more microtask lets a function that has not awaited this read be seen to return before the read's caller resumes.
    const seen = read.then()
    seen.then(this.#endRead, this.#endRead)
    return seen
  }

  /** Tracks each step of a range. */
  trackSteps<Item>(range: AsyncIterable<Item>): AsyncIterableIterator<Item> {
    const steps = range[Symbol.asyncIterator]()
    return {
      next: () => this.track(steps.next()),
      return: async () => (await steps.return?.()) ?? { done: true, value: undefined },
      [Symbol.asyncIterator]() {
        return this
      },
    }
  }

  noteWrite(): void {
    if (this.#hasReturned) this.#lateWrite ??= indexErrors.transaction_not_awaited()
  }

  /** Call it when the function has returned. `turn` resolves once the event loop has run all microtasks. */
  async end(turn: () => Promise<void>): Promise<void> {
    this.#hasReturned = true
    for (let seen = 0; seen < this.#startedCount; ) {
      seen = this.#startedCount
      if (this.#runningCount === 0) for (let tick = 0; tick < resumingTicks; tick++) await undefined
      else {
        await new Promise<void>((resolve) => (this.#onIdle = resolve))
        await turn()
      }
    }
    if (this.#lateWrite !== undefined) throw this.#lateWrite
  }
}
