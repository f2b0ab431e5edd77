/**
 * A turn is one run of a method or hook. This half runs in the process of the user code, and runtime/turn.ts is the
 * shard's half.
 *
 * Invariants: a turn works on its own copy of the state. It returns its changes only while it holds the actor's lock,
 * never while a reentrant method has released the lock to wait.
 */

import { decodeStored } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { encodeValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import type {
  Access,
  ActorCode,
  Effects,
  EmittedEvent,
  Instance,
  InstanceStart,
  OutgoingMessage,
  ReminderChange,
  RunChange,
  RunningTurn,
  StoredState,
  TurnHost,
  TurnResult,
  TurnStart,
} from '../code.ts'
import { failureOf, migrationFailureOf } from '../failure.ts'
import { labelOf } from '../protocol.ts'
import { assertAuthorized } from './authorize.ts'
import { Context } from './context.ts'
import { HeldState } from './held-state.ts'
import { Journal } from './journal.ts'
import { Keys } from './keys.ts'
import type { LoadedType } from './loaded-type.ts'

export class LocalInstance implements Instance {
  readonly code: ActorCode
  readonly type: LoadedType
  readonly actor: InstanceStart
  readonly #generation: number
  #memory: Record<string, unknown> | undefined

  constructor(code: ActorCode, type: LoadedType, actor: InstanceStart) {
    this.code = code
    this.type = type
    this.actor = actor
    this.#generation = code.generation
  }

  get status(): Instance['status'] {
    return this.#generation === this.code.generation ? 'current' : 'outdated'
  }

  get memory(): Record<string, unknown> {
    this.#memory ??= {}
    return this.#memory
  }

  run(start: TurnStart, host: TurnHost): TurnResult | RunningTurn {
    return new Turn(this, start, host).run()
  }

  close(): void {}
}

/** The period from a reentrant turn's first wait until it holds the actor's lock again. */
interface Pause {
  /** The number of waits that have not settled. */
  waits: number
  phase: 'starting' | 'suspended' | 'resuming'
  readonly ended: Promise<void>
  readonly end: () => void
}

export class Turn {
  readonly instance: LocalInstance
  readonly start: TurnStart
  readonly host: TurnHost
  deletesActor = false
  readonly #context: Context
  #isEnded = false
  #endReason: unknown
  /** The encoded state as it was loaded, to detect whether the method has changed it. */
  #loadedText = ''
  #storedVersion: number | undefined
  #effects: PendingEffects | undefined
  #journal: Journal | undefined
  #held: HeldState | undefined
  #lifetime: AbortController | undefined
  #pause: Pause | undefined
  #reject: ((error: unknown) => void) | undefined

  constructor(instance: LocalInstance, start: TurnStart, host: TurnHost) {
    this.instance = instance
    this.start = start
    this.host = host
    this.#context = new Context(this)
  }

  /** The turn's buffered side effects. Throws `actors.call_ended` once the turn has ended. */
  get effects(): PendingEffects {
    this.assertRunning()
    this.#effects ??= new PendingEffects()
    return this.#effects
  }

  get journal(): Journal {
    this.assertRunning()
    this.#journal ??= new Journal(this, this.#loaded)
    return this.#journal
  }

  get isReplaying(): boolean {
    return this.#journal?.isReplaying === true
  }

  get signal(): AbortSignal {
    this.#lifetime ??= new AbortController()
    if (this.#isEnded) this.#lifetime.abort(this.#endReason)
    return this.#lifetime.signal
  }

  run(): TurnResult | RunningTurn {
    const { type } = this.instance
    const { isHook, method, args, access, stored } = this.start
    try {
      if (this.start.run === undefined) this.#context.state = this.#load(stored)
      else this.#journal = new Journal(this, this.continueWith(this.start.run.journal.at(0)?.state ?? stored))
      const run = isHook ? type.hook(method) : type.method(method)
      const values = type.argumentsFor(method, args)
      if (access !== undefined && type.definition.authorize !== undefined) this.#authorize(access, values)
      const value = run(this.#context, ...values)
      return isThenable(value) || this.#pause !== undefined ? this.#finishLater(value) : this.#finish(value)
    } catch (error) {
      throw this.fail(error)
    }
  }

  /** Discards the changes made so far, and shows the method this state. Returns it in the current version. */
  continueWith(stored: StoredState | undefined): StoredState {
    this.#held ??= new HeldState()
    this.#context.state = this.#held.update(this.#context.state, this.#load(stored))
    this.#effects = undefined
    return this.#loaded
  }

  /** The changes made so far. With `isStored`, the actor gets a state record even if nothing has changed. */
  changes(result: string, isStored: boolean): TurnResult {
    this.assertRunning()
    const { deletesActor } = this
    const state = deletesActor ? undefined : this.#stateToStore(isStored)
    return { result, state, effects: this.#effects?.finish(), deletesActor }
  }

  /** The method may go on without awaiting a `ctx.wait` or `ctx.call`. The lock must be reacquired before it writes. */
  async untilLocked(): Promise<void> {
    while (this.#pause !== undefined) await this.#pause.ended
  }

  assertRunning(): void {
    if (this.#isEnded) throw actorErrors.call_ended(this.#details)
  }

  /** In a reentrant method, lets other calls run until the promise settles. */
  wait<Value>(promise: PromiseLike<Value>): Promise<Value> {
    const { isHook, method } = this.start
    const suspends = !isHook && !this.#isEnded && !this.isReplaying && this.instance.type.isReentrant(method)
    const result = suspends ? this.#suspendFor(promise) : Promise.resolve(promise)
    // Avoid an unhandled rejection, which would end the process, if the method does not await a nested call that fails.
    result.catch(() => {})
    return result
  }

  #authorize(kind: Access, args: readonly unknown[]): void {
    const { id, state, caller } = this.#context
    const ctx = { id, state: state as object, keys: new Keys(this.host, id), caller }
    assertAuthorized(this.instance.type, ctx, kind === 'call' ? { kind, method: this.start.method, args } : { kind })
  }

  #finishLater(pending: unknown): RunningTurn {
    const finished = new Promise<TurnResult>((resolve, reject) => {
      this.#reject = reject
      const finish = async (value: unknown): Promise<void> => {
        if (this.#pause !== undefined) await this.untilLocked()
        if (!this.#isEnded) resolve(this.#finish(value))
      }
      Promise.resolve(pending)
        .then(finish)
        .catch((error: unknown) => this.fail(error))
    })
    return { finished, isHeldUp: false, abort: (reason) => this.#end(reason) }
  }

  #finish(value: unknown): TurnResult {
    this.#journal?.assertComplete()
    const changes = this.changes(this.start.isHook ? '' : encodeValue(value, 'the result'), false)
    this.#end(undefined)
    return changes
  }

  fail(error: unknown): Error {
    const failure = failureOf(error, this.instance.actor, this.start.method)
    this.#reject?.(failure)
    this.#end(failure)
    return failure
  }

  #end(reason: unknown): void {
    this.#isEnded = true
    this.#endReason ??= reason
    this.#pause?.end()
    this.#pause = undefined
    this.#lifetime?.abort(reason)
  }

  async #suspendFor<Value>(promise: PromiseLike<Value>): Promise<Value> {
    this.#pause ??= newPause()
    const pause = this.#pause
    pause.waits++
    const settled = Promise.allSettled([promise])
    // Keep the lock until the method's synchronous code has finished.
    await undefined
    if (pause.phase === 'starting') this.#suspend(pause)
    await settled
    if (--pause.waits === 0 && pause.phase === 'suspended') this.#resume(pause).catch((error) => this.fail(error))
    await pause.ended
    this.assertRunning()
    return promise
  }

  #suspend(pause: Pause): void {
    pause.phase = 'suspended'
    if (!this.#isEnded) this.host.suspend()
  }

  async #resume(pause: Pause): Promise<void> {
    pause.phase = 'resuming'
    const changed = this.#isEnded ? undefined : await this.host.resume()
    if (this.#isEnded) return
    if (changed !== undefined) this.#refresh(changed.stored)
    if (pause.waits > 0) return this.#suspend(pause)
    this.#pause = undefined
    pause.end()
  }

  /**
   * Reloads the state that other calls wrote while this turn waited. Throws `actors.conflict` if this turn has made
   * changes too.
   */
  #refresh(stored: StoredState | undefined): void {
    const context = this.#context
    const isChanged = this.#encodeState() !== this.#loadedText
    if (isChanged || this.deletesActor || this.#effects?.keys.size) throw actorErrors.conflict(this.#details)
    const [old, fresh] = [context.state, this.#load(stored)]
    if (this.#held !== undefined) context.state = this.#held.update(old, fresh)
    else if (!isPlainObject(old) || !isPlainObject(fresh)) context.state = fresh
    else {
      // Update in place, since the method may hold the object in a variable.
      for (const name of Object.keys(old)) delete old[name]
      Object.defineProperties(old, Object.getOwnPropertyDescriptors(fresh))
    }
  }

  #load(stored: StoredState | undefined): unknown {
    const { type, actor } = this.instance
    this.#storedVersion = stored?.version
    // Copy a new or migrated state by encoding it, in case the user's function returns the same object each time.
    if (stored === undefined) this.#loadedText = type.encode(type.definition.state(actor.id), 'the state')
    else if (stored.version === type.version) this.#loadedText = stored.text
    else this.#loadedText = this.#migrate(stored)
    return decodeStored(this.#loadedText)
  }

  #migrate({ version, text }: StoredState): string {
    const { type, actor } = this.instance
    try {
      return type.encode(type.migrate(actor.id, version, text), 'the migrated state')
    } catch (error) {
      throw migrationFailureOf(error, actor, this.start.method)
    }
  }

  #stateToStore(isStored: boolean): string | undefined {
    const { type } = this.instance
    const text = this.#encodeState()
    const needsRecord =
      this.#storedVersion === undefined
        ? isStored || this.#effects?.createsActor === true
        : this.#storedVersion !== type.version
    if (text === this.#loadedText && !needsRecord) return undefined
    if (type.definition.schema !== undefined) this.#validate(text)
    return text
  }

  /** If the migrated state was already invalid, the migration is at fault rather than the method. */
  #validate(text: string): void {
    const { type, actor } = this.instance
    const validate = (state: string): unknown =>
      type.validate(type.definition.schema!, decodeStored(state), 'the state')
    try {
      validate(text)
    } catch (error) {
      try {
        if ((this.#storedVersion ?? type.version) !== type.version) validate(this.#loadedText)
      } catch {
        throw migrationFailureOf(error, actor, this.start.method)
      }
      throw error
    }
  }

  #encodeState(): string {
    return this.instance.type.encode(this.#context.state, 'the state')
  }

  get #loaded(): StoredState {
    return { version: this.instance.type.version, text: this.#loadedText }
  }

  get #details(): { actor: string; method: string } {
    return { actor: labelOf(this.instance.actor), method: this.start.method }
  }
}

function newPause(): Pause {
  const { promise: ended, resolve: end } = Promise.withResolvers<void>()
  return { waits: 0, phase: 'starting', ended, end }
}

function isThenable(value: unknown): boolean {
  return typeof value === 'object' && value !== null && typeof Object(value).then === 'function'
}

function isPlainObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === '[object Object]'
}

const { effectsMax, effectBytesMax } = actorLimits

/** Collects a call's side effects other than its new state, and enforces the per-call limits. */
export class PendingEffects {
  readonly keys = new Map<string, string>()
  readonly reminders = new Map<string, ReminderChange | null>()
  readonly messages: OutgoingMessage[] = []
  readonly events: EmittedEvent[] = []
  readonly runs: RunChange[] = []
  #count = 0
  #bytes = 0

  /**
   * Whether these effects store data under the actor. If so, it needs a state record even if its state is unchanged, so
   * that it can be listed and deleted.
   */
  get createsActor(): boolean {
    const setsReminder = [...this.reminders.values()].some((change) => change !== null)
    const startsRun = this.runs.some(({ kind }) => kind === 'start')
    return setsReminder || startsRun || this.events.length > 0 || [...this.keys.values()].some((text) => text !== '')
  }

  /** Counts one more effect against the limits of a call, and returns its text. */
  admit(text: string): string {
    const what = 'the sum of keys, messages, reminders and events of one call'
    if (this.#count === effectsMax) throw actorErrors.too_large({ what, max: effectsMax, unit: 'items' })
    const bytes = this.#bytes + Buffer.byteLength(text)
    if (bytes > effectBytesMax) throw actorErrors.too_large({ what, max: effectBytesMax, unit: 'bytes' })
    this.#count++
    this.#bytes = bytes
    return text
  }

  /** Returns the collected effects, or undefined if there are none. */
  finish(): Effects | undefined {
    if (this.#count === 0) return undefined
    const { messages, events, runs } = this
    return { keys: [...this.keys], reminders: [...this.reminders], messages, events, runs }
  }
}
