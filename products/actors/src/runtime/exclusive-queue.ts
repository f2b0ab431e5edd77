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

/**
 * A place's `turn` only moves forward:
 * - `queued`: an earlier place exists.
 * - `holding`: its method may run.
 * - `gone`: its job or run has ended, or its run has failed. An attempt may not have left it yet.
 *
 * Its `use` says what memory has of it:
 * - `stored`: nothing that its run's header could not restore.
 * - `entered`: an attempt is in progress.
 * - `waiting`: that attempt waits for its turn. Only a queued place has this use.
 * - `kept`: its message or reminder has been postponed, and may come back until `expiry`.
 */
export type PlaceState = { readonly turn: 'queued' | 'holding' | 'gone' } & (
  | { readonly use: 'stored' }
  | { readonly use: 'entered'; readonly attempt: Attempt }
  | { readonly use: 'waiting'; readonly attempt: Attempt; readonly wake: () => void }
  | { readonly use: 'kept'; readonly expiry: Timer }
)

export interface Place {
  readonly queue: ExclusiveQueue
  readonly method: string
  /** The `Origin.holders` that wait for it. */
  readonly callers: readonly string[] | undefined
  /** Only `handOver` changes these two. `run` is the id of its stored run. */
  key: string
  run?: string
  /** Names its method in `Origin.holders`. */
  readonly token: string
  state: PlaceState
}

const noState: PlaceState = { turn: 'gone', use: 'stored' }

export function isExclusiveRun({ registry }: Environment, { type }: ActorName, run: Run): boolean {
  return run.isExclusive ?? registry.find(type)?.isExclusive(run.method) ?? false
}

/** Names a method in `Origin.holders`, by the id that it has or would have as a run. */
export function tokenOf(actor: ActorName, run: string): string {
  return `${labelOf(actor)}\0${run}`
}

export function runIdentity({ sequence }: Run): string {
  return `run ${sequence}`
}

