/**
 * The order in which one actor's exclusive methods run. Each call, message, reminder and stored run of such a method has a *place*. It
 * takes that place before its method starts, and *holds* the actor from when the earlier places are gone until the method's end.
 *
 * For example, two calls of `pay` arrive. The first holds the actor, and becomes a run at its step. That run gets a holding place before
 * the call leaves its own. The second call waits here, outside the mailbox, until the run has ended or failed.
 *
 * Invariants:
 * 1. A waiting place becomes a holder only if there is no other. Several runs hold an actor only if they began before their method
 *    was listed.
 * 2. The places of runs follow from their headers, so a queue without jobs is only a cache. exclusive-runs.ts writes those headers.
 */

import { assert, second } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import type { Timer } from '@orbitkv/runtime'
import { actorErrors } from '../api/errors.ts'
import type { RunSummary } from '../api/types.ts'
import { type ActorName, labelOf } from '../protocol.ts'
import type { ActorAddress } from '../storage/keys.ts'
import type { Run } from '../storage/records.ts'
import type { Attempt } from './attempt.ts'
import type { Environment } from './environment.ts'
import { assertRoom } from './job-checks.ts'
import { countWaiter } from './mailbox.ts'

/** How long a message or reminder keeps its place between two waits. It is longer than any postponement. */
const keptMs = 15 * second
/** Further messages, reminders and runs of a shard wait on their timers, so that they cannot crowd the holders out of the scheduler. */
const backgroundWaitersMax = 1000
const cachedQueuesMax = 1024

export interface Place {
  readonly queue: ExclusiveQueue
  readonly key: string
  readonly method: string
  /** The id of its stored run. */
  readonly run?: string
  attempt?: Attempt | undefined
  /** Set while its attempt waits. */
  wake?: (() => void) | undefined
  expiry?: Timer
}

export function isExclusiveRun({ registry }: Environment, { type }: ActorName, run: Run): boolean {
  return run.isExclusive ?? registry.find(type)?.isExclusive(run.method) ?? false
}

export function runIdentity({ sequence }: Run): string {
  return `run ${sequence}`
}

export class ExclusiveQueue {
  readonly address: ActorAddress
  /** The attempts that wait for their places. */
  readonly waiters = new Set<Attempt>()
  readonly #queues: ExclusiveQueues
  readonly #holders = new Map<string, Place>()
  readonly #waiting = new Map<string, Place>()
  /** The places that the store cannot restore: those that have an attempt or are kept for one. */
  readonly #jobs = new Set<Place>()
  #generation: number | undefined

  constructor(queues: ExclusiveQueues, address: ActorAddress) {
    this.#queues = queues
    this.address = address
  }

  get hasJobs(): boolean {
    return this.#jobs.size > 0
  }

  get holder(): RunSummary['heldBy'] {
    const [place] = this.#holders.values()
    return place && { method: place.method, run: place.run }
  }

