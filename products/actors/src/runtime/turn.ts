/**
 * A turn is one run of a method or hook. This is the shard's half, which serves the requests of the user code. The
 * other half is runner/turn.ts.
 *
 * Invariants: a nested call or streamed output leaves the shard only after everything that the turn has read is
 * committed. A turn that has ended changes nothing, even if its code keeps running.
 */

import { assert, day } from '@orbitkv/base'
import { load } from '@orbitkv/engine'
import { loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { RunSummary } from '../api/types.ts'
import type {
  Draws,
  Instance,
  KeyEntry,
  KeyRange,
  ReminderChange,
  RunningTurn,
  StoredState,
  TurnHost,
  TurnResult,
} from '../code.ts'
import { randomKey } from '../digest.ts'
import type { HostedType } from '../hosted-type.ts'
import {
  type Checkpoint,
  type Continuation,
  type NestedCall,
  noProgress,
  type Progress,
  runMarker,
} from '../journal-types.ts'
import type { ActorName, CallRequest } from '../protocol.ts'
import { misuse } from '../runner/entry-requests.ts'
import { Batch } from '../storage/batch.ts'
import { readJournal } from '../storage/journal.ts'
import { Records, type Run } from '../storage/records.ts'
import type { Activation } from './activation.ts'
import { getKey, listKeys, readKeys, readReminders, readState } from './actor-keys.ts'
import type { Attempt } from './attempt.ts'
import { CallKeys } from './call-keys.ts'
import { originOf } from './call-origin.ts'
import { refusesCall } from './cancelled-calls.ts'
import { type Environment, hasFormat6, isFailure, resume } from './environment.ts'
import { newestSequence } from './events.ts'
import type { Job } from './job.ts'
import { isSharedJob } from './job-checks.ts'
import { CallInputs } from './key-patterns.ts'
import { sendThroughOutages } from './outages.ts'
import { describeRuns } from './run-reads.ts'
import { refusalForReads } from './stale-retries.ts'
import { type Advance, StoredRun } from './stored-run.ts'
import { TurnOutput } from './turn-output.ts'
import { TurnRun } from './turn-run.ts'
import { Parked, writeCheckpoint } from './writes.ts'

/**
 * Added to a nested call's timeout, so that the calling method's own deadline expires first and gives a clearer error.
 */
const deadlineSlackMs = 1000

export class ShardTurn implements TurnHost {
  readonly type: HostedType
  readonly method: string
  readonly isRun: boolean
  readonly isShared: boolean
  /** The targets of its nested calls in flight. */
  readonly callees: ActorName[] = []
  /** The actor's state record, as the turn has last read it. */
  state: StoredState | undefined
  hasCalled = false
  hasListedConnections = false
  hasListedRuns = false
  hasListedReminders = false
  /** How many of its nested calls have ended. */
  replyCount = 0
  wasSuspended = false
  /** Set from a call with `NestedCall.keepsLock` until the next commit. */
  #keepsLock = false
  #locking: Promise<void> | undefined
  /** Whether it started before its module was replaced. */
  wasCurrent = true
  /** How many checkpoints it has written. */
  checkpoints = 0
  /** How long its code may run until the next checkpoint. */
  timeoutMs: number
  isAtCheckpoint = false
  /** The position of the actor's events when a shared turn read its state, if its job asks for that. */
  position: number | undefined
  /** Present once the turn of a stored run has read its journal. */
  stored: TurnRun | undefined
  #attempt: Attempt
  readonly #activation: Activation
  readonly #environment: Environment
  #job: Job
  /** What the method reads. */
  #records: Records
  #snapshot: { close(): void } | undefined
  #instance: Instance | undefined
  #running: RunningTurn | undefined
  /** Present if the store may have to read from disk. */
  #inputs: CallInputs | undefined
  #isEnded = false
  #runningMs = 0
  #checkedAtMs = 0
  #startedMs = 0
  /** The activation's write count when the turn was last suspended, to detect writes by other calls. */
  #writes = 0
  #output: TurnOutput | undefined
  /** Answers `untilDue`, or is true if the next call has its answer already. */
  #alarm: ((isDue: boolean) => void) | boolean = false
  /** The run as this turn has left or created it, if it may have stalled. */
  #parked: Run | undefined
  #callKeys: CallKeys | undefined
  #draws: Draws | undefined
  #hasStoredDraws = false

  constructor(attempt: Attempt, type: HostedType, job: Job) {
    this.type = type
    this.method = job.method
    this.isRun = job.run !== undefined
    this.#attempt = attempt
    this.#activation = attempt.activation
    this.#environment = attempt.activation.environment
    this.#job = job
    this.#records = this.#environment.records
    this.isShared = isSharedJob(type, job) || (attempt.trial !== undefined && job === attempt.job)
    this.timeoutMs = type.timeoutMs
  }

  get isOutdated(): boolean {
    return this.#instance?.status !== 'current'
  }

  get isStale(): boolean {
    return this.isOutdated || this.#activation.instance !== this.#instance
  }

  get isReentrant(): boolean {
    return this.#job.kind === 'method' && this.type.isReentrant(this.method)
  }

  get letsCallsIn(): boolean {
    return this.isReentrant && !this.#keepsLock
  }

  /** Returns a promise if keys that the method is likely to read are on disk. */
  preloadKeys(stored: StoredState | undefined): Promise<void> | undefined {
    const { owner, keyReads } = this.#environment
    if (!owner.mayMiss) return undefined
    const { args, caller } = this.#job
    this.#inputs = new CallInputs([args, JSON.stringify(this.#activation.address.id), caller, stored?.text])
    return keyReads.preload(this.#activation, this.method, this.#inputs)
  }

  /**
   * A shared method in another process reads its keys while others commit, so it reads the revision of its state. That can be read
   * only once it is committed.
   */
  async pinRevision(): Promise<void> {
    const { shard, owner } = this.#environment
    this.#snapshot = shard.store.snapshot()
    this.#records = new Records(owner, owner.revision)
    if (!owner.settled) await shard.commit()
  }

  /** Call it just before `end`. */
  watchSteps(): Promise<void> | undefined {
    return this.#running && this.stored?.watchSteps(this.#running, this.#environment.shard)
  }

  run(instance: Instance, stored: StoredState | undefined): TurnResult | RunningTurn {
    const { kind, method, args, caller, connection, access } = this.#job
    const run = this.stored?.takeJournal()
    this.#instance = instance
    this.wasCurrent = !this.isOutdated
    const started = instance.run(
      {
        isHook: kind === 'hook',
        method,
        args,
        caller,
        connection,
        access,
        stored,
        run,
        isShared: this.isShared || undefined,
        trial: this.isShared ? this.#attempt.trial : undefined,
        draws: this.#draws,
        isFormat5: !hasFormat6(this.#environment.shard.router) || undefined,
      },
      this,
    )
    if ('finished' in started) {
      this.#running = started
      this.#startedMs = this.#checkedAtMs = this.#environment.shard.clock.monotonic()
    }
    return started
  }

  /** Continues a resting turn in a later attempt of its run. */
  wake(attempt: Attempt): RunningTurn {
    assert(this.stored?.rest !== undefined && this.#running !== undefined, 'only a resting turn is woken')
    this.#attempt = attempt
    this.#job = attempt.job
    this.#isEnded = false
    this.#startedMs = this.#checkedAtMs = this.#environment.shard.clock.monotonic()
    this.stored.rest.resolve(true)
    this.stored.rest = this.#parked = undefined
    return this.#running
  }

  /** Ends the method of a resting turn. Its run goes on by replay. */
  dismiss(): void {
    this.stored?.rest?.resolve(false)
    this.#running?.abort(new Parked(''))
  }

  /**
   * Returns the run time that counts against the deadline. It excludes delays that were not caused by the turn's own
   * code.
   */
  runningMs(nowMs: number): number {
    if (this.#running?.isHeldUp === false && !this.isAtCheckpoint) this.#runningMs += nowMs - this.#checkedAtMs
    this.#checkedAtMs = nowMs
    return this.#runningMs
  }

  elapsedMs(nowMs: number): number {
    return nowMs - this.#startedMs
  }

  /** Ends the turn. `reason` is given if the code has not returned. */
  end(reason?: unknown): void {
    if (!this.#isEnded && reason !== undefined && this.stored?.rest === undefined) this.#running?.abort(reason)
    this.#isEnded = true
    this.#snapshot?.close()
    this.#snapshot = undefined
    this.stored?.steps.clear()
    this.#output?.end(this.stored?.steps)
    this.ring(false)
  }

  now(): number {
    const { owner, shard } = this.#environment
    if (!this.#isEnded && !shard.signal.aborted) owner.beginTurn()
    return owner.now()
  }

  getKey(_: string, key: string): string {
    this.#enter()
    this.#environment.keyReads.note(this.type.name, this.method, key, this.#inputs)
    return getKey(this.#records, this.#activation.address, key)
  }

  listKeys(_: string, range: KeyRange): KeyEntry[] {
    this.#enter()
    this.#environment.keyReads.note(this.type.name, this.method, range, this.#inputs)
    return listKeys(this.#records, this.#activation.address, range)
  }

  connections(): string {
    this.#enter()
    this.hasListedConnections = true
    return this.#environment.listConnections(this.#activation.address, this.#job)
  }

  reminders(name?: string): [string, ReminderChange][] {
    this.#enter()
    this.hasListedReminders = true
    return [...readReminders(this.#records, this.#activation.address, name)]
  }

  stream(text: string, step?: number): void {
    if (this.#isEnded || this.#job.access === 'subscribe') return
    this.#output ??= new TurnOutput(this.#activation)
    this.#output.send(this.runId(), text, step, step === undefined ? undefined : this.stored?.names[step])
  }

  runId(): string {
    return this.#attempt.runId
  }

  runs(): RunSummary[] {
    this.#enter()
    this.hasListedRuns = true
    const runs = describeRuns(this.#records, this.#activation.address, actorLimits.runsMax, 1)
    return runs.map(({ steps: _, ...summary }) => summary)
  }

  async loadKeys(reads: readonly (string | KeyRange)[]): Promise<void> {
    this.#enter()
    await load(reads.length, (index) => readKeys(this.#records, this.#activation.address, reads[index]))
  }

  async checkpoint(checkpoint: Checkpoint): Promise<Continuation | undefined> {
    this.isAtCheckpoint = true
    try {
      for (let next = checkpoint; ; next = { ...checkpoint, ...noProgress }) {
        const continuation = await this.#passCheckpoint(next)
        if (continuation !== undefined || !(await this.stored?.rest?.promise)) return continuation
      }
    } catch (error) {
      if (!this.#isEnded) this.#attempt.abort(error)
      return undefined
    } finally {
      this.isAtCheckpoint = false
    }
  }

  async untilDue(time: number | null): Promise<boolean> {
    const { shard, owner } = this.#environment
    this.#enter()
    if (time === 0) return shard.clock.turn().then(() => true)
    const isDue = this.#alarm === true
    this.ring(false)
    if (isDue) return true
    // No turn lasts longer than its deadline without a checkpoint, so a later time needs no timer of that length.
    const delayMs = Math.min(Math.max(1, (time ?? Infinity) - owner.now()), 2 * day)
    const timer = shard.clock.after(delayMs, () => this.ring(true))
    return new Promise<boolean>((resolve) => {
      this.#alarm = resolve
    }).finally(() => timer.cancel())
  }

  async failStalled(): Promise<void> {
    await loadAndRun(this.#environment.shard, () => {
      resume(this.#environment)
      const batch = new Batch(this.#environment)
      const run = StoredRun.find(this.#environment, batch, this.#activation.address, this.runId())
      if (this.#parked === undefined || !run?.isWaitingSince(this.#parked)) return
      run.recordFailure(misuse('ended before the method awaits an outside promise; await that promise in a step'))
      batch.write()
    })
  }

  /** Answers the pending or next `untilDue`. */
  ring(isDue: boolean): void {
    const alarm = this.#alarm
    this.#alarm = typeof alarm !== 'function' && isDue
    if (typeof alarm === 'function') alarm(isDue)
  }

  async call(call: NestedCall, progress?: Progress): Promise<string> {
    const { target, method, args, place = '', step } = call
    this.#enter()
    this.#keepsLock ||= call.keepsLock === true
    const origin = originOf(this.#attempt, this, this.#job, call)
    this.#callKeys ??= new CallKeys(this.#activation, this)
    const idempotency = this.#callKeys.idempotencyOf(this.#job, call)
    const { traceparent, tracestate, traceHops } = this.#job
    const trace = { traceparent, tracestate, traceHops }
    const replaces = step === undefined ? undefined : this.#job.run?.stepCalls.replacedBy(step, call, idempotency!.key)
    const guarded = replaces?.length ? { ...idempotency!, replaces } : idempotency
    const request: CallRequest = { kind: 'call', ...target, method, args, idempotency: guarded, origin, ...trace }
    const forget = step === undefined ? undefined : this.#job.run?.stepCalls.onCall(step, call, idempotency!.key)
    this.hasCalled = true
    this.callees.push(target)
    this.#attempt.releasePermit()
    try {
      const result = await this.#send(request, call, progress)
      if (result !== runMarker) this.#callKeys.onReply(target, idempotency)
      return result
    } catch (error) {
      if (isFailure(error)) forget?.()
      throw error
    } finally {
      this.replyCount++
      this.#job.run?.lastCalls.onReply(place)
      this.callees.splice(this.callees.indexOf(target), 1)
      if (!this.#isEnded) await this.#attempt.retakePermit()
    }
  }

  /** Call it after the write from which on the nested calls that have returned cannot be repeated. */
  acknowledgeCalls(): void {
    if (this.#job.guard !== undefined) this.#callKeys?.acknowledge()
  }

  suspend(): void {
    if (this.#isEnded) return
    this.#writes = this.#activation.writes
    if (this.#keepsLock) return
    this.wasSuspended = true
    this.#activation.mailbox.leave(this.#attempt)
    if (this.stored?.holdsSteps) this.ring(true)
  }

  async resume(yields = false): Promise<{ stored: StoredState | undefined } | undefined> {
    this.#enter()
    await this.#retakeLock(yields)
    this.#enter()
    for (const step of this.#activation.eraseOldKeys()) {
      await step
      this.#enter()
    }
    await this.#attempt.retakePermit()
    return loadAndRun(this.#environment.shard, () => {
      this.#enter()
      return this.#writes === this.#activation.writes ? undefined : { stored: this.readState() }
    })
  }

  readState(): StoredState | undefined {
    const stored = readState(this.#environment, this.#environment.records, this.#activation.address)
    this.state = stored
    const { mark, onPosition } = this.#job
    if (this.#instance === undefined)
      this.#draws = mark?.draw?.({ seed: randomKey(), time: this.#environment.owner.now() })
    if (onPosition && this.isShared) this.position = newestSequence(this.#environment.records, this.#activation.address)
    return stored
  }

  readJournal(): void {
    const { records } = this.#environment
    const { address } = this.#activation
    const header = records.get('runs', address.key(this.runId()))?.header
    if (header === undefined) throw actorErrors.run_cancelled({ actor: this.#activation.label, run: this.runId() })
    const journal = readJournal(records, address, this.runId(), header)
    this.stored = new TurnRun(header, journal)
    // A replay takes the list from the journal.
    this.hasListedConnections = journal.observations.some((one) => one.kind === 'read' && one.name === 'connections')
    if (header.readsAtFailure === undefined) return
    this.#environment.runs.change(address, this.runId(), (run) => {
      const refusal = refusalForReads(run)
      if (refusal !== undefined) throw refusal
      run.update({ readsAtFailure: undefined })
    })
  }

  /** A nested call and the end of a pause may both wait for the lock. */
  #retakeLock(yields: boolean): Promise<void> | undefined {
    this.#locking ??= this.#attempt.retakeLock(yields)?.then(() => (this.#locking = undefined))
    return this.#locking
  }

  /** Of the calls that a run sends together, only the first has `progress`. */
  async #send(request: CallRequest, call: NestedCall, progress: Progress | undefined): Promise<string> {
    const { shard, owner } = this.#environment
    const { stored } = this
    if (this.#keepsLock && this.#activation.mailbox.holder !== this.#attempt) await this.#retakeLock(false)
    if (stored !== undefined && stored.phase !== 'active' && call.step === undefined) {
      const checked = loadAndRun(shard, () => this.#checkCancelled(request, call, progress !== undefined))
      if (checked !== undefined) await checked
    }
    if (call.hasDrawn && !this.#hasStoredDraws) {
      const marked = loadAndRun(shard, () => this.#isEnded || this.#attempt.markNow())
      if (marked instanceof Promise) await marked
      this.#hasStoredDraws = true
    }
    if (progress !== undefined) {
      this.#run.storingProgress = new Promise((resolve) =>
        resolve(loadAndRun(shard, () => this.#storeProgress(progress))),
      )
    }
    const step = call.step === undefined ? undefined : stored?.steps.get(call.step)
    if (stored?.storingProgress !== undefined) await stored.storingProgress
    await (owner.settled ? undefined : shard.commit())
    return sendThroughOutages(this.#attempt, request, {
      timeoutMs: this.timeoutMs + deadlineSlackMs,
      allowedMs: step?.timeoutMs ?? this.timeoutMs,
      caller: () => (this.#isEnded || stored?.steps.get(call.step ?? -1) !== step ? undefined : this.#attempt),
    })
  }

  #checkCancelled({ idempotency }: CallRequest, call: NestedCall, isFirst: boolean): void {
    const stored = this.#run
    const facts = { isRetried: idempotency?.round !== undefined, isBesideRefused: !isFirst && stored.hasRefusedCall }
    let refusal: Error | undefined
    this.#environment.runs.change(this.#activation.address, this.runId(), (run) => {
      refusal = refusesCall(run, call, facts) ? run.cancellation : undefined
    })
    stored.hasRefusedCall = refusal !== undefined || facts.isBesideRefused
    if (refusal !== undefined) throw refusal
  }

  /** Ends the attempt. The method of a wide run rests instead of ending with it. */
  #park(parked: Parked, { mayStall }: Checkpoint): void {
    const { address, owner } = this.#activation
    const wide = this.#environment.runs.wide.find(address, this.runId())
    if (mayStall) this.#parked = parked.run
    if (wide && parked.run && this.#job.run && !owner.isDraining) {
      this.#run.rest = Promise.withResolvers()
      wide.turn = this
    }
    this.#attempt.abort(parked)
  }

  #storeProgress({ times, sent }: Progress): void {
    this.#enter()
    if (times.length + sent.length === this.#run.storedProgress) return
    this.#environment.runs.change(this.#activation.address, this.runId(), (run) =>
      run.update({ times, sent, queuedAs: undefined }),
    )
    this.#run.storedProgress = times.length + sent.length
  }

  async #passCheckpoint(checkpoint: Checkpoint): Promise<Continuation | undefined> {
    const { shard } = this.#environment
    let written = await this.#write(checkpoint, true)
    if (written?.isHeld && this.#run.steps.size === 0) written = await this.#yield(checkpoint, written)
    if (written?.hasLastAttempt && this.#run.steps.size === 0) written = await this.#startLast(checkpoint, written)
    if (written === undefined) return undefined
    const { steps } = this.#run
    const { outcomes, starts, isAlone, dueAt } = written
    const mayUnlock = steps.size === 0 && !written.hasLastAttempt
    for (const { index, timeoutMs } of starts) steps.set(index, { timeoutMs })
    // The code enforces the deadlines of steps that run beside others, so that one's timeout does not interrupt the rest.
    const slackMs = isAlone ? 0 : deadlineSlackMs
    this.timeoutMs = steps.size === 0 ? this.type.timeoutMs : Math.max(...this.#run.stepTimeouts) + slackMs
    this.#run.holdsSteps = written.isHeld === true
    if (starts.length > 0) {
      // A step may act outside, so its start must be committed. Meanwhile other calls have their turn.
      if (mayUnlock) this.suspend()
      if (!written.isCommitted) await shard.commit()
      if (mayUnlock) await this.resume(true)
    }
    return loadAndRun(shard, () => {
      this.#enter()
      const stored = this.readState()
      for (const { index, timeoutMs } of starts) steps.set(index, { timeoutMs, begunMs: shard.clock.monotonic() })
      this.#job.run!.unbegun = undefined
      return { outcomes, starts, isAlone, dueAt, stored }
    })
  }

  /**
   * A step that is stored as running is in doubt after an interruption. So the start of a last attempt commits under the lock. If
   * other calls want their turn first, it is taken back until they have had it.
   */
  async #startLast(checkpoint: Checkpoint, written: Advance): Promise<Advance | undefined> {
    const { shard, runs } = this.#environment
    const { mailbox, address } = this.#activation
    if (mailbox.contenders === 0) await shard.commit()
    if (mailbox.contenders === 0) return { ...written, isCommitted: true }
    await loadAndRun(shard, () => {
      this.#enter()
      if (this.#attempt.isAborted) throw this.#ended
      runs.change(address, this.runId(), ({ entries }) => {
        for (const { index } of written.starts) entries.takeBack(index)
      })
    })
    return this.#yield(checkpoint, written)
  }

  /** Lets the waiting calls run, and then starts the steps that are due. Those have not begun if one of the calls cancels the run. */
  async #yield(checkpoint: Checkpoint, { outcomes, starts }: Advance): Promise<Advance | undefined> {
    this.#run.holdsSteps = false
    this.suspend()
    // Other calls have as long as during the commit of any other start.
    if (starts.length > 0) await this.#environment.shard.commit()
    await this.resume(true)
    const activity = outcomes.length > 0 ? 'ready' : checkpoint.activity
    const next = await this.#write({ ...checkpoint, ...noProgress, activity }, false)
    return next && { ...next, outcomes: [...outcomes, ...next.outcomes] }
  }

  /** Resolves to undefined if the run is parked. */
  async #write(checkpoint: Checkpoint, mayYield: boolean): Promise<Advance | undefined> {
    const { requests } = checkpoint
    if (!this.isRun && this.#callKeys !== undefined) checkpoint = this.#callKeys.withPlainKeys(checkpoint)
    const written = await loadAndRun(this.#environment.shard, () => {
      this.#enter()
      if (this.#attempt.isAborted) throw this.#ended
      const continuation = writeCheckpoint(this.#attempt, this, checkpoint, mayYield)
      this.checkpoints++
      if (checkpoint.earlyResults === undefined) this.#keepsLock = false
      // Abort in the step of the write, so that nothing is taken for a failure of the turn after it.
      if (continuation instanceof Parked) this.#park(continuation, checkpoint)
      return continuation
    })
    this.stored?.names.push(...requests.map(({ name }) => name))
    if (written instanceof Parked) return undefined
    this.stored?.onPassed(checkpoint)
    this.#output?.end(this.stored?.steps)
    this.#runningMs = 0
    return written
  }

  get #run(): TurnRun {
    assert(this.stored !== undefined, 'only the turn of a stored run has steps, children and progress')
    return this.stored
  }

  get #ended(): Error {
    return actorErrors.call_ended({ actor: this.#activation.label, method: this.method })
  }

  /** Call before each use of the store on behalf of the user's code. */
  #enter(): void {
    if (this.#isEnded) throw this.#ended
    resume(this.#environment)
  }
}
