/**
 * Queues for the retries of conflicting transactions, in the store and in the client. Transactions that conflicted on
 * the same key retry one at a time, in order. If they all retried at once, all but one would conflict again.
 *
 * A queue only schedules: every attempt is still validated. A turn is limited, because its holder may never finish, or
 * may be waiting for a transaction behind it. The limit doubles whenever it is reached, so slow transactions queue too.
 */

import type { Clock, Timer } from '@orbitkv/runtime/portable'

const turnMsMin = 100
const turnMsMax = 10_000

interface Queue {
  holder: object
  /** The function that resumes each waiting transaction, in order of arrival. */
  readonly waiting: Map<object, () => void>
  /** Whether a holder has conflicted during its turn. */
  isOvertaken: boolean
  turnMs: number
  timer?: Timer
}

export class RetryQueues<Name> {
  readonly #clock: Pick<Clock, 'after'>
  readonly #queues = new Map<Name, Queue>()
  readonly #joined = new Map<object, Name>()

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0
  }

  /** Whether a first attempt should join this queue instead of committing, so that those in it do not starve. */
  mustJoin(name: Name): boolean {
    return this.#queues.get(name)?.isOvertaken === true
  }

  /** Resolves when it is the transaction's turn, to whether the queue held others. A holder keeps its turn. */
  async enter(transaction: object, name: Name): Promise<boolean> {
    if (this.#joined.get(transaction) !== name) this.leave(transaction)
    this.#joined.set(transaction, name)
    const queue = this.#queues.get(name)
    if (queue === undefined) {
      this.#queues.set(name, { holder: transaction, waiting: new Map(), isOvertaken: false, turnMs: turnMsMin })
      return false
    }
    if (queue.holder === transaction) {
      queue.isOvertaken = true
      this.#limitTurn(queue)
      return queue.waiting.size > 0
    }
    return new Promise((resolve) => {
      queue.waiting.set(transaction, () => resolve(true))
      if (queue.waiting.size === 1) this.#limitTurn(queue)
    })
  }

  leave(transaction: object): void {
    const name = this.#joined.get(transaction) as Name
    const queue = this.#queues.get(name)
    this.#joined.delete(transaction)
    if (queue?.holder !== transaction) return
    if (queue.waiting.size === 0) this.#queues.delete(name)
    else this.#passTurn(queue)
  }

  #passTurn(queue: Queue): void {
    const [[next, resume]] = queue.waiting
    queue.waiting.delete(next)
    queue.holder = next
    this.#limitTurn(queue)
    resume()
  }

  #limitTurn(queue: Queue): void {
    queue.timer?.cancel()
    if (queue.waiting.size === 0) return
    const endTurn = (): void => {
      queue.turnMs = Math.min(2 * queue.turnMs, turnMsMax)
      this.#passTurn(queue)
    }
    queue.timer = this.#clock.after(queue.turnMs, endTurn, { keepsAlive: true })
  }
}
