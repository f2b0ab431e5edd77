/**
 * The wall clock of a node's stores. Design: docs/decisions/health.md
 *
 * Invariant: while the node has peers, `now` never returns a system time that is more than `offsetMsMax` from the
 * cluster's time. It advances the cluster's time by the monotonic clock instead, so no store sees a jump, even one
 * between two comparisons.
 */

import type { Clock, Timer } from '@orbitkv/runtime'

export const clockOffsetMsMaxDefault = 5000

/** One node's system clock. */
export interface ClockReading {
  /** That clock's time minus this node's monotonic time. */
  readonly originMs: number
  /** The clock agreed with its peers at the last comparison, and has not jumped since. */
  readonly isConfirmed: boolean
}

export class GuardedClock implements Clock {
  readonly offsetMsMax: number
  /** `unchecked`: no peer has answered yet, so `now` may be wrong. `alone`: no peer can check the clock. */
  state: 'unchecked' | 'checked' | 'alone' = 'unchecked'
  readonly #system: Clock
  /** The cluster's time minus the monotonic time. */
  #originMs: number
  #offsetMs = 0

  constructor(system: Clock, offsetMsMax: number = clockOffsetMsMaxDefault) {
    this.offsetMsMax = offsetMsMax
    this.#system = system
    this.#originMs = system.now() - system.monotonic()
  }

  get system(): Clock {
    return this.#system
  }

  now(): number {
    const systemMs = this.#system.now()
    const monotonicMs = this.#system.monotonic()
    const offsetMs = systemMs - monotonicMs - this.#originMs
    this.#offsetMs = Math.abs(offsetMs) > this.offsetMsMax && this.state !== 'alone' ? offsetMs : 0
    if (this.#offsetMs !== 0) return Math.floor(monotonicMs + this.#originMs)
    this.#originMs = systemMs - monotonicMs
    return systemMs
  }

  /** How far the system clock is ahead of the cluster's time. 0 while that is within the limit. */
  get offsetMs(): number {
    this.now()
    return this.#offsetMs
  }

  get isConfirmed(): boolean {
    return this.state === 'checked' && this.offsetMs === 0
  }

  /** Derives the cluster's time from the readings of the peers that answered. `asked` counts all that were asked. */
  compare(peers: readonly ClockReading[], asked: number): void {
    const own = { originMs: this.#system.now() - this.#system.monotonic(), isConfirmed: this.isConfirmed }
    this.#originMs = reference([own, ...peers], asked + 1, this.offsetMsMax).originMs
    this.state = 'checked'
  }

  /** Starts to trust the system clock, since the node has no peers. */
  standAlone(): void {
    this.state = 'alone'
  }

  /** Ends the `alone` state once the node has peers that can check its clock. */
  expectPeers(): void {
    if (this.state === 'alone') this.state = 'unchecked'
  }

  monotonic(): number {
    return this.#system.monotonic()
  }

  after(...parameters: Parameters<Clock['after']>): Timer {
    return this.#system.after(...parameters)
  }

  turn(): Promise<void> {
    return this.#system.turn()
  }

  sleep(...parameters: Parameters<Clock['sleep']>): Promise<void> {
    return this.#system.sleep(...parameters)
  }
}

/**
 * Chooses the clock to trust: one that a majority agrees with, then a confirmed one, then the one with the most
 * support. The earliest time wins a tie, because a clock that is behind only delays expiry.
 */
function reference(readings: readonly ClockReading[], voters: number, offsetMsMax: number): ClockReading {
  const ranked = readings.map((reading) => {
    const support = readings.filter(({ originMs }) => Math.abs(originMs - reading.originMs) <= offsetMsMax).length
    return { reading, support, trust: 2 * support > voters ? 2 : Number(reading.isConfirmed) }
  })
  ranked.sort((a, b) => b.trust - a.trust || b.support - a.support || a.reading.originMs - b.reading.originMs)
  return ranked[0].reading
}
