/**
 * An attempt runs one job (a call, message, reminder, hook or deletion) from its arrival at an actor to its outcome. It
 * takes the actor's lock and a permit under the type's concurrency limit, activates the actor, runs the method or hook
 * (a turn), and writes the result.
 *
 * Invariant: a turn starts and writes only while its attempt holds the lock. The lock is released when the write is
 * appended to the log, not when it commits. That is safe because the shard host delays each reply until the commit.
 * A shared method needs no lock, since it writes only what an operator may. Any other waits in the mailbox for its turn.
 *
 * The steps are generators that yield a promise only when they must wait, so an embedded call usually creates no
 * promise. Those that use the store are `attempts`, which wait for the disk under the lock, so jobs keep their order. The
 * user's code is never part of one, and runs once.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { inMicrotask } from '@orbitkv/runtime'
import { attempts } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import { type Instance, TurnLost, type TurnResult, type TurnStart } from '../code.ts'
import { digest } from '../digest.ts'
import type { HookName } from '../hosted-type.ts'
import { type Outcome, resultOf } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import type { Activation } from './activation.ts'
import { type Environment, isFailure, resume } from './environment.ts'
import type { AttemptMark, Job } from './job.ts'
import { hostedTypeOf, isExclusiveJob, isRefusal, isSharedJob } from './job-checks.ts'
import { chooseInstance, deactivate, undoCreation } from './lifecycle.ts'
import type { Decision } from './mailbox.ts'
import type { Permits } from './permits.ts'
import { askParent } from './queued-children.ts'
import { isDiscarded, keepForTurn, recordPassing, runTrial, type Trial, takeKept } from './trial.ts'
import { ShardTurn } from './turn.ts'
import type { Method } from './unfinished.ts'
import { reasonOfWait } from './wait-reasons.ts'
import { Parked, writeDeletion, writeOutcome, writeRecordOnly } from './writes.ts'

export type Steps<Result = void> = Generator<Promise<unknown>, Result, unknown>

const { mailboxBytesMax, permitWaitersMax } = actorLimits
/** How many times a method is restarted after another actor's code has crashed or blocked its process. */
const restartsMax = 10
/**
 * A message or reminder is marked as running in the store once it has run this long. For shorter attempts, the extra
 * write is not worthwhile.
 */
const markAfterMs = 100
/** A call of a burst that has waited this long may have timed out, and its client then sends it again. */
const backlogMs = 500

export class Attempt {
  readonly activation: Activation
  readonly job: Job
  readonly isShared: boolean
  readonly arrival: number
  /** Its turn among the exclusive methods, if it is a call of one. */
  place: Method | undefined
  /** Present while its method runs as a shared one on trial. */
  trial: TurnStart['trial']
  /** Present from the start of its first trial. */
  tried: Trial | undefined
  /** Whether the code that made this call in the shard's process has yet to await anything. */
  isInBurst = false
  /** The identities of its caller's later calls that have ended before it. */
  passedBy: Set<string> | undefined
  /** The ids of the runs that have ended while this call waited. */
  missedRuns: Set<string> | undefined
  /** Whether it has had to wait for a method that may be waiting for a signal. */
  isStalled = false
  /** Whether a duplicate of the job arrived meanwhile or is likely to, or its turn was restarted. */
  hasCopies = false
  /** Whether the attempt has acquired the actor's lock and a concurrency permit. */
  hasStarted = false
  /** Whether it is recording its failure, which only the end of the shard's role interrupts. */
  isFailing = false
  turn: ShardTurn | undefined
  readonly #environment: Environment
  #stalled: PromiseWithResolvers<true> | undefined
  #runId: string | undefined
  #identity: string | undefined
  #permits: Permits | undefined
  /** Set while the attempt waits to start and can still fail with `actors.busy`. */
  #waitingSinceMs: number | undefined
  #isMarked = false
  /** Whether it has run `onActivate` for an actor that had no stored state. */
  #mayHaveCreated = false
  /** Whether its method failed after a nested call or a wait. The error may then be another actor's refusal. */
  #hasReachedOut = false
  /** Resolves once the steps that the cancellation of its run has aborted have settled or timed out. */
  #abortedSteps: Promise<unknown> | undefined
  #aborted: { readonly reason: unknown } | undefined
  /** Rejects the promise that the attempt is currently waiting for. */
  #interrupt: ((reason: unknown) => void) | undefined

