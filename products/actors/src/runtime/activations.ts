/**
 * The in-memory actors (activations) of one shard. They are created on demand, and removed after the idle timeout or,
 * least recently used first, when their number reaches the limit.
 */

import { SplitMap } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import type { HostedType } from '../hosted-type.ts'
import { type ActorName, labelOf } from '../protocol.ts'
import { Activation, type ActivationOwner } from './activation.ts'
import type { Attempt } from './attempt.ts'
import { DeadlockDetector } from './deadlocks.ts'
import type { Environment } from './environment.ts'
import type { AttemptMark, Job } from './job.ts'
import type { MailboxTotals } from './mailbox.ts'
import { Delivery } from './messages.ts'
import { Permits } from './permits.ts'

/** Limits how long one tick blocks the event loop. */
const deactivationsPerTickMax = 2000
/** How many `onDeactivate` hooks a drain may run in addition to one for each actor that was active when it began. */
const lateHooksMax = 1000

export class Activations implements ActivationOwner {
  readonly environment: Environment
  readonly totals: MailboxTotals = { calls: 0, bytes: 0, blocked: new Set(), background: 0 }
  size = 0
  isDraining = false
  readonly #byType = new Map<string, SplitMap<string, Activation>>()
  /** Activations with an asynchronous job. */
  readonly #pending = new Set<Activation>()
  /**
   * Activations whose `onDeactivate` is running. They do not count against `activationsMax`, but have a separate limit
   * of that size.
   */
  readonly #leaving = new Set<Activation>()
  readonly #deadlocks: DeadlockDetector
  readonly #permits = new Map<string, Permits>()
  /** An earlier process may have started the jobs that were due before this time. */
  readonly #overdueBefore: number
  /** While draining: the actors whose `onDeactivate` has run, and the limit on their number. */
  #drain: { readonly deactivated: Set<string>; readonly hooksMax: number } | undefined
  /** The ends of the LRU list of idle activations. */
  #oldest: Activation | undefined
  #newest: Activation | undefined
  #onDrained: (() => void) | undefined

  constructor(environment: Environment) {
    this.environment = environment
    this.#deadlocks = new DeadlockDetector(environment.shard)
    // If the wall clock is behind, the store's time resumes at its last write, which may be long before the crash.
    const isClockBehind = environment.shard.store.stats().clockSkewMs > 0
    this.#overdueBefore = isClockBehind ? Number.POSITIVE_INFINITY : environment.owner.now()
  }

  /**
   * A turn that waits for a run, directly or through other calls, is as idle as that run, and so are the jobs behind it.
   * `runCallees` is `Runs.callees`.
   */
  isIdle(runCallees: readonly string[]): boolean {
    const pending = [...this.#pending]
    const waiting = new Set(runCallees.length === 0 ? [] : [...runCallees, ...pending.map(({ label }) => label)])
    const waits = (attempt: Attempt): boolean => {
      const callees = attempt.turn?.callees ?? []
      if (this.totals.blocked.has(attempt)) return true
      return callees.length > 0 && callees.every((callee) => waiting.has(labelOf(callee)))
    }
    return pending.every(({ mailbox, attempts }) => {
      const running = mailbox.holder === undefined ? [...attempts] : [mailbox.holder]
      return running.length > 0 && running.every(waits)
    })
  }

  /** The number of messages, reminders and runs in progress, apart from the messages whose senders have stopped waiting. */
  get backgroundJobs(): number {
    return this.#attempts().filter(
      ({ job, isStalled }) => job.mark !== undefined && !(isStalled && job.guard instanceof Delivery),
    ).length
  }

  /** The labels of the actors at which a caller waits for the end or the sleep of a method. */
  get callees(): string[] {
    return [...this.totals.blocked].flatMap(({ job, activation }) => (job.mark ? [] : activation.label))
  }

  find({ type, id }: ActorName): Activation | undefined {
    return this.#byType.get(type)?.get(id)
  }

  /** Activates the actor if necessary, and runs the job that `jobFor` builds. `jobFor` must not throw. */
  submit(actor: ActorName, jobFor: (activation: Activation) => Job): string | Promise<string> {
    const activation = this.find(actor) ?? this.#create(actor)
    this.#unlink(activation)
    const job = jobFor(activation)
    const { trace } = this.environment
    // The span of a call has begun before its admission.
    if (job.traceparent === undefined || job.mark === undefined || trace === undefined) return activation.submit(job)
    return trace({ ...job, type: actor.type }, (traced) => activation.submit(traced))
  }

  permitsOf({ name, manifest }: HostedType): Permits {
    const permits = this.#permits.get(name) ?? new Permits(0)
    if (permits.limit === 0) this.#permits.set(name, permits)
    permits.limit = manifest.concurrency
    return permits
  }

  mayHaveCrashed({ dueAt }: AttemptMark): boolean {
    return dueAt < this.#overdueBefore && !this.environment.registry.isIsolated
  }

  onPending(activation: Activation): void {
    this.#pending.add(activation)
  }

