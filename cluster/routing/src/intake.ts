/**
 * Holds back costly requests of one kind while the worker is overloaded. A request waits where it has arrived, so one that is
 * refused or abandoned has cost almost nothing. Connections take turns.
 *
 * Invariants:
 * 1. A request waits only while many are in progress. The limit grows for as long as the worker has room, and a request that many
 *    have overtaken stops counting. So requests that wait for a lock, a disk or another node keep no others out.
 * 2. The requests of a connection start in the order in which they arrived, apart from those that give way in the line.
 *    One with `keepsOrder` never starts once it has given way.
 */

import type { Clock, Timer } from '@orbitkv/runtime'
import { timeoutMsDefault } from './router.ts'
import { type Waiter, WaitingLine } from './waiting-line.ts'

export const placesDefault = 128
/** At each tick that finds room, the limit grows by this share of the places. */
const growthShare = 1 / 8
const tickMs = 5
const sweepMs = 250
/** The busy share is a mean over about this time. */
const busyWindowMs = 100
/** If no request has ended for this time, it is other work that keeps the worker busy. */
const stuckMs = 500
/** A request stops counting once this many have overtaken it, and it has run for this time and this multiple of the mean. */
const overtakersMin = 32
const overtakenMs = 250
const overtakenFactor = 4

export interface IntakeOptions {
  /** This many requests run whatever the load is. */
  readonly places?: number
  /**
   * By default, a worker has room while its event loop is mostly on time, which it learns only once a request waits. The limit
   * then also grows while the running requests are stuck.
   */
  readonly hasRoom?: () => boolean
}

export interface IntakeEntry {
  /** The part of the request's timeout that its wait has left. Undefined if it has not waited. */
  readonly leftMs?: number
  /** It may be called again. */
  leave(): void
}

export interface Arrival extends Pick<Waiter, 'keepsOrder'> {
  /** Requests with the same value share their turns. */
  readonly connection?: unknown
  /** It is called only for a request that waits. */
  timeoutMs(): number | undefined
  /** Registers what to call once the client has gone, if the request need not run then. */
  onClose?(end: () => void): void
}

interface Run {
  /** How many requests started before it. */
  readonly index: number
  readonly startedMs: number
}

export class Intake {
  readonly #clock: Clock
  readonly #places: number
  readonly #line: WaitingLine<Waiter>
  readonly #hasRoom: () => boolean
  /** A given `hasRoom` knows better which requests are stuck. */
  readonly #detectsStuck: boolean
  /** The requests that have started and still count, oldest first. */
  readonly #runs = new Set<Run>()
  #startCount = 0
  /** By connection. It includes the requests that have left the line, and start in the next turn. */
  readonly #unstarted = new Map<unknown, number>()
  #running = 0
  #runningMax: number
  #timer: Timer | undefined
  #sweepAtMs = 0
  /** When a request last ended, or the only running one started. */
  #movedMs = 0
  /** The share of the time by which the ticks have been late. */
  #busyShare = 1

  constructor(clock: Clock, { places = placesDefault, hasRoom }: IntakeOptions = {}) {
    this.#clock = clock
    this.#places = places
    this.#runningMax = places
    this.#line = new WaitingLine(clock, places, true)
    this.#hasRoom = hasRoom ?? (() => this.#busyShare < 1 / 2)
    this.#detectsStuck = hasRoom === undefined
  }

  get waitingCount(): number {
    return this.#line.unansweredCount
  }

  holdsBack(connection: unknown): boolean {
    return this.#unstarted.size > 0 && this.#unstarted.has(connection)
  }

  /** Returns a promise only if the request waits. Fails with `routing.overloaded`. */
  enter(arrival: Arrival): IntakeEntry | Promise<IntakeEntry> {
    const isFirst = this.#line.length === 0 && !this.holdsBack(arrival.connection)
    if (!isFirst || (this.#running >= this.#runningMax && !this.#hasRoom())) return this.#wait(arrival)
    this.#running++
    return { leave: this.#started() }
  }

  async #wait(arrival: Arrival): Promise<IntakeEntry> {
    const { connection, keepsOrder } = arrival
    const deadlineMs = this.#clock.monotonic() + (arrival.timeoutMs() ?? timeoutMsDefault)
    const waiter = { deadlineMs, group: connection, keepsOrder }
    const turn = this.#line.join(waiter)
    this.#count(connection, 1)
    arrival.onClose?.(() => this.#line.refuse(waiter))
    this.#startWaiting()
    this.#scheduleTick()
    try {
      await turn
    } finally {
      this.#count(connection, -1)
    }
    return { leftMs: Math.max(1, Math.floor(deadlineMs - this.#clock.monotonic())), leave: this.#started() }
  }

  #count(connection: unknown, change: number): void {
    const count = (this.#unstarted.get(connection) ?? 0) + change
    if (count > 0) this.#unstarted.set(connection, count)
    else this.#unstarted.delete(connection)
  }

  /** Returns the function that frees the place. */
  #started(): () => void {
    const noteEnd = this.#line.noteStart()
    const run = { index: this.#startCount++, startedMs: this.#clock.monotonic() }
    this.#runs.add(run)
    if (this.#running === 1) this.#movedMs = run.startedMs
    return () => {
      if (!this.#runs.delete(run)) return
      this.#movedMs = this.#clock.monotonic()
      this.#running--
      noteEnd()
      this.#startWaiting()
    }
  }

  /** Under overload all requests are slow. One that many later ones have overtaken by far waits for something else. */
  #releaseOvertaken(nowMs: number): void {
    const slowMs = Math.max(overtakenMs, overtakenFactor * this.#line.meanRunMs)
    for (const run of this.#runs) {
      const overtakerCount = this.#startCount - run.index - this.#runs.size
      if (overtakerCount < overtakersMin || nowMs - run.startedMs < slowMs) return
      this.#runs.delete(run)
      this.#running--
    }
  }

  #startWaiting(): void {
    while (this.#line.length > 0 && this.#running < this.#runningMax && this.#line.startNext()) this.#running++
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
    if (this.#detectsStuck) this.#releaseOvertaken(nowMs)
    // Long turns of the event loop make requests seem stuck too. So that only raises the limit, by one step in each turn.
    const seemsStuck = this.#detectsStuck && nowMs - this.#movedMs > stuckMs
    const wanted = this.#hasRoom() || seemsStuck ? this.#running + growthShare * this.#places : this.#runningMax / 2
    this.#runningMax = Math.max(this.#places, wanted)
    this.#startWaiting()
    this.#timer = undefined
    if (this.waitingCount > 0 || this.#running >= this.#places) this.#scheduleTick()
    else {
      this.#busyShare = 1
      this.#runningMax = this.#places
    }
  }
}
