/** Asks the primary about all idle replicas of a worker in one call, so that an idle shard costs no message of its own. */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { hasFallenSilent } from './primary-link.ts'
import type { Call, LogEnd, ReadReply } from './protocol.ts'

export interface Answer {
  readonly reply: ReadReply
  /** The wall time at which the request left. */
  readonly askedAt: number
}

export const pollMs = 50
/** How long the replicas read for themselves after a poll has failed. */
const retryMs = 5 * second
const unchanged: ReadReply = { kind: 'log', batches: undefined, isCaughtUp: true }

export class IdlePoll {
  readonly #clock: Clock
  readonly #callPrimary: Call
  readonly #ends: LogEnd[] = []
  #next: Promise<Map<number, Answer>> | undefined
  #retryAtMs = 0

  constructor(clock: Clock, callPrimary: Call) {
    this.#clock = clock
    this.#callPrimary = callPrimary
  }

  /** Joins the next poll, which leaves within `pollMs`. Without an answer, the replica must read for itself. */
  async ask(origin: string, end: LogEnd): Promise<Answer | undefined> {
    const [shard] = end
    this.#ends.push(end)
    this.#next ??= this.#poll(origin)
    return (await this.#next).get(shard)
  }

  async #poll(origin: string): Promise<Map<number, Answer>> {
    await this.#clock.sleep(pollMs)
    const ends = this.#ends.splice(0)
    const askedAt = this.#clock.now()
    const answers = new Map<number, Answer>()
    this.#next = undefined
    if (this.#clock.monotonic() < this.#retryAtMs) return answers
    try {
      const changes = new Map(await this.#callPrimary('region.poll', { origin, ends }))
      for (const [shard] of ends) {
        const reply = changes.has(shard) ? changes.get(shard) : unchanged
        if (reply !== undefined) answers.set(shard, { reply, askedAt })
      }
    } catch (error) {
      // Only the call that was under way learns of the silence. The replicas' reads meet any other error again.
      if (hasFallenSilent(error)) throw error
      this.#retryAtMs = this.#clock.monotonic() + retryMs
    }
    return answers
  }
}