  onIdle(activation: Activation): void {
    this.#pending.delete(activation)
    this.#leaving.delete(activation)
    if (!activation.isActive) this.#remove(activation)
    else if (this.#drain === undefined && !isObsolete(activation)) this.#link(activation)
    else this.#deactivate(activation)
    if (this.size === 0) this.#onDrained?.()
  }

  tick(): void {
    const { shard, owner, config } = this.environment
    const nowMs = shard.clock.monotonic()
    for (const activation of this.#pending) {
      for (const attempt of activation.attempts) attempt.tick(nowMs)
      if (activation.mailbox.size > 0) this.#deadlocks.check(activation, nowMs)
    }
    for (let count = 0; count < deactivationsPerTickMax; count++) {
      const oldest = this.#oldest
      if (oldest === undefined) break
      if (!isObsolete(oldest) && owner.now() - oldest.usedAt < config.idleTimeout) break
      this.#deactivate(oldest)
    }
  }

  /** Resolves when the jobs in progress have ended. Further steps, messages and reminders are left to the next leader. */
  windDown(): Promise<unknown> {
    this.isDraining = true
    this.environment.owner.beginTurn()
    for (const attempt of this.#attempts()) {
      if (attempt.job.mark !== undefined && !attempt.hasStarted)
        attempt.abort(routingErrors.unavailable({ shard: this.environment.shard.id }))
    }
    return Promise.allSettled([...this.#pending].flatMap(({ pendingResults }) => pendingResults))
  }

  /**
   * Deactivates every actor as soon as it is idle, and resolves when none is left. An `onDeactivate` hook may
   * reactivate other actors, so it runs at most once per actor.
   */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      const earlier = this.#onDrained
      this.#onDrained = () => {
        earlier?.()
        resolve()
      }
      this.#drain ??= { deactivated: new Set(), hooksMax: this.size + lateHooksMax }
      void this.windDown()
      while (this.#oldest !== undefined) this.#deactivate(this.#oldest)
      if (this.size === 0) resolve()
    })
  }

  stop(reason: unknown): void {
    for (const attempt of this.#attempts()) attempt.abort(reason)
    for (const activations of this.#byType.values()) for (const activation of activations.values()) activation.close()
    this.#onDrained?.()
  }

  #attempts(): Attempt[] {
    return [...this.#pending].flatMap(({ attempts }) => [...attempts])
  }

  #create({ type, id }: ActorName): Activation {
    const activation = new Activation(this, { type, id })
    const max = this.environment.config.activationsMax
    while (this.size - this.#leaving.size >= max) {
      if (this.#oldest === undefined && this.#waitOnlyForDisk()) break
      if (this.#oldest === undefined || this.#leaving.size >= max) {
        throw actorErrors.overloaded({ max, what: 'busy actors' })
      }
      this.#deactivate(this.#oldest)
    }
    this.#byType.set(type, (this.#byType.get(type) ?? new SplitMap<string, Activation>()).set(id, activation))
    this.size++
    return activation
  }

  /** Whether the busy actors may exceed `activationsMax`. See `Attempt.waitsOnlyForDisk`. */
  #waitOnlyForDisk(): boolean {
    const isAwaiting = [...this.#permits.values()].some(({ awaitingTurns }) => awaitingTurns > 0)
    return !isAwaiting && !this.environment.registry.isIsolated
  }

  #remove(activation: Activation): void {
    const { address } = activation
    activation.close()
    if (this.#byType.get(address.type)?.delete(address.id)) this.size--
  }

  #deactivate(activation: Activation): void {
    const { shard } = this.environment
    this.#unlink(activation)
    if (!activation.instance?.type.hasHook('onDeactivate') || shard.signal.aborted || !this.#mayRunHook(activation)) {
      this.#remove(activation)
      return
    }
    activation.isActive = false
    this.#leaving.add(activation)
    const run = async (): Promise<void> => {
      await activation.submit({ kind: 'hook', method: 'onDeactivate', args: '[]' })
      await shard.commit()
    }
    run().catch((error: unknown) => shard.reportError(error))
  }

  #mayRunHook({ label }: Activation): boolean {
    if (this.#drain === undefined) return true
    const { deactivated, hooksMax } = this.#drain
    if (deactivated.has(label) || deactivated.size === hooksMax) return false
    deactivated.add(label)
    return true
  }

  #link(activation: Activation): void {
    activation.older = this.#newest
    if (this.#newest === undefined) this.#oldest = activation
    else this.#newest.newer = activation
    this.#newest = activation
  }

  #unlink(activation: Activation): void {
    const { older, newer } = activation
    if (older !== undefined) older.newer = newer
    else if (this.#oldest === activation) this.#oldest = newer
    if (newer !== undefined) newer.older = older
    else if (this.#newest === activation) this.#newest = older
    activation.older = activation.newer = undefined
  }
}

function isObsolete({ instance }: Activation): boolean {
  return instance?.status === 'outdated' || instance?.status === 'lost'
}