  /** The ids of the stored runs, in their order. */
  *runs(): Iterable<string> {
    for (const places of [this.#holders, this.#waiting]) for (const { run } of places.values()) if (run) yield run
  }

  /** Reads the actor's runs, unless it has done so since the last deploy. */
  load(): void {
    const { records, registry } = this.#queues.environment
    if (this.#generation === registry.generation) return
    const runs = Array.from(records.range('runs', this.address.range()), ({ key, header }) => ({ key, header }))
    runs.sort((a, b) => (a.header.queuedAs ?? 0) - (b.header.queuedAs ?? 0))
    for (const { key, header } of runs) this.onWritten(key.toString('utf8', this.address.prefix.length), header, false)
    this.#generation = registry.generation
  }

  onWritten(run: string, header: Run, isRemoved: boolean): void {
    const key = runIdentity(header)
    const known = this.#find(key)
    if (isRemoved || header.failure !== undefined || !isExclusiveRun(this.#queues.environment, this.address, header)) {
      if (known !== undefined) this.#remove(known)
    } else if (known === undefined) {
      const places = header.queuedAs === undefined ? this.#holders : this.#waiting
      places.set(key, { queue: this, key, method: header.method, run })
      this.#advance()
    }
  }

  /** Returns the attempt's place, which is the last unless the job has one. A run that is no longer exclusive gets none. */
  enter(attempt: Attempt): Place | undefined {
    const { mark, run, method } = attempt.job
    const key = mark === undefined ? this.#queues.environment.uniqueKey() : attempt.identity
    let place = this.#find(key)
    if (place === undefined) {
      if (run !== undefined) return undefined
      if (this.#holders.size > 0) this.#assertMayWait(attempt)
      place = { queue: this, key, method }
      this.#waiting.set(key, place)
      this.#advance()
    }
    place.expiry?.cancel()
    place.attempt = attempt
    this.#jobs.add(place)
    this.#queues.keep(this)
    return place
  }

  /** Returns a promise unless the place holds the actor. It also resolves if the place's run ends meanwhile. */
  wait(place: Place): Promise<void> | undefined {
    if (this.#holders.has(place.key)) return undefined
    const { attempt } = place
    assert(attempt !== undefined && place.wake === undefined, 'one attempt waits for a place')
    if (attempt.job.mark !== undefined && this.#queues.backgroundWaiters >= backgroundWaitersMax) {
      throw actorErrors.overloaded({ max: backgroundWaitersMax, what: 'messages, reminders and runs in a queue' })
    }
    if (attempt.activation.owner.isDraining) throw this.#refusalAtStop(attempt)
    this.waiters.add(attempt)
    this.#count(attempt, 1)
    return new Promise((resolve) => {
      place.wake = () => {
        place.wake = undefined
        this.waiters.delete(attempt)
        this.#count(attempt, -1)
        resolve()
      }
    })
  }

  /** Call it at the end of an attempt. A message or reminder that `isPostponed` comes back to its place. */
  leave(place: Place, isPostponed: boolean): void {
    const { shard } = this.#queues.environment
    const release = (): void => {
      if (place.run === undefined) this.#remove(place)
      this.#jobs.delete(place)
      this.#queues.keep(this)
    }
    const isKept = isPostponed && place.run === undefined && !this.#queues.isStopped
    place.wake?.()
    place.attempt = undefined
    if (isKept) place.expiry = shard.clock.after(keptMs, release)
    else release()
  }

  /** A holder may not end before its shard stops, so the waiting jobs are left to the next leader. */
  stop(): void {
    for (const attempt of this.waiters) attempt.abort(this.#refusalAtStop(attempt))
    for (const { expiry } of this.#jobs) expiry?.cancel()
  }

  /** Names a place in `Origin.holders`. */
  tokenOf({ key }: Place): string {
    return `${labelOf(this.address)}\0${key}`
  }

  #assertMayWait({ activation, job }: Attempt): void {
    for (const holder of job.origin?.holders ? this.#holders.values() : []) {
      if (!job.origin?.holders?.includes(this.tokenOf(holder))) continue
      const cycle = `${job.method} of ${activation.label} would wait for its own caller, ${holder.method}`
      const message = `deadlock: ${cycle}; use ctx.send, or take one of these methods out of exclusive`
      throw Object.assign(actorErrors.deadlock({ cycle }), { message })
    }
    const [first] = this.#holders.values()
    assertRoom(activation, job, this.#jobs.size - Number(this.#jobs.has(first)))
  }

  /** A calling method must not see the refusal, and is left to the next leader too after an unknown outcome. */
  #refusalAtStop({ job }: Attempt): Error {
    if (job.origin === undefined) return routingErrors.unavailable({ shard: this.#queues.environment.shard.id })
    return routingErrors.outcome_unknown({ reason: 'its shard stopped while the call waited for an exclusive method' })
  }

  #count({ activation, job }: Attempt, sign: number): void {
    countWaiter(activation.owner.totals, job, sign)
    if (job.mark !== undefined) this.#queues.backgroundWaiters += sign
  }

  #find(key: string): Place | undefined {
    return this.#holders.get(key) ?? this.#waiting.get(key)
  }

  #remove(place: Place): void {
    this.#holders.delete(place.key)
    this.#waiting.delete(place.key)
    place.wake?.()
    this.#advance()
  }

  #advance(): void {
    if (this.#holders.size > 0 || this.#waiting.size === 0) return
    const [next] = this.#waiting.values()
    this.#waiting.delete(next.key)
    this.#holders.set(next.key, next)
    next.wake?.()
  }
}

/** The queues of a shard that have jobs, and the most recently used of the others. */
export class ExclusiveQueues {
  readonly environment: Environment
  backgroundWaiters = 0
  isStopped = false
  readonly #busy = new Map<string, ExclusiveQueue>()
  readonly #cached = new Map<string, ExclusiveQueue>()

  constructor(environment: Environment) {
    this.environment = environment
  }

  /** The labels of the actors at which a caller waits for a place. */
  get callees(): string[] {
    return [...this.#busy].flatMap(([label, { waiters }]) => ([...waiters].some(({ job }) => !job.mark) ? label : []))
  }

  /** Returns the queue only if it is in memory. */
  find(actor: ActorName): ExclusiveQueue | undefined {
    if (this.#busy.size + this.#cached.size === 0) return undefined
    const label = labelOf(actor)
    return this.#busy.get(label) ?? this.#cached.get(label)
  }

  of(address: ActorAddress): ExclusiveQueue {
    const queue = this.find(address) ?? new ExclusiveQueue(this, address)
    queue.load()
    this.keep(queue)
    return queue
  }

  /** Describes the holder of an actor, or the one that matters to a run of it. */
  describe(address: ActorAddress, id?: string): Pick<RunSummary, 'heldBy'> {
    const { records, registry } = this.environment
    const run = id === undefined ? undefined : records.get('runs', address.key(id))?.header
    const applies =
      id === undefined
        ? registry.find(address.type)?.manifest.exclusive !== undefined
        : run !== undefined && run.failure === undefined && isExclusiveRun(this.environment, address, run)
    if (!applies) return {}
    const heldBy = run && run.queuedAs === undefined ? { method: run.method, run: id } : this.of(address).holder
    return heldBy === undefined ? {} : { heldBy }
  }

  keep(queue: ExclusiveQueue): void {
    const label = labelOf(queue.address)
    const queues = queue.hasJobs ? this.#busy : this.#cached
    this.#busy.delete(label)
    this.#cached.delete(label)
    queues.set(label, queue)
    if (this.#cached.size > cachedQueuesMax) this.#cached.delete(this.#cached.keys().next().value!)
  }

  stop(): void {
    this.isStopped = true
    for (const queue of this.#busy.values()) queue.stop()
  }
}
