/**
 * A model of one worker and its callers on the simulated clock, around the real `Intake`, `Job` and `Router`.
 *
 * The worker has one processor, which runs everything in arrival order: requests, refusals, replies and timers. So a loaded
 * worker is late for all of them, as an event loop is. The callers time out, pause and retry as the client does.
 *
 * Every run checks that work does not start once it was refused or cancelled, and that the work of a connection starts in order.
 * A reset in this model cancels all the work of its connection.
 */

import assert from 'node:assert/strict'
import {
  attemptTimeoutMsDefault,
  backoffMs,
  callTimeoutMsDefault,
  hasCode,
  type OrbitError,
  Random,
  second,
  serverShareOfTimeout,
} from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { Call, Reply } from './call.ts'
import { Intake } from './intake.ts'
import { Job } from './job.ts'
import { Router } from './router.ts'
import { SlotMap } from './slot-map.ts'

/** The worker serves this many requests a second. */
export const capacity = 100
const workMs = second / capacity
const arrivalMs = workMs / 200
const refusalMs = workMs / 50
const networkMs = 20

/** A `locked` shard answers probes but no requests, and a `silent` one answers neither. */
export type Fault = 'down' | 'locked' | 'silent'

export interface ModelOptions {
  /** The time that the worker needs for the work in all of its places. */
  readonly runMs?: number
  /** Whether an attempt may take all of the call's time, as that of a transaction does. */
  readonly isPatient?: boolean
  readonly commitMs?: number
  /** Whether the shards have a processor of their own. The intake then has fixed places, as the admission of transactions has. */
  readonly isRemote?: boolean
}

interface Processor {
  busyUntilMs: number
}

export interface Connection {
  isReset: boolean
  sentCount: number
  lastStarted: number
  readonly jobs: Set<Job>
}

interface CallOptions {
  readonly shard?: number
  readonly timeoutMs?: number
}

export class Model {
  readonly clock: SimulatedClock = new SimulatedClock()
  readonly random: Random
  readonly isPatient: boolean
  readonly intake: Intake
  /** When each successful call ended. */
  readonly successes: number[] = []
  /** The attempts that started, and ran out of time. Their callers cannot tell whether they have taken effect. */
  timeoutCount = 0
  /** The longest time for which the processor has kept an unrelated request waiting. */
  lagMsMax = 0
  readonly #commitMs: number
  readonly #router: Router
  readonly #faults = new Map<number, { fault: Fault; ended: PromiseWithResolvers<void> }>()
  readonly #violations: string[] = []
  readonly #worker = { busyUntilMs: 0 }
  readonly #shards: Processor

