/** A shard's long polls and other waiting requests, grouped by topic. */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'

const { subscriptionsMax } = actorLimits
/** An idle poll returns after this long, which tells the gateway that the leader is alive. */
const pollMs = 3 * second

export class Waiters {
  readonly #clock: Clock
  readonly #byTopic = new Map<string, Set<() => void>>()
  readonly #waitMs: number
  readonly #what: string
  #count = 0

  constructor(clock: Clock, waitMs = pollMs, what = 'subscriptions') {
    this.#clock = clock
    this.#waitMs = waitMs
    this.#what = what
  }

  /** Resolves when the topic is woken, or after `waitMs`. Throws `actors.overloaded` if too many polls are waiting. */
  wait(topic: string): Promise<void> {
    if (this.#count >= subscriptionsMax) throw actorErrors.overloaded({ max: subscriptionsMax, what: this.#what })
    const waiters = this.#byTopic.get(topic) ?? new Set()
    this.#byTopic.set(topic, waiters)
    this.#count++
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel()
        waiters.delete(wake)
        if (waiters.size === 0) this.#byTopic.delete(topic)
        this.#count--
        resolve()
      }
      const timer = this.#clock.after(this.#waitMs, wake)
      waiters.add(wake)
    })
  }

  wake(topic: string): void {
    for (const wake of this.#byTopic.get(topic) ?? []) wake()
  }

  wakeAll(): void {
    for (const topic of this.#byTopic.keys()) this.wake(topic)
  }
}
