/**
 * Gives places to work of one kind, and holds back the rest in a line while the worker is overloaded. Work that waits has cost
 * almost nothing and holds no lock. Connections take turns. overload-policy.ts makes the decisions.
 *
 * Work is `waiting`, then `running`, and possibly `stuck`, which goes on without a place.
 *
 * Invariants:
 * 1. Work waits only while all places are taken, or behind earlier work.
 * 2. Work never starts after it was refused, after its deadline, or after its caller has gone.
 * 3. The work of a connection starts in the order in which it arrived.
 */

import { assert } from '@orbitkv/base'
import type { Clock, Timer } from '@orbitkv/runtime'
import { routingErrors } from './errors.ts'
import { Job } from './job.ts'
import { isOnTime, isSlow, isStuck, placesUntilTick, sweepMs, tickMs } from './overload-policy.ts'
import { type Router, timeoutMsDefault } from './router.ts'
import { type Waiter, WaitingLine } from './waiting-line.ts'

export const placesDefault = 128

export interface IntakeOptions {
  /** This many places exist whatever the load is. */
  readonly places?: number
  /** There are more while this is true. By default, a worker has room while its event loop is on time. */
  readonly hasRoom?: () => boolean
  /**
   * Probes the shards that slow work awaits. Without it, all slow work counts as stuck, unless `hasRoom` is given: that is for
   * work that goes on to another line, where a wait is no fault.
   */
  readonly router?: Router
}

export interface IntakeEntry {
  /** The part of the request's timeout that its wait has left. Undefined if it has not waited. */
  readonly leftMs?: number
  /** It may be called again. */
  leave(): void
}

export interface Arrival {
  /** Requests with the same value share their turns. */
  readonly connection?: unknown
  /** What the work passes to the router. */
  readonly job?: Job | undefined
  /** How many places it takes. Default: 1. */
  readonly weight?: number
  /** It is called only for a request that waits. */
  timeoutMs(): number | undefined
  /** Registers what to call once the client has gone, if the request need not run then. */
  onClose?(end: () => void): void
}

interface Run {
  readonly job: Job
  readonly weight: number
  /** Present from its start to its end. */
  noteEnd?: ((wasStuck: boolean) => void) | undefined
}

export class Intake {
  readonly #clock: Clock
  readonly #places: number
  readonly #line: WaitingLine<Waiter & Run>
  readonly #hasRoom: IntakeOptions['hasRoom']
  readonly #router: IntakeOptions['router']
  /** The work that has a place. */
  readonly #runs = new Set<Run>()
  /** By connection. It includes the requests that have left the line, and start in the next turn. */
  readonly #unstarted = new Map<unknown, number>()
  /** The sum of the weights of `#runs`. */
  #taken = 0
  #limit: number
  #timer: Timer | undefined
  #sweepAtMs = 0
  /** By shard: when the probe that is under way was sent. */
  readonly #probes = new Map<number, number>()

  constructor(clock: Clock, { places = placesDefault, hasRoom, router }: IntakeOptions = {}) {
    this.#clock = clock
    this.#places = places
    this.#limit = places
    this.#line = new WaitingLine(clock, places)
    this.#hasRoom = hasRoom
    this.#router = router
  }

  /** It includes the work whose refusal is still to be sent. */
  get waitingCount(): number {
    return this.#line.unansweredCount
  }

  /** Whether any work waits for a place. */
  get hasLine(): boolean {
    return this.#line.length > 0
  }

  holdsBack(connection: unknown): boolean {
    return this.#unstarted.size > 0 && this.#unstarted.has(connection)
  }

