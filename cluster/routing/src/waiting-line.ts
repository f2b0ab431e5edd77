/**
 * The work that waits for a place on an overloaded worker. Groups take turns. overload-policy.ts decides what is refused.
 *
 * Invariants: the work of a group leaves for its places in arrival order, and never after its deadline or its refusal.
 */

import { assert, type OrbitError } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { routingErrors } from './errors.ts'
import { isLate, lengthMax, meanWith, pauseMs, refusalsInTurn } from './overload-policy.ts'

export interface Waiter {
  /** On the monotonic clock. */
  readonly deadlineMs: number
  readonly group?: unknown
}

interface Turn extends PromiseWithResolvers<void> {
  readonly timeoutMs: number
}

export class WaitingLine<Work extends Waiter> {
  length = 0
  readonly #clock: Clock
  readonly #places: number
  /** No group is empty, and the one that was served last comes last. */
  readonly #groups = new Map<unknown, Map<Work, Turn>>()
  readonly #refused: Turn[] = []
  #dropped: OrbitError | undefined
  #lastJoinMs = 0
  #meanRunMs = 0
  #endCount = 0
  /** How many pieces of work end while one runs, with it included. */
  #meanEndsPerRun = 0

  /** `places` is the limit that refusals name. */
  constructor(clock: Clock, places: number) {
    this.#clock = clock
    this.#places = places
  }

  /** Unlike `length`, this includes the work whose refusal is still to be sent. */
  get unansweredCount(): number {
    return this.length + this.#refused.length
  }

  get meanRunMs(): number {
    return this.#meanRunMs
  }

  /** Resolves when the work may start. Fails with `routing.overloaded`. */
  join(work: Work): Promise<void> {
    const nowMs = this.#clock.monotonic()
    const timeoutMs = work.deadlineMs - nowMs
    if (this.unansweredCount >= lengthMax)
      throw routingErrors.overloaded({ max: lengthMax, waitMs: pauseMs({ timeoutMs }, { backlogMs: this.#backlogMs }) })
    this.#lastJoinMs = nowMs
    const turn = Object.assign(Promise.withResolvers<void>(), { timeoutMs })
    this.#groups.set(work.group, (this.#groups.get(work.group) ?? new Map()).set(work, turn))
    this.length++
    return turn.promise
  }

  /** Takes the next work that has enough time, and refuses what stands before it. */
  startNext(): Work | undefined {
    const nowMs = this.#clock.monotonic()
    for (const [work, turn] of this.#all()) {
      if (this.#isLate(work, turn, nowMs)) this.refuse(work)
      else {
        assert(work.deadlineMs > nowMs, 'nothing starts after its deadline')
        // It starts in a later turn. Otherwise work that fails at once could drain the whole line in this one.
        void this.#clock.turn().then(this.#take(work)?.resolve)
        const rest = this.#groups.get(work.group)
        if (rest !== undefined && this.#groups.delete(work.group)) this.#groups.set(work.group, rest)
        return work
      }
    }
    assert(this.length === 0, 'a line has only the work of its groups')
    return undefined
  }

  /**
   * Notes that some work takes a place. Returns the function to call at its end. Work that was stuck says nothing about the
   * time of a run, but its end counts: it may only have seemed stuck, and taken the processor from the others.
   */
  noteStart(): (wasStuck?: boolean) => void {
    const startedMs = this.#clock.monotonic()
    const endCount = this.#endCount
    return (wasStuck = false) => {
      this.#endCount++
      if (wasStuck) return
      this.#meanRunMs = meanWith(this.#meanRunMs, this.#clock.monotonic() - startedMs)
      this.#meanEndsPerRun = meanWith(this.#meanEndsPerRun, this.#endCount - endCount)
    }
  }

  refuseLate(): void {
    const nowMs = this.#clock.monotonic()
    for (const [work, turn] of this.#all()) if (this.#isLate(work, turn, nowMs)) this.refuse(work)
  }

  /** Does nothing if the work no longer waits. */
  refuse(work: Work): void {
    const turn = this.#take(work)
    if (turn !== undefined && this.#refused.push(turn) === 1) void this.#sendRefusals()
  }

  /** Fails work whose caller has gone. It needs no reply, so it does not wait for a portion of refusals. */
  drop(work: Work): void {
    this.#dropped ??= routingErrors.overloaded({ max: this.#places })
    this.#take(work)?.reject(this.#dropped)
  }

  /** Fails the work for which `errorOf` returns an error. */
  dismiss(errorOf: (work: Work) => Error | undefined): void {
    for (const [work] of this.#all()) {
      const error = errorOf(work)
      if (error !== undefined) this.#take(work)?.reject(error)
    }
  }

  async #sendRefusals(): Promise<void> {
    do {
      await this.#clock.turn()
      const line = { backlogMs: this.#backlogMs }
      let error: OrbitError | undefined
      for (const turn of this.#refused.splice(0, refusalsInTurn(this.#refused.length))) {
        const waitMs = pauseMs(turn, line)
        // An error costs more than the rest of a refusal, so equal ones are shared.
        if (error?.details.waitMs !== waitMs) error = routingErrors.overloaded({ max: this.#places, waitMs })
        turn.reject(error)
      }
    } while (this.#refused.length > 0)
  }

  /** Refused work counts, since its callers may come back. */
  get #backlogMs(): number {
    return (this.#meanRunMs / this.#meanEndsPerRun || 0) * this.unansweredCount
  }

  *#all(): Iterable<[Work, Turn]> {
    for (const group of this.#groups.values()) yield* group
  }

  #isLate({ deadlineMs }: Work, { timeoutMs }: Turn, nowMs: number): boolean {
    const line = { runMs: this.#meanRunMs, backlogMs: this.#backlogMs, quietMs: nowMs - this.#lastJoinMs }
    return isLate({ timeoutMs, leftMs: deadlineMs - nowMs }, line)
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
