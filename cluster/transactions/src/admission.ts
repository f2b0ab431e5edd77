/**
 * Limits the transactions that one coordinator runs at a time; the others wait in arrival order, before they take a lock.
 *
 * Transactions that run together pass through each step in one turn of the event loop, and hold their locks until all
 * have finished it. An unlimited burst would therefore block the node's event loop, and lock waits would time out.
 */

import { routingErrors } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'

const runningMax = 512
const waitingMax = 65_536
/** A transaction that takes longer is waiting for a lock or an unavailable shard, and gives up its place. */
const runningMsMax = 1000

export class Admission {
  readonly #clock: Clock
  /** The start time of each running transaction, oldest first. */
  readonly #running = new Map<string, number>()
  /** Empty unless `runningMax` transactions are running. */
  readonly #waiting = new Map<string, () => void>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Undefined if the transaction may start at once. Throws `routing.overloaded`. */
  enter(id: string): Promise<void> | undefined {
    if (this.#running.size < runningMax) return void this.#running.set(id, this.#clock.monotonic())
    if (this.#waiting.size >= waitingMax) throw routingErrors.overloaded({ max: waitingMax })
    return new Promise((resolve) => this.#waiting.set(id, resolve))
  }

  leave(id: string): void {
    if (!this.#running.delete(id)) return
    for (const [next, start] of this.#waiting) {
      this.#waiting.delete(next)
      this.#running.set(next, this.#clock.monotonic())
      // Start in a later turn. Otherwise transactions that fail at once could drain the whole queue in this one.
      void this.#clock.turn().then(start)
      break
    }
  }

  tick(): void {
    const oldMs = this.#clock.monotonic() - runningMsMax
    for (const [id, startedMs] of this.#running) {
      if (startedMs > oldMs) break
      this.leave(id)
    }
  }
}
