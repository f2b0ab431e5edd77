/**
 * A turn is one run of a method or hook. This half runs in the process of the user code, and runtime/turn.ts is the
 * shard's half.
 *
 * Invariants: a turn works on its own copy of the state. It returns its changes only while it holds the actor's lock,
 * never while a reentrant method has released the lock to wait.
 */

import { hash } from 'node:crypto'
import { once } from 'node:events'
import { isAsyncFunction } from 'node:util/types'
import { hasCode } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import { afterMicrotasks, inMicrotask } from '@orbitkv/runtime'
import { decodeStored } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { encodeValue } from '../api/json.ts'
import type {
  Effects,
  KeyEntry,
  KeyRange,
  KeySource,
  OutgoingMessage,
  RunningTurn,
  StoredState,
  TurnHost,
  TurnResult,
  TurnStart,
} from '../code.ts'
import { randomKey } from '../digest.ts'
import { asMethodError, failureOf, isRoutingError, migrationFailureOf, reasonOf, shownCharsMax } from '../failure.ts'
import { cancelledMarker, type EntryRequest } from '../journal-types.ts'
import { labelOf } from '../protocol.ts'
import { authorizeTurn } from './authorize.ts'
import { Context } from './context.ts'
import { Journal } from './journal.ts'
import { listChanged } from './keys.ts'
import { isPlainObject, orElse } from './loaded-type.ts'
import type { LocalInstance } from './local-instance.ts'
import { assertSettled, migrated } from './migration.ts'
import { Pauses } from './pauses.ts'
import { createsActor, PendingEffects, type Selection } from './pending-effects.ts'
import { isThenable } from './promises.ts'
import { nameOfRead } from './read-names.ts'
import { Recording } from './recording.ts'
import { Rejections } from './rejections.ts'
import type { RunningStep, Work } from './running-steps.ts'
import { readOnly, sharedResult, watchAssignments } from './shared.ts'

export class RunnerTurn implements KeySource {
  readonly instance: LocalInstance
  readonly start: TurnStart
  readonly host: TurnHost
  deletesActor = false
  /** Whether the method has used `TurnStart.draws`. */
  hasDrawn = false
  /** Present in a trial that must be a read. */
  hasAssigned: (() => boolean) | undefined
  /** Whether a trial has reached something for which it needs its turn. */
  #needsTurn = false
  #isPromised: true | undefined
  readonly #context: Context
  #isEnded = false
  #endReason: unknown
  /** The encoded state as it was loaded, to detect whether the method has changed it. */
  #loadedText = ''
  #storedVersion: number | undefined
  #effects: PendingEffects | undefined
  #journal: Journal | undefined
  #recording: Recording | undefined
  #rejections: Rejections | undefined
  /** The keys that a checkpoint is writing, which steps may read meanwhile. */
  #committingKeys: readonly KeyEntry[] | undefined
  /** Holds the state: the context, unless `watchState` has replaced its property. */
  #holder: { state: unknown }
  #seed: string | undefined
  #draws = 0
  #lifetime: AbortController | undefined
  #aborted: Promise<unknown> | undefined
  #pauses: Pauses | undefined
  #reject: ((error: unknown) => void) | undefined

  constructor(instance: LocalInstance, start: TurnStart, host: TurnHost) {
    this.instance = instance
    this.start = start
    this.host = host
    this.#context = new Context(this)
    this.#holder = this.#context
  }

  /** The turn's buffered side effects. Throws `actors.call_ended` once the turn has ended. */
  get effects(): PendingEffects {
    this.assertRunning()
    this.#journal?.steps.assertAlive()
    this.#effects ??= new PendingEffects(this)
    return this.#effects
  }

  get journal(): Journal {
    this.assertRunning()
    if (this.start.isShared) throw readOnly(this, 'take a step, wait or call an actor')
    this.#journal ??= new Journal(this)
    return this.#journal
  }

  get rejections(): Rejections {
    this.#rejections ??= new Rejections(this.instance.code)
    return this.#rejections
  }

