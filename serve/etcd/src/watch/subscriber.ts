/**
 * The interface through which feed.ts and catch-up.ts deliver events to a watcher, and the function that distributes
 * one page of events among many watchers.
 */

import type { TimeSlice } from '@orbitkv/runtime'
import type { Output } from '../api/backend.ts'
import { type Interval, keyText } from '../key-range.ts'
import { type Event, KeyValue, ResponseHeader } from '../wire/kv.ts'
import type { IntervalMap } from './interval-map.ts'

/** Matching an event to this many watchers counts as one unit of work in deciding when to yield to the event loop. */
const matchesPerStep = 16

export interface Subscriber {
  readonly interval: Interval
  readonly withPrevious: boolean
  /** Every event before this revision has been delivered. While subscribed, the feed's own position may be ahead of it. */
  next: number
  /** Delivers events. Returns false if the subscriber cannot accept them now. */
  offer(events: readonly Event[], header: ResponseHeader): boolean
  /** Called when the subscriber is dropped. It must continue from `next`. */
  dropped(error?: unknown): void
}

export interface Recipients<Item extends Subscriber> {
  readonly index: IntervalMap<Item>
  /**
   * Whether the subscriber still wants events. Checked just before each offer, since it may leave while dispatch
   * yields.
   */
  isWaiting(subscriber: Item): boolean
  /** Whether the page has the previous values. */
  readonly withPrevious: boolean
  refused(subscriber: Item): void
}

/**
 * Offers each subscriber the events of a page that match its range. A subscriber that accepts advances past the page.
 */
export async function dispatch<Item extends Subscriber>(
  page: Output<'events'>,
  recipients: Recipients<Item>,
  slice: TimeSlice,
): Promise<void> {
  const matches = new Map<Item, Event[]>()
  for (const event of page.events) {
    const subscribers = recipients.index.containing(keyText(event.kv.key))
    if (subscribers.length > 1) KeyValue.cacheEncoding(event.kv)
    for (const subscriber of subscribers) {
      if (event.kv.mod_revision < subscriber.next) continue
      const events = matches.get(subscriber)
      if (events === undefined) matches.set(subscriber, [event])
      else events.push(event)
    }
    if (slice.isOver(0, 1 + subscribers.length / matchesPerStep)) await slice.next()
  }
  // Some clients resume after the revision in the header, so it must not be ahead of the page.
  const header = { ...page.header, revision: page.next - 1 }
  if (matches.size > 1) ResponseHeader.cacheEncoding(header)
  for (const [subscriber, events] of matches) {
    if (!recipients.isWaiting(subscriber)) continue
    // The subscriber may have joined while a poll without previous values was in flight.
    const isComplete = recipients.withPrevious || !subscriber.withPrevious
    if (isComplete && subscriber.offer(events, header)) subscriber.next = page.next
    else recipients.refused(subscriber)
    const bytes = events.reduce((sum, { kv }) => sum + kv.value.length, 0)
    if (slice.isOver(bytes, events.length)) await slice.next()
  }
}