  constructor(activation: Activation, job: Job) {
    this.activation = activation
    this.job = job
    this.arrival = activation.mailbox.arrivals++
    this.#environment = activation.environment
    this.isShared = isSharedJob(this.#environment.registry.find(activation.address.type), job)
  }

  /** Identifies the job across all of its runs. */
  get identity(): string {
    this.#identity ??= this.job.guard?.identity ?? this.#environment.uniqueKey()
    return this.#identity
  }

  /** Names the job's output, and the stored run that the job is or may become. */
  get runId(): string {
    this.#runId ??= this.job.run?.id ?? this.job.streamId ?? digest(`${this.identity} ${this.job.guard?.fingerprint}`)
    return this.#runId
  }

  get stalled(): Promise<true> {
    this.#stalled ??= Promise.withResolvers()
    if (this.isStalled) this.#stalled.resolve(true)
    return this.#stalled.promise
  }

  onRunEnded(id: string): void {
    if (!this.job.mark && (!this.hasStarted || this.trial)) this.missedRuns = (this.missedRuns ?? new Set()).add(id)
  }

  stall(): void {
    this.isStalled = true
    this.#stalled?.resolve(true)
  }

  /** Marks its message or reminder as running, which also stores its draws. */
  markNow(): void {
    this.#isMarked = false
    this.#setMark(this.job.mark!, true)
  }

  get isAborted(): boolean {
    return this.#aborted !== undefined
  }

  /** Whether the job cannot have run before and has no duplicate in flight. */
  get isOnlyCopy(): boolean {
    const { guard } = this.job
    return !this.hasCopies && (guard === undefined || guard.isOptional === true)
  }

  /** Whether this message or reminder has only one attempt, and has run for so long that the attempt counts. */
  get #hasUsedOnlyAttempt(): boolean {
    const { kind, method } = this.job
    const type = this.#environment.registry.find(this.activation.address.type)
    return this.#isMarked && kind === 'method' && type?.attemptsOf(method) === 1
  }

