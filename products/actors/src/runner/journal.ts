/**
 * Drives a method that awaits entries (steps, sleeps and waits) or nested calls. runtime/stored-run.ts is the shard's side,
 * and turn-states.ts decides what happens next.
 *
 * The method sees one outcome at a time, and runs until none of its promises can go on. That is a stretch. The order of the outcomes
 * is recorded, with all that each stretch reads. A run continues by replay: its method starts again, and is shown the same things in
 * the same order, so concurrent branches and races go as they went. Its changes are discarded, since they were committed then.
 *
 * Invariants:
 * 1. The method sees only those outcomes of entries that are stored. Any other failure ends the turn, and the promise that the
 *    method awaits never settles, so that no `catch` or `finally` of its own runs.
 * 2. The changes of the method are recorded apart from those of steps, since a replay repeats only the first.
 * 3. A replay shows each outcome once, after the method has reached its entry. It reaches every recorded entry, and starts and writes nothing.
 *
 * docs/decisions/actors.md walks through a replay.
 */

import { nextTick } from 'node:process'
import { assert } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { decodeValue } from '../api/json.ts'
import type { OutgoingMessage, TurnResult } from '../code.ts'
import { asTerminal, failureOf } from '../failure.ts'
import {
  type Checkpoint,
  type EntryRequest,
  type NestedCall,
  noProgress,
  type Observation,
  runMarker,
} from '../journal-types.ts'
import { type Outcome, resultOf } from '../protocol.ts'
import { BegunEntries } from './begun-entries.ts'
import { calleeOf, type IdentifiedCall, placedInStep } from './call-places.ts'
import { describe, misuse } from './entry-requests.ts'
import { Losses } from './lost-variables.ts'
import { NestedCalls, type PendingCall, settle } from './nested-calls.ts'
import { ignore, never } from './promises.ts'
import { Replay } from './replay.ts'
import { RunState } from './run-state.ts'
import { type EndedStep, RunningSteps, type Work } from './running-steps.ts'
import type { RunnerTurn } from './turn.ts'
import { type TurnFacts, turnStateOf } from './turn-states.ts'
import { WatchedPromise } from './watched-promise.ts'

interface Ending {
  readonly isFailure: boolean
  readonly end: () => void
  hasWaited?: boolean
}

export class Journal {
  readonly entries = new BegunEntries()
  readonly steps: RunningSteps
  readonly calls: NestedCalls
  /** That of the last checkpoint. */
  mayStall = false
  readonly #turn: RunnerTurn
  #state: RunState | undefined
  #replay: Replay | undefined
  readonly #losses: Losses | undefined
  readonly #outcomes: (readonly [index: number, outcome: Outcome])[] = []
  /** The unsettled uses of `ctx.wait` in a reentrant method, and the settled ones of the method and of its steps. */
  #waits = 0
  readonly #resumptions: (() => void)[] = []
  readonly #stepResumptions: (() => void)[] = []
  readonly #loads: (() => Promise<void>)[] = []
  #stretch = 0
  #isInStretch = true
  /** Whether other entries were awaited when the current stretch began. */
  #hasOtherBranches = false
  /** Whether the method has gone on since the last checkpoint, or else whether an entry may have become due. */
  #news: 'none' | 'due' | 'stretch' = 'stretch'
  #dueAt = Infinity
  #alarmAt: number | undefined
  #isAtCheckpoint = false
  /** Set once the method of a stored run has returned or thrown. */
  #ending: Ending | undefined
  #wake = (): void => {}

