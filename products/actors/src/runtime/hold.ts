/**
 * Keeps other methods out of an actor while one of its runs works. The mailbox's lock lasts for one turn. A run *holds* its actor
 * between its turns too, and lets go only while all that it awaits is a sleep or a signal.
 *
 * For example, two calls of `pay` arrive. The first becomes a run at its step. The second gets the lock, finds that run, and waits
 * here until it has ended. It would also wait if that run slept, since a method does not overlap itself.
 *
 * Invariants:
 * 1. A job is checked under the lock, just before its method starts. A run that is working goes on without a check.
 * 2. What a run holds follows from its stored entries, so this is only a cache.
 * 3. Reentrant and exclusive runs hold nothing here. exclusive-queue.ts orders the latter.
 */

import { actorErrors } from '../api/errors.ts'
import type { TurnResult } from '../code.ts'
import { childSignal } from '../journal-types.ts'
import { openOf, stepKey } from '../storage/journal.ts'
import type { Run, Step } from '../storage/records.ts'
import type { Activation } from './activation.ts'
import type { Attempt } from './attempt.ts'
import { isExclusiveRun, tokenOf } from './exclusive-queue.ts'
import { assertRoom } from './job-checks.ts'
import { phaseOf } from './run-states.ts'
import type { ShardTurn } from './turn.ts'

interface HeldRun {
  readonly id: string
  readonly header: Run
  /** A `queued` run has been started or retried, and has done nothing since. */
  readonly state: 'queued' | 'working' | 'asleep'
  readonly awaitsSignal: boolean
}

interface Waiter {
  readonly attempt: Attempt
  /** Present while it waits here, and not for the lock. */
  wake?: (() => void) | undefined
}

export class Hold {
  readonly #activation: Activation
  /** The unfinished runs that have not failed, and two indexes of them. */
  readonly #runs = new Map<string, HeldRun>()
  readonly #working = new Set<HeldRun>()
  readonly #byMethod = new Map<string, Set<HeldRun>>()
  /** In order of arrival. */
  readonly #waiters: Waiter[] = []

  /** Reads the actor's runs. */
  constructor(activation: Activation, runs: Iterable<{ readonly key: Buffer; readonly header: Run }>) {
    const { environment, address } = activation
    this.#activation = activation
    for (const { key, header } of [...runs]) {
      const id = key.toString('utf8', address.prefix.length)
      const open = openOf(header).map((index) => environment.records.get('steps', stepKey(address, id, index))!.header)
      this.onWritten(id, header, open)
    }
  }

  get waiters(): Attempt[] {
    return this.#waiters.flatMap(({ attempt, wake }) => (wake ? attempt : []))
  }

  /** `header` is undefined once the run has ended. */
  onWritten(id: string, header: Run | undefined, open: readonly Step[]): void {
    const old = this.#runs.get(id)
    const run = header === undefined || header.failure !== undefined ? undefined : describe(id, header, open)
    if (old !== undefined) {
      this.#runs.delete(id)
      this.#working.delete(old)
      this.#byMethod.get(old.header.method)!.delete(old)
    }
    if (old !== undefined && header === undefined && phaseOf(old.header) === 'active') this.#onEnded(id)
    if (run !== undefined) {
      const { method } = run.header
      this.#runs.set(id, run)
      if (run.state === 'working') this.#working.add(run)
      this.#byMethod.set(method, (this.#byMethod.get(method) ?? new Set()).add(run))
    }
    if (old?.state !== run?.state || old?.awaitsSignal !== run?.awaitsSignal) this.#review()
  }