  /**
   * Whether only the disk delays the attempt. Synchronous methods in the shard's process never queue otherwise, so a program
   * may call them any number of times at once. The limits on waiting calls therefore spare such a backlog.
   */
  get waitsOnlyForDisk(): boolean {
    if (this.#environment.registry.isIsolated || this.turn !== undefined) return false
    return this.hasStarted || this.#permits === undefined || this.#permits.awaitingTurns < this.#permits.limit
  }

  start(): string | Promise<string> {
    const steps = this.#steps()
    const step = steps.next()
    if (step.done) return step.value
    if (!this.hasStarted && !this.job.mark && !this.#environment.registry.isIsolated) {
      this.isInBurst = true
      inMicrotask(() => (this.isInBurst = false))
    }
    return this.#drive(steps, step)
  }

  /** Fails the job. If its method is still running, the method's result is discarded. */
  abort(reason: unknown): void {
    if (this.isFailing) return
    this.#aborted ??= { reason }
    this.#interrupt?.(reason)
  }

  /** How long the attempt has been waiting to start, or 0 once it has started. */
  waitedMs(nowMs: number): number {
    return nowMs - (this.#waitingSinceMs ?? nowMs)
  }

  /**
   * Enforces the deadlines. Also records a long attempt in the store, so that the next leader counts it if this leader
   * fails.
   */
  tick(nowMs: number): void {
    const { activation, job, turn } = this
    const actor = activation.label
    if (turn !== undefined) {
      const { timeoutMs } = turn
      if (turn.stored?.holdsSteps && activation.mailbox.contenders === 0) turn.ring(true)
      const runningMs = turn.runningMs(nowMs)
      if (runningMs >= timeoutMs)
        this.#interrupt?.(actorErrors.deadline_exceeded({ actor, method: turn.method, timeoutMs }))
      else if (runningMs >= markAfterMs && job.mark !== undefined) {
        this.#setMark(job.mark, true)
        const calls = job.run?.stepCalls
        if (calls?.hasUnstored) this.#environment.runs.change(activation.address, this.runId, (run) => calls.store(run))
      }
    } else if (this.#waitingSinceMs !== undefined) {
      const timeoutMs = this.#environment.registry.find(activation.address.type)?.timeoutMs ?? Infinity
      if (this.waitedMs(nowMs) < timeoutMs || activation.mailbox.holder?.waitsOnlyForDisk) return
      const error = actorErrors.busy({ actor, timeoutMs, reason: reasonOfWait(this) })
      this.#environment.onFailure(activation.address, job.method, error)
      this.abort(error)
    }
  }

  /**
   * Reacquires a concurrency permit, unless nested calls are still pending. To avoid deadlock, an attempt releases its
   * permit while it waits for another actor or for its own actor's lock.
   */
  retakePermit(): Promise<void> | undefined {
    if (this.#permits === undefined || this.turn?.callees.length || this.#permits.tryTake(this)) return undefined
    return this.#permits.wait(this, 0)
  }

  releasePermit(): void {
    this.#permits?.leave(this)
  }

  /** Takes the actor's lock again after a suspension. If it `yields`, the calls that wait for the lock run first. */
  retakeLock(yields = false): Promise<void> | undefined {
    const { mailbox } = this.activation
    if (mailbox.tryLock(this, true)) return undefined
    this.releasePermit()
    return mailbox.resume(this, yields)
  }

  async #drive(steps: Steps<string>, first: IteratorResult<Promise<unknown>, string>): Promise<string> {
    let step = first
    while (!step.done) {
      const pending = step.value
      let value: unknown
      try {
        value = await new Promise((resolve, reject) => {
          this.#interrupt = reject
          pending.then(resolve, reject)
          if (this.#aborted !== undefined) reject(this.#aborted.reason)
        })
        if (this.#aborted !== undefined) throw this.#aborted.reason
        resume(this.#environment)
      } catch (error) {
        step = steps.throw(error)
        continue
      }
      step = steps.next(value)
    }
    return step.value
  }

  *#steps(): Steps<string> {
    const { activation, job } = this
    const { mailbox } = activation
    try {
      if (job.kind === 'hook' && job.method === '')
        return yield* attempts(() => writeRecordOnly(this.#environment, job.guard))
      if (job.access === 'subscribe' && (yield* this.#runBesideOthers())) return ''
      const result = yield* this.#takeTurn()
      if (result !== undefined) return result
      mailbox.remove(this)
      if (job.run?.parent !== undefined) yield askParent(this, job.run.parent)
      if (job.kind === 'delete') return yield* attempts(() => writeDeletion(this, job.guard))
      if (job.kind === 'hook' && job.method === 'onDeactivate') return yield* deactivate(this)
      yield* this.#admit()
      return yield* this.#run()
    } catch (error) {
      if (error instanceof Parked) return error.result
      return yield* this.#fail(error)
    } finally {
      this.releasePermit()
      if (job.predecessor !== undefined && (this.isShared || this.tried)) recordPassing(this)
      mailbox.remove(this, true)
      mailbox.leave(this)
    }
  }

  /** Follows the rule until the method may start, and then has the lock. Returns the job's result if it needs no turn. */
  *#takeTurn(): Steps<string | undefined> {
    const { activation, job } = this
    const { mailbox, address } = activation
    let result = this.isShared ? yield* this.#runShared() : undefined
    if (job.overtakes) result ??= (yield* this.#pass()) ?? (this.tried?.mayPass ? undefined : '')
    // `isChecked` says that the job's outcome and the actor's runs have been read under the lock.
    for (let isChecked = false; result === undefined; ) {
      const decision = mailbox.decide(this)
      const { verdict, by } = decision
      const isHeld = by !== undefined && by.state !== 'executing'
      // While it waited for the lock, it would hold back the steps of the very run for which it has to wait.
      const mayPlace = isChecked || (mailbox.holder?.job.run?.isExclusive && mailbox.contenders === 0)
      if (mayPlace && !isHeld && !this.place && !job.run && mailbox.unfinished && isExclusiveJob(activation, job)) {
        mailbox.place(this)
      } else if (verdict !== 'run') {
        isChecked = false
        if (isHeld) mailbox.enter(this, by)
        result = verdict === 'try' ? yield* this.#pass() : yield* this.#wait(decision, isHeld)
      } else if (isChecked) break
      else {
        isChecked = mailbox.tryLock(this)
        const recorded = job.guard && (yield* this.#findOutcome())
        if (recorded !== undefined) return resultOf(recorded)
        if (mailbox.unfinished === undefined) yield* attempts(() => this.#environment.runs.unfinishedOf(address))
      }
    }
    return result
  }

  /** Ends with the lock, unless the job has an outcome or must be decided again. */
  *#wait(decision: Decision, isHeld: boolean): Steps<string | undefined> {
    const { mailbox, address } = this.activation
    const { mark, predecessor } = this.job
    // Waiting for the disk outside the list would let later jobs overtake this one. The check is repeated under the lock.
    const found = isHeld ? { done: true, value: yield* this.#findOutcome() } : this.#findOutcome().next()
    if (found.done && found.value !== undefined) return resultOf(found.value as Outcome)
    const { by } = isHeld ? mailbox.decide(this) : decision
    if (by?.method !== decision.by?.method || by?.state !== decision.by?.state) return undefined
    yield this.#enqueue(decision, mark !== undefined && (isHeld || isExclusiveJob(this.activation, this.job)))
    // The predecessor may have left the mailbox without running.
    if (predecessor) yield* attempts(() => this.#environment.order.assertKnown(address, predecessor))
    return undefined
  }

  /** Tries the method beside the run that holds the actor. Returns its result if it has passed. */
  *#pass(): Steps<string | undefined> {
    const { activation, job } = this
    const { mailbox } = activation
    const recorded = job.guard && (yield* this.#findOutcome())
    if (recorded !== undefined) return resultOf(recorded)
    // Outside its steps, a run may have told others of changes that it has yet to commit, so a read waits for that commit.
    const isEarly = !job.mark && !job.overtakes && mailbox.holder?.turn?.stored?.steps.size === 0
    const result = yield* runTrial(this, isEarly, this.#runOnTrial())
    if (result !== undefined) return result
    if (isEarly || this.tried?.mayPass) mailbox.remove(this)
    const decision = isEarly ? mailbox.decide(this, 'passing') : undefined
    if (decision?.by !== undefined) return yield* this.#wait(decision, false)
    if (isEarly) mailbox.tryLock(this)
    return undefined
  }

  /** Runs the method as a shared one, for a trial. */
  *#runOnTrial(): Steps<string> {
    const result = yield* this.#runShared()
    if (result !== undefined) return result
    yield* this.#admit()
    return yield* this.#run()
  }

  /** Returns undefined if it has taken the lock instead, because the actor must be activated first. */
  *#runShared(): Steps<string | undefined> {
    const { activation, job } = this
    for (let restarts = 0; activation.mailbox.holder !== this; ) {
      const instance = activation.sharedInstance(this)
      if (instance === undefined) {
        if (!activation.mailbox.tryLock(this)) yield this.#enqueue(activation.mailbox.decide(this, 'passing'))
        continue
      }
      if (job.kind === 'hook') return yield* attempts(() => writeRecordOnly(this.#environment, job.guard))
      const recorded = job.guard && (yield* this.#findOutcome())
      if (recorded !== undefined) return resultOf(recorded)
      yield* this.#admit()
      try {
        return yield* this.runTurn(instance, job)
      } catch (error) {
        if (!(error instanceof TurnLost)) throw error
        if (restarts++ === restartsMax) throw this.#interrupted('other actors kept ending its process')
      }
    }
    return undefined
  }

  #findOutcome(): Steps<Outcome | undefined> {
    return attempts(() => this.job.guard?.find())
  }

  /**
   * Runs a job that writes nothing without the lock, so that it does not wait for a long call. Returns false if the
   * actor must be activated first.
   */
  *#runBesideOthers(): Steps<boolean> {
    const { instance, isActive } = this.activation
    if (!isActive || instance?.status !== 'current') return false
    try {
      yield* this.runTurn(instance, this.job)
      return true
    } catch (error) {
      if (error instanceof TurnLost) return false
      throw error
    }
  }

  /** A message, reminder or run `isPatient` behind a method, and waits for as long as that takes. */
  #enqueue(decision: Decision, isPatient = false): Promise<void> {
    this.#waitingSinceMs = isPatient ? undefined : (this.#waitingSinceMs ?? this.#environment.shard.clock.monotonic())
    return this.activation.mailbox.wait(this, decision)
  }

  *#admit(): Steps {
    const { activation, job } = this
    const { mark } = job
    const type = hostedTypeOf(activation, job)
    if (mark && !this.#isMarked && (yield* attempts(() => mark.isMarked())))
      throw this.#interrupted('its node stopped or lost the shard')
    if (!this.isShared && !this.trial) this.#permits = activation.owner.permitsOf(type)
    if (this.#permits?.tryTake(this) === false) yield* this.#awaitPermit(this.#permits)
    if (job.predecessor !== undefined) {
      this.hasCopies ||= this.waitedMs(this.#environment.shard.clock.monotonic()) >= backlogMs
    }
    this.#waitingSinceMs = undefined
    this.hasStarted = true
    if (mark === undefined || !activation.owner.mayHaveCrashed(mark)) return
    // Count the attempt even if it crashes this process, which needs no sync. The write includes the outcomes of earlier
    // jobs, so they are not blamed for the crash.
    yield* attempts(() => this.#setMark(mark, true))
    this.#environment.owner.writeLog()
  }

  /**
   * Waits for a concurrency permit. Messages and reminders wait without a deadline, since the scheduler limits their
   * number.
   */
  *#awaitPermit(permits: Permits): Steps {
    const { activation, job } = this
    const { totals } = activation.owner
    const priority = job.mark === undefined ? 1 : 2
    const isFull = permits.waiting(priority) >= permitWaitersMax || totals.bytes + job.args.length > mailboxBytesMax
    if (isFull && !this.waitsOnlyForDisk) {
      throw actorErrors.overloaded({ max: permitWaitersMax, what: `waiting calls of type ${activation.address.type}` })
    }
    this.#waitingSinceMs =
      priority === 1 ? (this.#waitingSinceMs ?? this.#environment.shard.clock.monotonic()) : undefined
    totals.calls++
    totals.bytes += job.args.length
    try {
      yield permits.wait(this, priority)
    } finally {
      totals.calls--
      totals.bytes -= job.args.length
    }
  }

  *#run(): Steps<string> {
    const { activation, job } = this
    for (let restarts = 0; ; restarts++) {
      try {
        const { instance, isActive } = activation
        const current = isActive && instance?.status === 'current' ? instance : yield* chooseInstance(this)
        // Check again after an activation or a restart: a hook, or a call that ran meanwhile, may have cancelled the
        // reminder that this job fires.
        const recorded =
          current === instance && restarts === 0 && job.run === undefined ? undefined : yield* this.#findOutcome()
        if (recorded !== undefined) return resultOf(recorded)
        if (job.kind === 'method') hostedTypeOf(activation, job)
        else if (!current.type.hasHook(job.method as HookName))
          return yield* attempts(() => writeOutcome(this, job, undefined, noChanges))
        const kept = takeKept(this)
        if (kept !== undefined) return yield* attempts(() => writeOutcome(this, job, kept.turn, kept.outcome))
        return yield* this.runTurn(current, job)
      } catch (error) {
        if (!(error instanceof TurnLost)) throw error
        if (restarts === restartsMax) throw this.#interrupted('other actors kept ending its process')
      }
      this.hasCopies = true
      // The interrupted turn may have been suspended, or waiting to resume.
      if (activation.mailbox.holder !== this) activation.mailbox.leave(this)
      yield this.retakeLock() ?? Promise.resolve()
      yield this.retakePermit() ?? Promise.resolve()
    }
  }

  #interrupted(reason: string): Error {
    return actorErrors.interrupted({ actor: this.activation.label, method: this.job.method, reason })
  }

  *runTurn(instance: Instance, job: Job): Steps<string> {
    const { activation } = this
    if (activation.mayHaveOldKeys) yield* activation.eraseOldKeys()
    let turn = new ShardTurn(this, instance.type, job)
    let stored = yield* attempts(() => turn.readState())
    const loading = turn.preloadKeys(stored)
    if (loading !== undefined) {
      yield loading
      stored = yield* attempts(() => turn.readState())
    }
    const rested = job.run && this.#environment.runs.wide.takeTurn(activation.address, job.run.id)
    if (rested !== undefined) turn = rested
    else if (job.run !== undefined) yield* attempts(() => turn.readJournal())
    // A job that runs beside others does not hold the lock, so the actor may have been deleted while it waited.
    if (activation.instance !== instance && activation.mailbox.holder !== this) throw new TurnLost()
    if (job.kind === 'hook' && job.method === 'onActivate') this.#mayHaveCreated = stored === undefined
    this.turn = turn
    try {
      if (turn.isShared && this.#environment.registry.isIsolated) {
        yield turn.pinRevision()
        if (activation.instance !== instance) throw new TurnLost({ mayHaveRun: false })
      }
      const started = rested?.wake(this) ?? turn.run(instance, stored)
      const outcome = 'finished' in started ? yield* this.#awaitTurn(started.finished) : started
      turn.end()
      this.turn = undefined
      if (job.kind === 'method' && !job.run) instance.type.onReturned(job.method, outcome.isPromised)
      if (this.trial && outcome.isPromised && job === this.job) throw keepForTurn(this, turn, outcome)
      return job.access === 'subscribe' ? '' : yield* attempts(() => writeOutcome(this, job, turn, outcome))
    } catch (error) {
      if (job.run && (job.run.isExclusive || !turn.isReentrant) && hasCode(error, 'actors.run_cancelled'))
        this.#abortedSteps = turn.watchSteps()
      turn.end(error)
      if (isDiscarded(this, error)) throw error
      this.#hasReachedOut ||= turn.hasCalled || turn.wasSuspended
      // A call without an idempotency key must take effect at most once. Its nested calls may have committed, so it
      // cannot be restarted.
      if (error instanceof TurnLost && turn.hasCalled && job.kind === 'method' && job.guard === undefined) {
        throw this.#interrupted('its process ended after a nested call, and it has no idempotency key')
      }
      if (error instanceof TurnLost && error.mayHaveRun && job === this.job && (job.run || this.#hasUsedOnlyAttempt)) {
        throw this.#interrupted('its process ended')
      }
      if (isFailure(error) || (error instanceof OrbitError && error.code.startsWith('actors.'))) {
        this.#environment.onFailure(this.activation.address, job.method, error)
      }
      throw error
    } finally {
      this.turn = undefined
      if (job.run !== undefined) this.#environment.runs.reservations.onTurnEnded(turn)
    }
  }

  *#awaitTurn(finished: Promise<TurnResult>): Steps<TurnResult> {
    const permits = this.#permits
    if (permits !== undefined) permits.awaitingTurns++
    try {
      return (yield finished) as TurnResult
    } finally {
      if (permits !== undefined) permits.awaitingTurns--
    }
  }

  /**
   * Records the failure and throws it. If a duplicate of the job already has an outcome, that outcome is used instead.
   */
  *#fail(error: unknown): Steps<string> {
    const { guard, mark } = this.job
    resume(this.#environment)
    if (!this.#hasReachedOut && isRefusal(this.activation, this.job, error)) {
      if (this.#mayHaveCreated) yield* undoCreation(this)
      if (guard !== undefined) this.#environment.order.onUnrecorded(guard.identity)
      throw error
    }
    if (guard === undefined) throw error
    this.isFailing = true
    this.#aborted = this.#waitingSinceMs = undefined
    if (this.#abortedSteps !== undefined) {
      this.releasePermit()
      this.activation.mailbox.leave(this)
      yield this.#abortedSteps
    }
    if (!isFailure(error)) {
      if (mark !== undefined) yield* attempts(() => this.#setMark(mark, false))
      throw error
    }
    const recorded = yield* attempts(() => {
      const recorded = guard.find()
      const batch = new Batch(this.#environment)
      if (recorded === undefined) guard.recordFailure(batch, error)
      batch.write()
      return recorded
    })
    if (recorded === undefined) throw error
    return resultOf(recorded)
  }

  #setMark(mark: AttemptMark, isMarked: boolean): void {
    if (this.#isMarked === isMarked || this.job.guard?.find() !== undefined) return
    const batch = new Batch(this.#environment)
    mark.setMark(batch, isMarked)
    batch.write()
    this.#isMarked = isMarked
  }
}

const noChanges: TurnResult = { result: '', deletesActor: false }
