/**
 * The steps, sleeps and waits of a run, on the side of the user's code. runtime/stored-run.ts is the shard's side.
 *
 * A run continues by replay: its method starts again, and each entry that has an outcome returns it at once. The code
 * between recorded entries sees the state and the replies of nested calls that it saw the first time, and its changes
 * are discarded, since they were committed then.
 *
 * Invariant: the method sees only outcomes that are recorded. Any other failure ends the turn, and the promise that the
 * method awaits never settles, so that no `catch` or `finally` of its own runs.
 */

import { day } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, encodeValue } from '../api/json.ts'
import { checkId, checkInteger } from '../api/reference.ts'
import type { StepContext, StepOptions } from '../api/types.ts'
import type {
  Checkpoint,
  Continuation,
  EntryRequest,
  JournalEntry,
  Observations,
  OutgoingMessage,
  StoredState,
} from '../code.ts'
import { asTerminal, failureOf } from '../failure.ts'
import { labelOf, type Outcome, resultOf } from '../protocol.ts'
import type { Turn } from './turn.ts'

const durationMsMax = 100 * 365 * day

export class Journal {
  readonly #turn: Turn
  readonly #entries: readonly JournalEntry[]
  /** The number of entries that the method has reached. */
  #index = 0
  #phase: 'between' | 'entering' | 'step' = 'between'
  /** The state that the current stretch of code started with, and the latest one that the journal has. */
  #state: StoredState
  #recordedState: StoredState | undefined
  #calls: Promise<Observations['calls'][number]>[] = []

  constructor(turn: Turn, state: StoredState) {
    this.#turn = turn
    this.#entries = turn.start.run?.journal ?? []
    this.#state = state
    this.#recordedState = this.#entries.at(0)?.state
  }

  get isReplaying(): boolean {
    return this.#index < this.#entries.length
  }

