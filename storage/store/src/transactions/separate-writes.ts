/**
 * Notices when the function of a transaction writes to the store other than through its `tx`. Such a write stays, is repeated
 * by every attempt, and conflicts with the transaction if that has read its key. Only transactions.ts uses this.
 *
 * Invariant: no context is tracked unless a watched attempt is running, because on Node 22 that slows every promise.
 */

import { AsyncLocalStorage } from 'node:async_hooks'

export interface Watched {
  hasWrittenSeparately: boolean
}

export class SeparateWrites {
  readonly #current = new AsyncLocalStorage<Watched>()
  #watchedCount = 0

  /** Call it for every write to the store. */
  note(): void {
    const watched = this.#watchedCount === 0 ? undefined : this.#current.getStore()
    if (watched !== undefined) watched.hasWrittenSeparately = true
  }

  async watch<Result>(watched: Watched, run: () => Result | PromiseLike<Result>): Promise<Result> {
    this.#watchedCount++
    try {
      return await this.#current.run(watched, run)
    } finally {
      if (--this.#watchedCount === 0) this.#current.disable()
    }
  }
}