  /** Returns a promise only if the request waits. Fails with `routing.overloaded`. */
  enter(arrival: Arrival): IntakeEntry | Promise<IntakeEntry> {
    const { job = new Job(), weight = 1 } = arrival
    const run: Run = { job, weight, noteEnd: undefined }
    const isFirst = !this.hasLine && !this.holdsBack(arrival.connection)
    if (!isFirst || (this.#taken >= this.#limit && !this.#hasRoom?.())) return this.#wait(arrival, run)
    this.#start(run)
    return { leave: () => this.#leave(run) }
  }

  /** Fails the waiting work for which `errorOf` returns an error, and frees the places of such work that runs. */
  dismiss(errorOf: (job: Job) => Error | undefined): void {
    this.#line.dismiss(({ job }) => errorOf(job))
    for (const run of this.#runs) if (errorOf(run.job) !== undefined) this.#release(run)
  }

  async #wait(arrival: Arrival, { job, weight }: Run): Promise<IntakeEntry> {
    const { connection } = arrival
    const deadlineMs = this.#clock.monotonic() + (arrival.timeoutMs() ?? timeoutMsDefault)
    const waiter = { deadlineMs, group: connection, job, weight }
    const turn = this.#line.join(waiter)
    let isClosed = false
    job.isPaused = true
    this.#count(connection, 1)
    arrival.onClose?.(() => {
      isClosed = true
      this.#line.drop(waiter)
    })
    this.#startWaiting()
    this.#scheduleTick()
    try {
      await turn
    } finally {
      this.#count(connection, -1)
      job.isPaused = false
    }
    // A turn of the event loop has passed since it left the line.
    job.progressMs = this.#clock.monotonic()
    const leftMs = Math.floor(deadlineMs - job.progressMs)
    if (leftMs > 0 && !isClosed) return { leftMs, leave: () => this.#leave(waiter) }
    this.#release(waiter)
    throw routingErrors.overloaded({ max: this.#places })
  }

  #count(connection: unknown, change: number): void {
    const count = (this.#unstarted.get(connection) ?? 0) + change
    assert(count >= 0, 'work leaves the line once')
    if (count > 0) this.#unstarted.set(connection, count)
    else this.#unstarted.delete(connection)
  }

  #start(run: Run): void {
    this.#runs.add(run)
    run.noteEnd = this.#line.noteStart()
    this.#taken += run.weight
    run.job.progressMs = this.#clock.monotonic()
    // V8 allocates a function literal in the old generation if it is assigned to a property, and the work would live as long.
    const release = (): void => this.#release(run)
    run.job.onStuck = release
  }

  #leave(run: Run): void {
    run.noteEnd?.(!this.#runs.has(run))
    run.noteEnd = undefined
    this.#release(run)
  }

  #release(run: Run): void {
    if (!this.#runs.delete(run)) return
    this.#taken -= run.weight
    assert(this.#taken >= this.#runs.size, 'all running work has a place')
    this.#startWaiting()
  }

  #startWaiting(): void {
    while (this.hasLine && this.#taken < this.#limit) {
      const run = this.#line.startNext()
      if (run !== undefined) this.#start(run)
    }
  }

  #scheduleTick(): void {
    const scheduledMs = this.#clock.monotonic()
    this.#timer ??= this.#clock.after(tickMs, () => this.#tick(scheduledMs))
  }

  #tick(scheduledMs: number): void {
    const nowMs = this.#clock.monotonic()
    const hasRoom = this.#hasRoom?.() ?? isOnTime(nowMs - scheduledMs)
    this.#limit = placesUntilTick({ places: this.#places, taken: this.#taken, hasRoom })
    if (nowMs >= this.#sweepAtMs) {
      this.#sweepAtMs = nowMs + sweepMs
      this.#line.refuseLate()
      if (this.#router !== undefined) this.#probeSlowWork(this.#router, nowMs)
      else if (this.#hasRoom === undefined)
        for (const run of this.#runs) if (isSlow(run.job.idleMs(nowMs))) this.#release(run)
    }
    this.#startWaiting()
    this.#timer = undefined
    if (this.waitingCount > 0 || this.#taken >= this.#places) this.#scheduleTick()
    else this.#limit = this.#places
  }

  #probeSlowWork(router: Router, nowMs: number): void {
    for (const shard of this.#probes.keys()) this.#releaseStuck(router, shard, false)
    for (const run of this.#runs) {
      if (!isSlow(run.job.idleMs(nowMs))) continue
      const { blockers } = run.job
      // Work that awaits no shard cannot be waiting for a shard's processor.
      if (blockers.length === 0) this.#release(run)
      for (const shard of blockers) if (!this.#probes.has(shard)) void this.#probe(router, shard, nowMs)
    }
  }

  async #probe(router: Router, shard: number, sentMs: number): Promise<void> {
    this.#probes.set(shard, sentMs)
    const isAnswered = await router.probe(shard)
    this.#releaseStuck(router, shard, isAnswered)
    this.#probes.delete(shard)
  }

  #releaseStuck(router: Router, shard: number, isAnswered: boolean): void {
    const nowMs = this.#clock.monotonic()
    const probe = { isAnswered, ageMs: nowMs - this.#probes.get(shard)!, silentMs: nowMs - router.heardMs(shard) }
    for (const run of this.#runs) {
      if (isStuck(run.job.idleMs(nowMs), probe) && run.job.blockers.includes(shard)) this.#release(run)
    }
  }
}