  async step(name: string, work: (step: StepContext) => unknown, options: StepOptions = {}): Promise<unknown> {
    const { once, attempts } = options
    if (typeof work !== 'function') throw actorErrors.bad_argument({ name: 'a step', expected: 'a function' })
    if (attempts !== undefined) checkInteger(attempts, 'attempts', 1, once ? 1 : 1_000_000)
    const request = {
      kind: 'step',
      name: checkId(name, 'the name of a step'),
      isOnce: Boolean(once),
      attempts,
    } as const
    const { outcome, key } = await this.#guarded(() => this.#enter(request))
    return valueOf(outcome ?? (await this.#guarded(() => this.#work(work, key))))
  }

  async wait(kind: 'sleep' | 'signal', name: string, ms: number | undefined): Promise<unknown> {
    const durationMs = kind === 'signal' && ms === undefined ? ms : durationMsOf(ms)
    const { outcome } = await this.#guarded(() => this.#enter({ kind, name, durationMs }))
    return valueOf(outcome!)
  }

  /** Makes a nested call. Outside a step, its outcome is recorded with the next entry. */
  call(message: OutgoingMessage): Promise<string> {
    const { host } = this.#turn
    if (this.#phase === 'step') return host.call(message)
    const callee = `a call of ${message.method} of ${labelOf(message.target)}`
    const obtain = async (): Promise<string> => {
      if (!this.isReplaying) return host.call(message)
      const entry = this.#entries[this.#index]
      const recorded = entry.calls.at(this.#calls.length)
      if (recorded?.callee === callee) return resultOf(recorded.outcome)
      return this.#abandon(this.#diverged(recorded?.callee ?? describe(entry), callee))
    }
    const reply = obtain()
    this.#calls.push(
      reply.then(
        (result) => ({ callee, outcome: { result } }),
        (error: unknown) => ({ callee, outcome: { error: toPlainError(error) } }),
      ),
    )
    return reply
  }

  /** Throws unless the method may end here. */
  assertComplete(): void {
    if (this.#phase !== 'between') throw misuse('awaited before the method returns')
    if (this.isReplaying) throw this.#diverged(describe(this.#entries[this.#index]), 'its end')
  }

  async #enter(request: EntryRequest): Promise<Pick<Continuation, 'outcome' | 'key'>> {
    const turn = this.#turn
    if (turn.start.isHook) throw misuse('taken in a method, not in a hook')
    if (this.#phase !== 'between') throw misuse('awaited one at a time; use Promise.all inside one step')
    this.#phase = 'entering'
    const calls = await Promise.all(this.#calls.splice(0))
    await turn.untilLocked()
    const index = this.#index++
    const recorded = this.#entries.at(index)
    if (recorded !== undefined) {
      if (describe(recorded) !== describe(request)) throw this.#diverged(describe(recorded), describe(request))
      this.#recordedState = this.#entries.at(index + 1)?.state ?? this.#recordedState
      this.#state = turn.continueWith(this.isReplaying ? this.#recordedState : turn.start.stored)
      if (recorded.outcome !== undefined) {
        this.#phase = 'between'
        return { outcome: recorded.outcome, key: '' }
      }
    }
    const isNew = recorded === undefined && this.#state.text !== this.#recordedState?.text
    if (isNew) this.#recordedState = this.#state
    return this.#checkpoint(this.#changes(''), { ...request, index, calls, state: isNew ? this.#state : undefined })
  }

  async #work(work: (step: StepContext) => unknown, key: string): Promise<Outcome> {
    const turn = this.#turn
    const value = await work({ key, signal: turn.signal })
    await turn.untilLocked()
    let changes: Checkpoint['changes']
    try {
      changes = this.#changes(encodeValue(value, 'the result of a step'))
    } catch (error) {
      // The work has succeeded, so it must not be repeated.
      throw asTerminal(failureOf(error, turn.instance.actor, turn.start.method))
    }
    await this.#checkpoint(changes, undefined)
    return { result: changes.result }
  }

  #changes(result: string): Checkpoint['changes'] {
    if (this.#turn.deletesActor) throw misuse('taken before ctx.delete')
    return this.#turn.changes(result, true)
  }

  async #checkpoint(changes: Checkpoint['changes'], next: Checkpoint['next']): Promise<Continuation> {
    const turn = this.#turn
    const continuation = await turn.host.checkpoint({ changes, next })
    if (continuation === undefined) return never()
    this.#state = turn.continueWith(continuation.stored)
    this.#phase = continuation.outcome === undefined ? 'step' : 'between'
    return continuation
  }

  #guarded<Value>(run: () => Promise<Value>): Promise<Value> {
    return run().catch((error: unknown) => this.#abandon(error))
  }

  #abandon(error: unknown): Promise<never> {
    this.#turn.fail(error)
    return never()
  }

  #diverged(recorded: string, found: string): Error {
    const { instance, start } = this.#turn
    return actorErrors.diverged({ actor: labelOf(instance.actor), run: start.run?.id ?? '', recorded, found })
  }
}

/** A duration that is computed from a deadline is negative in a replay after that deadline. */
function durationMsOf(ms: unknown): number {
  if (typeof ms === 'number' && ms <= durationMsMax) return Math.max(0, Math.ceil(ms))
  throw actorErrors.bad_argument({ name: 'a duration', expected: 'a number of milliseconds, up to 100 years' })
}

function describe({ kind, name }: Pick<JournalEntry, 'kind' | 'name'>): string {
  return kind === 'sleep' ? 'a sleep' : `${kind === 'step' ? 'step' : 'a wait for'} ${name}`
}

function misuse(expected: string): Error {
  return asTerminal(actorErrors.bad_argument({ name: 'a step, sleep or wait', expected }))
}

function valueOf(outcome: Outcome): unknown {
  return decodeValue(resultOf(outcome))
}

/** Each is a new promise, so that what waits for it can be collected. */
function never(): Promise<never> {
  return new Promise(() => {})
}
