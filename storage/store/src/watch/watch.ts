/** Adapts a `Watcher` to the async iterator that `Store.watch` returns. */

import { storeErrors } from '../errors.ts'
import type { Watch, WatchEvent, Watcher } from './types.ts'

type Step = IteratorResult<WatchEvent, undefined>

/** The maximum number of pending `next` calls. A `for await` loop has one. */
const waitersMax = 1000

const done: Step = { done: true, value: undefined }

/** A pending call of `next`. */
interface Waiter {
  readonly resolve: (step: Step) => void
  readonly reject: (error: unknown) => void
}

export class StoreWatch implements Watch {
  readonly #watcher: Watcher
  readonly #waiters: Waiter[] = []

  /** `start` creates the watcher, which calls `ready` when an event is available. */
  constructor(start: (ready: () => void) => Watcher) {
    this.#watcher = start(() => this.#serve())
  }

  get resumeFrom(): number {
    return this.#watcher.resumeFrom
  }

  next(): Promise<Step> {
    if (this.#waiters.length === 0) {
      try {
        const step = this.#step()
        if (step !== undefined) return Promise.resolve(step)
      } catch (error) {
        return Promise.reject(error)
      }
    }
    if (this.#waiters.length >= waitersMax) return Promise.reject(storeErrors.watch_crowded({ max: waitersMax }))
    return new Promise((resolve, reject) => this.#waiters.push({ resolve, reject }))
  }

  async return(): Promise<Step> {
    this.close()
    return done
  }

  close(): void {
    this.#watcher.close()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close()
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  /** The next iterator result, or undefined if none is available yet. Throws if the watch has failed. */
  #step(): Step | undefined {
    const event = this.#watcher.take()
    if (event !== undefined) return { done: false, value: withOwnBytes(event) }
    return this.#watcher.isEnded ? done : undefined
  }

  #serve(): void {
    for (let waiter = this.#waiters[0]; waiter !== undefined; waiter = this.#waiters[0]) {
      try {
        const step = this.#step()
        if (step === undefined) return
        waiter.resolve(step)
      } catch (error) {
        waiter.reject(error)
      }
      this.#waiters.shift()
    }
  }
}

/** The watchers of a key share its events, whose bytes lie in buffers with those of other keys. */
function withOwnBytes(event: WatchEvent): WatchEvent {
  if (event.kind === 'progress') return event
  const previous = event.previous && { ...event.previous, value: event.previous.value.slice() }
  const copy = { ...event, key: event.key.slice(), previous }
  return copy.kind === 'put' ? { ...copy, value: copy.value.slice() } : copy
}
