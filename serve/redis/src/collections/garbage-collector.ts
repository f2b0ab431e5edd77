/**
 * The garbage collector for collection elements. It works in bounded slices, so that it never stalls the event loop.
 *
 * Invariants:
 * - The elements of a generation that a live key refers to are never touched.
 * - A GC marker is deleted in the same batch as the last element it covers, so a crash cannot leak elements.
 */

import { OrbitError } from '@orbitkv/base'
import { prefixEnd } from '@orbitkv/bytes'
import { type Change, copyKey, deleteChange, deleteRangeChange, Loads, missed } from '@orbitkv/engine'
import type { Clock, Timer } from '@orbitkv/runtime'
import type { Owner } from '@orbitkv/store'
import { headerOf } from './collections.ts'
import { generationStart, type Span } from './element-keys.ts'
import { groupAt, markerKey, readMarker, trimmedAt } from './gc-markers.ts'
import { elementKeyspace, markerKeyspace, redisKeyspace, stringTag } from './keyspaces.ts'
import { firstKeyOf, readState } from './stream.ts'
import { groupSpans } from './stream-groups.ts'

/** The limits of one run of the collector, which amount to about a millisecond of work. */
const elementsPerSlice = 500
const markersPerSlice = 100
/** The pause between slices, which lets other work run. */
const sliceGapMs = 1
/**
 * The maximum time between checks for due work, in case the wall clock jumps. It is also the retry delay after a failed
 * write.
 */
const sleepMsMax = 1000

export class GarbageCollector {
  /** Called with the key of a collection that has expired, which no command reports. */
  onExpired: (key: Uint8Array) => void = () => {}
  readonly #owner: Owner
  readonly #clock: Clock
  #timer: Timer | undefined
  #dueAt = Number.POSITIVE_INFINITY
  #isStopped = false

  constructor(owner: Owner, clock: Clock) {
    this.#owner = owner
    this.#clock = clock
    if (owner.count(markerKeyspace) > 0) this.scheduleAt(0)
  }

  /** Schedules a run for when a GC marker becomes due. */
  scheduleAt(at: number): void {
    if (at >= this.#dueAt || this.#isStopped) return
    this.#schedule(at, sliceGapMs)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #schedule(at: number, delayMsMin: number): void {
    this.#timer?.cancel()
    this.#dueAt = at
    const delayMs = Math.min(Math.max(at - this.#clock.now(), delayMsMin), sleepMsMax)
    this.#timer = this.#clock.after(delayMs, () => this.#wake())
  }

  #wake(loads = new Loads()): void {
    this.#dueAt = Number.POSITIVE_INFINITY
    try {
      this.#owner.beginTurn()
      const next = loads.attempt(() => this.#collect())
      if (next === missed) {
        // No other run may be scheduled meanwhile.
        this.#dueAt = 0
        void loads.wait().then(() => this.#isStopped || this.#wake(loads))
      } else if (next !== undefined) this.#schedule(next, sliceGapMs)
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      // Retry only if the error may be temporary. A full disk may recover, but a closed or failed store will not.
      if (error.retry !== 'no') this.#schedule(0, sleepMsMax)
    }
  }

  /** Runs one slice. Returns the time at which more work is due, or undefined if there is none. */
  #collect(): number | undefined {
    const now = this.#owner.now()
    const changes: Change[] = []
    const over: Uint8Array[] = []
    let next: number | undefined
    let left = elementsPerSlice
    for (const record of this.#owner.range(markerKeyspace, { limit: markersPerSlice + 1 })) {
      const marker = readMarker(record)
      next = marker.at
      if (marker.at > now || left <= 0 || changes.length >= markersPerSlice) break
      const spans = this.#spansOf(marker)
      for (const span of spans) if (left >= 0) left -= this.#take(span, left, changes)
      if (spans.length > 0 && marker.at > groupAt) over.push(marker.key)
      if (left >= 0) changes.push(deleteChange(markerKeyspace, markerKey(marker)))
      next = undefined
    }
    if (changes.length > 0) {
      this.#owner.write(changes)
      this.#owner.settle(() => {})
    }
    for (const key of over) this.onExpired(key)
    return left < 0 ? 0 : next
  }

  /** Returns the key ranges that a GC marker covers, or none if they are still in use. */
  #spansOf({ at, generation, head, key }: ReturnType<typeof readMarker>): readonly Span[] {
    if (at === groupAt) return groupSpans(generation, head)
    const first = generationStart(generation)
    const record = this.#owner.get(redisKeyspace, key, 0, key.length)
    const isLive = record !== undefined && record.tag !== stringTag && headerOf(record).generation === generation
    if (at !== trimmedAt) return isLive ? [] : [{ first, end: prefixEnd(first) }]
    // If the stream has been deleted, a separate marker covers all of its records, so this one has nothing to do.
    return isLive ? [{ first, end: firstKeyOf({ generation }, readState(headerOf(record).state).firstId) }] : []
  }

  /**
   * Adds a range delete for at most `most` elements of a span to `changes`. Returns their count, or `most + 1` if more
   * remain.
   */
  #take({ first, end }: Span, most: number, changes: Change[]): number {
    const bounds = end === undefined ? { gte: first } : { gte: first, lt: end }
    let taken = 0
    let stop = end
    for (const record of this.#owner.range(elementKeyspace, { ...bounds, limit: most + 1 })) {
      if (++taken > most) stop = copyKey(record)
    }
    if (taken > 0) changes.push(deleteRangeChange(elementKeyspace, first, stop))
    return taken
  }
}