  get isReplaying(): boolean {
    return this.#journal?.replay !== undefined
  }

  get isEnded(): boolean {
    return this.#isEnded
  }

  get isReentrant(): boolean {
    return !this.start.isHook && !this.start.isShared && this.instance.type.isReentrant(this.start.method)
  }

  get isUnlocked(): boolean {
    return this.#pauses?.isPaused === true
  }

  get isStateChanged(): boolean {
    return this.stateText !== this.#loadedText
  }

  /** See `NestedCall.keepsLock`. */
  get keepsLock(): boolean {
    return this.isReentrant && (this.deletesActor || Boolean(this.#effects?.keys.size) || this.isStateChanged)
  }

  get state(): unknown {
    return this.#holder.state
  }

  set state(state: unknown) {
    this.#holder.state = state
  }

  /** The uncommitted keys, of which the caller reads those that match. */
  changedKeys(isRead: (key: string) => boolean): ReadonlyMap<string, string> | undefined {
    this.assertRunning()
    const keys = this.#isBesideSteps ? this.#effects?.keysOf((step) => !step) : this.#effects?.keys
    const steps = this.#journal?.steps
    if (this.#effects && steps?.running.size && !steps.alone) steps.onKeysRead(this.#effects.writersOf(isRead))
    return this.#committingKeys?.length ? new Map([...this.#committingKeys, ...(keys ?? [])]) : keys
  }

  changeRun(change: Effects['runs'][number], text: string): void {
    const { effects } = this
    const steps = this.#journal?.steps
    if (steps?.running.size && !steps.alone) steps.onKeysRead(effects.predecessorsOf(change))
    effects.add('runs', change, text)
  }

  get recording(): Recording {
    if (this.#recording === undefined) {
      this.#recording = new Recording(this.start.run?.observations)
      if (!this.start.run?.observations.length) this.#recording.addState(this.loaded)
    }
    return this.#recording
  }

  /** The step whose code is running. */
  get step(): RunningStep | undefined {
    return this.#journal?.steps.current
  }

  get seed(): string {
    this.#seed ??= this.start.run?.seed ?? this.start.draws?.seed ?? randomKey()
    return this.#seed
  }

  get signal(): AbortSignal {
    this.#lifetime ??= new AbortController()
    if (this.#isEnded) this.#lifetime.abort(this.#endReason)
    return this.#lifetime.signal
  }

  run(): TurnResult | RunningTurn {
    const { type } = this.instance
    const { isHook, method, access, stored, run } = this.start
    try {
      const first = run?.observations.at(0)
      this.state = decodeStored(this.load(first?.kind === 'state' ? first : stored).text)
      if (first === undefined && this.complete(this.state, stored)) this.state = decodeStored(this.#loadedText)
      // A run must not fail halfway through its replay.
      if (first !== undefined) assertSettled(this.instance, stored, this.start.method)
      if (run !== undefined) this.#journal = new Journal(this)
      const code = isHook ? type.hook(method) : type.method(method)
      const recorded = run?.observations.find(({ kind }) => kind === 'args')
      const isRecorded = recorded?.kind === 'args'
      const values = isRecorded
        ? (decodeStored(recorded.text) as unknown[])
        : type.argumentsFor(method, this.start.args)
      if (access !== undefined && type.definition.authorize !== undefined)
        authorizeTurn(this, this.#context, access, values)
      if (this.start.trial === 'read') this.hasAssigned = watchAssignments(this)
      const hasSchemas = first === undefined && type.definition.inputs?.[method] !== undefined
      // An async method may change its arguments before it returns. Any other is rarely a run, and should not pay for one.
      if (hasSchemas && isAsyncFunction(code)) this.recording.addArguments(values)
      this.#journal?.state?.given.add('args', values)
      const value =
        run === undefined
          ? code(this.#context, ...values)
          : this.rejections.follow(() => code(this.#context, ...values))
      if (this.#needsTurn || (this.start.isShared && !this.start.trial && isThenable(value))) {
        Promise.resolve(value).catch(() => {})
        throw readOnly(this, 'return a promise')
      }
      if (isThenable(value) && !isAsyncFunction(code)) this.#isPromised = true
      if (hasSchemas && this.#isPromised) this.recording.addArguments(values)
      if (isThenable(value) || run !== undefined) return this.#finishLater(value)
      this.#journal?.calls.send()
      return this.#pauses?.isPaused ? this.#finishLater(value) : this.#finish(value)
    } catch (error) {
      throw this.#failMethod(error)
    }
  }

  /** Reads something that may be different next time. Outside a step, a replay gets the same value, which nobody may change. */
  observe<Value>(name: string, read: () => Value): Value {
    const replay = this.#journal?.replay
    if (replay !== undefined) return replay.read(name, read)
    const value = read()
    if (this.step === undefined) this.recording.addRead(name, value)
    return value
  }

  getKey(id: string, key: string): string {
    return this.observe(nameOfRead(key), () => this.#keysOfSteps?.get(key) ?? this.host.getKey(id, key))
  }

  listKeys(id: string, range: KeyRange): KeyEntry[] {
    return this.observe(nameOfRead(range), () => listChanged(this.host, id, range, this.#keysOfSteps))
  }

  /** Implements `ctx.now`, which gives every attempt of a step, message or reminder the same time. */
  now(): number {
    const { draws } = this.start
    if (draws === undefined) return this.step?.time ?? this.presentTime()
    this.hasDrawn = true
    return this.observe('now', () => draws.time)
  }

  presentTime(): number {
    const isBetweenSteps = this.start.run !== undefined && this.step === undefined && !this.isReplaying
    return this.observe('now', () => (isBetweenSteps ? this.journal.calls : this.host).now())
  }

  /** Returns 32 random bytes, which follow from the seed and the place of the draw. */
  draw(): Buffer {
    const { step } = this
    this.hasDrawn = this.start.draws !== undefined
    const place = step === undefined ? this.#draws++ : `${step.index} ${step.draws++}`
    return hash('sha256', `${this.seed} ${place}`, 'buffer')
  }

  enter(requestOf: () => EntryRequest, work?: Work): Promise<unknown> {
    return this.start.trial ? this.#endTrial() : this.journal.enter(requestOf, work)
  }

  /** The promise never settles, so that no `catch` of the method takes this for a failure. */
  #endTrial(): Promise<never> {
    this.#needsTurn = true
    if (this.#reject !== undefined) this.fail(readOnly(this, 'take a step, wait or call an actor'))
    return new Promise(() => {})
  }

  call(message: OutgoingMessage): Promise<unknown> {
    if (this.start.trial) return this.#endTrial()
    return this.#isEnded ? this.unlockFor(Promise.reject(this.#endedError)) : this.journal.call(message)
  }

  /** Calls `onUse` before each later use of `ctx.state`. */
  watchState(onUse: () => void): void {
    if (this.#holder !== this.#context) return
    this.#holder = { state: this.state }
    Object.defineProperty(this.#context, 'state', {
      get: () => {
        onUse()
        return this.state
      },
      set: (state: unknown) => {
        onUse()
        this.state = state
      },
    })
  }

  get stateText(): string {
    return orElse(() => this.#encodeState(), 'a state that cannot be stored')
  }

  /** Whether the state has this encoding. It is quicker than encoding it, since it does not check what JSON would alter. */
  hasState(text: string): boolean {
    const { codec } = this.instance.type.definition
    return (codec === 'superjson' ? this.#encodeState() : JSON.stringify(this.state)) === text
  }

  /** Returns the changes made so far for a checkpoint, and counts them as stored. */
  takeChanges(): TurnResult {
    const changes = this.#changes('', true)
    this.#loadedText = changes.state ?? this.#loadedText
    this.#storedVersion = this.instance.type.version
    return changes
  }

  takeEffects(isSelected: Selection): Effects | undefined {
    const effects = this.#effects?.take(isSelected)
    this.#committingKeys = effects?.keys
    return effects
  }

  onCommitted(stored: StoredState | undefined): void {
    this.#committingKeys = undefined
    if (stored?.text !== this.#loadedText || stored.version !== this.#storedVersion) this.#refresh(stored)
  }

  discardEffects(isSelected: Selection): void {
    this.#effects?.discard(isSelected)
  }

  discardChanges(): void {
    this.discardEffects((step) => step === undefined)
    this.deletesActor = false
    this.#journal?.state?.follow(this.loaded)
  }

  /** The method may go on without awaiting a `ctx.wait` or `ctx.call`. The lock must be reacquired before it writes. */
  async untilLocked(): Promise<void> {
    while (this.#pauses?.isPaused) await this.#pauses.ended
  }

  assertRunning(): void {
    if (this.#isEnded) throw this.#endedError
  }

  /** Implements `ctx.wait`. */
  wait<Value>(promise: PromiseLike<Value>): Promise<Value> {
    if (this.#isEnded || !this.isReentrant) return this.unlockFor(promise)
    if (this.start.run !== undefined) return this.journal.wait(promise)
    const result = this.unlockFor(promise)
    const record = (): void => this.recording.add({ kind: 'resume' })
    result.then(record, record)
    return result
  }

  /** In a reentrant method, lets other calls run until the promise settles. */
  unlockFor<Value>(promise: PromiseLike<Value>): Promise<Value> {
    const suspends = !this.#isEnded && this.isReentrant
    if (suspends) this.#pauses ??= new Pauses(this, (stored) => this.#refresh(stored))
    const result = suspends ? this.#pauses!.suspendFor(promise) : Promise.resolve(promise)
    // Avoid an unhandled rejection, which would end the process, if the method does not await a nested call that fails.
    result.catch(() => {})
    return result
  }

  /** Whether the running code is the method's own, while steps have yet to end. */
  get #isBesideSteps(): boolean {
    return this.#journal !== undefined && this.#journal.steps.running.size > 0 && this.step === undefined
  }

  /** A replay does not repeat the writes of steps, so the method's reads of them are recorded like those of stored keys. */
  get #keysOfSteps(): ReadonlyMap<string, string> | undefined {
    return this.#isBesideSteps ? this.#effects?.keysOf((step) => step !== undefined) : undefined
  }

  get #endedError(): Error {
    this.rejections.isClosed ||= this.start.run === undefined
    return this.rejections.own(actorErrors.call_ended(this.details))
  }

  #finishLater(pending: unknown): RunningTurn {
    const finished = new Promise<TurnResult>((resolve, reject) => {
      this.#reject = reject
      if (this.#isEnded) reject(this.#endReason)
      const finish = async (value: unknown, cancellation?: unknown): Promise<void> => {
        if (this.start.run !== undefined) await this.#journal!.untilOver(false)
        // Node tells that a rejection was handled late only before the next turn of the event loop.
        else if (this.#rejections?.unhandled.size) await this.host.untilDue(0)
        if (!this.#isEnded) this.#journal?.calls.send()
        if (this.#pauses?.isPaused) await this.untilLocked()
        if (!this.#isEnded) resolve(this.#finish(value, cancellation))
      }
      const onError = async (error: unknown): Promise<void> => {
        if (this.start.trial) error = readOnly(this, 'fail before its turn')
        // A run that lets its cancellation pass has not failed, so the changes of its `finally` commit.
        const entry = this.#journal?.entries.refusals.get(error)
        if (entry === undefined && this.isOwnCancellation(error)) return finish(undefined, error)
        if (entry !== undefined) error = actorErrors.compensation_refused({ ...Object(error).details, entry })
        if (this.start.run !== undefined && !this.#isEnded) await this.#journal!.untilOver(true)
        this.#failMethod(error)
      }
      Promise.resolve(pending)
        .then(finish, onError)
        .catch((error: unknown) => this.fail(error))
    })
    const abort = (reason: unknown): void => {
      this.#end(reason)
      if (this.#journal?.mayStall) this.#reportStall(pending).catch(() => {})
    }
    return { finished, isHeldUp: false, abort, watchStep: (index) => ({ finished: this.#untilSettled(index) }) }
  }

  async #untilSettled(index: number): Promise<void> {
    // The step may still begin until the turn is aborted.
    if (!this.#isEnded) this.#aborted ??= once(this.signal, 'abort')
    await this.#aborted
    await this.#journal?.steps.settlements?.get(index)
  }

  /** A method that settles after its turn was waiting for an outside promise, unless it only reacts to `ctx.signal`. */
  async #reportStall(pending: unknown): Promise<void> {
    let isLate = false
    inMicrotask(() => afterMicrotasks(() => (isLate = true)))
    await Promise.allSettled([pending])
    if (isLate) await this.host.failStalled()
  }

  #finish(value: unknown, cancellation?: unknown): TurnResult {
    const entry = this.#journal?.entries.skipped
    if (entry !== undefined)
      throw actorErrors.compensation_refused({ actor: this.details.actor, run: this.start.run!.id, entry })
    this.#journal?.entries.assertComplete()
    const result = this.start.isHook ? '' : encodeValue(value, 'the result')
    const dropped = this.#journal && this.#describeDropped(this.#journal)
    const changes = this.#changes(
      cancellation ? cancelledMarker + JSON.stringify(toPlainError(cancellation)) : result,
      false,
    )
    this.#end(undefined)
    return dropped ? { ...changes, dropped } : changes
  }

  #describeDropped(journal: Journal): string {
    if (this.#rejections === undefined && journal.entries.reached === 0) return ''
    const errors = [...this.rejections.unhandled.values()]
    this.rejections.isClosed = true
    // A plain call has committed nothing yet, so it can still fail.
    if (this.start.run === undefined && errors.length > 0) throw errors[0]
    if (this.start.run !== undefined) errors.push(...journal.entries.unseenErrors)
    const failures = errors
      .filter((error) => !this.isOwnCancellation(error))
      .map((error) => `a failure (${reasonOf(error)})`)
    return [...new Set([...journal.unfinished, ...failures])].join(', ').slice(0, shownCharsMax)
  }

  /** The changes made so far. With `isStored`, the actor gets a state record even if nothing has changed. */
  #changes(result: string, isStored: boolean): TurnResult {
    this.assertRunning()
    if (this.start.isShared && !this.#isPromised) return sharedResult(this, result, this.#effects?.finish())
    this.#journal?.state?.held.assertNothingLost()
    const { deletesActor } = this
    const running = this.start.run && this.#journal?.steps.running
    const effects = running ? this.takeEffects((step) => !step || !running.has(step)) : this.#effects?.finish()
    const state = deletesActor ? undefined : this.#stateToStore(isStored, effects)
    const removed = state === undefined ? undefined : this.instance.missingIn(this.state)
    return { result, state, removed, effects, deletesActor, isPromised: this.#isPromised }
  }

  isOwnCancellation(error: unknown): boolean {
    if (!hasCode(error, 'actors.run_cancelled')) return false
    const { actor, run } = Object(Object(error).details)
    return run === this.start.run?.id && actor === this.details.actor
  }

  /** A nested call takes effect even if the method throws right after making it. */
  #failMethod(error: unknown): Error {
    if (!this.#isEnded && !this.isReplaying) this.#journal?.calls.send()
    return this.fail(isRoutingError(error) && !this.#journal?.calls.hasMetOutage ? asMethodError(error) : error)
  }

  fail(error: unknown): Error {
    const failure = failureOf(error, this.instance.actor, this.start.method)
    if (this.start.run === undefined) this.#rejections?.disown(failure)
    this.#reject?.(failure)
    this.#end(failure)
    return failure
  }

  #end(reason: unknown): void {
    this.#isEnded = true
    this.#endReason ??= reason
    this.#pauses?.end()
    this.#lifetime?.abort(reason)
    this.#journal?.steps.abort(reason)
    this.#journal?.state?.held.release()
    this.#rejections?.onTurnEnd()
  }

  /**
   * Reloads the state that other calls wrote while this turn waited. Throws `actors.conflict` if this turn has made
   * changes too.
   */
  #refresh(stored: StoredState | undefined): void {
    const isChanged = this.#encodeState() !== this.#loadedText
    if (isChanged || this.deletesActor || this.#effects?.keys.size) throw actorErrors.conflict(this.details)
    const { recording, state: old } = this
    const runState = this.#journal?.state
    if (runState !== undefined) {
      runState.follow(stored)
      return
    }
    let fresh = decodeStored(this.load(stored).text)
    if (this.complete(fresh, stored)) fresh = decodeStored(this.#loadedText)
    recording.addState(this.loaded)
    if (!isPlainObject(old) || !isPlainObject(fresh)) this.state = fresh
    else {
      // Update in place, since the method may hold the object in a variable.
      for (const name of Object.keys(old)) delete old[name]
      Object.defineProperties(old, Object.getOwnPropertyDescriptors(fresh))
    }
  }

  /** Makes this the state from which changes are counted, and returns it in the current version. */
  load(stored: StoredState | undefined): StoredState {
    const { type, actor } = this.instance
    this.#storedVersion = stored?.version
    // Copy a new or migrated state by encoding it, in case the user's function returns the same object each time.
    if (stored === undefined) this.#loadedText = type.encode(type.definition.state(actor.id), 'the state')
    else if (stored.version === type.version) this.#loadedText = stored.text
    else this.#loadedText = migrated(this.instance, stored, this.start.method)
    return this.loaded
  }

  /** Adds the new properties to the loaded state, and applies the schema. As after a migration, the next commit stores the result. */
  complete(state: unknown, stored: StoredState | undefined): boolean {
    const { type, actor } = this.instance
    const removed = stored?.removed
    const isLacking = stored && this.instance.missingIn(state).some((name) => !removed?.includes(name))
    if (isLacking) assertSettled(this.instance, stored, this.start.method)
    const whole =
      isLacking && removed ? type.encode(type.complete(actor.id, state, removed), 'the state') : this.#loadedText
    const text = type.definition.schema === undefined ? whole : orElse(() => this.instance.conform(whole), whole)
    if (text === this.#loadedText) return false
    this.#loadedText = text
    this.#storedVersion &&= 0
    return true
  }

  #stateToStore(isStored: boolean, effects: Effects | undefined): string | undefined {
    const { type } = this.instance
    const text = this.#encodeState()
    const needsRecord =
      this.#storedVersion === undefined
        ? isStored || (effects !== undefined && createsActor(effects))
        : this.#storedVersion !== type.version
    if (text === this.#loadedText && !needsRecord) return undefined
    const conformed = type.definition.schema === undefined ? text : this.#conform(text)
    // A run goes on with the objects that it has.
    return isStored ? text : conformed
  }

  /** If the migrated state was already invalid, the migration is at fault rather than the method. */
  #conform(text: string): string {
    const { type, actor } = this.instance
    try {
      return this.instance.conform(text)
    } catch (error) {
      const isMigrated = (this.#storedVersion ?? type.version) !== type.version
      const wasInvalid = isMigrated && orElse(() => type.conform(this.#loadedText), '') === ''
      throw wasInvalid ? migrationFailureOf(error, actor, this.start.method) : error
    }
  }

  #encodeState(): string {
    return this.instance.type.encode(this.state, 'the state')
  }

  get loaded(): StoredState {
    return { version: this.instance.type.version, text: this.#loadedText }
  }

  /** Names the method in warnings. */
  get label(): string {
    return `${this.start.method} of ${this.instance.type.name}`
  }

  get details(): { actor: string; method: string } {
    return { actor: labelOf(this.instance.actor), method: this.start.method }
  }
}
