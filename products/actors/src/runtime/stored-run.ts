/**
 * A stored run, and its changes in one batch. Spec: docs/formats/actors-v5.md
 *
 * Invariants:
 * 1. A run has a timer, unless it waits only for signals without a timeout. A turn that starts too early only waits again.
 * 2. A run ends in one batch with its receipt. One that fails stays, with its journal, for as long as its dead letter.
 * 3. A signal is taken by a wait, passed to the run that starts anew under the same id, or kept as a dead letter.
 */

import type { OrbitError } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { OutgoingMessage } from '../code.ts'
import { digest, randomKey } from '../digest.ts'
import { isPublic } from '../failure.ts'
import { type Checkpoint, type Continuation, isBulkRead } from '../journal-types.ts'
import { labelOf, type Outcome } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import { pagesOf, stepKey } from '../storage/journal.ts'
import { type ActorAddress, keyspaces, runTag, sequenceOf } from '../storage/keys.ts'
import type { Run, Step, Stored } from '../storage/records.ts'
import { cancelChildren, tellParent } from './children.ts'
import { addDeadLetter, addSignalLetter, retryDelayMs } from './dead-letters.ts'
import { type Environment, hasFormat6 } from './environment.ts'
import { interruptions, OpenEntries, type StepFilter } from './open-entries.ts'
import { addFinishedRun, deleteFinishedRuns, relist } from './run-index.ts'
import { isCancelledEarly, isRefusing, phaseOf, type RunPhase, runAfter } from './run-states.ts'
import { digestOfReads, refusalOfRetry } from './stale-retries.ts'
import { kindOf, wakeNextInQueue } from './unfinished.ts'

type NewRun = Pick<
  Run,
  'method' | 'version' | 'isStarted' | 'caller' | 'connection' | 'receipt' | 'seed' | 'isExclusive' | 'holders'
>
type Started = Omit<NonNullable<Run['successor']>, 'sequence'>
type Signal = Stored<'signals'> & { readonly key: Buffer }

/**
 * Whether a turn `stays` after its checkpoint, `yields` to waiting calls before it starts a step, `finishes` what it has begun and
 * starts no step, or `leaves` at once.
 */
export type Tenure = 'stays' | 'yields' | 'finishes' | 'leaves'

export interface Advance extends Omit<Continuation, 'stored'> {
  /** Whether a step is due, and has not started only because the turn yields. */
  readonly isHeld?: boolean
  /** Whether an interruption would fail one of `starts` for good. */
  readonly hasLastAttempt?: boolean
  /** Whether the turn has already waited for the commit of `starts`. */
  readonly isCommitted?: boolean
}

export const runSource = 'run '
const { runsMax, stepsMax, journalBytesMax, messageMs } = actorLimits
/** A run fails after this many interruptions in a row outside its steps. */
const interruptionsMax = 10

/** The runs that each batch has read or changed, so that its later changes see its earlier ones. */
const runsOfBatch = new WeakMap<Batch, Map<string, StoredRun>>()

export class StoredRun {
  readonly environment: Environment
  readonly batch: Batch
  readonly address: ActorAddress
  readonly id: string
  header: Run
  /** Whether this batch creates it. */
  isNew = false
  /** Whether this batch finds it behind another exclusive run. */
  isAsleepInQueue = false
  /** Whether a cancellation ends it in this batch, without a word to its method. */
  isEndedUntold = false
  /** The messages that its method sends in this batch. */
  sent: readonly OutgoingMessage[] = []
  readonly #args: string
  #isDeleted = false
  #entries: OpenEntries | undefined
  #change: 'none' | 'updated' | 'removed' = 'none'
  #outcome: Outcome | undefined
  /** The signals that this batch adds. Once the run is removed, all that it has not taken. */
  #signals: Signal[] = []

  /** Reads a run in order to change it. */
  static find(environment: Environment, batch: Batch, address: ActorAddress, id: string): StoredRun | undefined {
    if (!runsOfBatch.has(batch)) runsOfBatch.set(batch, new Map())
    const known = runsOfBatch.get(batch)!.get(`${labelOf(address)}\0${id}`)
    if (known !== undefined) return known.#change === 'removed' ? undefined : known
    const stored = environment.records.get('runs', address.key(id))
    return stored && new StoredRun(environment, batch, address, id, stored)
  }