export class ExclusiveQueue {
  readonly address: ActorAddress
  readonly #queues: ExclusiveQueues
  /** These collections are indexes of the places' states, and `#move` maintains them. */
  readonly waiters = new Set<Attempt>()
  readonly #byKey = new Map<string, Place>()
  readonly #holders = new Set<Place>()
  readonly #queued = new Set<Place>()
  /** The places that the store cannot restore. */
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
    for (const places of [this.#holders, this.#queued]) for (const { run } of places) if (run) yield run
  }

  /** Reads the actor's runs, unless it has done so since the last deploy. */
  load(): void {
    const { records, registry } = this.#queues.environment
    if (this.#generation === registry.generation) return
    const runs = Array.from(records.range('runs', this.address.range()), ({ key, header }) => ({ key, header }))
    runs.sort((a, b) => (a.header.queuedAs ?? 0) - (b.header.queuedAs ?? 0) || a.header.sequence - b.header.sequence)
    for (const { key, header } of runs) this.onWritten(key.toString('utf8', this.address.prefix.length), header, false)
    this.#generation = registry.generation
  }

  onWritten(run: string, header: Run, isRemoved: boolean): void {
    const key = runIdentity(header)
    const known = this.#byKey.get(key)
    if (isRemoved || header.failure !== undefined || !isExclusiveRun(this.#queues.environment, this.address, header)) {
      if (known !== undefined) this.#setTurn(known, 'gone')
    } else if (known === undefined) {
      const place = {
        queue: this,
        key,
        method: header.method,
        callers: header.holders,
        run,
        token: tokenOf(this.address, run),
        state: noState,
      }
      this.#setTurn(place, header.queuedAs === undefined ? 'holding' : 'queued')
    }
  }

  /** Returns the attempt's place, which is the last unless the job has one. A run that is no longer exclusive gets none. */
  enter(attempt: Attempt): Place | undefined {
    const { mark, run, method, origin } = attempt.job
    const key = mark === undefined ? this.#queues.environment.uniqueKey() : attempt.identity
    let place = this.#byKey.get(key)
    if (place === undefined) {
      if (run !== undefined) return undefined
      if (this.#holders.size > 0) this.#assertMayWait(attempt)
      place = {
        queue: this,
        key,
        method,
        callers: origin?.holders,
        token: tokenOf(this.address, attempt.runId),
        state: noState,
      }
      this.#setTurn(place, 'queued')
    }
    this.#move(place, { turn: place.state.turn, use: 'entered', attempt })
    this.#queues.keep(this)
    return place
  }

  /** Returns a promise unless the place holds the actor. It also resolves if the place's run ends meanwhile. */
  wait(place: Place): Promise<void> | undefined {
    const { state } = place
    assert(state.use === 'entered', 'one attempt waits for a place')
    const { turn, attempt } = state
    if (turn !== 'queued') return undefined
    this.#queues.assertMayWait(attempt)
    attempt.stall()
    return new Promise((wake) => this.#move(place, { turn, use: 'waiting', attempt, wake }))
  }

  /** Gives the place of a waiting call to the run that this call has been stored as. */
  handOver(place: Place, run: string, header: Run): void {
    assert(place.run === undefined && place.state.turn !== 'gone', 'only a call hands over its place')
    this.#byKey.delete(place.key)
    place.key = runIdentity(header)
    place.run = run
    this.#byKey.set(place.key, place)
  }

  /** Call it at the end of an attempt. A message or reminder that `isPostponed` comes back to its place. */
  leave(place: Place, isPostponed: boolean): void {
    const { clock } = this.#queues.environment.shard
    const release = (): void => {
      this.#move(place, { turn: place.run === undefined ? 'gone' : place.state.turn, use: 'stored' })
      this.#queues.keep(this)
    }
    if (!isPostponed || place.run !== undefined || this.#queues.isStopped) release()
    else this.#move(place, { turn: place.state.turn, use: 'kept', expiry: clock.after(keptMs, release) })
  }

  stop(): void {
    for (const { state } of this.#jobs) if (state.use === 'kept') state.expiry.cancel()
  }

  /** The tokens of the holders, apart from this place. */
  holdersBeside(own: Place | undefined): string[] {
    return [...this.#holders].filter((place) => place !== own).map(({ token }) => token)
  }

  /** The tokens of the exclusive methods that wait, through a queued call or child, for the holder with this token. */
  callersBehind(holder: string): string[] {
    if (!this.holdersBeside(undefined).includes(holder)) return []
    return [...new Set([...this.#queued].flatMap(({ callers = [] }) => callers))]
  }

  #assertMayWait({ activation, job }: Attempt): void {
    for (const holder of job.origin?.holders ? this.#holders.values() : []) {
      if (!job.origin?.holders?.includes(holder.token)) continue
      const cycle = `${job.method} of ${activation.label} would wait for its own caller, ${holder.method}`
      const message = `deadlock: ${cycle}; use ctx.send, or take one of these methods out of exclusive`
      throw Object.assign(actorErrors.deadlock({ cycle }), { message })
    }
    const [first] = this.#holders.values()
    assertRoom(activation, job, this.#jobs.size - Number(this.#jobs.has(first)))
  }

  #count(attempt: Attempt, sign: number): void {
    setMember(this.waiters, attempt, sign > 0)
    this.#queues.count(attempt, sign)
  }

  #setTurn(place: Place, turn: PlaceState['turn']): void {
    const { state } = place
    this.#move(place, state.use === 'waiting' ? { turn, use: 'entered', attempt: state.attempt } : { ...state, turn })
  }

  /** Makes every change of a state. It ends what the old use had begun, and gives a free actor to the first queued place. */
  #move(place: Place, state: PlaceState): void {
    const old = place.state
    assert(state.use !== 'waiting' || state.turn === 'queued', 'an attempt waits only while its place is queued')
    place.state = state
    if (state.turn !== 'gone') this.#byKey.set(place.key, place)
    else if (old.turn !== 'gone') this.#byKey.delete(place.key)
    setMember(this.#holders, place, state.turn === 'holding')
    setMember(this.#queued, place, state.turn === 'queued')
    setMember(this.#jobs, place, state.use !== 'stored')
    if (old.use === 'kept' && state.use !== 'kept') old.expiry.cancel()
    if (old.use === 'waiting') {
      this.#count(old.attempt, -1)
      old.wake()
    }
    if (state.use === 'waiting') this.#count(state.attempt, 1)
    const [next] = this.#holders.size === 0 ? this.#queued : []
    if (next !== undefined) this.#setTurn(next, 'holding')
  }
}

function setMember<Member>(set: Set<Member>, member: Member, isMember: boolean): void {
  if (isMember) set.add(member)
  else set.delete(member)
}

/** The queues of a shard that have jobs, and the most recently used of the others. */
export class ExclusiveQueues {
  readonly environment: Environment
  isStopped = false
  /** The attempts that wait in one of the queues, or for a `Hold`. */
  readonly waiters = new Set<Attempt>()
  #backgroundWaiters = 0
  readonly #busy = new Map<string, ExclusiveQueue>()
  readonly #cached = new Map<string, ExclusiveQueue>()

  constructor(environment: Environment) {
    this.environment = environment
  }

  /** The labels of the actors at which a caller waits for a place. */
  get callees(): string[] {
    return [...this.waiters].flatMap(({ job, activation }) => (job.mark ? [] : activation.label))
  }

  assertMayWait(attempt: Attempt): void {
    if (attempt.job.mark !== undefined && this.#backgroundWaiters >= backgroundWaitersMax) {
      throw actorErrors.overloaded({ max: backgroundWaitersMax, what: 'messages, reminders and runs in a queue' })
    }
    if (attempt.activation.owner.isDraining) throw this.#refusalAtStop(attempt)
  }

  count(attempt: Attempt, sign: number): void {
    const { activation, job } = attempt
    setMember(this.waiters, attempt, sign > 0)
    activation.queuedCount += sign
    countWaiter(activation.owner.totals, job, sign)
    if (job.mark !== undefined) this.#backgroundWaiters += sign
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

  /** A holder may not end before its shard stops, so the waiting jobs are left to the next leader. */
  stop(): void {
    this.isStopped = true
    for (const attempt of this.waiters) attempt.abort(this.#refusalAtStop(attempt))
    for (const queue of this.#busy.values()) queue.stop()
  }

  /** A calling method must not see the refusal, and is left to the next leader too after an unknown outcome. */
  #refusalAtStop({ job }: Attempt): Error {
    if (job.origin === undefined) return routingErrors.unavailable({ shard: this.environment.shard.id })
    return routingErrors.outcome_unknown({ reason: 'its shard stopped while the call waited for its turn' })
  }
}
