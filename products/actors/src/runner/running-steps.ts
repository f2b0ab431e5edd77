/**
 * The steps whose functions run in a turn, and those that have ended since the last checkpoint.
 *
 * A step that runs alone has the turn to itself: its failure or deadline ends the turn, which discards its changes. Steps that run
 * beside other work share the state. So their changes commit only when none of them is running, and the changes of one that fails
 * cannot be taken back without those of the others.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { OrbitError } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import { encodeResult } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { encodeValue } from '../api/json.ts'
import type { StepContext } from '../api/types.ts'
import { asTerminal, failureOf } from '../failure.ts'
import type { StepEnd, StepStart } from '../journal-types.ts'
import { warnOfLostVariables } from './lost-variables.ts'
import { partsOf } from './parts.ts'
import type { RunnerTurn } from './turn.ts'

export type Work = (step: StepContext) => unknown

export interface RunningStep extends StepStart {
  readonly name: string
  readonly deadline: number
  readonly lifetime: AbortController
  /** How often it has made each nested call, and drawn a random number. */
  readonly callCounts: Map<string, number>
  draws: number
  /** Its unfinished nested calls and uses of `ctx.wait`. */
  waits: number
  hasChanged: boolean
}

/** Tracking a context slows all promises on older versions of Node, so a step that runs alone does without. */
const currentStep = new AsyncLocalStorage<RunningStep>()

export class RunningSteps {
  readonly running = new Set<RunningStep>()
  /** `parts` are those of the step's result. */
  readonly ended: (StepEnd & { readonly parts: readonly object[] })[] = []
  alone: RunningStep | undefined
  readonly #turn: RunnerTurn
  readonly #onEnd: () => void
  readonly #started = new WeakSet<RunningStep>()
  /** The step that has used the state last, and a summary of the changes before that. */
  #suspect: { readonly step: RunningStep; readonly changes: string } | undefined

  constructor(turn: RunnerTurn, onEnd: () => void) {
    this.#turn = turn
    this.#onEnd = onEnd
  }

  /** The step whose code is running. */
  get current(): RunningStep | undefined {
    const step = currentStep.getStore()
    return step !== undefined && this.#started.has(step) ? step : this.alone
  }

  get deadline(): number {
    return Math.min(...Array.from(this.running, ({ deadline }) => deadline))
  }

  start(start: StepStart, name: string, work: Work, isAlone: boolean): void {
    const step: RunningStep = {
      ...start,
      name,
      deadline: isAlone ? Infinity : this.#turn.host.now() + start.timeoutMs,
      lifetime: new AbortController(),
      callCounts: new Map(),
      draws: 0,
      waits: 0,
      hasChanged: false,
    }
    const { type } = this.#turn.instance
    const { method } = this.#turn.start
    // A run does not depend on this advice, so it goes on if the parser cannot be loaded.
    warnOfLostVariables(type.method(method), `${method} of ${type.name}`).catch(() => {})
    this.running.add(step)
    this.#started.add(step)
    if (isAlone) this.alone = step
    else this.#turn.watchState(() => this.onUse())
    const run = async (): Promise<unknown> => {
      this.onUse()
      return work({ key: step.key, signal: isAlone ? this.#turn.signal : step.lifetime.signal })
    }
    const result = isAlone ? run() : currentStep.run(step, run)
    this.#judge()
    result.then(
      (value) => this.#succeed(step, value),
      (error: unknown) => this.#fail(step, error),
    )
  }

  /** Call it before code gets the state or adds an effect. Throws `actors.call_ended` in a step that has timed out. */
  onUse(): void {
    const step = this.current
    if (step === this.alone || step === undefined || step === this.#suspect?.step) return
    if (step.lifetime.signal.aborted) throw actorErrors.call_ended(this.#detailsOf(step))
    this.#judge()
    if (step.hasChanged) return
    this.#suspect = { step, changes: this.#turn.summarizeChanges() }
    void Promise.resolve().then(() => this.#judge())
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

  #judge(): void {
    const suspect = this.#suspect
    this.#suspect = undefined
    if (suspect !== undefined) suspect.step.hasChanged ||= suspect.changes !== this.#turn.summarizeChanges()
  }

  #succeed(step: RunningStep, value: unknown): void {
    if (!this.running.has(step)) return
    try {
      const result = (this.#turn.start.isFormat4 ? encodeValue : encodeResult)(value, 'the result of a step')
      this.#end(step, { outcome: { result } }, partsOf(value))
    } catch (error) {
      this.#end(step, { outcome: { error: toPlainError(asTerminal(this.#failureOf(error))) }, isSpent: true })
    }
  }

  #fail(step: RunningStep, error: unknown): void {
    if (!this.running.has(step)) return
    const failure = this.#failureOf(error)
    this.#judge()
    if (this.running.size + this.ended.length === 1) this.#turn.fail(failure)
    else if (step.hasChanged) {
      const { actor } = this.#turn.details
      this.#turn.fail(actorErrors.entangled_steps({ actor, step: step.name, reason: failure.message }, error))
    } else {
      step.lifetime.abort(failure)
      this.#end(step, { outcome: { error: toPlainError(failure) } })
    }
  }

  #end(step: RunningStep, end: Pick<StepEnd, 'outcome' | 'isSpent'>, parts: readonly object[] = []): void {
    this.running.delete(step)
    this.alone = undefined
    this.ended.push({ ...end, index: step.index, time: this.#turn.host.now(), parts })
    this.#onEnd()
  }

  #failureOf(error: unknown): OrbitError {
    return failureOf(error, this.#turn.instance.actor, this.#turn.start.method)
  }

  #detailsOf({ name }: RunningStep): { actor: string; method: string } {
    return { ...this.#turn.details, method: `step ${name}` }
  }
}
