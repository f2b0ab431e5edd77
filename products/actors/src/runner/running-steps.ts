/**
 * The steps whose functions run in a turn, and those that have ended since the last checkpoint.
 *
 * A step that runs alone has the turn to itself: its failure or deadline ends the turn, which discards its changes. Any other step owns
 * its effects, which commit with its outcome or vanish with its failure. But steps share the state, and see each other's keys. A change
 * to the state, or a read of a running step's key, *ties* steps: they commit when none is running, and the changes of one that fails
 * cannot be taken back without those of the others.
 *
 * Invariant: the result of a step that is not tied, or that runs at most once, is stored as soon as the step ends.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { assert, type OrbitError } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import { encodeResult, withStandIns } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import type { StepContext } from '../api/types.ts'
import { asTerminal, failureOf } from '../failure.ts'
import type { EntryRequest, StepEnd, StepStart } from '../journal-types.ts'
import { partsOf } from './parts.ts'
import type { RunnerTurn } from './turn.ts'

export type Work = (step: StepContext) => unknown

export interface RunningStep extends StepStart {
  readonly name: string
  readonly isOnce: boolean
  readonly deadline: number
  readonly lifetime: AbortController
  /** How often it has made each nested call, and drawn a random number. */
  readonly callCounts: Map<string, number>
  draws: number
  /** Its unfinished nested calls and uses of `ctx.wait`. */
  waits: number
  /** Whether it is known to have changed the state. */
  hasChanged: boolean
  /** Whether it may have made or seen a change that cannot commit on its own. */
  isTied: boolean
  /** Whether the method or another step has read a key that it has not committed. */
  isRead?: boolean
}

export interface EndedStep {
  readonly step: RunningStep
  readonly end: StepEnd
  /** The parts of its result. */
  readonly parts: readonly object[]
  readonly failure?: OrbitError | undefined
  isStored?: boolean
}

/** Tracking a context slows all promises on older versions of Node, so a step that runs alone does without. */
const currentStep = new AsyncLocalStorage<RunningStep>()

export class RunningSteps {
  readonly running = new Set<RunningStep>()
  readonly ended: EndedStep[] = []
  alone: RunningStep | undefined
  /** By index: resolves when the function of the step's latest attempt has settled, even after the end of the turn. */
  settlements: Map<number, Promise<void>> | undefined
  readonly #turn: RunnerTurn
  readonly #onEnd: () => void
  #started: WeakSet<RunningStep> | undefined
  /** The step that has used the state last, and the state before that. */
  #suspect: { readonly step: RunningStep; readonly state: string } | undefined
  /** The state when a step last started or ended, if one has since the last commit. */
  #seenState: string | undefined

  constructor(turn: RunnerTurn, onEnd: () => void) {
    this.#turn = turn
    this.#onEnd = onEnd
  }

