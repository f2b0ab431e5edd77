/**
 * The work that waits for a place on an overloaded worker. Groups take turns, and each group's work starts in arrival order.
 *
 * Invariant: nothing starts after its deadline. Work that would probably miss it gives way to work that has more time, and may
 * thus be overtaken by later work of its group, as it would be by a refusal and a retry.
 */

import type { Clock } from '@orbitkv/runtime'
import { routingErrors } from './errors.ts'

export interface Waiter {
  /** On the monotonic clock. */
  readonly deadlineMs: number
  readonly group?: unknown
  /** It must not start after later work of its group, so it is refused as soon as it gives way. */
  readonly keepsOrder?: boolean | undefined
}

interface Turn extends PromiseWithResolvers<void> {
  readonly spareMs: number
}

const lengthMax = 65_536
/** The weight of the newest work in the mean running time. */
const meanWeight = 1 / 64
/** In a line with an excess, work starts only if it may take this many times the mean. */
const runFactor = 2
/**
 * While the line is clearly longer than anybody waits, work needs this share of its time to start. Otherwise all of it would
 * start at the last moment, and reach callers who have just given up.
 */
const spareShare = 1 / 4
/** Work with this share of the longest time in the line is as well placed as any. */
const nearlyShare = 0.8
const excessFactor = 1.25
/** A client that is asked to wait past its own timeout gives up at once, and its caller would come back all the sooner. */
const waitMsMax = 8000
/** Clients give most attempts this timeout, and have time for several. A longer one is nearly all the time that they have. */
const attemptMs = 4000
/** The timeout of a client's write by default. Work of others that has more time does not hide an excess from such work. */
const usualTimeoutMs = 12_000
/** Refusals come in thousands, and their callers must not block the event loop. */
const refusalsPerTurn = 256

export class WaitingLine<Work extends Waiter> {
  length = 0
  readonly #clock: Clock
  readonly #places: number
  /** No group is empty, and the one that was served last comes last. */
  readonly #groups = new Map<unknown, Map<Work, Turn>>()
  /** The excess whose refusal is not due yet. It starts only if the line empties in time. */
  readonly #passedOver = new Map<Work, Turn>()
  readonly #delaysRefusals: boolean
  readonly #refused: ((error: Error) => void)[] = []
  /** While `#refused` includes work that was passed over: the pause that keeps it from returning with too little time. */
  #waitMsMin = 0
  #latestDeadlineMs = 0
  #lastJoinMs = 0
  #meanRunMs = 0
  #endCount = 0
  /** How many pieces of work end while one runs, with it included. */
  #meanEndsPerRun = 0

  /**
   * `places` is the limit that refusals name. With `delaysRefusals`, the excess is refused only near its deadline. Its clients
   * would otherwise send it again, with too little time left.
   */
  constructor(clock: Clock, places: number, delaysRefusals = false) {
    this.#delaysRefusals = delaysRefusals
    this.#clock = clock
    this.#places = places
  }

  /** Unlike `length`, this includes the work that only awaits its refusal. */
  get unansweredCount(): number {
    return this.length + this.#passedOver.size + this.#refused.length
  }

  get meanRunMs(): number {
    return this.#meanRunMs
  }

