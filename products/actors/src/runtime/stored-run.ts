/**
 * A stored run and its journal of steps, sleeps and waits. Spec: docs/formats/actors-v4.md
 *
 * Invariants:
 * 1. Only the last entry of the journal can be without an outcome.
 * 2. A run has a timer, unless it waits for a signal without a timeout. A turn that starts too early only waits again.
 * 3. A step's `running` status is committed before its function starts. A turn that finds it so knows of an
 *    interruption.
 * 4. A run ends in one batch with its receipt. One that fails stays, with its journal, for as long as its dead letter.
 */

import { assert, type OrbitError } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { Checkpoint, JournalEntry, RunChange } from '../code.ts'
import { labelOf, type Outcome } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import { type ActorAddress, keyspaces, runTag } from '../storage/keys.ts'
import type { Records, Run, Step, Stored } from '../storage/records.ts'
import { addDeadLetter, retryDelayMs } from './dead-letters.ts'
import type { Environment } from './environment.ts'
import { digest } from './receipt.ts'

type Next = NonNullable<Checkpoint['next']>
type NewRun = Pick<Run, 'method' | 'version' | 'caller' | 'connection' | 'receipt'>

export const runSource = 'run '
const { runsMax, stepsMax, journalBytesMax, messageMs } = actorLimits
/** A run fails after this many interruptions in a row outside its steps. */
const interruptionsMax = 10
const interruptions = ['actors.interrupted', 'actors.crashed', 'actors.deadline_exceeded']

/** The runs that each batch has read or changed, so that its later changes see its earlier ones. */
const runsOfBatch = new WeakMap<Batch, Map<string, StoredRun | undefined>>()

export class StoredRun {
  readonly id: string
  header: Run
  last: Stored<'steps'> | undefined
  readonly #environment: Environment
  readonly #batch: Batch
  readonly #address: ActorAddress
  readonly #args: string

  /** Reads a run in order to change it. A batch may have the runs of one actor only. */
  static find(environment: Environment, batch: Batch, address: ActorAddress, id: string): StoredRun | undefined {
    const known = runsOfBatch.get(batch) ?? new Map()
    runsOfBatch.set(batch, known)
    if (known.has(id)) return known.get(id)
    const stored = environment.records.get('runs', address.key(id))
    return stored && new StoredRun(environment, batch, address, id, stored)
  }

  /** Stores a new run that is due now. It replaces a failed one. Throws `actors.run_exists` or `actors.too_large`. */
  static create(
    environment: Environment,
    batch: Batch,
    address: ActorAddress,
    id: string,
    run: NewRun,
    args: string,
  ): StoredRun {
    const actor = labelOf(address)
    const old = StoredRun.find(environment, batch, address, id)
    if (old !== undefined && old.header.failure === undefined) throw actorErrors.run_exists({ actor, run: id })
    if (old !== undefined) old.#remove()
    else if (environment.records.count('runs', address.range()) + runsOfBatch.get(batch)!.size >= runsMax) {
      throw actorErrors.too_large({ what: actor, max: runsMax, unit: 'runs' })
    }
    const header = {
      ...run,
      trace: batch.trace,
      sequence: batch.nextSequence(),
      startedAt: batch.now,
      stepCount: 0,
      journalBytes: 0,
      interruptions: 0,
    }
    const created = new StoredRun(environment, batch, address, id, { header, text: args })
    created.wake(batch.now)
    return created
  }

  private constructor(
    environment: Environment,
    batch: Batch,
    address: ActorAddress,
    id: string,
    stored: Stored<'runs'>,
  ) {
    this.#environment = environment
    this.#batch = batch
    this.#address = address
    this.id = id
    this.header = stored.header
    this.#args = stored.text
    this.last = lastStep(environment.records, address, id, stored.header)
    runsOfBatch.get(batch)!.set(id, this)
  }

  /** The idempotency key of the last step. */
  get stepKey(): string {
    const { sequence, startedAt, stepCount } = this.header
    const key = digest(`${labelOf(this.#address)} ${this.id} ${sequence} ${startedAt} ${stepCount}`)
    return Buffer.from(key, 'base64').toString('hex')
  }

