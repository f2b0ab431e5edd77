/**
 * A turn is one run of a method or hook. This is the shard's half, which serves the requests of the user code. The
 * other half is runner/turn.ts.
 *
 * Invariants: a nested call or streamed output leaves the shard only after everything that the turn has read is
 * committed. A turn that has ended changes nothing, even if its code keeps running.
 */

import { hasCode } from '@orbitkv/base'
import { load } from '@orbitkv/engine'
import { loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { RunSummary } from '../api/types.ts'
import type {
  Checkpoint,
  Continuation,
  Instance,
  JournalEntry,
  KeyEntry,
  KeyRange,
  OutgoingMessage,
  ReminderChange,
  RunningTurn,
  StoredState,
  TurnHost,
  TurnResult,
} from '../code.ts'
import type { HostedType } from '../hosted-type.ts'
import { type ActorName, type CallRequest, type Idempotency, labelOf } from '../protocol.ts'
import type { Activation } from './activation.ts'
import { getKey, listKeys, readKeys, readReminders } from './actor-keys.ts'
import type { Attempt } from './attempt.ts'
import { assertSendable, type Environment, hasFormat4, resume, sendCall } from './environment.ts'
import type { Job } from './job.ts'
import { CallInputs } from './key-patterns.ts'
import { digest } from './receipt.ts'
import { describeRuns } from './run-reads.ts'
import { readJournal } from './stored-run.ts'
import { Parked, writeCheckpoint } from './writes.ts'

/**
 * Added to a nested call's timeout, so that the calling method's own deadline expires first and gives a clearer error.
 */
const deadlineSlackMs = 1000

export class Turn implements TurnHost {
  readonly type: HostedType
  readonly method: string
  /** The targets of its nested calls in flight. */
  readonly callees: ActorName[] = []
  /** Whether the actor has a state record. */
  isStored = false
  hasCalled = false
  wasSuspended = false
  /** Whether it started before its module was replaced. */
  wasCurrent = true
  /** How many checkpoints it has written. */
  checkpoints = 0
  readonly #attempt: Attempt
  readonly #activation: Activation
  readonly #environment: Environment
  readonly #job: Job
  #instance: Instance | undefined
  #running: RunningTurn | undefined
  /** Present if the store may have to read from disk. */
  #inputs: CallInputs | undefined
  #isEnded = false
  #runningMs = 0
  #checkedAtMs = 0
  #startedMs = 0
  /** The activation's write count when the turn was last suspended, to detect writes by other calls. */
  #writes = 0
  /** The output since the last checkpoint. */
  #output: { readonly attempt: string; count: number } | undefined
  #journal: JournalEntry[] | undefined
  /** For a stored run: the number of entries that it has reached, and the step that is running. */
  #entries = 0
  #step: string | undefined
  #isAtCheckpoint = false
  /** How many times each distinct nested call has been made, so that identical calls get different idempotency keys. */
  #nestedCounts: Map<string, number> | undefined
  /** The nested calls whose replies are kept for long, until this turn has committed. */
  #unacknowledged: { readonly target: ActorName; readonly key: string }[] | undefined

  constructor(attempt: Attempt, type: HostedType, job: Job) {
    this.type = type
    this.method = job.method
    this.#attempt = attempt
    this.#activation = attempt.activation
    this.#environment = attempt.activation.environment
    this.#job = job
  }

  get isOutdated(): boolean {
    return this.#instance?.status !== 'current'
  }

  get isReentrant(): boolean {
    return this.#job.kind === 'method' && this.type.isReentrant(this.method)
  }

  /** Returns a promise if keys that the method is likely to read are on disk. */
  preloadKeys(stored: StoredState | undefined): Promise<void> | undefined {
    const { owner, keyReads } = this.#environment
    if (!owner.mayMiss) return undefined
    const { args, caller } = this.#job
    this.#inputs = new CallInputs([args, JSON.stringify(this.#activation.address.id), caller, stored?.text])
    return keyReads.preload(this.#activation, this.method, this.#inputs)
  }

  run(instance: Instance, stored: StoredState | undefined): TurnResult | RunningTurn {
    const { kind, method, args, caller, connection, access } = this.#job
    const run = this.#job.run && { ...this.#job.run, journal: this.#journal! }
    this.#journal = undefined
    this.#instance = instance
    this.wasCurrent = !this.isOutdated
    const started = instance.run(
      { isHook: kind === 'hook', method, args, caller, connection, access, stored, run },
      this,
    )
    if ('finished' in started) {
      this.#running = started
      this.#startedMs = this.#checkedAtMs = this.#environment.shard.clock.monotonic()
    }
    return started
  }

  /**
   * Returns the run time that counts against the deadline. It excludes delays that were not caused by the turn's own
   * code.
   */
  runningMs(nowMs: number): number {
    if (this.#running?.isHeldUp === false && !this.#isAtCheckpoint) this.#runningMs += nowMs - this.#checkedAtMs
    this.#checkedAtMs = nowMs
    return this.#runningMs
  }

  elapsedMs(nowMs: number): number {
    return nowMs - this.#startedMs
  }

  /** Ends the turn. `reason` is given if the code has not returned. */
  end(reason?: unknown): void {
    if (!this.#isEnded && reason !== undefined) this.#running?.abort(reason)
    this.#isEnded = true
    this.#endOutput()
  }

  now(): number {
    const { owner, shard } = this.#environment
    if (!this.#isEnded && !shard.signal.aborted) owner.beginTurn()
    return owner.now()
  }

  getKey(_: string, key: string): string {
    this.#enter()
    this.#environment.keyReads.note(this.type.name, this.method, key, this.#inputs)
    return getKey(this.#environment.records, this.#activation.address, key)
  }

  listKeys(_: string, range: KeyRange): KeyEntry[] {
    this.#enter()
    this.#environment.keyReads.note(this.type.name, this.method, range, this.#inputs)
    return listKeys(this.#environment.records, this.#activation.address, range)
  }

  connections(): string {
    this.#enter()
    return this.#environment.listConnections(this.#activation.address, this.#job)
  }

  reminders(name?: string): [string, ReminderChange][] {
    this.#enter()
    return [...readReminders(this.#environment.records, this.#activation.address, name)]
  }

  stream(text: string): void {
    if (this.#isEnded || this.#job.access === 'subscribe') return
    try {
      assertSendable(this.#environment.shard.router, text)
    } catch (error) {
      // Code in another process does not wait for this method, so it could not catch the error.
      this.#attempt.abort(error)
      return
    }
    this.#output ??= { attempt: digest(this.#environment.uniqueKey()), count: 0 }
    const { attempt } = this.#output
    const output = { call: this.runId(), attempt, step: this.#step, index: this.#output.count++, text }
    this.#environment.onOutput(this.#activation.address, output)
  }

  runId(): string {
    return this.#attempt.runId
  }

  runs(): RunSummary[] {
    this.#enter()
    const runs = describeRuns(this.#environment.records, this.#activation.address, actorLimits.runsMax, 1)
    return runs.map(({ steps: _, ...summary }) => summary)
  }

  async loadKeys(reads: readonly (string | KeyRange)[]): Promise<void> {
    this.#enter()
    await load(reads.length, (index) => readKeys(this.#environment.records, this.#activation.address, reads[index]))
  }

  async checkpoint(checkpoint: Checkpoint): Promise<Continuation | undefined> {
    this.#isAtCheckpoint = true
    try {
      return await this.#passCheckpoint(checkpoint)
    } catch (error) {
      if (!this.#isEnded) this.#attempt.abort(error)
      return undefined
    } finally {
      this.#isAtCheckpoint = false
    }
  }

  async call({ target, method, args }: OutgoingMessage): Promise<string> {
    const { shard, owner, registry } = this.#environment
    const { type, id } = this.#activation.address
    const { chain = [], depth = 0 } = this.#job.origin ?? {}
    this.#enter()
    if (depth === actorLimits.callDepthMax) {
      throw actorErrors.too_large({ what: 'the chain of nested calls', max: depth, unit: 'calls' })
    }
    const idempotency = this.#idempotencyOf(`${labelOf(target)} ${method} ${args}`)
    const origin = { chain: this.isReentrant ? chain : [...chain, { type, id }], depth: depth + 1 }
    const { traceparent, tracestate, traceHops } = this.#job
    const trace = { traceparent, tracestate, traceHops }
    const request: CallRequest = { kind: 'call', ...target, method, args, idempotency, origin, ...trace }
    this.hasCalled = true
    this.callees.push(target)
    this.#attempt.releasePermit()
    try {
      await (owner.settled ? undefined : shard.commit())
      const result = await sendCall(shard.router, request, { timeoutMs: this.type.timeoutMs + deadlineSlackMs })
      if (idempotency !== undefined && idempotency.retainMs > actorLimits.nestedReceiptMs) {
        this.#unacknowledged ??= []
        this.#unacknowledged.push({ target, key: idempotency.key })
      }
      return result
    } catch (error) {
      const isAhead = hasCode(error, 'actors.unknown_method') && registry.find(target.type)?.hasMethod(method)
      const isAboutCall = isAhead && Object(error).details.name === method
      throw isAboutCall ? actorErrors.not_deployed({ actor: labelOf(target), method }) : error
    } finally {
      this.callees.splice(this.callees.indexOf(target), 1)
      if (!this.#isEnded) await this.#attempt.retakePermit()
    }
  }

  /** Call it after the write from which on the nested calls that have returned cannot be repeated. */
  acknowledgeCalls(): void {
    if (this.#job.guard === undefined) return
    for (const { target, key } of this.#unacknowledged?.splice(0) ?? []) {
      this.#environment.acknowledgements.addCall(target, digest(key))
    }
  }

  suspend(): void {
    if (this.#isEnded) return
    this.wasSuspended = true
    this.#writes = this.#activation.writes
    this.#activation.mailbox.leave(this.#attempt)
  }

  async resume(): Promise<{ stored: StoredState | undefined } | undefined> {
    this.#enter()
    await this.#attempt.retakeLock()
    this.#enter()
    for (const step of this.#activation.eraseOldKeys()) {
      await step
      this.#enter()
    }
    await this.#attempt.retakePermit()
    return loadAndRun(this.#environment.shard, () => {
      this.#enter()
      return this.#writes === this.#activation.writes ? undefined : { stored: this.readState() }
    })
  }

  readState(): StoredState | undefined {
    const stored = this.#environment.records.get('states', this.#activation.address.prefix)
    this.isStored = stored !== undefined
    return stored && { version: stored.header, text: stored.text }
  }

  readJournal(): void {
    this.#journal = readJournal(this.#environment.records, this.#activation.address, this.runId())
    this.#entries = this.#journal.length
  }

  async #passCheckpoint(checkpoint: Checkpoint): Promise<Continuation> {
    const { shard } = this.#environment
    const { next } = checkpoint
    const written = await loadAndRun(shard, () => {
      this.#enter()
      if (this.#attempt.isAborted) throw this.#ended
      const continuation = writeCheckpoint(this.#attempt, this, checkpoint)
      this.checkpoints++
      // Abort in the step of the write, so that nothing is taken for a failure of the turn after it.
      if (continuation instanceof Parked) this.#attempt.abort(continuation)
      return continuation
    })
    if (written instanceof Parked) throw written
    this.#endOutput()
    this.#runningMs = 0
    this.#nestedCounts = undefined
    this.#entries = next === undefined ? this.#entries : next.index + 1
    this.#step = written.outcome === undefined ? next?.name : undefined
    if (this.#step !== undefined) {
      // The step may act outside, so its start must be committed. Meanwhile other calls have their turn.
      this.suspend()
      await shard.commit()
      await this.resume()
    }
    return loadAndRun(shard, () => {
      this.#enter()
      return { ...written, stored: this.readState() }
    })
  }

  #endOutput(): void {
    if (this.#output !== undefined) this.#environment.onOutputEnd(this.#activation.address, this.#output.attempt)
    this.#output = undefined
  }

  get #ended(): Error {
    return actorErrors.call_ended({ actor: this.#activation.label, method: this.method })
  }

  /** Call before each use of the store on behalf of the user's code. */
  #enter(): void {
    if (this.#isEnded) throw this.#ended
    resume(this.#environment)
  }

  /**
   * Derives a nested call's idempotency key. If the turn runs again, its nested calls get the same keys and so their
   * recorded replies. Reads need this too: a different reply could change the arguments of later calls, which would
   * then take effect a second time.
   */
  #idempotencyOf(call: string): Idempotency | undefined {
    const { shard, uniqueKey } = this.#environment
    const { guard, mark, method } = this.#job
    const isRetried = mark !== undefined && hasFormat4(shard)
    const retainMs = isRetried ? this.type.retriedMs(method) : (guard?.retainMs ?? actorLimits.nestedReceiptMs)
    // A job without a guard is never rerun after a nested call. Only a cluster's router can then repeat the nested
    // call, so a standalone store (epoch 0) needs no key.
    if (guard === undefined) return shard.epoch === 0 ? undefined : { key: uniqueKey(), retainMs, isAutomatic: true }
    // A replay skips the calls before its last entry, so each stretch of a run counts its own.
    const name = digest(this.#job.run === undefined ? call : `${this.#entries} ${this.#step !== undefined} ${call}`)
    this.#nestedCounts ??= new Map()
    const count = (this.#nestedCounts.get(name) ?? 0) + 1
    this.#nestedCounts.set(name, count)
    return { key: `\0${this.#activation.label}\0${guard.identity}\0${name}\0${count}`, retainMs }
  }
}