  /** Stores a new run that is due now. It replaces one that has failed or `isCancelledEarly`. Throws `actors.run_exists` or `actors.too_large`. */
  static create(
    environment: Environment,
    batch: Batch,
    address: ActorAddress,
    id: string,
    run: NewRun,
    args: string,
  ): StoredRun {
    const actor = labelOf(address)
    const replaced = StoredRun.find(environment, batch, address, id)
    if (replaced?.isCancelledEarly) replaced.#abandon()
    const old = StoredRun.find(environment, batch, address, id)
    const previous = runsOfBatch.get(batch)!.get(`${actor}\0${id}`)
    if (old !== undefined && old.header.failure === undefined) throw actorErrors.run_exists({ actor, run: id })
    if (old !== undefined) {
      old.update({ successor: undefined })
      old.#remove()
      old.report(actorErrors.run_replaced({ actor, run: id }))
    } else if (
      !previous &&
      environment.records.count('runs', address.range()) + runsOfBatch.get(batch)!.size >= runsMax
    ) {
      throw actorErrors.too_large({ what: actor, max: runsMax, unit: 'runs' })
    }
    const header = {
      ...run,
      rules: 'strict' as const,
      seed: run.seed ?? randomKey(),
      trace: batch.trace,
      sequence: batch.nextSequence(),
      startedAt: batch.now,
      stepCount: 0,
      journalBytes: 0,
      interruptions: 0,
    }
    const created = new StoredRun(environment, batch, address, id, { header, text: args })
    if (previous !== undefined) {
      const since = previous.header.successor?.sequence ?? ('result' in (previous.#outcome ?? {}) ? 0 : Infinity)
      created.#signals = previous.#signals.filter(({ key }) => sequenceOf(key) > since)
      previous.#signals = previous.#signals.filter(({ key }) => sequenceOf(key) <= since)
    }
    created.isNew = true
    created.wake(batch.now)
    return created
  }

  /** Implements `ctx.start`. */
  static start(environment: Environment, batch: Batch, address: ActorAddress, id: string, run: Started): void {
    const header = { method: run.method, version: run.version, isStarted: true as const, holders: [] }
    const created = StoredRun.create(environment, batch, address, id, header, run.args)
    created.queue(created.header.sequence)
  }

  /**
   * Whether the run has ended in this batch with a cancellation of which its method knows nothing. It then counts as cancelled, and
   * must not start anew under its id. An exclusive run never starts anew after a cancellation, nor does one with a successor.
   */
  static cancelsRestart(batch: Batch, address: ActorAddress, id: string): boolean {
    const ended = runsOfBatch.get(batch)?.get(`${labelOf(address)}\0${id}`)
    if (ended === undefined || !('result' in (ended.#outcome ?? {}))) return false
    const isFinal = ended.phase !== 'active' && (ended.isExclusive || ended.header.successor !== undefined)
    if (ended.phase !== 'cancelling' && ended.phase !== 'cancelledAgain' && !isFinal) return false
    ended.#outcome = { error: toPlainError(ended.cancellation) }
    return true
  }

  /** Ends the runs of a deleted actor, and keeps nothing of them. Their callers learn that they were cancelled. */
  static deleteAll(environment: Environment, batch: Batch, address: ActorAddress): void {
    for (const key of environment.records.keys(keyspaces.runs, address.range())) {
      const run = StoredRun.find(environment, batch, address, key.toString('utf8', address.prefix.length))
      if (run !== undefined) run.#close({ error: toPlainError(run.cancellation) })
    }
    for (const run of runsOfBatch.get(batch)?.values() ?? []) run.#isDeleted = true
    deleteFinishedRuns(environment.records, batch, address)
  }

  private constructor(
    environment: Environment,
    batch: Batch,
    address: ActorAddress,
    id: string,
    stored: Stored<'runs'>,
  ) {
    this.environment = environment
    this.batch = batch
    this.address = address
    this.id = id
    this.header = stored.header
    this.#args = stored.text
    runsOfBatch.get(batch)!.set(`${labelOf(address)}\0${id}`, this)
    batch.beforeWrite(() => this.#write())
  }

  get entries(): OpenEntries {
    this.#entries ??= new OpenEntries(this)
    return this.#entries
  }

  get isRefusing(): boolean {
    return isRefusing(this.header)
  }

  get isTold(): boolean {
    return this.header.cancelled !== undefined
  }

  get phase(): RunPhase {
    return phaseOf(this.header)
  }

  get isExclusive(): boolean {
    return kindOf(this.environment, this.address, this.header) === 'exclusive'
  }

  get cancellation(): OrbitError {
    return actorErrors.run_cancelled({ actor: labelOf(this.address), run: this.id })
  }

  /** Whether the method is to learn of a cancellation now. A step that is not cancellable delays that. */
  get isCancelling(): boolean {
    return this.phase === 'cancelling' && !this.entries.isShielded
  }

  get isCancelledEarly(): boolean {
    return isCancelledEarly(this.header)
  }

  /** Whether no turn has continued the run since it had this header, and none is due. */
  isWaitingSince({ sequence, pages }: Run): boolean {
    const { header } = this
    return header.sequence === sequence && header.pages === pages && header.failure === undefined && !this.#isDue
  }

  /** Reads another run of the actor, in the same batch. */
  sibling(id: string): StoredRun | undefined {
    return StoredRun.find(this.environment, this.batch, this.address, id)
  }

  /** Adds a checkpoint to the journal. */
  append({ observations, requests, ends, activity }: Checkpoint): void {
    const { batch, address, id, entries } = this
    const { stepCount, pages = 0 } = this.header
    const what = `run ${id} of ${labelOf(address)}`
    let { journalBytes } = this.header
    const texts = pagesOf(observations, this.environment.shard.store.valueBytesMax)
    for (const [index, text] of texts.entries()) {
      batch.put('pages', stepKey(address, id, pages + index), null, text)
      journalBytes += text.length
    }
    for (const one of observations) if (isBulkRead(one)) journalBytes -= JSON.stringify(one).length
    this.update({ pages: pages + texts.length })
    if (stepCount + requests.length > stepsMax) throw actorErrors.too_large({ what, max: stepsMax, unit: 'steps' })
    // The end of a step is stored even so, since its work is done.
    if (journalBytes > journalBytesMax && ends.length === 0) {
      throw actorErrors.too_large({ what, max: journalBytesMax, unit: 'bytes' })
    }
    for (const one of observations) if (one.kind === 'outcome') entries.close(one.index)
    // A method that knows of no cancellation is not compensating, so even a step that is not cancellable is rejected.
    const unshielded = this.isCancelledEarly && { isShielded: undefined }
    for (const [index, request] of requests.entries()) entries.add(stepCount + index, { ...request, ...unshielded })
    this.update({ stepCount: stepCount + requests.length, journalBytes, queuedAs: undefined })
    const callsBeforeCancel = this.header.callsBeforeCancel && 0
    if (activity !== 'failing') this.update({ times: undefined, sent: undefined, callsBeforeCancel })
    if (requests.length + ends.length > 0) this.update({ interruptions: 0 })
    // A loop that has come back to what was cancelled is no longer compensating.
    const isBack = requests.some(({ kind, name }) => name !== '' && this.header.cancelled?.includes(`${kind} ${name}`))
    if (isBack && !this.isRefusing) this.update(runAfter(this.header, 'comeBack'))
  }

  /** Ends and starts the entries that are due. Returns undefined if the turn ends here, and the run's timer continues it. */
  advance(checkpoint: Checkpoint, tenure: Tenure, timeoutMs: number): Advance | undefined {
    const { ends, awaited, activity } = checkpoint
    const { entries, batch } = this
    const { outcomes } = entries
    const { isRefusing } = this
    if (this.phase === 'cancelling') cancelChildren(this)
    for (const index of checkpoint.shielded ?? []) {
      if (entries.all.get(index)?.header.isShielded === undefined) entries.amend(index, { isShielded: true })
    }
    const mayBegin: StepFilter = ({ isShielded }) => !isRefusing || isShielded === true
    const mayGoOn = tenure !== 'leaves' && activity !== 'failing'
    const isTold = isRefusing && this.isTold
    const mayEnd = (step: Step): boolean => !isTold || step.isShielded === true
    entries.settle(ends, mayGoOn && !this.isCancelling ? awaited : undefined, activity !== 'ready', mayEnd)
    const isOn = mayGoOn && !this.isCancelling
    if (isTold && mayGoOn) entries.cancel()
    else if (this.isCancelling && outcomes.length === 0) this.#tell(activity)
    const due = isOn && tenure !== 'finishes' ? entries.dueSteps(mayBegin) : []
    const isHeld = tenure === 'yields' && due.length > 0
    const starts = (isHeld ? [] : due).map(([index, step]) => {
      entries.start(index)
      return { index, key: this.#keyOf(index), timeoutMs: step.timeoutMs ?? timeoutMs, time: step.startedAt }
    })
    if (tenure === 'leaves' || (activity === 'idle' && outcomes.length + due.length === 0)) {
      this.wake(activity === 'idle' ? entries.dueAt(awaited, mayBegin) : batch.now)
      return undefined
    }
    const dueAt = isOn ? entries.dueAt(awaited, isHeld || tenure === 'finishes' ? () => false : mayBegin) : Infinity
    const isAlone = activity === 'idle' && entries.indexes.length === 1
    const hasLastAttempt = !isHeld && due.some(([, step]) => entries.isLastAttempt(step))
    return { outcomes, starts, isAlone, isHeld, hasLastAttempt, dueAt: dueAt === Infinity ? undefined : dueAt }
  }

  /** Counts a failed turn against the steps that were running, or else fails the run. */
  recordFailure(error: OrbitError, unbegun: readonly number[] = []): void {
    const { entries, batch } = this
    const running = entries.with('running')
    const isEntangled = error.code === 'actors.entangled_steps'
    for (const [index] of running) {
      if (unbegun.includes(index)) entries.takeBack(index)
      else entries.failStep(index, error, isEntangled || undefined)
    }
    if (running.length > 0 && !isEntangled) {
      this.wake(entries.indexes.length > 1 ? batch.now : (entries.with('waiting').at(0)?.[1].until ?? batch.now))
    } else if (error.code === 'actors.run_cancelled' && error.details.run === this.id) {
      this.end({ error: toPlainError(error) })
    } else if (interruptions.includes(error.code) && this.header.interruptions + 1 < interruptionsMax) {
      this.update({ interruptions: this.header.interruptions + 1 })
      this.wake(this.retryAt(this.header.interruptions, error))
    } else if (this.isCancelledEarly) {
      this.end({ error: toPlainError(this.cancellation) })
    } else if (isPublic(error) && (this.header.receipt || this.environment.runs.hasCaller(this.address, this.id))) {
      this.end({ error: toPlainError(error) })
    } else {
      const { method, receipt } = this.header
      const given = { source: runSource + this.id, method, args: this.#args }
      const letter = addDeadLetter(this.environment, batch, this.address, given, error)
      this.#answer({ error: toPlainError(error) })
      // A calling run that is retried gets the outcome of this run's retry.
      const kept = receipt?.parent || receipt?.isNested ? receipt : undefined
      const readsAtFailure = this.header.readsAtFailure ?? digestOfReads(this)
      this.update({ failure: { message: error.message, letter }, receipt: kept, readsAtFailure })
      this.wake(batch.now + messageMs)
      wakeNextInQueue(this)
    }
  }

  /** Has the next attempt make these nested calls anew, if they changed nothing. */
  repeatCalls(calls: readonly string[]): void {
    if (calls.length > 0) this.update({ repeats: { round: (this.header.repeats?.round ?? 0) + 1, calls } })
  }

  /** Continues later without counting an attempt. */
  postpone(ms: number, delays: number): void {
    this.entries.postpone()
    this.wake(this.batch.now + ms, delays)
  }

  end(outcome: Outcome): void {
    this.#close(outcome)
    wakeNextInQueue(this)
  }

  /** Deletes a failed run once its dead letter has expired. */
  expire(): void {
    if (this.#isDue) this.#remove()
  }

  /** The signal of a child's end has no value. */
  signal(name: string, text: string): void {
    const { environment, batch, address, id } = this
    if (text !== '' && environment.records.count('signals', address.range(`${id}\0`)) >= stepsMax) {
      throw actorErrors.too_large({ what: `run ${id}`, max: stepsMax, unit: 'signals that it has not taken' })
    }
    this.#signals.push({
      key: address.key(`${id}\0${name}\0`, batch.nextSequence()),
      header: { time: batch.now },
      text,
    })
    if (this.entries.with('waiting').some(([, step]) => step.kind === 'signal' && step.name === name)) this.rouse()
  }

  /**
   * The method learns of it at its pending or next entries, or as cancelled-calls.ts describes, and is then left to compensate. A run
   * that has no code to tell ends at once. With `keepsFailed` a failed run stays, and its retry learns of it.
   */
  cancel(keepsFailed = false): void {
    const { registry, runs } = this.environment
    const { failure, method, stepCount, sent = [] } = this.header
    const { cancellation } = this
    const type = registry.find(this.address.type)
    const hasWaited = stepCount > 0
    // Deleting a failed run makes way for its successor. Any other cancellation is meant for both.
    if (failure === undefined || keepsFailed) this.update({ successor: undefined })
    const hasCode = (hasWaited || sent.length > 0) && type?.hasMethod(method)
    const isOver = failure === undefined ? !hasCode : !keepsFailed
    if (isOver) {
      this.isEndedUntold = true
      this.#dropLetter()
      // The recorded reply stays that of the failure.
      if (failure !== undefined && this.header.receipt?.isNested) this.update({ receipt: undefined })
      this.end({ error: toPlainError(cancellation) })
    } else {
      const callsBeforeCancel = hasWaited && failure === undefined ? undefined : sent.length
      if (this.phase === 'active') this.update({ callsBeforeCancel })
      this.update(runAfter(this.header, 'cancel'))
      if (failure !== undefined) return
      this.batch.afterWrite(() => runs.onPhase(this.address, this.id, this.phase))
      if (!this.isCancelling) return
      this.rouse()
    }
    const isUrgent = isOver || this.entries.with('running').length > 0
    this.batch.afterWrite(() => runs.interrupt(this.address, this.id, cancellation, isUrgent))
  }

  /**
   * Returns false unless the run has failed. A cancelled one ends instead if it has nothing to compensate for. Throws
   * `actors.stale_retry`.
   */
  retry(isForced = false): boolean {
    const { failure, receipt, sent = [] } = this.header
    if (failure === undefined) return false
    const refusal = isForced ? undefined : refusalOfRetry(this)
    if (refusal !== undefined) throw refusal
    if (isForced) this.update({ readsAtFailure: undefined })
    if (this.header.callsBeforeCancel !== undefined && this.header.stepCount + sent.length === 0) {
      this.cancel()
      return true
    }
    this.#dropLetter()
    const repeatsStep = this.entries.with('failed').some(([, { kind, isSpent }]) => kind === 'step' && !isSpent)
    this.entries.retry()
    if (receipt !== undefined) {
      this.batch.put('receipts', this.address.key(receipt.identity), { fingerprint: receipt.fingerprint, run: this.id })
    }
    // Unless a step gets another outcome, the method makes these calls again. A retry may give them other arguments.
    const expected = repeatsStep ? undefined : this.header.sent?.map((call) => ({ ...call, isOrdered: false }))
    this.update({ failure: undefined, interruptions: 0, sent: expected })
    this.queue(this.batch.nextSequence())
    this.wake(this.batch.now)
    return true
  }

  /** Has a started or retried run wait for its turn. */
  queue(queuedAs: number): void {
    if (this.isExclusive) this.update({ isExclusive: true, queuedAs })
    else this.update({ queuedAs })
  }

  update(change: Partial<Run>): void {
    this.header = { ...this.header, ...change }
    if (this.#change === 'none') this.#change = 'updated'
  }

  /** Sets the time of the run's next turn. With Infinity, only a signal or a cancellation continues it. */
  wake(dueAt: number, delays = 0): void {
    this.update({ isRunning: undefined })
    this.batch.setTimer(this.#timerKey, dueAt === Infinity ? undefined : { dueAt, delays, run: this.id })
  }

  /** Tells the run's turn that an entry may end, or starts a turn. The timer stays due while a turn lasts. */
  rouse(): void {
    if (this.header.failure !== undefined) return
    if (!this.#isDue || this.batch.setsTimer(this.#timerKey)) this.wake(this.batch.now)
    this.batch.afterWrite(() => this.environment.runs.nudge(this.address, this.id))
  }

  retryAt(attempts: number, error: OrbitError): number {
    const job = { identity: this.id, method: this.header.method }
    return this.batch.now + retryDelayMs(this.environment, this.address, job, attempts, error)
  }

  /** Reports what no caller and no dead letter would show. */
  report(error: OrbitError): void {
    this.batch.afterWrite(() => this.environment.onFailure(this.address, this.header.method, error))
  }

  get #timerKey(): Buffer {
    return this.address.key(runTag + this.id)
  }

  get #isDue(): boolean {
    return (this.environment.records.get('timers', this.#timerKey)?.header.dueAt ?? Infinity) <= this.batch.now
  }

  /** Every branch of the method must be at an entry, or one would go on without learning of the cancellation. */
  #tell(activity: Checkpoint['activity']): void {
    const { entries, environment, address, id, cancellation } = this
    if (activity === 'idle') {
      const cancelled = new Set(entries.with('waiting').map(([, { kind, name }]) => `${kind} ${name}`))
      this.update(runAfter(this.header, 'tell', [...cancelled]))
      entries.cancel()
    } else if (activity === 'busy' && entries.with('running').length > 0) {
      // These steps were spared while the cancellation waited.
      this.batch.afterWrite(() => environment.runs.interrupt(address, id, cancellation, true))
    }
  }

  /** The idempotency key of a step. */
  #keyOf(index: number): string {
    const { sequence, startedAt } = this.header
    const key = digest(`${labelOf(this.address)} ${this.id} ${sequence} ${startedAt} ${index + 1}`)
    return Buffer.from(key, 'base64').toString('hex')
  }

  #abandon(): void {
    const { environment, address, id, cancellation } = this
    this.end({ error: toPlainError(cancellation) })
    this.batch.afterWrite(() => environment.runs.interrupt(address, id, cancellation, true))
  }

  #close(outcome: Outcome): void {
    this.#outcome = outcome
    this.#answer(outcome)
    this.#remove()
  }

  #answer(outcome: Outcome): void {
    const { environment, batch, address } = this
    const { receipt } = this.header
    if (receipt !== undefined) {
      const { identity, fingerprint, parent } = receipt
      // A parent reads the outcome only after the message of the end, which may wait for as long as any.
      const retainMs = Math.max(receipt.retainMs, parent ? messageMs : 0)
      const key = address.key(identity)
      if ('error' in outcome) batch.put('receipts', key, { fingerprint, ...outcome }, '', retainMs)
      else batch.put('receipts', key, { fingerprint }, outcome.result, retainMs)
      // The end follows the method's last messages.
      if (parent !== undefined) batch.beforeWrite(() => tellParent(this, parent, outcome))
    }
    batch.afterWrite(() => environment.runs.onEnded(address, this.id, outcome))
  }

  #dropLetter(): void {
    const { failure } = this.header
    if (failure !== undefined) this.batch.delete('deadLetters', this.address.key('', failure.letter))
  }

  #remove(): void {
    const { batch, address } = this
    const { records } = this.environment
    const range = address.range(`${this.id}\0`)
    this.#change = 'removed'
    this.#signals = [...records.range('signals', range), ...this.#signals].filter(({ text }) => text !== '')
    batch.delete('runs', address.key(this.id))
    for (const table of ['steps', 'observations', 'pages', 'signals'] as const) {
      for (const key of records.keys(keyspaces[table], range)) batch.delete(table, key)
    }
    batch.setTimer(this.#timerKey, undefined)
    relist(this, undefined)
  }

  #write(): void {
    const { batch, address, id } = this
    const isWide = this.#change !== 'removed' && this.header.failure === undefined && this.entries.isWide
    const cached = isWide ? { sequence: this.header.sequence, entries: this.entries.all } : undefined
    const isRemoved = this.#change === 'removed'
    const open = isRemoved ? [] : Array.from(this.entries.all.values(), ({ header }) => header)
    batch.afterWrite(() => {
      this.environment.runs.onWritten(address, id, isRemoved ? undefined : this.header, open)
      this.environment.runs.wide.onWritten(address, id, cached)
    })
    if (isRemoved) {
      const { successor } = this.header
      if (this.#outcome !== undefined && !this.#isDeleted) addFinishedRun(this, this.#outcome)
      if (successor !== undefined && !this.#isDeleted) StoredRun.start(this.environment, batch, address, id, successor)
      for (const signal of this.#signals) this.#giveUp(signal)
      return
    }
    for (const { key, header, text } of this.#signals) batch.put('signals', key, header, text)
    if (this.#change === 'none') return
    const { entries } = this
    const isWaiting =
      this.isAsleepInQueue || (entries.with('waiting').length > 0 && entries.with('running').length === 0)
    relist(this, this.header.failure ? 'failed' : isWaiting ? 'waiting' : 'running')
    if (this.header.pages !== undefined) this.update({ open: entries.indexes })
    batch.put('runs', address.key(id), this.header, this.#args)
  }

  /** The deletion of an actor removes its dead letters too. */
  #giveUp({ key, text }: Signal): void {
    const { environment, batch, address, id } = this
    const [, name] = key.toString('utf8', address.prefix.length).split('\0')
    const error = actorErrors.signals_dropped({ actor: labelOf(address), run: id, name })
    if (this.#isDeleted || !hasFormat6(environment.shard.router)) this.report(error)
    else addSignalLetter(environment, batch, address, [id, name, text], error)
  }
}
