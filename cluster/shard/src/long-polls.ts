/**
 * The requests that wait on a shard for something to happen, by topic: the watches of keys, etcd, actors and orders.
 *
 * Waits are short, so that the caller learns that its leader is alive. The caller keeps its own position, so that it
 * can resume under another leader. A service calls `wakeAll` when it drains or stops.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'

/** The most watches of one kind on a shard. It is well above 10,000, since the clients of all protocols share it. */
export const longPollsMax = 50_000

export interface LongPollOptions {
  /** Default: 3 s. */
  readonly waitMs?: number
  /** Throws the service's error if no more polls may wait. Absent if the service bounds them itself. */
  readonly admit?: (waitingCount: number) => void
}

export class LongPolls<Topic, Value = void> {
  readonly #clock: Clock
  readonly #options: LongPollOptions
  readonly #byTopic = new Map<Topic, Set<(value?: Value) => void>>()
  #count = 0

  constructor(clock: Clock, options: LongPollOptions = {}) {
    this.#clock = clock
    this.#options = options
  }

  get count(): number {
    return this.#count
  }

  /** Resolves to the value with which the topic is woken, or after `waitMs` to what `timedOut` returns then. */
  wait(topic: Topic, timedOut?: () => Value): Promise<Value | undefined> {
    const { admit, waitMs = 3 * second } = this.#options
    admit?.(this.#count)
    const polls = this.#byTopic.get(topic) ?? new Set()
    this.#byTopic.set(topic, polls)
    this.#count++
    return new Promise((resolve) => {
      const wake = (value?: Value): void => {
        timer.cancel()
        polls.delete(wake)
        if (polls.size === 0) this.#byTopic.delete(topic)
        this.#count--
        resolve(value)
      }
      const timer = this.#clock.after(waitMs, () => wake(timedOut?.()))
      polls.add(wake)
    })
  }

  wake(topic: Topic, value?: Value): void {
    const polls = this.#byTopic.get(topic)
    if (polls !== undefined) for (const wake of polls) wake(value)
  }

  wakeAll(value?: Value): void {
    for (const topic of this.#byTopic.keys()) this.wake(topic, value)
  }
}
