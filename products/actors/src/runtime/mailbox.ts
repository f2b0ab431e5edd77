/**
 * The lock of one actor, and the one list of the attempts that wait to start or to go on. rule.ts decides for each of them.
 *
 * Invariants:
 * 1. The list is in order of arrival, apart from suspended turns. A free lock goes to the first waiter that is not blocked.
 * 2. An attempt asks the rule again under the lock, just before its method starts.
 * 3. A call that a run has kept out stays in the list until it starts, even during its trial, so that no later call gets ahead of it.
 */

import { routingErrors } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { labelOf } from '../protocol.ts'
import type { Run, Step } from '../storage/records.ts'
import type { Activation } from './activation.ts'
import type { Attempt } from './attempt.ts'
import { deadlock } from './deadlocks.ts'
import { assertRoom, isExclusiveJob } from './job-checks.ts'
import { type Call, decide, type Earlier, type Verdict } from './rule.ts'
import { phaseOf } from './run-states.ts'
import { letsGo, type Method, tokenOf, type Unfinished } from './unfinished.ts'

/** Totals over all mailboxes of a shard. */
export interface MailboxTotals {
  calls: number
  bytes: number
  /** The attempts that wait for the end or the sleep of a method, and how many of those have no caller. */
  readonly blocked: Set<Attempt>
  background: number
}

interface Blocker extends Earlier {
  /** Absent for the lock, and for a call that is next. */
  readonly method?: Method
}

export type Decision =
  | { readonly verdict: 'run'; readonly by?: undefined }
  | { readonly verdict: Exclude<Verdict, 'run'>; readonly by: Blocker }

interface Waiter {
  readonly attempt: Attempt
  readonly order: number
  /** Whether this is a suspended turn that needs the lock back, rather than a call that has not started. */
  readonly isResuming: boolean
  /** The kind of method that has last kept it out. */
  keptBy?: Earlier['kind']
  /** Absent while it is on trial or has the lock. */
  wake?: (() => void) | undefined
}

/** The approximate memory of a waiting call, apart from its arguments. */
const waiterBytes = 1024
/** Further messages, reminders and runs of a shard wait on their timers, so that they cannot crowd the holders out of the scheduler. */
const backgroundMax = 1000
const mayRun: Decision = { verdict: 'run' }
const nextCall: Blocker = { kind: 'default', state: 'working', isSameMethod: false, isCaller: false }

export class Mailbox {
  holder: Attempt | undefined
  /** Absent until a job has needed the actor's runs. */
  unfinished: Unfinished | undefined
  /** How many attempts wait, and how many of those need only the lock. */
  size = 0
  contenders = 0
  arrivals = 0
  /** While it is paused, only suspended turns get the lock. */
  isPaused = false
  readonly #activation: Activation
  readonly #waiters: Waiter[] = []

  constructor(activation: Activation) {
    this.#activation = activation
  }

  /** The waiting attempts that have not started. */
  get newcomers(): Attempt[] {
    return this.#waiters.flatMap(({ attempt, wake, isResuming }) => (wake && !isResuming ? attempt : []))
  }

