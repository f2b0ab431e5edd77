/**
 * Reports a step whose next attempt repeats a nested call with other arguments, since both calls take effect. The calls of an attempt
 * are stored with its failure, or while it runs for long, so a short step that succeeds writes nothing more.
 */

import { actorErrors } from '../api/errors.ts'
import { digest } from '../digest.ts'
import type { NestedCall } from '../journal-types.ts'
import { labelOf } from '../protocol.ts'
import { calleeOf } from '../runner/call-places.ts'
import type { Step } from '../storage/records.ts'
import type { StoredRun } from './stored-run.ts'

const callsMax = 100
const digestChars = 8
/** With a low limit on values, the calls take at most a tenth of the step's record. */
const valueBytesPerCall = 256

interface StepAttempt {
  /** The callee of each call that may have taken effect, by its idempotency key. */
  readonly made: Map<string, string>
  /** The calls of the earlier attempts, once they have been read. */
  earlier?: NonNullable<Step['calls']>
  isReported?: boolean
}

export class StepCalls {
  hasUnstored = false
  readonly #attempts = new Map<number, StepAttempt>()

  /** Returns a function that forgets the call, for when it has failed. */
  onCall(step: number, call: NestedCall, key: string): () => void {
    const attempt = this.#attempts.get(step) ?? { made: new Map() }
    this.#attempts.set(step, attempt)
    if (attempt.made.size < callsMax) {
      attempt.made.set(key, calleeOf(call))
      this.hasUnstored = true
    }
    return () => attempt.made.delete(key)
  }

  /** Stores the calls of the running steps. */
  store(run: StoredRun): void {
    for (const [index] of run.entries.with('running')) this.#store(run, index)
    this.hasUnstored = false
  }

  onEnd(run: StoredRun, index: number, hasSucceeded: boolean): void {
    const step = run.entries.all.get(index)?.header
    if (!this.#attempts.has(index) || step === undefined) return
    run.batch.afterWrite(() => this.#attempts.delete(index))
    if (!hasSucceeded || step.calls !== undefined) this.#store(run, index)
  }

  #store(run: StoredRun, index: number): void {
    const attempt = this.#attempts.get(index)
    const step = run.entries.all.get(index)?.header
    if (attempt === undefined || step === undefined) return
    attempt.earlier ??= step.calls ?? []
    const added = new Map(Array.from(attempt.made, ([key, callee]) => [shorten(key), callee]))
    const missed = new Set(attempt.earlier.flatMap(([callee, key]) => (added.delete(key) ? [] : callee)))
    const calls = Array.from(added, ([key, callee]) => [shorten(callee), key] as const)
    const fitting = Math.floor(run.environment.shard.store.valueBytesMax / valueBytesPerCall)
    run.entries.setCalls(index, [...attempt.earlier, ...calls].slice(0, Math.min(callsMax, fitting)))

    const call = [...added.values()].find((callee) => missed.has(shorten(callee)))
    if (call === undefined || attempt.isReported) return
    run.batch.afterWrite(() => (attempt.isReported = true))
    const actor = labelOf(run.address)
    const error = actorErrors.call_in_doubt({ actor, run: run.id, call, step: step.name })
    error.message =
      `step ${step.name} of run ${run.id} of ${actor} has repeated ${call} with other arguments, so both may have taken effect; ` +
      'compute the arguments before the step'
    run.report(error)
  }
}

function shorten(text: string): string {
  return digest(text).slice(0, digestChars)
}
