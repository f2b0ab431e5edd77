/**
 * Holds back costly requests of one kind while the worker is overloaded. A request waits where it has arrived, so
 * one that is refused or abandoned has cost almost nothing. Connections take turns.
 *
 * Invariant: a request waits only while many are in progress and the worker has no room for more. Requests that wait for a
 * lock, a disk or another node leave the worker room, so they keep no others out.
 */

import type { Clock, Timer } from '@orbitkv/runtime'
import { timeoutMsDefault } from './router.ts'
import { type Waiter, WaitingLine } from './waiting-line.ts'

/** This many requests run whatever the load is. */
export const intakePlaces = 128
/** Beyond those, this many start at each tick that finds room. */
const startsPerTick = 16
const tickMs = 5
const sweepMs = 250
/** The busy share is a mean over about this time. */
const busyWindowMs = 100

export interface IntakeEntry {
  /** The part of the request's timeout that its wait has left. Undefined if it has not waited. */
  readonly leftMs?: number
  /** It may be called again. */
  leave(): void
}

export interface Arrival {
  /** Requests with the same value share their turns. */
  readonly connection?: unknown
  /** It is called only for a request that waits. */
  timeoutMs(): number | undefined
  /** Registers what to call once the client has gone, if the request need not run then. */
  onClose?(end: () => void): void
}

export class Intake {
  readonly #clock: Clock
  readonly #line: WaitingLine<Waiter>
  readonly #hasRoom: () => boolean
  #running = 0
  #timer: Timer | undefined
  #sweepAtMs = 0
  /** The share of the time by which the ticks have been late. */
  #busyShare = 1

  /** By default, a worker has room while its event loop is mostly on time, which it learns only once a request waits. */
  constructor(clock: Clock, hasRoom?: () => boolean) {
    this.#clock = clock
    this.#line = new WaitingLine(clock, intakePlaces)
    this.#hasRoom = hasRoom ?? (() => this.#busyShare < 1 / 2)
  }

  get waitingCount(): number {
    return this.#line.length
  }

  /** Returns a promise only if the request waits. Fails with `routing.overloaded`. */
  enter(arrival: Arrival): IntakeEntry | Promise<IntakeEntry> {
    if (this.#line.length === 0 && (this.#running < intakePlaces || this.#hasRoom())) {
      this.#running++
      return { leave: this.#started() }
    }
    const deadlineMs = this.#clock.monotonic() + (arrival.timeoutMs() ?? timeoutMsDefault)
    const waiter = { deadlineMs, group: arrival.connection }
    const turn = this.#line.join(waiter)
    arrival.onClose?.(() => this.#line.refuse(waiter))
    this.#scheduleTick()
    return turn.then(() => ({
      leftMs: Math.max(1, Math.floor(deadlineMs - this.#clock.monotonic())),
      leave: this.#started(),
    }))
  }

  /** Returns the function that frees the place. */
  #started(): () => void {
    const startedMs = this.#clock.monotonic()
    let hasLeft = false
    return () => {
      if (hasLeft) return
      hasLeft = true
      this.#line.noteRun(this.#clock.monotonic() - startedMs, this.#running--)
      if (this.#line.length > 0) this.#startUpTo(intakePlaces)
    }
  }

  #startUpTo(runningMax: number): void {
    while (this.#running < runningMax && this.#line.startNext() !== undefined) this.#running++
  }

  #scheduleTick(): void {
    const scheduledMs = this.#clock.monotonic()
    this.#timer ??= this.#clock.after(tickMs, () => this.#tick(scheduledMs))
  }

  #tick(scheduledMs: number): void {
    const nowMs = this.#clock.monotonic()
    const elapsedMs = Math.max(tickMs, nowMs - scheduledMs)
    this.#busyShare += (1 - tickMs / elapsedMs - this.#busyShare) * Math.min(1, elapsedMs / busyWindowMs)
    if (nowMs >= this.#sweepAtMs) {
      this.#sweepAtMs = nowMs + sweepMs
      this.#line.refuseLate()
    }
    if (this.#hasRoom()) this.#startUpTo(this.#running + startsPerTick)
    this.#timer = undefined
    if (this.#line.length > 0 || this.#running >= intakePlaces) this.#scheduleTick()
    else this.#busyShare = 1
  }
}
