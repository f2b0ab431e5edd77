/**
 * The steps, sleeps and waits of a stored run whose outcomes its method has not seen, and their changes in one batch.
 *
 * Invariants:
 * 1. Entries end in the order of the times at which they were due, however late the run notices.
 * 2. A step's `running` status is committed before its function starts. A turn that finds it so knows of an interruption.
 * 3. A wait takes a signal only if the method sees that next, so that the loser of a race takes none. The end of a child is
 *    meant for one wait, so it is taken at once.
 */

import { assert, backoffMs, minute, type OrbitError, second } from '@orbitkv/base'
import { fromPlainError, toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { childSignal, type EarlyResult, type EntryRequest, type StepEnd } from '../journal-types.ts'
import { labelOf, type Outcome } from '../protocol.ts'
import { openOf, outcomeOf, stepKey } from '../storage/journal.ts'
import { keyspaces, sequenceOf } from '../storage/keys.ts'
import type { Step, Stored } from '../storage/records.ts'
import { isFailure } from './environment.ts'
import { type EntryEvent, statusAfter } from './run-states.ts'
import type { StoredRun } from './stored-run.ts'
import { wideEntriesMin } from './wide-runs.ts'

export const interruptions = ['actors.interrupted', 'actors.crashed', 'actors.deadline_exceeded']
/** The delay of a step that an outage has stopped, which uses none of its attempts. */
const postponedMs = second

export type StepFilter = (step: Step) => boolean

/** Something that ends an entry. */
interface Ending {
  readonly time: number
  readonly signal?: Buffer
  readonly isChildEnd?: boolean
  apply(): void
}

export class OpenEntries {
  /** The entries that this batch ends, in order. */
  readonly outcomes: [index: number, outcome: Outcome][] = []
  readonly #run: StoredRun
  readonly #entries = new Map<number, Stored<'steps'>>()

  constructor(run: StoredRun) {
    const { environment, address, id, header } = run
    this.#run = run
    const wide = environment.runs.wide.find(address, id)
    const cached = wide?.sequence === header.sequence ? wide.entries : undefined
    for (const index of openOf(header)) {
      this.#entries.set(index, cached?.get(index) ?? environment.records.get('steps', stepKey(address, id, index))!)
    }
  }

  get all(): ReadonlyMap<number, Stored<'steps'>> {
    return this.#entries
  }

  get isWide(): boolean {
    if (this.#entries.size >= wideEntriesMin) return true
    return (
      this.#run.header.stepCount >= wideEntriesMin &&
      this.with('waiting').some(([, { name }]) => name.startsWith(childSignal))
    )
  }

  get indexes(): number[] {
    return [...this.#entries.keys()]
  }

  get hasFailures(): boolean {
    return [...this.#entries.values()].some(({ header }) => header.error !== undefined)
  }

  get isShielded(): boolean {
    return [...this.with('waiting'), ...this.with('running')].some(([, step]) => step.isShielded)
  }

  with(status: Step['status']): [index: number, step: Step][] {
    const found: [number, Step][] = []
    for (const [index, { header }] of this.#entries) if (header.status === status) found.push([index, header])
    return found
  }

  /** When the first entry is due, or Infinity. A wait that is not awaited is never due, nor is a step that may not begin. */
  dueAt(awaited: readonly number[], mayBegin: StepFilter): number {
    const times = this.with('waiting').map(([index, step]) => {
      const { kind, until } = step
      if (kind === 'step') return mayBegin(step) ? (until ?? this.#run.batch.now) : Infinity
      return until !== undefined && (kind === 'sleep' || awaited.includes(index)) ? until : Infinity
    })
    return Math.min(...times)
  }

  close(index: number): void {
    assert(outcomeOf(this.#entries.get(index)!) !== undefined, 'the method sees only stored outcomes')
    this.#entries.delete(index)
  }

  add(index: number, { durationMs, attempts, ...request }: EntryRequest): void {
    const { now } = this.#run.batch
    const { kind, name, isOnce, isShielded, timeoutMs, retryDelayMs } = request
    const until = durationMs === undefined ? undefined : now + durationMs
    const policy = { isOnce, isShielded, attemptsMax: isOnce ? 1 : attempts, timeoutMs, retryDelayMs }
    this.#set(index, { kind, name, status: 'waiting', attempts: 0, startedAt: now, until, ...policy })
  }

  /** Records the ends of steps and, if `awaited` is given, ends the sleeps and waits that are due. */
  settle(
    ends: readonly StepEnd[],
    awaited: readonly number[] | undefined,
    mayTakeSignal: boolean,
    mayEnd: StepFilter,
  ): void {
    const endings: Ending[] = ends.map((end) => ({ time: end.time, apply: () => this.#endStep(end) }))
    for (const index of awaited === undefined ? [] : this.#candidates(awaited)) {
      const ending = mayEnd(this.#entries.get(index)!.header) ? this.#endingOf(index) : undefined
      if (ending !== undefined) endings.push(ending)
    }
    const rankOf = ({ signal }: Ending): number => (signal ? sequenceOf(signal) : Number.MAX_SAFE_INTEGER)
    const stepEnds = new Set(endings.slice(0, ends.length))
    let isHeldBack = false
    for (const ending of endings.sort((a, b) => a.time - b.time || rankOf(a) - rankOf(b))) {
      isHeldBack ||= ending.signal !== undefined && !ending.isChildEnd && (!mayTakeSignal || this.outcomes.length > 0)
      if (!isHeldBack || stepEnds.has(ending)) ending.apply()
    }
  }

  /** A tied step stays running, since its changes may still be lost. Its result is kept for a retry of the run. */
  keepResult({ index, result, isTied }: EarlyResult): void {
    if (isTied) this.#set(index, { isSpent: true }, result)
    else this.#move(index, 'succeed', { error: undefined, endedAt: this.#run.batch.now }, result)
  }

  dueSteps(mayBegin: StepFilter): [index: number, step: Step][] {
    const { now } = this.#run.batch
    return this.with('waiting').filter(([, step]) => step.kind === 'step' && (step.until ?? 0) <= now && mayBegin(step))
  }

  start(index: number): void {
    this.#move(index, 'start', { until: undefined })
  }

  /** Undoes the start of a step whose function has not begun. */
  takeBack(index: number): void {
    this.#move(index, 'backOff')
  }

  isLastAttempt({ attempts, attemptsMax }: Step): boolean {
    const { environment, address, header } = this.#run
    return (
      attempts + 1 >= (attemptsMax ?? environment.registry.find(address.type)?.attemptsOf(header.method) ?? Infinity)
    )
  }

  amend(index: number, change: Pick<Step, 'calls' | 'child' | 'isShielded'>): void {
    this.#set(index, change)
  }

  /** Fails the pending entries with the run's cancellation, except for those that are not cancellable. */
  cancel(): void {
    const { cancellation } = this.#run
    const pending = this.with('waiting').filter(([, { isShielded }]) => !isShielded)
    const doubted = pending.flatMap(([, { name, isInDoubt }]) => (isInDoubt ? name : []))
    if (doubted.length > 0) {
      const message = `${cancellation.message}; step ${doubted.join(', ')} was interrupted, and may have taken effect`
      Object.assign(cancellation, { message, details: { ...cancellation.details, isInDoubt: true } })
      this.#run.report(cancellation)
    }
    for (const [index] of pending) this.#end(index, 'cancel', { error: toPlainError(cancellation) })
  }

  /** Lets the running steps start again without counting an attempt. One that runs at most once cannot be taken back. */
  postpone(): void {
    for (const [index, { isOnce }] of this.with('running')) if (!isOnce) this.#move(index, 'backOff')
  }

  retry(): void {
    for (const [index, { error, isSpent }] of this.with('failed')) {
      if (isSpent) this.#end(index, 'adopt', { result: this.#entries.get(index)!.text })
      else if (error?.code === 'actors.step_failed')
        this.#move(index, 'repeat', { attempts: 0, endedAt: undefined, calls: undefined })
      // It is refused again, unless a deploy has made it not cancellable.
      else if (error?.code === 'actors.run_cancelled')
        this.#move(index, 'repeat', { error: undefined, endedAt: undefined })
    }
  }

  /** Counts a failed attempt of a running step. */
  failStep(index: number, cause: OrbitError, isFinal = cause.details.terminal === true, isUnstorable = false): void {
    const { address, batch } = this.#run
    const step = this.#entries.get(index)!.header
    const { name, attempts: earlier, isOnce, retryDelayMs, isSpent } = step
    const { reason = cause.message, publicData } = cause.details
    const code = cause.code === 'actors.method_failed' ? cause.details.code : cause.code
    const isInDoubt = interruptions.includes(cause.code)
    const sequel = isUnstorable
      ? 'with undefined as its result'
      : 'with its result, but without any change that it made to the state'
    const advice = isSpent ? `; its work is done, so a retry of the run goes on ${sequel}` : ''
    const failure = actorErrors.step_failed({
      actor: labelOf(address),
      step: name,
      reason: (isInDoubt ? `it was interrupted, and may have taken effect (${reason})` : reason) + advice,
      ...(code !== undefined && { code }),
      ...(isInDoubt && { isInDoubt }),
      ...(publicData !== undefined && { publicData }),
    })
    const error = toPlainError(failure)
    const attempts = earlier + 1
    if (this.#run.isCancelling) this.#move(index, 'backOff', { isInDoubt: isOnce })
    else if (isFinal || this.isLastAttempt(step)) this.#end(index, 'giveUp', { error }, { attempts })
    else {
      const ownMs = retryDelayMs && backoffMs(earlier, retryDelayMs, Math.max(retryDelayMs, minute))
      const until = ownMs === undefined ? this.#run.retryAt(attempts, cause) : batch.now + ownMs
      this.#move(index, 'backOff', { attempts, error, until })
    }
  }

  #endStep({ index, outcome, isSpent }: StepEnd): void {
    const { environment, address, header, batch } = this.#run
    const { isOnce } = this.#entries.get(index)!.header
    if ('result' in outcome) {
      this.#end(index, 'succeed', outcome, { isSpent: undefined, calls: undefined })
      return
    }
    const error = fromPlainError(outcome.error)
    const details = { actor: labelOf(address), method: header.method, reason: error.message }
    if (isSpent) this.#set(index, { isSpent })
    if (isFailure(error)) {
      this.failStep(index, error, undefined, isSpent)
      batch.afterWrite(() => environment.onFailure(address, header.method, error))
    } else if (isOnce) this.failStep(index, actorErrors.interrupted(details))
    else this.#move(index, 'backOff', { until: batch.now + postponedMs })
  }

  /** The sleeps and awaited waits that may end now. A wide run lists its signals once, instead of looking for each. */
  #candidates(awaited: readonly number[]): Set<number> {
    const { environment, address, id, batch } = this.#run
    const sleeps = this.with('waiting').filter(([, { kind }]) => kind === 'sleep')
    if (awaited.length >= wideEntriesMin) {
      const keys = environment.records.keys(keyspaces.signals, address.range(`${id}\0`))
      const names = new Set(keys.map((key) => key.toString('utf8', address.prefix.length).split('\0')[1]))
      awaited = awaited.filter((index) => {
        const { name, until = Infinity } = this.#entries.get(index)!.header
        return until <= batch.now || names.has(name)
      })
    }
    return new Set([...awaited, ...sleeps.map(([index]) => index)])
  }

  #endingOf(index: number): Ending | undefined {
    const { environment, address, id, batch } = this.#run
    const { kind, name, status, until = Infinity } = this.#entries.get(index)!.header
    if (status !== 'waiting' || kind === 'step') return undefined
    const first = { ...address.range(`${id}\0${name}\0`), limit: 1 }
    const [signal] = kind === 'signal' ? environment.records.range('signals', first) : []
    // A signal that came after the timeout is left for a later wait, even if the run was late to notice.
    if (signal === undefined || signal.header.time > until) {
      return until <= batch.now ? { time: until, apply: () => this.#end(index, 'elapse', { result: '' }) } : undefined
    }
    const apply = (): void => {
      batch.delete('signals', signal.key)
      this.#end(index, 'elapse', { result: signal.text })
    }
    return { time: signal.header.time, signal: signal.key, isChildEnd: signal.text === '', apply }
  }

  #end(index: number, event: EntryEvent, outcome: Outcome, change: Partial<Step> = {}): void {
    const ended = { ...change, endedAt: this.#run.batch.now }
    if ('error' in outcome) this.#move(index, event, { ...ended, error: outcome.error })
    else this.#move(index, event, { ...ended, error: undefined }, outcome.result)
    const entry = this.#entries.get(index)!
    this.#entries.delete(index)
    this.#entries.set(index, entry)
    this.outcomes.push([index, outcome])
    this.#run.update({ journalBytes: this.#run.header.journalBytes + entry.text.length })
  }

  #move(index: number, event: EntryEvent, change: Partial<Step> = {}, text?: string): void {
    this.#set(index, { ...change, status: statusAfter(this.#entries.get(index)!.header, event) }, text)
  }

  #set(index: number, change: Partial<Step>, text = this.#entries.get(index)?.text ?? ''): void {
    const { address, id, batch } = this.#run
    const header = { ...this.#entries.get(index)?.header, ...change } as Step
    this.#entries.set(index, { header, text })
    batch.put('steps', stepKey(address, id, index), header, text)
  }
}