  keepsOut(attempt: Attempt): boolean {
    if (this.#runs.size + this.#waiters.length === 0 || !this.#appliesTo(attempt)) return false
    return this.#blockerOf(attempt) !== undefined || (this.#next?.attempt.arrival ?? Infinity) < attempt.arrival
  }

  /** Gives the attempt its place. Returns false if it has one. */
  enter(attempt: Attempt): boolean {
    const before = this.#waiters.findLastIndex((waiter) => waiter.attempt.arrival <= attempt.arrival)
    if (this.#waiters[before]?.attempt === attempt) return false
    this.#waiters.splice(before + 1, 0, { attempt })
    return true
  }

  /** Returns a promise if the attempt, which has entered, is still kept out. */
  wait(attempt: Attempt): Promise<void> | undefined {
    if (!this.keepsOut(attempt)) return undefined
    const { exclusive } = this.#activation.environment.runs
    assertRoom(this.#activation, attempt.job, this.#waiters.length - 1)
    exclusive.assertMayWait(attempt)
    const waiter = this.#waiters.findLast((one) => one.attempt === attempt)!
    const woken = new Promise<void>((wake) => (waiter.wake = wake))
    exclusive.count(attempt, 1)
    this.#review()
    return woken
  }

  /** Call it when the attempt's method may start, or the attempt ends. */
  leave(attempt: Attempt): void {
    const index = this.#waiters.findIndex((waiter) => waiter.attempt === attempt)
    if (index < 0) return
    this.#wake(this.#waiters.splice(index, 1)[0])
    this.#wake(this.#next)
  }

  /** The token of the run that keeps the attempt out, if one does. */
  holderBefore(attempt: Attempt): string | undefined {
    const run = this.#blockerOf(attempt)
    return run && tokenOf(this.#activation.address, run.id)
  }

  /** The tokens of the methods that wait, through a call or child, for the run with this token. */
  callersBehind(holder: string): string[] {
    return this.waiters.flatMap((attempt) => (this.holderBefore(attempt) === holder ? callersOf(attempt) : []))
  }

  /** Whether the run is unfinished, and has not failed. */
  has(id: string): boolean {
    return this.#runs.has(id)
  }

  /** Throws `actors.run_exists` if one of these runs is unfinished, unless it has been cancelled. */
  assertStartable(ids: readonly string[]): void {
    const run = ids.find((id) => this.has(id) && phaseOf(this.#runs.get(id)!.header) === 'active')
    if (run !== undefined) throw actorErrors.run_exists({ actor: this.#activation.label, run })
  }

  /**
   * Throws if a job's changes to runs would mean something else than at its arrival:
   * - A trial cancels a run that an earlier call may be waiting to start.
   * - A call cancels a run that has ended while it waited. Its caller would believe that it had stopped the run.
   * - A call starts such a run again, as the second click of two does. No trial, `ctx.runs` or change shows that it has new work.
   */
  assertTimely(attempt: Attempt, turn: ShardTurn, { state, effects }: TurnResult): void {
    const { job, trial, isBehind, missedRuns, wasTried } = attempt
    const details = { actor: this.#activation.label, method: job.method }
    const isBlind = !wasTried && !turn.hasListedRuns && state === undefined && effects!.keys.length === 0
    for (const { kind, run } of effects!.runs) {
      if (this.has(run)) continue
      if (missedRuns?.has(run)) {
        if (kind === 'cancel') throw actorErrors.cancel_too_late({ ...details, run })
        if (kind === 'start' && isBlind) throw actorErrors.run_exists({ actor: details.actor, run })
      }
      if (trial && isBehind && kind === 'cancel') throw actorErrors.read_only({ ...details, what: 'pass' })
    }
  }

  /** A call may also have waited for the lock, or for an exclusive method. */
  #onEnded(id: string): void {
    for (const attempt of this.#activation.attempts) {
      if (attempt.job.mark !== undefined || (attempt.hasStarted && !attempt.trial)) continue
      attempt.missedRuns ??= new Set()
      attempt.missedRuns.add(id)
    }
  }

  get #next(): Waiter | undefined {
    return this.#waiters.find(({ attempt }) => this.#blockerOf(attempt) === undefined)
  }

  #review(): void {
    for (const { attempt, wake } of this.#waiters) {
      const run = wake && this.#blockerOf(attempt)
      if (run?.state === 'asleep' || run?.awaitsSignal) attempt.stall()
    }
    this.#wake(this.#next)
  }

  #wake(waiter: Waiter | undefined): void {
    if (waiter?.wake === undefined) return
    waiter.wake()
    waiter.wake = undefined
    this.#activation.environment.runs.exclusive.count(waiter.attempt, -1)
  }

  /** The hooks of connections do not wait, since a client's calls, such as one that cancels the run, wait for its connection. */
  #appliesTo({ job, isShared, mayPass }: Attempt): boolean {
    if (job.run !== undefined) return this.#runs.get(job.run.id)?.state !== 'working'
    return !isShared && !mayPass && (job.kind === 'method' || job.method === 'onDeadLetter')
  }

  #blockerOf(attempt: Attempt): HeldRun | undefined {
    const { environment, address } = this.#activation
    const { run: own, method } = attempt.job
    const type = environment.registry.find(address.type)
    const blocks = ({ id, header }: HeldRun): boolean =>
      id !== own?.id &&
      !type?.isReentrant(header.method) &&
      !isExclusiveRun(environment, address, header) &&
      !callersOf(attempt).some((token) => token === tokenOf(address, id))
    for (const run of this.#working) if (blocks(run)) return run
    const header = own && this.#runs.get(own.id)?.header
    if (own !== undefined && (header?.queuedAs === undefined || header.isStarted)) return undefined
    for (const run of this.#byMethod.get(method) ?? []) if (blocks(run) && !(own && run.state === 'queued')) return run
    return undefined
  }
}

function callersOf({ job }: Attempt): readonly string[] {
  return job.origin?.holders ?? job.run?.holders ?? []
}

/** A run without `holders` is from a release whose children cannot name it when they call back, so it lets go while it awaits them. */
function describe(id: string, header: Run, open: readonly Step[]): HeldRun {
  const { queuedAs, stepCount, sent, holders } = header
  const waits = open.filter(
    ({ kind, name, status }) => status === 'waiting' && kind !== 'step' && !(holders && name.startsWith(childSignal)),
  )
  const awaitsSignal = waits.some(({ kind }) => kind === 'signal')
  if (queuedAs !== undefined || (stepCount === 0 && !sent?.length)) return { id, header, state: 'queued', awaitsSignal }
  const isAsleep = waits.length > 0 && waits.length === open.length && !sent?.length
  return { id, header, state: isAsleep ? 'asleep' : 'working', awaitsSignal }
}
