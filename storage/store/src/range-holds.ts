/**
 * Keeps the revisions that ranges read.
 *
 * Most ranges end within microseconds, so they only count themselves. Once a second, those that are still open get one pin
 * together, which the store's limits on pins apply to. Abandoned ranges thus cost one pin for each second, however many they are.
 *
 * Invariants:
 * 1. A revision is kept while a range reads it, unless the limits on pins or `idleMsMax` have ended its pin.
 * 2. A range whose revision is gone fails. It never goes on at another.
 */

import { minute } from '@orbitkv/base'
import { type Engine, engineErrors } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import type { Pin } from './history.ts'
import type { State } from './keyspaces/reading.ts'

/** Ranges that take no step for this long count as abandoned. They can go on while the ordinary history has their revision. */
const idleMsMax = 10 * minute

/** The ranges that began between two calls of `review`. */
class Group {
  openCount = 0
  /** No open range of the group reads an older revision. */
  revision = 0
  hasStepped = true
  steppedAtMs = 0
  pin: Pin | undefined
}

export class RangeHolds {
  readonly #engine: Engine
  readonly #clock: Clock
  readonly #pin: (revision: number) => Pin
  readonly #pinned = new Set<Group>()
  #newest = new Group()

  constructor(engine: Engine, clock: Clock, pin: (revision: number) => Pin) {
    this.#engine = engine
    this.#clock = clock
    this.#pin = pin
  }

  /** The oldest revision that a range without a pin reads, or infinity. */
  get oldestUnpinned(): number {
    return this.#newest.openCount > 0 ? this.#newest.revision : Number.POSITIVE_INFINITY
  }

  /** Fixes the present revision and time of a live state, until the result is released. */
  hold(live: State): State {
    const state = new HeldState(this.#engine, live, this.#newest)
    if (this.#newest.openCount++ === 0) this.#newest.revision = state.at
    return state
  }

  /** Pins the ranges that are still open, and releases those that are abandoned. */
  review(): void {
    if (this.#newest.openCount > 0) {
      this.#newest.pin = this.#pin(this.#newest.revision)
      this.#pinned.add(this.#newest)
      this.#newest = new Group()
    }
    for (const group of this.#pinned) {
      const nowMs = this.#clock.monotonic()
      if (group.hasStepped) group.steppedAtMs = nowMs
      group.hasStepped = false
      if (group.openCount > 0 && nowMs - group.steppedAtMs < idleMsMax) continue
      group.pin?.release()
      this.#pinned.delete(group)
    }
  }
}

class HeldState implements State {
  readonly at: number
  readonly #time: number
  readonly #engine: Engine
  readonly #live: State
  readonly #group: Group
  #isReleased = false

  constructor(engine: Engine, live: State, group: Group) {
    this.at = engine.publishedRevision
    this.#time = live.now()
    this.#engine = engine
    this.#live = live
    this.#group = group
  }

  now(): number {
    return this.#time
  }

  assertReadable(): void {
    this.#live.assertReadable()
    const group = this.#group
    group.hasStepped = true
    if (group.pin?.failure !== undefined) throw group.pin.failure
    const oldest = this.#engine.oldestRevision
    if (this.at < oldest) throw engineErrors.compacted({ what: 'revision', asked: this.at, oldest })
  }

  release(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    if (--this.#group.openCount === 0) this.#group.pin?.release()
  }
}