  /** The attempt runs unless an earlier method stands in its way. The first that does so decides. */
  decide(attempt: Attempt, call?: Call): Decision {
    const isQuiet = !this.unfinished?.runs.size && this.#waiters.length === 0 && attempt.place === undefined
    if (isQuiet && this.#isFreeFor(attempt)) return mayRun
    call ??= this.#callOf(attempt)
    return this.#behindRuns(attempt, call) ?? this.#behindOthers(attempt, call) ?? mayRun
  }

  tryLock(attempt: Attempt, isResuming = false): boolean {
    if (isResuming || !this.isPaused) this.holder ??= attempt
    return this.holder === attempt
  }

  /** Gives an exclusive call the last turn among the exclusive methods. */
  place(attempt: Attempt): void {
    const { runId: id, job } = attempt
    attempt.place = { id, name: job.method, callers: job.origin?.holders, kind: 'exclusive', state: 'queued', open: [] }
    this.unfinished!.exclusive.push(attempt.place)
  }

  /** Notes that a method keeps the attempt out. It is not waiting yet. */
  enter(attempt: Attempt, { kind }: Blocker): void {
    this.#waiterOf(attempt).keptBy = kind
    if (kind !== 'default') this.#release()
  }

  /** Acts on `wait` or `refuse`. Resolves once the attempt has the lock, or when `leave` ends its wait. */
  wait(attempt: Attempt, { verdict, by }: Decision): Promise<void> {
    const activation = this.#activation
    const { job } = attempt
    if (verdict === 'refuse') throw this.#refusal(attempt, by)
    if (by?.state === 'executing') {
      if (!this.holder?.waitsOnlyForDisk) assertRoom(activation, job, this.contenders)
      return this.#sleep(this.#waiterOf(attempt), false)
    }
    assertRoom(activation, job, this.size - this.contenders)
    if (job.mark !== undefined && activation.owner.totals.background >= backgroundMax) {
      throw actorErrors.overloaded({ max: backgroundMax, what: 'messages, reminders and runs in a queue' })
    }
    if (activation.owner.isDraining) throw refusalAtStop(attempt)
    if (mayAwaitSignal(by?.method)) attempt.stall()
    const woken = this.#sleep(this.#waiterOf(attempt), true)
    if (this.holder === attempt) this.leave(attempt)
    return woken
  }

  /** A suspended turn goes ahead of new calls, since its deadline is already running, unless it `yields` to them. */
  resume(attempt: Attempt, yields: boolean): Promise<void> {
    return this.#sleep(this.#insert({ attempt, order: yields ? this.arrivals++ : -1, isResuming: true }), false)
  }

  /** Makes the holder the first new call again, and lets no new call start until `unpause`. */
  pause(attempt: Attempt): Promise<void> {
    this.isPaused = true
    const woken = this.#sleep(this.#insert({ attempt, order: -0.5, isResuming: false }), false)
    this.leave(attempt)
    return woken
  }

  unpause(): void {
    this.isPaused = false
    this.#grant()
  }

  /** Releases the lock or ends the wait for it, whichever applies. */
  leave(attempt: Attempt): void {
    if (this.holder === attempt) {
      this.holder = undefined
      this.#grant()
    } else this.#wake(this.#waiters.find((waiter) => waiter.attempt === attempt))
  }

  /** Takes the attempt out of the list, when its method may start or it has ended. */
  remove(attempt: Attempt, hasEnded = false): void {
    const waiter = this.#waiters.find((one) => one.attempt === attempt)
    const place = hasEnded && attempt.place?.header === undefined ? attempt.place : undefined
    if (place !== undefined) this.unfinished!.remove(place)
    if (waiter !== undefined) {
      this.#wake(waiter)
      this.#drop(waiter)
    }
    if (waiter?.keptBy !== undefined || place !== undefined) this.#release()
  }

  onRunWritten(id: string, header: Run | undefined, open: readonly Step[]): void {
    const { runs } = this.unfinished!
    const old = runs.get(id)
    const [state, awaitedSignal] = [old?.state, mayAwaitSignal(old)]
    if (header === undefined && old !== undefined && phaseOf(old.header!) === 'active') {
      for (const attempt of this.#activation.attempts) attempt.onRunEnded(id)
    }
    this.unfinished!.onWritten(id, header, open)
    if (state === runs.get(id)?.state && awaitedSignal === mayAwaitSignal(runs.get(id))) return
    for (const { attempt, keptBy, wake } of this.#waiters) {
      if (wake && keptBy && !attempt.isStalled && mayAwaitSignal(this.decide(attempt).by?.method)) attempt.stall()
    }
    this.#release()
  }

  /** The tokens of the methods that keep the attempt out. */
  holdersBefore(attempt: Attempt): string[] {
    const holders = isExclusiveJob(this.#activation, attempt.job) ? (this.unfinished?.holders ?? []) : []
    const all = [...holders, this.decide(attempt).by?.method]
    return all.flatMap((one) => (one && one !== attempt.place ? tokenOf(this.#activation.address, one.id) : []))
  }

  #isFreeFor(attempt: Attempt): boolean {
    return this.holder === attempt || (this.holder === undefined && !this.isPaused)
  }

  /** The stored run that the attempt continues, unless that has ended, or else its exclusive call. */
  #methodOf({ job: { run }, place }: Attempt): Method | undefined {
    const stored = run && this.unfinished?.runs.get(run.id)
    return run === undefined ? place : stored?.header?.sequence === run.sequence ? stored : undefined
  }

  /** The hooks of connections pass, since a client's calls, such as one that cancels the run, wait for its connection. */
  #callOf(attempt: Attempt): Call {
    const { job, isShared, tried } = attempt
    const { environment, address } = this.#activation
    const own = this.#methodOf(attempt)
    if (isShared) return 'shared'
    if (job.run ? !own || (own.state === 'working' && !this.#awaitsReport(own)) : tried?.mayPass) return 'passing'
    if (job.kind !== 'method' && job.method !== 'onDeadLetter') return 'passing'
    if (own?.kind === 'exclusive') return 'exclusive'
    const mayTry = !job.run && !tried?.needsTurn && environment.registry.find(address.type)?.mayPass(job.method)
    return mayTry ? 'synchronous' : 'other'
  }

  /** Whether a message of its child has become a run that still works. See children.ts. */
  #awaitsReport({ id }: Method): boolean {
    const token = tokenOf(this.#activation.address, id)
    return [...this.unfinished!.working].some(({ header, callers }) => !header!.receipt && callers?.includes(token))
  }

  /** Asks the rule about the runs of the default kind. */
  #behindRuns(attempt: Attempt, call: Call): Decision | undefined {
    if (this.unfinished === undefined) return undefined
    const { working, byName } = this.unfinished.refresh()
    const { run, method: name } = attempt.job
    const own = this.#methodOf(attempt)
    for (const method of working) {
      const decision = method !== own && behind(call, this.#blocker(attempt, method, false))
      if (decision) return decision
    }
    // A run that has begun has had this check, and the id of a started one says which runs are the same.
    if (run !== undefined && (own?.header?.queuedAs === undefined || own.header.isStarted)) return undefined
    for (const method of byName.get(name) ?? []) {
      if (method === own || (run && method.state === 'queued')) continue
      const decision = behind(call, this.#blocker(attempt, method, true))
      if (decision) return decision
    }
    return undefined
  }

  /** Asks the rule about the call that is next, the exclusive methods and the lock. */
  #behindOthers(attempt: Attempt, call: Call): Decision | undefined {
    let decision = (this.#next?.order ?? Infinity) < attempt.arrival ? behind(call, nextCall) : undefined
    if (this.unfinished?.isQueued(this.#methodOf(attempt))) {
      const holders = this.unfinished.holders.map((method) => this.#blocker(attempt, method, false))
      decision ??= behind(call, holders.find(({ isCaller }) => isCaller) ?? holders[0])
    }
    if (decision !== undefined || this.#isFreeFor(attempt)) return decision
    // A method of the chain may already have returned without awaiting this call.
    const isInChain = attempt.job.origin?.chain.some((actor) => labelOf(actor) === this.#activation.label) === true
    const isCaller = isInChain && this.#activation.waits.callees.length > 0
    return behind(call, { kind: 'default', state: 'executing', isSameMethod: false, isCaller })
  }

  #blocker({ job }: Attempt, method: Method, isSameMethod: boolean): Blocker {
    const { kind, state, id } = method
    // Only a call can be refused. A message or a run waits for an exclusive method.
    const callers = job.origin?.holders ?? (kind === 'exclusive' ? undefined : job.holders)
    const isCaller = callers?.includes(tokenOf(this.#activation.address, id)) === true
    return { kind, state, isSameMethod, isCaller, method }
  }

  #refusal({ job }: Attempt, { method }: Blocker): Error {
    const { label } = this.#activation
    const { chain } = job.origin!
    if (method === undefined) return deadlock(chain.slice(chain.findIndex((actor) => labelOf(actor) === label)))
    const cycle = `${job.method} of ${label} would wait for its own caller, ${method.name}`
    const message = `deadlock: ${cycle}; use ctx.send, or take one of these methods out of exclusive`
    return Object.assign(actorErrors.deadlock({ cycle }), { message })
  }

  /** The first waiter that a run has kept out, and no longer does. */
  get #next(): Waiter | undefined {
    return this.#waiters.find(
      ({ attempt, keptBy }) => keptBy === 'default' && !this.#behindRuns(attempt, this.#callOf(attempt)),
    )
  }

  /** Lets the waiters whose turn has come contend for the lock. */
  #release(): void {
    if (this.size === this.contenders) return
    const next = this.#next
    for (const waiter of this.#waiters) {
      const { attempt, keptBy } = waiter
      if (waiter === next || (keptBy === 'exclusive' && !this.unfinished!.isQueued(this.#methodOf(attempt))))
        this.#setBlocked(attempt, false)
    }
    this.#grant()
  }

  #grant(): void {
    if (this.holder !== undefined || this.contenders === 0) return
    const { blocked } = this.#activation.owner.totals
    const first = this.#waiters.find(
      ({ attempt, wake, isResuming }) => wake && !blocked.has(attempt) && (isResuming || !this.isPaused),
    )
    this.holder = first?.attempt
    this.#wake(first)
  }

  #waiterOf(attempt: Attempt): Waiter {
    const order = attempt.arrival
    const last = this.#waiters.findLast((waiter) => waiter.order <= order)
    return last?.attempt === attempt ? last : this.#insert({ attempt, order, isResuming: false })
  }

  #insert(waiter: Waiter): Waiter {
    if ((this.#waiters.at(-1)?.order ?? -1) <= waiter.order) this.#waiters.push(waiter)
    else this.#waiters.splice(this.#waiters.findLastIndex(({ order }) => order <= waiter.order) + 1, 0, waiter)
    return waiter
  }

  #drop(waiter: Waiter): void {
    const index = this.#waiters.indexOf(waiter)
    if (index === 0) this.#waiters.shift()
    else if (index > 0) this.#waiters.splice(index, 1)
  }

  #sleep(waiter: Waiter, isBlocked: boolean): Promise<void> {
    this.#count(waiter, 1)
    this.#setBlocked(waiter.attempt, isBlocked)
    return new Promise((wake) => (waiter.wake = wake))
  }

  #wake(waiter: Waiter | undefined): void {
    if (waiter?.wake === undefined) return
    waiter.wake()
    waiter.wake = undefined
    this.#setBlocked(waiter.attempt, false)
    this.#count(waiter, -1)
    if (waiter.keptBy !== 'default') this.#drop(waiter)
  }

  #count({ attempt, isResuming }: Waiter, sign: number): void {
    const { totals } = this.#activation.owner
    this.size += sign
    this.contenders += sign
    if (isResuming) return
    totals.calls += sign
    totals.bytes += sign * (attempt.job.args.length + waiterBytes)
  }

  #setBlocked(attempt: Attempt, isBlocked: boolean): void {
    const { totals } = this.#activation.owner
    if (totals.blocked.has(attempt) === isBlocked) return
    if (isBlocked) totals.blocked.add(attempt)
    else totals.blocked.delete(attempt)
    this.contenders += isBlocked ? -1 : 1
    if (attempt.job.mark !== undefined) totals.background += isBlocked ? 1 : -1
  }
}

function behind(call: Call, by: Blocker): Decision | undefined {
  const verdict = decide(call, by)
  return verdict === 'run' ? undefined : { verdict, by }
}

/** If so, a message that waits for the method must let the later signals of its sender pass. See overtaking.ts. */
function mayAwaitSignal(method: Method | undefined): boolean {
  if (method === undefined) return false
  const { kind, state, header, open } = method
  return (
    kind === 'exclusive' || state === 'asleep' || open.some((step) => step.kind === 'signal' && letsGo(header!, step))
  )
}

/** A calling method must not see the refusal, and is left to the next leader too after an unknown outcome. */
export function refusalAtStop({ job, activation }: Attempt): Error {
  if (job.origin === undefined) return routingErrors.unavailable({ shard: activation.environment.shard.id })
  return routingErrors.outcome_unknown({ reason: 'its shard stopped while the call waited for its turn' })
}