  /** The step whose code is running. */
  get current(): RunningStep | undefined {
    if (this.#started === undefined) return undefined
    const step = currentStep.getStore()
    return step !== undefined && this.#started.has(step) ? step : this.alone
  }

  get deadline(): number {
    return Math.min(...Array.from(this.running, ({ deadline }) => deadline))
  }

  /** Whether other code has read a key that a running step may still take back. */
  get areRead(): boolean {
    return [...this.running].some(({ isRead }) => isRead)
  }

  /** Whether the ended steps must wait for the running ones. `ownState` says that any change to the state is theirs. */
  areTied(ownState: boolean): boolean {
    if (this.running.size === 0) return false
    if (this.ended.some(spoils)) return true
    return ownState && (this.areRead || this.#turn.isStateChanged)
  }

  /**
   * The ended steps whose results are to be stored next, without the state. Those that run at most once go first and apart from their
   * siblings, whose changes may be refused. The others need it only if the next commit `isHeldUp`.
   */
  unstored(isHeldUp: boolean): EndedStep[] {
    if (this.ended.length === 0) return []
    const finished = this.ended.filter(({ end, isStored }) => !isStored && 'result' in end.outcome)
    const once = finished.filter(({ step }) => step.isOnce)
    if (once.length > 0 && (isHeldUp || this.ended.length > once.length)) return once
    return isHeldUp ? finished.filter(({ step }) => !step.isTied) : []
  }

  /** The error that must end the turn, once `unstored` is empty. It waits for the steps that run at most once. */
  get failure(): OrbitError | undefined {
    if (this.ended.length === 0) return undefined
    const open = this.ended.filter(({ step, isStored }) => !isStored || step.isTied)
    const last = this.running.size === 0 && open.length === 1 ? open[0].step : undefined
    // The end of the turn takes back the changes of the only step, but would hold up nested calls until its next attempt.
    if (last && (last.isTied || last.hasChanged || !this.#turn.journal.calls.isBusy)) return open[0].failure
    const { step, failure } = this.ended.find(spoils) ?? {}
    if (!step || !failure || [...this.running].some(({ isOnce }) => isOnce)) return undefined
    const { actor } = this.#turn.details
    return actorErrors.entangled_steps({ actor, step: step.name, reason: failure.message }, failure.cause ?? failure)
  }

  /** Returns the ended steps for a checkpoint that commits the state. */
  takeEnded(): EndedStep[] {
    assert(!this.ended.some(spoils), 'the changes of a failed step do not commit')
    this.#seenState = undefined
    return this.ended.splice(0)
  }

  start(start: StepStart, { name, isOnce = false }: EntryRequest, work: Work, isAlone: boolean): void {
    const step: RunningStep = {
      ...start,
      name,
      isOnce,
      deadline: isAlone ? Infinity : this.#turn.host.now() + start.timeoutMs,
      lifetime: new AbortController(),
      callCounts: new Map(),
      draws: 0,
      waits: 0,
      hasChanged: false,
      isTied: false,
    }
    const before = isAlone ? undefined : this.#tieIfChanged()
    this.running.add(step)
    this.#started ??= new WeakSet()
    this.#started.add(step)
    if (isAlone) this.alone = step
    else this.#turn.watchState(() => this.#onStateUse())
    const run = async (): Promise<unknown> =>
      work({ key: step.key, signal: isAlone ? this.#turn.signal : step.lifetime.signal })
    const result = isAlone ? run() : currentStep.run(step, run)
    if (!isAlone) {
      // No other code has run meanwhile, so a change is this step's alone.
      this.#suspect = undefined
      this.#seenState = this.#turn.stateText
      if (this.#seenState !== before) step.hasChanged = step.isTied = true
    }
    const settled = result.then(
      (value) => this.#succeed(step, value),
      (error: unknown) => this.#fail(step, error),
    )
    this.settlements ??= new Map()
    this.settlements.set(step.index, settled)
  }

  /** Throws `actors.call_ended` in a step that has failed or timed out. */
  assertAlive(): void {
    const step = this.current
    if (step === this.alone || !step?.lifetime.signal.aborted) return
    throw this.#turn.rejections.own(actorErrors.call_ended(this.#detailsOf(step)))
  }

  /** Call it when the running code reads uncommitted keys of these steps, or builds on their changes to a run. */
  onKeysRead(writers: readonly RunningStep[]): void {
    const reader = this.current
    for (const writer of writers) {
      if (writer === reader || !(this.running.has(writer) || writer.isTied)) continue
      writer.isRead = writer.isTied = true
      // Any step may see what the method makes of the key.
      for (const step of reader === undefined ? this.running : [reader]) step.isTied = true
    }
  }

  enforceDeadlines(): void {
    const now = this.#turn.host.now()
    for (const step of this.running) {
      if (step.deadline > now) continue
      this.#fail(step, actorErrors.deadline_exceeded({ ...this.#detailsOf(step), timeoutMs: step.timeoutMs }))
    }
  }

  abort(reason: unknown): void {
    for (const step of this.running) step.lifetime.abort(reason)
    this.running.clear()
  }

  #onStateUse(): void {
    const step = this.current
    if (step === this.alone || step === undefined || step === this.#suspect?.step) return
    this.assertAlive()
    this.#judge()
    if (step.hasChanged) return
    this.#suspect = { step, state: this.#turn.stateText }
    step.isTied ||= this.#suspect.state !== this.#turn.loaded.text
    void Promise.resolve().then(() => this.#judge())
  }

  /** Any running step may have made a new change, through a variable. Returns the state. */
  #tieIfChanged(): string {
    const { stateText, loaded } = this.#turn
    this.#judge()
    if (stateText !== (this.#seenState ?? loaded.text)) for (const step of this.running) step.isTied = true
    this.#seenState = stateText
    return stateText
  }

  #judge(): void {
    const suspect = this.#suspect
    this.#suspect = undefined
    if (suspect !== undefined) suspect.step.hasChanged ||= suspect.state !== this.#turn.stateText
  }

  #succeed(step: RunningStep, value: unknown): void {
    if (!this.running.has(step)) return
    try {
      if (!this.#turn.start.isFormat5) value = withStandIns(value)
      const result = encodeResult(value, 'the result of a step')
      this.#end(step, { outcome: { result } }, partsOf(value))
    } catch (error) {
      this.#end(step, { outcome: { error: toPlainError(asTerminal(this.#failureOf(error))) }, isSpent: true })
    }
  }

  #fail(step: RunningStep, error: unknown): void {
    if (!this.running.has(step)) return
    const failure = this.#failureOf(error)
    if (step === this.alone) this.#turn.fail(failure)
    else {
      step.lifetime.abort(failure)
      this.#turn.discardEffects((owner) => owner === step)
      this.#end(step, { outcome: { error: toPlainError(failure) } }, [], failure)
    }
  }

  #end(
    step: RunningStep,
    end: Pick<StepEnd, 'outcome' | 'isSpent'>,
    parts: readonly object[] = [],
    failure?: OrbitError,
  ): void {
    if (step !== this.alone) this.#tieIfChanged()
    this.running.delete(step)
    this.alone = undefined
    this.ended.push({ step, end: { ...end, index: step.index, time: this.#turn.host.now() }, parts, failure })
    this.#onEnd()
  }

  #failureOf(error: unknown): OrbitError {
    return failureOf(error, this.#turn.instance.actor, this.#turn.start.method)
  }

  #detailsOf({ name }: RunningStep): { actor: string; method: string } {
    return { ...this.#turn.details, method: `step ${name}` }
  }
}

/** Whether the step has failed after a change that cannot be taken back alone. */
function spoils({ step, failure }: EndedStep): boolean {
  return failure !== undefined && (step.hasChanged || step.isRead === true)
}
