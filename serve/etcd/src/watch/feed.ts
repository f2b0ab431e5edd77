/**
 * One long poll of the shard's log, shared by all subscribers of a listener that are up to date.
 *
 * Nothing is buffered here. A subscriber that cannot take a page is dropped and reads the log by itself until it has
 * caught up, so it delays nobody.
 */

import type { Backend, Output } from '../api/backend.ts'
import { type Interval, keyText } from '../key-range.ts'
import { type Event, KeyValue, ResponseHeader } from '../wire/kv.ts'
import { IntervalMap } from './interval-map.ts'

export interface Subscriber {
  readonly interval: Interval
  readonly withPrevious: boolean
  /** No event before this revision is still owed. While subscribed, the feed's own position may be further. */
  next: number
  /** Returns false if it cannot take the events now. */
  offer(events: readonly Event[], header: ResponseHeader): boolean
  /** It is no longer subscribed, and `next` is where it must continue. */
  dropped(error?: unknown): void
}

export class Feed {
  /** Called after each page, at least once a second. */
  readonly onAdvance = new Set<() => void>()
  readonly #backend: Backend
  readonly #subscribers = new Set<Subscriber>()
  readonly #index = new IntervalMap<Subscriber>()
  #wantingPrevious = 0
  #next = 0
  #isRunning = false

  constructor(backend: Backend) {
    this.#backend = backend
  }

  /** Subscribers have been offered every event before this revision. */
  get next(): number {
    return this.#next
  }

  /** False if the subscriber is behind. `revision` is a recent committed one, where an idle feed starts. */
  subscribe(subscriber: Subscriber, revision: number): boolean {
    if (!this.#isRunning) this.#next = revision + 1
    if (subscriber.next < this.#next) return false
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
    let failure: unknown
    try {
      while (this.#subscribers.size > 0) {
        const withPrevious = this.#wantingPrevious > 0
        const page = await this.#backend.call('events', { from: this.#next, withPrevious }, 'server')
        if (page.compactRevision !== undefined) break
        this.#dispatch(page, withPrevious)
        await this.#backend.clock.turn()
      }
    } catch (error) {
      failure = error
    }
    for (const subscriber of [...this.#subscribers]) this.#drop(subscriber, failure)
    this.#isRunning = false
  }

  #dispatch(page: Output<'events'>, withPrevious: boolean): void {
    const matches = new Map<Subscriber, Event[]>()
    for (const event of page.events) {
      const subscribers = this.#index.containing(keyText(event.kv.key))
      if (subscribers.length > 1) KeyValue.cacheEncoding(event.kv)
      for (const subscriber of subscribers) {
        if (event.kv.mod_revision < subscriber.next) continue
        const events = matches.get(subscriber)
        if (events === undefined) matches.set(subscriber, [event])
        else events.push(event)
      }
    }
    const header = headerOf(page)
    if (matches.size > 1) ResponseHeader.cacheEncoding(header)
    for (const [subscriber, events] of matches) {
      // It may have subscribed while a poll without previous values was in flight.
      const isComplete = withPrevious || !subscriber.withPrevious
      if (!isComplete || !subscriber.offer(events, header)) this.#drop(subscriber)
    }
    this.#next = page.next
    for (const listener of this.onAdvance) listener()
  }

  #drop(subscriber: Subscriber, error?: unknown): void {
    this.unsubscribe(subscriber)
    subscriber.next = Math.max(subscriber.next, this.#next)
    subscriber.dropped(error)
  }
}

/** Some clients resume after the revision in the header, so it must not be ahead of the page. */
export function headerOf({ header, next }: Output<'events'>): ResponseHeader {
  return { ...header, revision: next - 1 }
}