  /**
   * Records that the method has reached an entry, and gives that its outcome if it has one by now. Returns whether the
   * turn goes on. Otherwise the run's timer continues it.
   */
  reach(next: Next, mayGoOn: boolean): boolean {
    const { now } = this.#batch
    if (next.index === this.header.stepCount) this.#append(next)
    const { kind, name, status, until } = this.last!.header
    assert(next.index === this.header.stepCount - 1, 'a run continues at its last entry')
    assert(status === 'waiting', 'an entry is reached while it waits')
    const signal = kind === 'signal' ? this.#firstSignal(name, until) : undefined
    if (this.header.isCancelled) {
      this.update({ isCancelled: undefined })
      this.#setStep({ status: 'failed', endedAt: now, error: toPlainError(this.cancellation) })
    } else if (kind === 'step') {
      if (mayGoOn) this.#setStep({ status: 'running', until: undefined })
    } else if (signal !== undefined) {
      this.#batch.delete('signals', signal.key)
      this.finishStep(signal.text)
    } else if (until !== undefined && until <= now) this.finishStep('')
    else {
      this.wake(until)
      return false
    }
    if (!mayGoOn) this.wake(now)
    return mayGoOn
  }

  finishStep(result: string): void {
    this.update({ journalBytes: this.header.journalBytes + result.length, interruptions: 0 })
    this.#setStep({ status: 'done', endedAt: this.#batch.now, error: undefined }, result)
  }

