/**
 * An actor in memory: runs its jobs one at a time and writes each outcome.
 *
 * Invariants: a turn starts and writes only while it holds the mailbox's lock; and the lock passes on when the write is
 * appended, not when it commits. That is safe because the shard host holds back each reply until then.
 */

import { fromPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { encodeValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import type { ActorLease } from '../api/types.ts'
import { type ActorName, labelOf, type Outcome, type WaitsReply } from '../protocol.ts'
import type { HostedType, Method } from '../registry.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress } from '../storage/keys.ts'
import { deleteActor } from './effects.ts'
import { type Environment, isFailure, resume } from './environment.ts'
import type { Job } from './job.ts'
import { Mailbox, type MailboxTotals } from './mailbox.ts'
import { Turn, type TurnHost } from './turn.ts'

/** A turn that has gone asynchronous. */
interface Running {
  readonly deadlineMs: number
  /** Makes the job fail, whatever the method does later. */
  abort: (error: unknown) => void
  hasLock: boolean
  /** Its `yieldFor` promises that have not settled. */
  waits: number
  /** Present from its first wait until it has the lock again. */
  resumed?: { readonly promise: Promise<void>; readonly resolve: () => void; readonly writes: number } | undefined
}

export interface ActivationOwner {
  readonly environment: Environment
  readonly totals: MailboxTotals
  /** It has a turn or a call whose deadline must be watched. */
  onPending(activation: Activation): void
  onIdle(activation: Activation): void
}

export class Activation implements TurnHost {
  readonly environment: Environment
  readonly type: HostedType
  readonly address: ActorAddress
  readonly label: string
  readonly mailbox: Mailbox
  /** Whether `onActivate` has succeeded, and `onDeactivate` has not run since. */
  isActive = false
  /** When its last job ended. */
  usedAt = 0
  /** Its neighbours in the list of idle activations. */
  older: Activation | undefined
  newer: Activation | undefined
  readonly #owner: ActivationOwner
  #memory: Record<string, unknown> | undefined
  #grantedAt = 0
  #jobs = 0
  /** Counts the writes of its state and keys. */
  #writes = 0
  #running: Map<Turn, Running> | undefined

  constructor(owner: ActivationOwner, type: HostedType, id: string) {
    this.environment = owner.environment
    this.type = type
    this.address = new ActorAddress({ type: type.name, id })
    this.label = labelOf(this.address)
    this.mailbox = new Mailbox(owner.totals)
    this.#owner = owner
  }

  get isIdle(): boolean {
    return this.#jobs === 0
  }

  get memory(): Record<string, unknown> {
    this.#memory ??= {}
    return this.#memory
  }

  get lease(): ActorLease {
    const { node, shard, config, owner } = this.environment
    const expiresAt = (this.isIdle ? this.usedAt : owner.now()) + config.idleTimeout
    return { node, shard: shard.id, epoch: shard.epoch, grantedAt: this.#grantedAt, expiresAt }
  }

  get waits(): WaitsReply {
    const holder = [...(this.#running ?? [])].find(([turn, { hasLock }]) => hasLock && !turn.isReentrant)?.[0]
    const callers = this.mailbox.waiters.flatMap(({ job }) => job?.origin?.chain.at(-1) ?? [])
    return { callees: [...(holder?.callees ?? [])], callers }
  }

  /** Returns the text of the result. A synchronous method of a free actor runs without a promise or a timer. */
  submit(job: Job): string | Promise<string> {
    const { observer, shard, config } = this.environment
    const startedMs = observer === undefined ? 0 : shard.clock.monotonic()
    let result: string | Promise<string>
    this.#jobs++
    try {
      // Reentrant calls wait outside the mailbox, each with a copy of the state.
      if ((this.#running?.size ?? 0) > config.mailboxMax) {
        throw actorErrors.mailbox_full({ actor: this.label, max: config.mailboxMax })
      }
      result = this.mailbox.tryLock() ? this.#start(job) : this.#enqueue(job)
    } catch (error) {
      this.#jobEnded(job, false, startedMs)
      throw error
    }
    if (typeof result === 'string') this.#jobEnded(job, true, startedMs)
    else {
      this.#owner.onPending(this)
      result.then(
        () => this.#jobEnded(job, true, startedMs),
        () => this.#jobEnded(job, false, startedMs),
      )
    }
    return result
  }

  /** Ends the turns and waiting calls that are past their deadline. */
  expire(nowMs: number): void {
    const { timeoutMs } = this.type
    const actor = this.label
    for (const [{ job }, { deadlineMs, abort }] of this.#running ?? []) {
      if (nowMs >= deadlineMs) abort(actorErrors.deadline_exceeded({ actor, method: job.method, timeoutMs }))
    }
    for (const waiter of this.mailbox.waiters.filter(({ job, sinceMs }) => job && nowMs - sinceMs >= timeoutMs)) {
      this.mailbox.refuse(waiter, actorErrors.busy({ actor, timeoutMs }))
    }
  }

  /** Fails everything in progress, without writing. */
  abort(reason: unknown): void {
    for (const waiter of [...this.mailbox.waiters]) this.mailbox.refuse(waiter, reason)
    for (const [turn, { abort }] of this.#running ?? []) {
      abort(reason)
      turn.end(reason)
    }
  }

  async yieldFor<Value>(turn: Turn, promise: PromiseLike<Value>): Promise<Value> {
    if (turn.isEnded) return promise
    const running = this.#runningOf(turn)
    running.waits++
    running.resumed ??= { ...withResolver(), writes: this.#writes }
    const resumed = running.resumed
    const settled = Promise.allSettled([promise])
    // The method's synchronous code still runs under the lock.
    await undefined
    this.#release(running)
    await settled
    if (--running.waits === 0 && !turn.isEnded) void this.#reacquire(turn, running)
    await resumed.promise
    turn.assertRunning()
    return promise
  }

  #enqueue(job: Job): string | Promise<string> {
    const { config, shard } = this.environment
    const { mailboxBytesMax } = actorLimits
    const recorded = job.guard?.find()
    if (recorded !== undefined) return replay(recorded)
    const chain = job.origin?.chain ?? []
    const index = chain.findIndex((actor) => labelOf(actor) === this.label)
    // The chain's call may have ended without awaiting this one, and another may hold the lock.
    if (index >= 0 && this.waits.callees.length > 0) throw deadlock(chain.slice(index))
    if (this.mailbox.waiters.length >= config.mailboxMax) {
      throw actorErrors.mailbox_full({ actor: this.label, max: config.mailboxMax })
    }
    if (this.#owner.totals.bytes + job.args.length > mailboxBytesMax) {
      throw actorErrors.overloaded({ max: mailboxBytesMax, what: 'bytes of waiting calls' })
    }
    return this.mailbox.wait(job, shard.clock.monotonic()).then(() => {
      resume(this.environment)
      return this.#start(job)
    })
  }

  /** Called with the lock, which it gives up in the end. */
  #start(job: Job): string | Promise<string> {
    if (this.isActive || job.kind !== 'method') return this.#run(job, true)
    this.#grantedAt = this.environment.owner.now()
    this.#memory = undefined
    if (this.type.definition.onActivate === undefined) return this.#activated(job)
    return (async () => {
      try {
        await this.#run({ kind: 'hook', method: 'onActivate', args: '[]', origin: job.origin }, false)
        resume(this.environment)
      } catch (error) {
        return this.#unlockAfter(() => this.#fail(job, error))
      }
      return this.#activated(job)
    })()
  }

  #activated(job: Job): string | Promise<string> {
    this.isActive = true
    this.environment.observer?.onActivation(this.type.name)
    return this.#run(job, true)
  }

  #run(job: Job, unlocks: boolean): string | Promise<string> {
    let turn: Turn | undefined
    let isAsynchronous = false
    try {
      const recorded = job.guard?.find()
      if (recorded !== undefined) return replay(recorded)
      if (job.kind === 'delete') return this.#delete(job)
      let value: unknown
      try {
        turn = new Turn(this, job)
        value = this.#functionOf(job)(turn.context, ...this.type.argumentsFor(job.method, job.args))
      } catch (error) {
        throw turn === undefined && isStoreError(error) ? error : this.type.failure(error, this.address.id, job.method)
      }
      isAsynchronous = isThenable(value) || this.#running?.has(turn) === true
      return isAsynchronous ? this.#finishLater(turn, value, unlocks) : this.#write(turn, value)
    } catch (error) {
      return this.#fail(job, error)
    } finally {
      if (!isAsynchronous) this.#end(turn, unlocks)
    }
  }

  async #finishLater(turn: Turn, pending: unknown, unlocks: boolean): Promise<string> {
    const { job } = turn
    const running = this.#runningOf(turn)
    try {
      const value = await new Promise((resolve, reject) => {
        running.abort = reject
        Promise.resolve(pending).then(
          // It may return while a wait that it did not await has given up the lock.
          async (result) => {
            while (running.resumed !== undefined && !turn.isEnded) await running.resumed.promise
            resolve(result)
          },
          (error: unknown) => reject(this.type.failure(error, this.address.id, job.method)),
        )
      })
      resume(this.environment)
      return this.#write(turn, value)
    } catch (error) {
      turn.end(error)
      resume(this.environment)
      return this.#fail(job, error)
    } finally {
      this.#end(turn, unlocks)
    }
  }

  async #reacquire(turn: Turn, running: Running): Promise<void> {
    try {
      if (!this.mailbox.tryLock()) await this.mailbox.wait(undefined, 0)
      if (turn.isEnded || running.waits > 0 || running.resumed === undefined) return this.mailbox.unlock()
      running.hasLock = true
      resume(this.environment)
      if (running.resumed.writes !== this.#writes) turn.refresh()
      running.resumed.resolve()
      running.resumed = undefined
    } catch (error) {
      running.abort(this.type.failure(error, this.address.id, turn.job.method))
    }
  }

  #write(turn: Turn, value: unknown): string {
    const { job } = turn
    // A copy of the job may have finished while this one waited.
    const recorded = this.#running?.has(turn) ? job.guard?.find() : undefined
    if (recorded !== undefined) return replay(recorded)
    const batch = new Batch(this.environment)
    let result = ''
    let isWrite: boolean
    try {
      if (job.kind === 'method') result = encodeValue(value, 'the result')
      job.guard?.recordResult(batch, result)
      isWrite = turn.addTo(batch)
    } catch (error) {
      throw isStoreError(error) ? error : this.type.failure(error, this.address.id, job.method)
    }
    batch.write()
    if (isWrite) this.#writes++
    if (turn.hasEvents) this.environment.onEvents(this.address)
    if (turn.deletesActor) this.isActive = false
    return result
  }

  #delete({ guard }: Job): string {
    const { records } = this.environment
    const result = String(records.has('states', this.address.prefix))
    const batch = new Batch(this.environment)
    guard?.recordResult(batch, result)
    deleteActor(batch, records, this.address)
    batch.write()
    this.#writes++
    this.isActive = false
    return result
  }

  /** Records the failure and throws it, unless a copy of the job has an outcome already. */
  #fail({ guard }: Job, error: unknown): string {
    if (guard === undefined || !isFailure(error)) throw error
    const recorded = guard.find()
    if (recorded !== undefined) return replay(recorded)
    const batch = new Batch(this.environment)
    guard.recordFailure(batch, error)
    batch.write()
    throw error
  }

  #functionOf({ kind, method }: Job): Method {
    if (kind === 'method') return this.type.method(method)
    return this.type.definition[method as 'onActivate' | 'onDeactivate'] as Method
  }

  #runningOf(turn: Turn): Running {
    this.#running ??= new Map()
    let running = this.#running.get(turn)
    if (running === undefined) {
      const deadlineMs = this.environment.shard.clock.monotonic() + this.type.timeoutMs
      running = { deadlineMs, abort: () => {}, hasLock: true, waits: 0 }
      this.#running.set(turn, running)
    }
    return running
  }

  #end(turn: Turn | undefined, unlocks: boolean): void {
    turn?.end()
    const running = turn && this.#running?.get(turn)
    if (turn !== undefined && running !== undefined) {
      this.#running?.delete(turn)
      running.resumed?.resolve()
      if (unlocks) this.#release(running)
    } else if (unlocks) this.mailbox.unlock()
  }

  #release(running: Running): void {
    if (!running.hasLock) return
    running.hasLock = false
    this.mailbox.unlock()
  }

  #unlockAfter(step: () => string): string {
    try {
      resume(this.environment)
      return step()
    } finally {
      this.mailbox.unlock()
    }
  }

  #jobEnded({ kind }: Job, isOk: boolean, startedMs: number): void {
    const { observer, shard, owner } = this.environment
    if (kind === 'method') observer?.onCall(this.type.name, isOk, shard.clock.monotonic() - startedMs)
    this.usedAt = owner.now()
    if (--this.#jobs === 0) this.#owner.onIdle(this)
  }
}

/** The cycle starts and ends with the first actor. */
export function deadlock(cycle: readonly ActorName[]): Error {
  return actorErrors.deadlock({ cycle: [...cycle, cycle[0]].map(labelOf).join(' -> ') })
}

function replay(outcome: Outcome): string {
  if ('error' in outcome) throw fromPlainError(outcome.error)
  return outcome.result
}

function isThenable(value: unknown): boolean {
  return typeof value === 'object' && value !== null && typeof Object(value).then === 'function'
}

function isStoreError(error: unknown): boolean {
  return /^(engine|store|disk)\./.test(Object(error).code)
}

function withResolver(): { promise: Promise<void>; resolve: () => void } {
  let resolve = (): void => {}
  const promise = new Promise<void>((settle) => {
    resolve = settle
  })
  return { promise, resolve }
}
