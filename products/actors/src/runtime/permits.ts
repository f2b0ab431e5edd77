/** A semaphore with priorities and cancellable waits. It limits how many calls of one actor type run at once. */

/**
 * Lower numbers go first: 0 for a method that resumes after a wait, 1 for a new call, and 2 for a message or reminder,
 * for which no caller is waiting.
 */
export type Priority = 0 | 1 | 2

interface Waiter {
  readonly granted: Promise<void>
  readonly wake: () => void
}

export class Permits {
  /** The number of permits. It may change when the actor module is reloaded. */
  limit: number
  /** How many calls are inside asynchronous code. The other holders of permits wait for the disk. */
  awaitingTurns = 0
  readonly #holders = new Set<object>()
  readonly #queues = [new Map<object, Waiter>(), new Map<object, Waiter>(), new Map<object, Waiter>()]

  constructor(limit: number) {
    this.limit = limit
  }

  waiting(priority: Priority): number {
    return this.#queues[priority].size
  }

  tryTake(who: object): boolean {
    this.#grant()
    if (this.#holders.size < this.limit) this.#holders.add(who)
    return this.#holders.has(who)
  }

  /** Queues for a permit. Resolves once `who` holds one, or when `leave` removes `who` from the queue. */
  wait(who: object, priority: Priority): Promise<void> {
    const queue = this.#queues[priority]
    const earlier = queue.get(who)
    if (earlier !== undefined) return earlier.granted
    const { promise: granted, resolve: wake } = Promise.withResolvers<void>()
    queue.set(who, { granted, wake })
    return granted
  }

  /** Releases the permit or leaves the queue, whichever applies. */
  leave(who: object): void {
    if (this.#holders.delete(who)) {
      this.#grant()
      return
    }
    for (const queue of this.#queues) {
      queue.get(who)?.wake()
      queue.delete(who)
    }
  }

  #grant(): void {
    for (const queue of this.#queues) {
      if (queue.size === 0) continue
      for (const [who, { wake }] of queue) {
        if (this.#holders.size >= this.limit) return
        queue.delete(who)
        this.#holders.add(who)
        wake()
      }
    }
  }
}