  /** Resolves when the work may start. Fails with `routing.overloaded`. */
  join(work: Work): Promise<void> {
    if (this.unansweredCount >= lengthMax) throw this.#refusal(lengthMax)
    this.#lastJoinMs = this.#clock.monotonic()
    const spareMs = spareShare * (work.deadlineMs - this.#lastJoinMs)
    const turn = Object.assign(Promise.withResolvers<void>(), { spareMs })
    this.#add(work, turn)
    return turn.promise
  }

  /** Takes the next work that has enough time, and refuses what stands before it. */
  startNext(): Work | undefined {
    const nowMs = this.#clock.monotonic()
    for (const [work, turn] of this.#all()) {
      if (this.#isLate(work, turn, nowMs)) this.#drop(work, turn, nowMs)
      else {
        // It starts in a later turn. Otherwise work that fails at once could drain the whole line in this one.
        void this.#clock.turn().then(this.#take(work)?.resolve)
        const rest = this.#groups.get(work.group)
        if (rest !== undefined && this.#groups.delete(work.group)) this.#groups.set(work.group, rest)
        return work
      }
    }
    return undefined
  }

  /** Notes that some work takes a place. Returns the function to call at its end. */
  noteStart(): () => void {
    const startedMs = this.#clock.monotonic()
    const endCount = this.#endCount
    return () => {
      this.#meanRunMs += (this.#clock.monotonic() - startedMs - this.#meanRunMs) * meanWeight
      this.#meanEndsPerRun += (++this.#endCount - endCount - this.#meanEndsPerRun) * meanWeight
    }
  }

  refuseLate(): void {
    const nowMs = this.#clock.monotonic()
    for (const [work, turn] of this.#all()) if (this.#isLate(work, turn, nowMs)) this.#drop(work, turn, nowMs)
    const hasNoOther = this.length === 0
    for (const [work, turn] of this.#passedOver) {
      const leftMs = work.deadlineMs - nowMs
      if (leftMs <= turn.spareMs / 4) this.refuse(work)
      else if (hasNoOther && leftMs > this.#meanRunMs && this.#passedOver.delete(work)) this.#add(work, turn)
    }
  }

  /** Does nothing if the work no longer waits. */
  refuse(work: Work): void {
    const turn = this.#take(work) ?? this.#passedOver.get(work)
    if (turn === undefined) return
    // A client has about the spare time left for a retry, which succeeds if the line ends before that.
    if (this.#passedOver.delete(work) && this.#backlogMs > turn.spareMs) {
      this.#waitMsMin = Math.max(0, turn.spareMs / spareShare - attemptMs) / 2
    }
    if (this.#refused.push(turn.reject) === 1) void this.#sendRefusals()
  }

  /** Fails the work for which `errorOf` returns an error. */
  dismiss(errorOf: (work: Work) => Error | undefined): void {
    for (const [work] of this.#all()) {
      const error = errorOf(work)
      if (error !== undefined) this.#take(work)?.reject(error)
    }
  }

  #add(work: Work, turn: Turn): void {
    this.#groups.set(work.group, (this.#groups.get(work.group) ?? new Map()).set(work, turn))
    this.#latestDeadlineMs = Math.max(this.length++ > 0 ? this.#latestDeadlineMs : 0, work.deadlineMs)
  }

  #drop(work: Work, turn: Turn, nowMs: number): void {
    if (this.#delaysRefusals && work.keepsOrder !== true && this.#hasExcess(turn, nowMs)) {
      this.#take(work)
      this.#passedOver.set(work, turn)
    } else this.refuse(work)
  }

  async #sendRefusals(): Promise<void> {
    do {
      await this.#clock.turn()
      const error = this.#refusal(this.#places)
      for (const reject of this.#refused.splice(0, refusalsPerTurn)) reject(error)
    } while (this.#refused.length > 0)
    this.#waitMsMin = 0
  }

  /** The mean time between the ends of two pieces of work. */
  get #meanGapMs(): number {
    return this.#meanRunMs / this.#meanEndsPerRun || 0
  }

  get #backlogMs(): number {
    return this.#meanGapMs * this.unansweredCount
  }

  *#all(): Iterable<[Work, Turn]> {
    for (const group of this.#groups.values()) yield* group
  }

  /** The most time that any work in the line has left, apart from work that is more patient than this one and than usual. */
  #longestMs({ spareMs }: Turn, nowMs: number): number {
    const patienceMs = Math.max(usualTimeoutMs, spareMs / spareShare)
    return Math.min(this.#lastJoinMs + patienceMs, this.#latestDeadlineMs) - nowMs
  }

  #hasExcess(turn: Turn, nowMs: number): boolean {
    return this.#backlogMs > excessFactor * this.#longestMs(turn, nowMs)
  }

  /** If nobody in the line has time to spare, as at the end of a burst, a refusal would help nobody. */
  #isLate({ deadlineMs }: Work, turn: Turn, nowMs: number): boolean {
    const longestMs = this.#longestMs(turn, nowMs)
    const runMs = this.#meanRunMs
    const neededMs = this.#hasExcess(turn, nowMs) ? Math.max(runFactor * runMs, turn.spareMs) : runMs
    return deadlineMs - nowMs <= Math.max(0, Math.min(neededMs, nearlyShare * longestMs))
  }

  /** Clients pause for `waitMs` before they try again, or give up, so a long line is not also flooded with retries. */
  #refusal(max: number): Error {
    const waitMs = Math.max(this.#waitMsMin, this.#backlogMs / 2)
    return routingErrors.overloaded({ max, waitMs: Math.min(Math.ceil(waitMs), waitMsMax) })
  }

  #take(work: Work): Turn | undefined {
    const group = this.#groups.get(work.group)
    const turn = group?.get(work)
    if (group?.delete(work) !== true) return undefined
    if (group.size === 0) this.#groups.delete(work.group)
    this.length--
    return turn
  }
}