  constructor(turn: RunnerTurn) {
    const { run } = turn.start
    this.#turn = turn
    this.steps = new RunningSteps(turn, () => this.#wake())
    this.calls = new NestedCalls(turn, this.entries, () => this.#wake())
    this.#state = run && new RunState(turn)
    this.#losses = run && new Losses(turn)
    const first = run?.observations.at(0)
    if (first?.kind === 'state') {
      turn.recording.restore(first)
      this.#replay = new Replay(run!.observations.slice(1))
    }
    this.#drive().catch((error: unknown) => turn.fail(error))
  }

  /** Present in a stored run. */
  get state(): RunState | undefined {
    return this.#state
  }

  get replay(): Replay | undefined {
    return this.#replay
  }

  /** Describes what the method's end cuts off: the entries that a branch awaits, and the steps that cannot be dropped without a trace. */
  get unfinished(): string[] {
    const hasEffects = (step: unknown): boolean => this.#turn.effects.has((owner) => owner === step)
    const steps = [...this.steps.running].filter((step) => step.isOnce || hasEffects(step))
    return [...steps.map(({ name }) => `step ${name}`), ...this.entries.unfinished]
  }

  /** An error of `requestOf` rejects the promise. */
  enter(requestOf: () => EntryRequest, work?: Work): Promise<unknown> {
    let request: EntryRequest
    try {
      request = requestOf()
    } catch (error) {
      return Promise.reject(this.#turn.rejections.own(error))
    }
    const refusal = this.#refusalOf(request) ?? (work && this.#losses?.refusalOf(work, this.entries.reached))
    if (refusal !== undefined) return this.#abandon(refusal)
    const { index, promise } = this.entries.begin(request, work, this.#stretch, () => this.#onDue())
    const isRecorded = this.#replay !== undefined && index < this.#turn.start.run!.entries.length
    if (!isRecorded) this.#turn.recording.add({ kind: 'entry' })
    this.#isInStretch = true
    return promise
  }

  call(message: OutgoingMessage): Promise<unknown> {
    const step = this.steps.current
    if (step !== undefined) {
      const reply = this.#turn.host.call({ ...placedInStep(message, step), keepsLock: this.#turn.keepsLock })
      return this.wait(reply.then(decodeValue, (error) => Promise.reject(this.#turn.rejections.own(error))))
    }
    const promise: WatchedPromise<unknown> = new WatchedPromise(
      this.#call(message, () => promise),
      ignore,
    ).handled()
    return promise
  }

  /** Implements `ctx.wait` in a stored run. */
  wait<Value>(promise: PromiseLike<Value>): Promise<Value> {
    const step = this.steps.current
    if (!this.#turn.isReentrant || this.steps.alone !== undefined) return this.#turn.unlockFor(promise)
    const count = (by: number): void => {
      if (step === undefined) this.#waits += by
      else step.waits += by
      this.#wake()
    }
    const { promise: resumed, resolve } = Promise.withResolvers<Value>()
    const queue = step === undefined ? this.#resumptions : this.#stepResumptions
    count(1)
    void Promise.allSettled([promise]).then(() => {
      queue.push(() => resolve(promise))
      count(-1)
    })
    resumed.catch(ignore)
    return resumed
  }

  /** Waits for the disk within the current stretch, so that the order of the method's branches does not depend on what is cached. */
  load(loading: Promise<void>): Promise<void> {
    if (this.steps.current !== undefined) return loading
    loading.catch(ignore)
    this.#wake()
    const loaded = (): Promise<void> => loading.finally(() => this.#watchRejections())
    return new Promise((resolve, reject) => this.#loads.push(() => loaded().then(resolve, reject)))
  }

  /** Call it when the method of a stored run has returned or thrown. It resolves once the turn may end. */
  untilOver(isFailure: boolean): Promise<void> | undefined {
    this.#checkStall()
    if (isFailure && this.steps.running.size + this.steps.ended.length === 0) return undefined
    if (isFailure) this.#turn.discardChanges()
    this.#wake()
    return new Promise((end) => {
      this.#ending = { isFailure, end }
    })
  }

  #refusalOf(request: EntryRequest): Error | undefined {
    const { isHook, run } = this.#turn.start
    if (isHook) return misuse('taken in a method, not in a hook')
    if (this.steps.current !== undefined)
      return misuse('begun outside any step, and not after an outside promise beside one')
    // The journal does not have the moment at which an outside promise settled, so a replay could swap the entries.
    if (!this.#isInStretch && this.entries.isAwaited) {
      return misuse(
        'begun without an outside promise before it, while others are pending; await that promise in a step',
      )
    }
    if (this.#replay === undefined) return undefined
    const recorded = run!.entries.at(this.entries.reached)
    // Changed code may add entries after the last recorded one.
    if (recorded === undefined && this.#replay.isInLastStretch) return undefined
    const expected = recorded === undefined ? 'no further step there' : describe(recorded)
    return expected === describe(request) ? undefined : this.#diverged(expected, describe(request))
  }

  /** If the callee becomes a run, this run waits for the signal of its end, and then asks again for the stored reply. */
  async #call(given: OutgoingMessage, promiseOf: () => WatchedPromise<unknown>): Promise<unknown> {
    let { message, source }: IdentifiedCall = this.calls.identify(given)
    const refused = this.entries.isCancelled ? calleeOf(message) : undefined
    const task = `call ${message.target.type} ${message.method}`
    this.entries.onBegun(task)
    for (;;) {
      const call = this.#addCall(message)
      if (call instanceof Error) return this.#abandon(call)
      let reply: string
      try {
        reply = await call.promise
      } catch (error) {
        this.entries.onFailed(promiseOf(), error)
        if (this.#turn.isOwnCancellation(error)) this.entries.onCancelled(error, task, refused)
        throw this.#turn.rejections.own(error)
      }
      if (reply !== runMarker) {
        const value = decodeValue(reply)
        if (source !== undefined) this.#state!.given.add(source, value)
        return value
      }
      message = call.message
      source = message.signal
      this.entries.onChild(message.signal!, promiseOf())
      // The child may end before a plain call is stored as a run, which would lose the signal. So that run first asks again.
      const durationMs = this.#state === undefined ? 0 : undefined
      try {
        await this.enter(() => ({ kind: 'signal', name: message.signal!, durationMs }))
      } catch (error) {
        if (this.#turn.isOwnCancellation(error)) this.entries.onCancelled(error, task, refused)
        throw error
      }
    }
  }

  #addCall(message: NestedCall): PendingCall | Error {
    const replay = this.#replay
    const recorded = replay?.takeCall(calleeOf(message), message.args)
    this.#wake()
    if (replay === undefined || recorded !== undefined) return this.calls.add(message, recorded)
    return this.#diverged(replay.missingCall?.callee ?? this.#nextRecorded, calleeOf(message))
  }

  async #drive(): Promise<void> {
    const turn = this.#turn
    // From a promise continuation, the next tick comes when no promise can go on.
    await undefined
    for (;;) {
      await new Promise((resolve) => nextTick(resolve))
      if (turn.isEnded) return
      const load = this.#loads.shift()
      if (load === undefined) this.#isInStretch = false
      await (load?.() ?? (this.#replay === undefined ? this.#act() : this.#replaySome(this.#replay)))
    }
  }

  /** Goes through the observations until the method can go on, or until it must reach something first. */
  #replaySome(replay: Replay): Promise<void> | undefined {
    const stretch = this.#stretch
    for (; replay.next !== undefined; replay.advance()) {
      if (stretch !== this.#stretch) return undefined
      if (this.#repeat(replay.next)) continue
      if (this.#resume()) return undefined
      if (this.#waits > 0 || (this.#ending === undefined && !this.entries.isAwaited)) return this.#untilWoken()
      throw this.#diverged(this.#nextRecorded, this.#ending ? 'its end' : 'a wait for an earlier one')
    }
    const { run, stored } = this.#turn.start
    assert(this.entries.stored === run?.entries.length, 'a replay reaches every recorded entry')
    assert(this.steps.running.size + this.calls.inFlight === 0, 'a replay starts no step and sends no call')
    this.#replay = undefined
    this.calls.count = this.#turn.recording.callCount = replay.callCount
    this.#state!.follow(stored)
    for (const index of run.unseen) this.#outcomes.push([index, run.entries[index].outcome!])
    return undefined
  }

  /** Returns false if the method has not come this far. Changed code may leave out a call or a `ctx.wait`. */
  #repeat(observation: Observation): boolean {
    const { kind } = observation
    if (kind === 'state') this.#state!.replay(observation)
    else if (kind === 'edits') this.#state!.replayEdits(observation)
    else if (kind === 'given') this.#state!.replayGiven(observation)
    else if (kind === 'links') this.#state!.link(observation.index, observation.links)
    else if (kind === 'commit') this.#turn.discardEffects(() => true)
    else if (kind === 'await') return this.entries.isAwaited
    else if (kind === 'resume') return this.#resume() || this.#waits === 0
    else if (kind === 'outcome') {
      this.#show(observation.index, this.#turn.start.run!.entries[observation.index].outcome)
    } else if (kind === 'reply') {
      if (!this.calls.replay(observation.call, observation.outcome)) return this.entries.isAwaited
      this.#beginStretch()
    } else if (kind === 'entry') {
      if (this.entries.reached === this.entries.stored) return false
      this.entries.stored++
    }
    return true
  }

  /** Does the next thing that the turn can do, or waits for one. */
  #act(): Promise<void> | undefined {
    // A plain call can only be ready or idle.
    if (this.#state === undefined && this.entries.reached === 0)
      return this.#canShow ? this.#showNext() : this.#idle(true)
    const { steps } = this
    const { failure } = steps
    // Right after a stretch, the changes are the method's.
    const areTied = steps.alone === undefined && steps.areTied(this.#news !== 'stretch')
    const unstored = steps.unstored(areTied || failure !== undefined)
    switch (turnStateOf(this.#facts(areTied, unstored.length > 0, failure !== undefined)).action) {
      case 'storeResults':
        return this.#storeResults(unstored)
      case 'fail':
        throw failure
      case 'end':
        return this.#end(this.#ending!)
      case 'deferStretch':
        return this.#deferStretch()
      case 'checkpoint':
        return this.#checkpoint()
      case 'resumeSteps':
        for (const resume of this.#stepResumptions.splice(0)) resume()
        return undefined
      case 'show':
        return this.#showNext()
      case 'waitForStep':
        return this.#untilWoken()
      case 'waitLocked':
        return this.#idle(false)
      case 'wait':
        return this.#idle(true)
    }
  }

  #facts(areTied: boolean, hasEarlyResults: boolean, isSpoiled: boolean): TurnFacts {
    const { steps, calls } = this
    const { run } = this.#turn.start
    const areRunning = steps.running.size > 0
    const canShow = this.#canShow
    // A later turn could not ask again for the reply to a call of a job that was no run yet.
    const isPlainAndBusy = run === undefined && calls.inFlight + calls.replies.length > 0
    const awaitsReplies = isPlainAndBusy || calls.isRepeating
    return {
      hasEarlyResults,
      isSpoiled,
      isOver: this.#ending !== undefined && this.#isOver(this.#ending.isFailure, areTied),
      hasThrown: this.#ending?.isFailure === true,
      steps: !areRunning ? 'none' : steps.alone !== undefined ? 'alone' : areTied ? 'tied' : 'independent',
      hasStretch: areRunning && this.#news === 'stretch' && !areTied,
      areStepsRead: areRunning && steps.areRead,
      canResumeSteps: areRunning && this.#stepResumptions.length > 0,
      hasEndedSteps: steps.ended.length > 0,
      hasNewEntries: this.entries.reached > this.entries.stored && !awaitsReplies,
      canShow,
      mayBeDue: !canShow && this.#news !== 'none' && !awaitsReplies && this.entries.isAwaited,
    }
  }

  /** Node tells which rejections are unhandled only before the next turn of the event loop, so the method's end waits for that. */
  async #end(ending: Ending): Promise<void> {
    if (ending.isFailure || ending.hasWaited || !this.#turn.rejections.hasOwn) {
      ending.end()
      return never()
    }
    ending.hasWaited = true
    await this.#turn.host.untilDue(0)
  }

  /** A run ends when no branch of its method awaits a step. After a cancellation, every branch runs to its end. */
  #isOver(isFailure: boolean, areTied: boolean): boolean {
    const { steps } = this
    if (isFailure) return steps.running.size + steps.ended.length === 0
    if (this.#turn.deletesActor) return true
    if (areTied) return false
    if (this.entries.isCancelled) return !this.entries.isAwaited && !this.calls.isBusy
    return !this.entries.awaited.some(({ request }) => request.kind === 'step')
  }

  get #canShow(): boolean {
    const { calls } = this
    if (this.#outcomes.length > 0) return true
    if (calls.replies.length + this.#resumptions.length === 0) return false
    const { isReentrant, start } = this.#turn
    // A reentrant method that went on with changes could not release the lock again for its other waits.
    const isWaiting = isReentrant && start.run !== undefined && calls.inFlight + this.#waits > 0
    return !isWaiting || this.entries.isAwaited
  }

  #showNext(): undefined {
    const { replies } = this.calls
    if (this.#outcomes.length > 0) this.#show(...this.#outcomes.shift()!)
    else if (replies.length === 0) this.#resume()
    else {
      const show = replies.shift()!
      this.#beginStretch()
      show()
    }
  }

  #show(index: number, outcome: Outcome | undefined): void {
    const entry = this.entries.take(index)
    assert(outcome !== undefined, 'the method sees only stored outcomes')
    this.#losses!.onShown(entry)
    this.#state!.shownCount++
    this.#beginStretch()
    if (this.#replay === undefined) this.#turn.recording.add({ kind: 'outcome', index })
    const reject = (error: unknown): void => {
      if (this.#turn.isOwnCancellation(error))
        this.entries.onCancelled(error, entry.task, entry.isLate ? describe(entry.request) : undefined)
      this.entries.onFailed(entry.promise, error)
      entry.reject(this.#turn.rejections.own(error))
    }
    settle({ resolve: entry.resolve, reject }, () => this.#state!.resultOf(index, resultOf(outcome)))
  }

  #resume(): boolean {
    const resume = this.#resumptions.shift()
    if (resume === undefined) return false
    if (this.#replay === undefined) this.#turn.recording.add({ kind: 'resume' })
    this.#beginStretch()
    this.#isInStretch = false
    resume()
    return true
  }

  #beginStretch(): void {
    this.#stretch++
    if (this.#replay === undefined) this.calls.places?.onStretch()
    this.#hasOtherBranches = this.entries.isAwaited
    this.#isInStretch = true
    this.#news = 'stretch'
    this.#state?.beforeMethod()
    this.#watchRejections()
  }

  #watchRejections(): void {
    if (this.#turn.start.run === undefined) return
    const awaitsMore = this.#hasOtherBranches || this.calls.isBusy || this.#waits + this.#resumptions.length > 0
    this.#turn.rejections.onStretch(awaitsMore || this.#ending !== undefined)
  }

  /** A reentrant run releases the lock if all of its code waits through `ctx`. */
  #idle(mayUnlock: boolean): Promise<void> {
    const { steps, calls } = this
    const turn = this.#turn
    calls.send()
    if (turn.start.run === undefined) return this.#untilWoken()
    if (this.entries.size > 0) this.#setAlarm(Math.min(this.#dueAt, steps.deadline))
    const isWaiting =
      steps.running.size > 0 ? [...steps.running].every(({ waits }) => waits > 0) : calls.inFlight + this.#waits > 0
    // Another call's change would conflict with uncommitted keys.
    const needsLock = steps.running.size > 0 && turn.effects.keys.size > 0
    return mayUnlock && isWaiting && !needsLock ? turn.unlockFor(this.#untilWoken()) : this.#untilWoken()
  }

  #setAlarm(time: number): void {
    if (time === this.#alarmAt) return
    this.#alarmAt = time
    this.#turn.host.untilDue(time === Infinity ? null : time).then((isDue) => {
      if (!isDue) return
      this.#alarmAt = undefined
      this.#dueAt = Infinity
      this.steps.enforceDeadlines()
      this.#onDue()
    }, ignore)
  }

  #onDue(): void {
    if (this.#news === 'none') this.#news = 'due'
    this.#wake()
  }

  #untilWoken(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve
    })
  }

  /** A stretch that has read the key of a running step commits with that step, which may still fail or run again. */
  #deferStretch(): undefined {
    if (this.entries.isAwaited) this.#turn.recording.add({ kind: 'await' })
    this.#state!.recordEarly()
    this.#news = 'due'
  }

  async #checkpoint(): Promise<void> {
    const { steps } = this
    const turn = this.#turn
    if (turn.isUnlocked) return turn.untilLocked()
    this.#isAtCheckpoint = true
    const continuation = await turn.host.checkpoint(this.#takeCheckpoint())
    this.#isAtCheckpoint = false
    if (continuation === undefined || turn.isEnded) return never()
    const { stored, outcomes, starts, isAlone, dueAt = Infinity } = continuation
    turn.onCommitted(stored)
    this.#dueAt = dueAt
    this.#outcomes.push(...outcomes)
    if (starts.length > 0 && steps.running.size + steps.ended.length === 0) this.#state!.beforeSteps()
    for (const start of starts) {
      const { request, work } = this.entries.get(start.index)
      steps.start(start, request, work!, isAlone)
    }
  }

  async #storeResults(unstored: readonly EndedStep[]): Promise<void> {
    const turn = this.#turn
    if (turn.isUnlocked) return turn.untilLocked()
    const earlyResults = unstored.map(({ step: { index, isTied }, end }) => ({
      index,
      isTied,
      result: resultOf(end.outcome),
    }))
    const changes = {
      ...noProgress.changes,
      effects: turn.takeEffects((owner) => unstored.some(({ step }) => step === owner)),
    }
    const rest = { seed: turn.seed, awaited: [], activity: 'busy', mayStall: false } as const
    const continuation = await turn.host.checkpoint({ ...noProgress, ...rest, changes, earlyResults })
    if (continuation === undefined || turn.isEnded) return never()
    turn.onCommitted(continuation.stored)
    for (const one of unstored) one.isStored = true
  }

  #takeCheckpoint(): Checkpoint {
    assert(this.#replay === undefined, 'a replay writes nothing')
    const turn = this.#turn
    const { recording } = turn
    const ended = this.steps.takeEnded()
    const changes = this.#takeChanges(ended.length > 0)
    // A method may await an outside promise between beginning an entry and awaiting it. A replay must not run ahead of that.
    if (this.entries.isAwaited) recording.add({ kind: 'await' })
    this.#state ??= new RunState(turn)
    this.#state.record(changes.state !== undefined, ended)
    if (this.steps.running.size > 0) this.#state.beforeSteps()
    recording.add({ kind: 'commit' })
    const requests = this.entries.takeRequests()
    // An older wait for the same signal may have lost a race within an async function, where that cannot be seen.
    const awaited = this.entries
      .takers(this.calls.isBusy)
      .sort((a, b) => b.stretch - a.stretch)
      .map(({ index }) => index)
    const activity = this.#activity
    this.mayStall =
      activity === 'idle' &&
      this.#hasOtherBranches &&
      this.entries.awaited.every(({ stretch }) => stretch < this.#stretch)
    this.#news = 'none'
    this.calls.onCheckpoint()
    return {
      changes,
      observations: activity === 'failing' ? [] : recording.take(),
      requests: activity === 'failing' ? [] : requests,
      seed: turn.seed,
      ends: ended.map(({ end }) => end),
      awaited,
      shielded: this.entries.shielded,
      activity,
      mayStall: this.mayStall,
    }
  }

  #takeChanges(endsStep: boolean): TurnResult {
    const turn = this.#turn
    if (turn.deletesActor) throw misuse('taken before ctx.delete')
    try {
      return turn.takeChanges()
    } catch (error) {
      // The step's work has succeeded, so it must not be repeated.
      throw endsStep ? asTerminal(failureOf(error, turn.instance.actor, turn.start.method)) : error
    }
  }

  get #activity(): Checkpoint['activity'] {
    if (this.#ending?.isFailure) return 'failing'
    if (this.#outcomes.length + this.calls.replies.length + this.#resumptions.length > 0) return 'ready'
    return this.calls.isBusy || this.steps.running.size + this.#waits > 0 || !this.entries.isAwaited ? 'busy' : 'idle'
  }

  get #nextRecorded(): string {
    const entry = this.#turn.start.run!.entries.at(this.entries.reached)
    return entry === undefined ? 'other calls' : describe(entry)
  }

  /** A method that goes on while it rests at a checkpoint was awaiting an outside promise. */
  #checkStall(): void {
    if (this.mayStall && this.#isAtCheckpoint && !this.#turn.isEnded) this.#turn.host.failStalled().catch(ignore)
  }

  #abandon(error: unknown): Promise<never> {
    this.#checkStall()
    this.#turn.fail(error)
    return never()
  }

  #diverged(recorded: string, found: string): Error {
    const { details, start } = this.#turn
    return actorErrors.diverged({ actor: details.actor, run: start.run!.id, recorded, found })
  }
}