  /** Counts a failed turn against the step that was running, or else ends the run. */
  recordFailure(error: OrbitError): void {
    if (this.last?.header.status === 'running') this.#failStep(error)
    else if (error.code === 'actors.run_cancelled' && error.details.run === this.id)
      this.end({ error: toPlainError(error) })
    else if (interruptions.includes(error.code) && this.header.interruptions + 1 < interruptionsMax) {
      this.update({ interruptions: this.header.interruptions + 1 })
      this.wake(this.#retryAt(this.header.interruptions, error))
    } else {
      const given = { source: runSource + this.id, method: this.header.method, args: this.#args }
      const letter = addDeadLetter(this.#environment, this.#batch, this.#address, given, error)
      this.#answer({ error: toPlainError(error) })
      this.update({ failure: { message: error.message, letter }, receipt: undefined, isCancelled: undefined })
      this.wake(this.#batch.now + messageMs)
    }
  }

  /** Continues later without counting an attempt. A step that runs at most once cannot be taken back. */
  postpone(ms: number, delays: number): void {
    if (this.last?.header.status === 'running' && !this.last.header.isOnce) this.#setStep({ status: 'waiting' })
    this.wake(this.#batch.now + ms, delays)
  }

  end(outcome: Outcome): void {
    this.#answer(outcome)
    this.#remove()
  }

  /** Deletes a failed run once its dead letter has expired. */
  expire(): void {
    const timer = this.#environment.records.get('timers', this.#address.key(runTag + this.id))
    if (timer !== undefined && timer.header.dueAt <= this.#batch.now) this.#remove()
  }

  signal(name: string, value: string): void {
    const batch = this.#batch
    if (this.#environment.records.count('signals', this.#address.range(`${this.id}\0`)) >= stepsMax) {
      throw actorErrors.too_large({ what: `run ${this.id}`, max: stepsMax, unit: 'signals that it has not taken' })
    }
    batch.put('signals', this.#address.key(`${this.id}\0${name}\0`, batch.nextSequence()), { time: batch.now }, value)
    if (this.#isWaiting && this.last?.header.kind === 'signal' && this.last.header.name === name) this.wake(batch.now)
  }

  /** The method learns of it at its pending or next entry. A run that has no code to tell ends at once. */
  cancel(): void {
    const { registry, runs } = this.#environment
    const { failure, method, stepCount } = this.header
    const { cancellation } = this
    const isOver = failure !== undefined || stepCount === 0 || !registry.find(this.#address.type)?.hasMethod(method)
    if (isOver) {
      this.#dropLetter()
      this.end({ error: toPlainError(cancellation) })
    } else if (this.#isWaiting) {
      this.update({ isCancelled: true })
      this.wake(this.#batch.now)
      return
    } else this.update({ isCancelled: true })
    const isUrgent = isOver || this.last?.header.status === 'running'
    this.#batch.afterWrite(() => runs.interrupt(this.#address, this.id, cancellation, isUrgent))
  }

  /** Returns false unless the run has failed. */
  retry(): boolean {
    if (this.header.failure === undefined) return false
    this.#dropLetter()
    if (this.last?.header.error?.code === 'actors.step_failed' && this.last.header.status === 'failed') {
      this.#setStep({ status: 'waiting', attempts: 0, endedAt: undefined })
    }
    this.update({ failure: undefined, interruptions: 0 })
    this.wake(this.#batch.now)
    return true
  }

  get cancellation(): OrbitError {
    return actorErrors.run_cancelled({ actor: labelOf(this.#address), run: this.id })
  }

  update(change: Partial<Run>): void {
    this.header = { ...this.header, ...change }
    this.#batch.put('runs', this.#address.key(this.id), this.header, this.#args)
  }

  /** Sets the time of the run's next turn. Without one, only a signal or a cancellation continues it. */
  wake(dueAt: number | undefined, delays = 0): void {
    this.update({ isRunning: undefined })
    this.#batch.setTimer(
      this.#address.key(runTag + this.id),
      dueAt === undefined ? dueAt : { dueAt, delays, run: this.id },
    )
  }

  get #isWaiting(): boolean {
    return this.header.failure === undefined && this.last?.header.status === 'waiting'
  }

  #append({ index, kind, name, durationMs, isOnce, attempts, state, calls }: Next): void {
    const { now } = this.#batch
    const journalBytes = this.header.journalBytes + (state?.text.length ?? 0) + JSON.stringify(calls).length
    const what = `run ${this.id} of ${labelOf(this.#address)}`
    if (index === stepsMax) throw actorErrors.too_large({ what, max: stepsMax, unit: 'steps' })
    if (journalBytes > journalBytesMax) throw actorErrors.too_large({ what, max: journalBytesMax, unit: 'bytes' })
    this.update({ stepCount: index + 1, journalBytes, interruptions: 0 })
    if (state !== undefined || calls.length > 0) {
      this.#batch.put(
        'observations',
        stepKey(this.#address, this.id, index),
        { version: state?.version, calls },
        state?.text,
      )
    }
    const until = durationMs === undefined ? undefined : now + durationMs
    const attemptsMax = isOnce ? 1 : attempts
    this.last = {
      header: { kind, name, status: 'waiting', attempts: 0, startedAt: now, until, isOnce, attemptsMax },
      text: '',
    }
    this.#setStep({})
  }

  #setStep(change: Partial<Step>, text = ''): void {
    this.last = { header: { ...this.last!.header, ...change }, text }
    this.#batch.put('steps', stepKey(this.#address, this.id, this.header.stepCount - 1), this.last.header, text)
  }

  #failStep(cause: OrbitError): void {
    const { now } = this.#batch
    const { name, attemptsMax, attempts: earlier } = this.last!.header
    const { reason = cause.message, terminal, publicData } = cause.details
    const code = cause.code === 'actors.method_failed' ? cause.details.code : cause.code
    const isInDoubt = interruptions.includes(cause.code)
    const failure = actorErrors.step_failed({
      actor: labelOf(this.#address),
      step: name,
      reason: isInDoubt ? `it was interrupted, and may have taken effect (${reason})` : reason,
      ...(code !== undefined && { code }),
      ...(isInDoubt && { isInDoubt }),
      ...(publicData !== undefined && { publicData }),
    })
    const error = toPlainError(failure)
    const attempts = earlier + 1
    const allowed = attemptsMax ?? this.#environment.registry.find(this.#address.type)?.attemptsOf(this.header.method)
    let until: number | undefined
    if (this.header.isCancelled) this.#setStep({ status: 'waiting' })
    else if (terminal === true || attempts >= (allowed ?? Infinity))
      this.#setStep({ status: 'failed', attempts, error, endedAt: now })
    else {
      until = this.#retryAt(attempts, cause)
      this.#setStep({ status: 'waiting', attempts, error, until })
    }
    this.wake(until ?? now)
  }

  #retryAt(attempts: number, error: OrbitError): number {
    const job = { identity: this.id, method: this.header.method }
    return this.#batch.now + retryDelayMs(this.#environment, this.#address, job, attempts, error)
  }

  /** A signal that came after the timeout is left for a later wait, even if the run was late to notice. */
  #firstSignal(name: string, until = Infinity): { key: Buffer; text: string } | undefined {
    const [signal] = this.#environment.records.range('signals', {
      ...this.#address.range(`${this.id}\0${name}\0`),
      limit: 1,
    })
    return signal?.header.time <= until ? signal : undefined
  }

  #answer(outcome: Outcome): void {
    const { receipt } = this.header
    if (receipt !== undefined) {
      const { identity, fingerprint, retainMs } = receipt
      const key = this.#address.key(identity)
      if ('error' in outcome) this.#batch.put('receipts', key, { fingerprint, ...outcome }, '', retainMs)
      else this.#batch.put('receipts', key, { fingerprint }, outcome.result, retainMs)
    }
    this.#batch.afterWrite(() => this.#environment.runs.onEnded(this.#address, this.id, outcome))
  }

  #dropLetter(): void {
    const { failure } = this.header
    if (failure !== undefined) this.#batch.delete('deadLetters', this.#address.key('', failure.letter))
  }

  #remove(): void {
    const batch = this.#batch
    batch.delete('runs', this.#address.key(this.id))
    for (const table of ['steps', 'observations', 'signals'] as const) {
      for (const key of this.#environment.records.keys(keyspaces[table], this.#address.range(`${this.id}\0`)))
        batch.delete(table, key)
    }
    batch.setTimer(this.#address.key(runTag + this.id), undefined)
    runsOfBatch.get(batch)!.set(this.id, undefined)
  }
}

/** Applies a method's `ctx.start`, `ctx.notify` and `ctx.cancelRun`. */
export function changeRuns(
  environment: Environment,
  batch: Batch,
  address: ActorAddress,
  version: number,
  changes: readonly RunChange[],
): void {
  for (const change of changes) {
    if (change.kind === 'start') {
      StoredRun.create(environment, batch, address, change.run, { method: change.method, version }, change.args)
      continue
    }
    const run = StoredRun.find(environment, batch, address, change.run)
    if (change.kind === 'cancel') run?.cancel()
    else if (run !== undefined) run.signal(change.name, change.value)
    else throw actorErrors.no_such_run({ actor: labelOf(address), run: change.run })
  }
}

/** Ends the runs of a deleted actor. Their callers learn that they were cancelled. */
export function endRuns(environment: Environment, batch: Batch, address: ActorAddress): void {
  for (const key of environment.records.keys(keyspaces.runs, address.range())) {
    const run = StoredRun.find(environment, batch, address, key.toString('utf8', address.prefix.length))
    run?.end({ error: toPlainError(run.cancellation) })
  }
}

export function readJournal(records: Records, address: ActorAddress, id: string): JournalEntry[] {
  const range = address.range(`${id}\0`)
  const seen = new Map(Array.from(records.range('observations', range), (one) => [one.key.toString('latin1'), one]))
  return Array.from(records.range('steps', range), (step) => {
    const { kind, name } = step.header
    const { header: { version, calls } = { calls: [] }, text = '' } = seen.get(step.key.toString('latin1')) ?? {}
    return { kind, name, calls, state: version === undefined ? undefined : { version, text }, outcome: outcomeOf(step) }
  })
}

export function outcomeOf({ header: { status, error }, text }: Stored<'steps'>): Outcome | undefined {
  if (status === 'failed') return { error: error! }
  return status === 'done' ? { result: text } : undefined
}

export function lastStep(
  records: Records,
  address: ActorAddress,
  id: string,
  { stepCount }: Run,
): Stored<'steps'> | undefined {
  return stepCount === 0 ? undefined : records.get('steps', stepKey(address, id, stepCount - 1))
}

function stepKey(address: ActorAddress, id: string, index: number): Buffer {
  return address.key(`${id}\0`, index)
}
