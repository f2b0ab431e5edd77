/**
 * Schedules the retries of conflicting transactions.
 *
 * Transactions that conflicted on the same key retry one at a time through a FIFO queue, called a lane. If they all retried
 * at once, all but one would conflict again. From the third attempt on, they also back off for a random number of turns.
 */

import type { Clock, RandomUint32 } from '@orbitkv/runtime'

/**
 * The longest wait in a retry queue. The wait is limited because the transaction ahead may never finish, or may be
 * waiting for the one behind it.
 */
const laneWaitMsMax = 100
const turnsMax = 64

export class Retries {
  readonly #clock: Clock
  readonly #randomUint32: RandomUint32
  /** For each retry queue in use, a promise that resolves when its last transaction leaves. */
  readonly #lanes = new Map<number, Promise<void>>()

  constructor(clock: Clock, randomUint32: RandomUint32) {
    this.#clock = clock
    this.#randomUint32 = randomUint32
  }

  /**
   * Joins the retry queue `lane` and waits for the transactions ahead. Resolves to a function that leaves the queue.
   */
  async enter(lane: number): Promise<() => void> {
    const before = this.#lanes.get(lane)
    let open: () => void = () => {}
    const mine = new Promise<void>((resolve) => {
      open = resolve
    })
    this.#lanes.set(lane, mine)
    if (before !== undefined) await Promise.race([before, this.#clock.sleep(laneWaitMsMax)])
    return () => {
      open()
      if (this.#lanes.get(lane) === mine) this.#lanes.delete(lane)
    }
  }

  /**
   * Yields for a random number of event loop turns before the third and later attempts. Attempts are numbered from 1.
   */
  async backOff(attempt: number): Promise<void> {
    if (attempt < 3) return
    const most = Math.min(turnsMax, 2 ** (attempt - 2))
    const turns = 1 + (this.#randomUint32() % most)
    for (let turn = 0; turn < turns; turn++) await this.#clock.turn()
  }
}
