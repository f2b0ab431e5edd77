/**
 * Keeps the next attempt of a step from repeating a nested call with other arguments, since both calls would take effect. The calls of an attempt
 * are stored with its failure, or while it runs for long, so a short step that succeeds writes nothing more.
 */

import { digest } from '../digest.ts'
import type { NestedCall } from '../journal-types.ts'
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
  readonly earlier: NonNullable<Step['calls']>
}

export class StepCalls {
  hasUnstored = false
  readonly #attempts = new Map<number, StepAttempt>()

  onStart(step: number, { calls = [] }: Step): void {
    this.#attempts.set(step, { made: new Map(), earlier: calls })
  }

  /** Returns `Idempotency.replaces`: the earlier attempts' calls of this callee that the present one has not repeated. */
  replacedBy(step: number, call: NestedCall, key: string): string[] | undefined {
    const attempt = this.#attempts.get(step)
    if (!attempt?.earlier.length) return undefined
    const made = new Set(Array.from(attempt.made.keys(), shorten))
    const callee = shorten(calleeOf(call))
    const missing = attempt.earlier.flatMap(([one, earlier]) => (one === callee && !made.has(earlier) ? earlier : []))
    return missing.includes(shorten(key)) ? undefined : missing
  }

  /** Returns a function that forgets the call, for when it has failed. */
  onCall(step: number, call: NestedCall, key: string): () => void {
    const attempt = this.#attempts.get(step) ?? { made: new Map(), earlier: [] }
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
    if (!hasSucceeded) this.#store(run, index)
  }

  #store(run: StoredRun, index: number): void {
    const attempt = this.#attempts.get(index)
    const step = run.entries.all.get(index)?.header
    if (!attempt?.made.size || step === undefined) return
    const added = new Map(Array.from(attempt.made, ([key, callee]) => [shorten(key), callee]))
    for (const [, key] of attempt.earlier) added.delete(key)
    const calls = Array.from(added, ([key, callee]) => [shorten(callee), key] as const)
    const fitting = Math.floor(run.environment.shard.store.valueBytesMax / valueBytesPerCall)
    run.entries.amend(index, { calls: [...attempt.earlier, ...calls].slice(0, Math.min(callsMax, fitting)) })
  }
}

function shorten(text: string): string {
  return digest(text).slice(0, digestChars)
}
