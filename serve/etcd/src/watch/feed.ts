/**
 * The feed delivers new events to all the up-to-date watchers of a listener, from one shared long poll of the shard's
 * log.
 *
 * Nothing is buffered here. A subscriber that cannot accept a page is dropped, so it never delays the others. It reads
 * the missed events through catch-up.ts and then subscribes again.
 */

import { type Clock, TimeSlice } from '@orbitkv/runtime'
import type { EventReader } from './event-reader.ts'
import { IntervalMap } from './interval-map.ts'
import { dispatch, type Subscriber } from './subscriber.ts'

export class Feed {
  /** Called after each page, at least once a second. */
  readonly onAdvance = new Set<() => void>()
  readonly #events: EventReader
  readonly #clock: Clock
  readonly #subscribers = new Set<Subscriber>()
  readonly #index = new IntervalMap<Subscriber>()
  #wantingPrevious = 0
  #next = 0
  /** The first revision that has not been read yet. It is ahead of `#next` while a page is being dispatched. */
  #readTo = 0
  #isRunning = false

  constructor(events: EventReader, clock: Clock) {
    this.#events = events
    this.#clock = clock
  }

  /** Subscribers have been offered every event before this revision. */
  get next(): number {
    return this.#next
  }

  /**
   * Adds a subscriber, or returns false if it is behind the feed. If the feed is idle, it starts after `revision`,
   * which must be a recent committed revision.
   */
  subscribe(subscriber: Subscriber, revision: number): boolean {
    if (!this.#isRunning) this.#next = this.#readTo = revision + 1
    if (subscriber.next < this.#readTo) return false
    this.#subscribers.add(subscriber)
    this.#index.add(subscriber)
    if (subscriber.withPrevious) this.#wantingPrevious++
    if (!this.#isRunning) void this.#run()
    return true
  }

  unsubscribe(subscriber: Subscriber): void {
    if (!this.#subscribers.delete(subscriber)) return
    this.#index.delete(subscriber)
    if (subscriber.withPrevious) this.#wantingPrevious--
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    const slice = new TimeSlice(this.#clock, this)
    const isWaiting = (subscriber: Subscriber): boolean => this.#subscribers.has(subscriber)
    const refused = (subscriber: Subscriber): void => this.#drop(subscriber)
    let failure: unknown
    try {
      while (this.#subscribers.size > 0) {
        const withPrevious = this.#wantingPrevious > 0
        const page = await this.#events.read({ from: this.#next, withPrevious })
        if (page === undefined) continue
        if (page.compactRevision !== undefined) break
        this.#readTo = page.next
        await dispatch(page, { index: this.#index, withPrevious, isWaiting, refused }, slice)
        this.#next = page.next
        for (const listener of this.onAdvance) listener()
        await this.#clock.turn()
      }
    } catch (error) {
      failure = error
    }
    for (const subscriber of [...this.#subscribers]) this.#drop(subscriber, failure)
    this.#isRunning = false
  }

  #drop(subscriber: Subscriber, error?: unknown): void {
    this.unsubscribe(subscriber)
    subscriber.next = Math.max(subscriber.next, this.#next)
    subscriber.dropped(error)
  }
}
