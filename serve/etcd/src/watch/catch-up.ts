/**
 * The catch-up delivers past events to watchers that are too far behind to join the live feed (feed.ts). All such
 * watchers of a listener share one pass over the log.
 *
 * Pages are read for the watcher that is furthest behind, and the others join when the pass reaches their revision.
 * Every fourth page is read for the watcher that is furthest ahead, so that a short catch-up does not wait for a long
 * one.
 */

import { type Clock, TimeSlice } from '@orbitkv/runtime'
import { type Interval, mergeIntervals } from '../key-range.ts'
import type { EventQuery } from '../shard/event-log.ts'
import type { EventReader } from './event-reader.ts'
import type { Feed } from './feed.ts'
import { IntervalMap } from './interval-map.ts'
import { dispatch, type Subscriber } from './subscriber.ts'

export interface Latecomer extends Subscriber {
  /** Called when the watcher moves from the catch-up to the feed. */
  caughtUp(): void
  /** Called when the watcher leaves the catch-up because its next revision has been compacted. */
  compacted(compactRevision: number): void
}

const pagesPerFrontPage = 4
/** The most intervals in one query. Beyond it, neighbouring intervals are merged. */
const intervalsMax = 1024

export class CatchUp {
  readonly #events: EventReader
  readonly #clock: Clock
  readonly #feed: Feed
  readonly #watchers = new Set<Latecomer>()
  readonly #index = new IntervalMap<Latecomer>()
  /** A filter that covers every watcher. Reset to undefined when one is added. */
  #filter: Omit<EventQuery, 'from'> | undefined
  #isRunning = false

  constructor(events: EventReader, feed: Feed, clock: Clock) {
    this.#events = events
    this.#clock = clock
    this.#feed = feed
  }

  add(watcher: Latecomer): void {
    this.#watchers.add(watcher)
    this.#index.add(watcher)
    this.#filter = undefined
    if (!this.#isRunning) void this.#run()
  }

  /** Returns whether the watcher was present. */
  delete(watcher: Latecomer): boolean {
    this.#index.delete(watcher)
    return this.#watchers.delete(watcher)
  }

  async #run(): Promise<void> {
    const slice = new TimeSlice(this.#clock, this)
    this.#isRunning = true
    try {
      await slice.next()
      for (let pages = 1; this.#watchers.size > 0; pages++) {
        await this.#readPage(pages % pagesPerFrontPage === 0 ? Math.max : Math.min, slice)
        await slice.next()
      }
    } catch (error) {
      for (const watcher of [...this.#watchers]) if (this.delete(watcher)) watcher.dropped(error)
    }
    this.#isRunning = false
  }

  async #readPage(choose: (a: number, b: number) => number, slice: TimeSlice): Promise<void> {
    const watchers = [...this.#watchers]
    const from = watchers.reduce((chosen, { next }) => choose(chosen, next), watchers[0].next)
    this.#filter ??= filterOf(watchers)
    const { withPrevious } = this.#filter
    const page = await this.#events.read({ ...this.#filter, from })
    if (page === undefined) return
    if (page.compactRevision !== undefined) {
      for (const watcher of watchers) {
        if (watcher.next <= from && this.delete(watcher)) watcher.compacted(page.compactRevision)
      }
      return
    }
    // Leave out watchers added during the read, because the filter may not have covered their keys.
    const readers = new Set(watchers.filter(({ next }) => next >= from && next <= page.next))
    const isWaiting = (watcher: Latecomer): boolean => readers.has(watcher) && this.#watchers.has(watcher)
    const refused = (watcher: Latecomer): void => {
      readers.delete(watcher)
      this.delete(watcher)
      watcher.dropped()
    }
    await dispatch(page, { index: this.#index, withPrevious, isWaiting, refused }, slice)
    for (const watcher of readers) {
      if (!this.#watchers.has(watcher)) continue
      watcher.next = page.next
      if (!this.#feed.subscribe(watcher, page.committed)) continue
      this.delete(watcher)
      watcher.caughtUp()
    }
  }
}

function filterOf(watchers: readonly Subscriber[]): Omit<EventQuery, 'from'> {
  const intervals = mergeIntervals(
    watchers.map(({ interval }) => interval),
    intervalsMax,
  )
  const interval = { start: intervals[0].start, end: (intervals.at(-1) as Interval).end }
  return { interval, intervals, withPrevious: watchers.some(({ withPrevious }) => withPrevious) }
}