  constructor(seed: number, options: ModelOptions = {}) {
    const random = new Random(seed)
    const {
      runMs = random.between(150, 1000),
      isPatient = random.chance(2),
      commitMs = random.between(1, 20),
    } = options
    this.random = random
    this.isPatient = isPatient
    this.#commitMs = commitMs
    this.#shards = options.isRemote ? { busyUntilMs: 0 } : this.#worker
    const after: Clock['after'] = (delayMs, run) => {
      let timer = this.clock.after(delayMs, () => (timer = this.clock.after(this.#reserve(0), run)))
      return { cancel: () => timer.cancel() }
    }
    const sleep = (ms: number) => new Promise<void>((resolve) => after(ms, resolve))
    const clock = { now: () => this.clock.now(), monotonic: () => this.nowMs, after, sleep, turn: () => sleep(0) }
    const endpoint = { call: (call: Call) => this.#run(call) }
    const locate = (shard: number) => (this.#faults.get(shard)?.fault === 'down' ? undefined : endpoint)
    this.#router = new Router({ slots: SlotMap.even(2), locate }, clock)
    this.intake = new Intake(clock, {
      places: Math.round(runMs / workMs),
      router: this.#router,
      ...(options.isRemote && { hasRoom: () => false }),
    })
  }

  get nowMs(): number {
    return this.clock.monotonic()
  }

  connect(): Connection {
    return { isReset: false, sentCount: 0, lastStarted: 0, jobs: new Set() }
  }

  reset(connection: Connection): void {
    connection.isReset = true
    for (const job of connection.jobs) job.abandon()
  }

  /** Returns the function that ends the fault. */
  break(shard: number, fault: Fault): () => void {
    const ended = Promise.withResolvers<void>()
    this.#faults.set(shard, { fault, ended })
    return () => {
      this.#faults.delete(shard)
      ended.resolve()
    }
  }

  /** Keeps the processor busy with other work, in turns of this length. */
  async compete(turnMs: number): Promise<never> {
    for (;;) await this.#compute(turnMs)
  }

  /** Stops the shards' processor now and then, as the garbage collector and other processes do. It loses a twentieth of its time. */
  async stallAtRandom(): Promise<never> {
    for (;;) {
      await this.clock.sleep(this.random.below(4 * second))
      this.#reserve(this.random.below(200), this.#shards)
    }
  }

  /** Resolves to whether the call has succeeded in time. */
  async call(
    connection: Connection,
    { shard = 0, timeoutMs = callTimeoutMsDefault }: CallOptions = {},
  ): Promise<boolean> {
    const deadlineMs = this.nowMs + timeoutMs
    for (let failures = 0; !connection.isReset; failures++) {
      const attemptMs = this.isPatient ? deadlineMs - this.nowMs : Math.min(timeoutMs, attemptTimeoutMsDefault)
      const job = new Job()
      const timer = this.clock.after(deadlineMs - this.nowMs, () => job.abandon())
      const error = await this.#serve(connection, job, shard, Math.ceil(serverShareOfTimeout * attemptMs))
      await this.clock.sleep(networkMs)
      timer.cancel()
      if (connection.isReset || this.nowMs > deadlineMs) break
      if (error === undefined) return this.successes.push(this.nowMs) > 0
      const pauseMs = Number(error.details.waitMs ?? 0) + this.random.below(backoffMs(failures, 5, 500))
      if (this.nowMs + pauseMs >= deadlineMs) break
      await this.clock.sleep(pauseMs)
    }
    return false
  }

  /** Starts callers who each begin a call when their last has ended. `failures` counts until the connection is reset. */
  startCallers(connection: Connection, count: number, options?: CallOptions): { failures: number } {
    const outcome = { failures: 0 }
    const repeat = async (): Promise<void> => {
      await this.clock.sleep(this.random.below(second))
      while (!connection.isReset) if (!(await this.call(connection, options))) outcome.failures++
    }
    for (let index = 0; index < count; index++) void repeat()
    return outcome
  }

  /** Runs `start` at random times, at a mean rate, until the connection is reset. */
  async startArrivals(connection: Connection, perSecond: number, start: () => unknown): Promise<void> {
    for (; !connection.isReset; await this.clock.sleep(this.random.below(2 * second * 1000) / 1000 / perSecond)) start()
  }

  /** Lets time pass, and returns the calls that succeeded meanwhile as a share of the capacity. */
  async pass(ms: number): Promise<number> {
    const before = this.successes.length
    await this.clock.advanceSettling(ms)
    assert.deepEqual(this.#violations, [])
    return ((this.successes.length - before) * workMs) / ms
  }

  async #serve(connection: Connection, job: Job, shard: number, timeoutMs: number): Promise<OrbitError | undefined> {
    const sequence = ++connection.sentCount
    let hasReplied = false
    const onRun = (): void => {
      if (hasReplied) this.#violations.push('work started after its refusal')
      if (job.isAbandoned && job.progressMs < this.nowMs)
        this.#violations.push('work started after its caller had gone')
    }
    connection.jobs.add(job)
    try {
      await this.#compute(arrivalMs)
      const onClose = (end: () => void): void => job.onAbandon(end)
      const entry = await this.intake.enter({ connection, job, onClose, timeoutMs: () => timeoutMs })
      if (entry.leftMs !== undefined && job.isAbandoned) this.#violations.push('work left the line after its caller')
      if (sequence < connection.lastStarted) this.#violations.push('work started after later work of its connection')
      connection.lastStarted = sequence
      const options = { job, timeoutMs: entry.leftMs ?? timeoutMs }
      await this.#router.call(shard, 'model', onRun, options).finally(entry.leave)
      await this.#compute(0)
      return undefined
    } catch (error) {
      if (!String((error as OrbitError).code).startsWith('routing.')) this.#violations.push(String(error))
      if (hasCode(error, 'routing.timeout')) this.timeoutCount++
      hasReplied = true
      await this.#compute(refusalMs)
      return error as OrbitError
    } finally {
      connection.jobs.delete(job)
    }
  }

  /** A request is computed, committed and computed again. A probe only awaits the commit. */
  async #run({ shard, service, request }: Call): Promise<Reply> {
    const isProbe = service !== 'model'
    if (!isProbe) (request as () => void)()
    const broken = this.#faults.get(shard)
    if (broken !== undefined && (broken.fault === 'silent' || !isProbe)) await broken.ended.promise
    const halfMs = isProbe ? 0 : (this.random.between(50, 150) / 200) * (workMs - arrivalMs)
    await this.#compute(halfMs, this.#shards)
    await this.clock.sleep(this.#commitMs)
    await this.#compute(halfMs, this.#shards)
    return { value: undefined, revision: 0 }
  }

  #compute(ms: number, processor?: Processor): Promise<void> {
    return this.clock.sleep(this.#reserve(ms, processor))
  }

  /** Returns the time until the processor will have done this work. Rounding must not reorder it. */
  #reserve(ms: number, processor: Processor = this.#worker): number {
    this.lagMsMax = Math.max(this.lagMsMax, processor.busyUntilMs - this.nowMs)
    processor.busyUntilMs = Math.max(processor.busyUntilMs, this.nowMs) + ms + 1e-6
    return processor.busyUntilMs - this.nowMs
  }
}
