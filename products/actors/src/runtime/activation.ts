/**
 * An activation is an actor in memory. It holds the actor's mailbox, its attempts in progress (calls, messages,
 * reminders and hooks), and its instance in the user code.
 */

import { attempts } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import type { ActorLease } from '../api/types.ts'
import type { Instance } from '../code.ts'
import { inEmptyContext } from '../empty-context.ts'
import type { HostedType } from '../hosted-type.ts'
import { type ActorName, labelOf, type WaitsReply } from '../protocol.ts'
import { eraseSome } from '../storage/erasure.ts'
import { ActorAddress } from '../storage/keys.ts'
import { Attempt, type Steps } from './attempt.ts'
import type { Environment } from './environment.ts'
import type { AttemptMark, Job } from './job.ts'
import { isSharedJob } from './job-checks.ts'
import { Mailbox, type MailboxTotals } from './mailbox.ts'
import type { Permits } from './permits.ts'
import { watchQueuedChild } from './queued-children.ts'
import type { ShardTurn } from './turn.ts'

export interface ActivationOwner {
  readonly environment: Environment
  readonly totals: MailboxTotals
  readonly isDraining: boolean
  permitsOf(type: HostedType): Permits
  /**
   * Whether the job may have crashed an earlier process. Code that runs in the shard's process can do so before its
   * failure is recorded, and every job that is overdue after the restart is a suspect.
   */
  mayHaveCrashed(mark: AttemptMark): boolean
  /** Called when an attempt becomes asynchronous, so that the owner starts checking its deadline. */
  onPending(activation: Activation): void
  onIdle(activation: Activation): void
}

export class Activation {
  readonly owner: ActivationOwner
  readonly environment: Environment
  readonly address: ActorAddress
  readonly label: string
  readonly mailbox: Mailbox
  instance: Instance | undefined
  /** Whether `onActivate` has succeeded in the instance, and the actor was not deactivated or deleted since. */
  isActive = false
  /** Whether keys from before a deletion may remain. */
  mayHaveOldKeys = true
  /** The methods whose keys have been loaded in advance. */
  preloaded: Set<string> | undefined
  /** The number of writes to the actor's state and keys. */
  writes = 0
  /** When its last job ended. */
  usedAt = 0
  /** The previous and next entries in the LRU list of idle activations. */
  older: Activation | undefined
  newer: Activation | undefined
  #grantedAt = 0
  #jobs = 0
  /** How many of `#attempts` are shared. */
  #sharedCount = 0
  /** The attempts that have become asynchronous, with their results. */
  #attempts: Map<Attempt, Promise<string>> | undefined
  #byIdentity: Map<string, Attempt> | undefined

  constructor(owner: ActivationOwner, actor: ActorName) {
    this.owner = owner
    this.environment = owner.environment
    this.address = new ActorAddress(actor)
    this.label = labelOf(actor)
    this.mailbox = new Mailbox(this)
  }

  get attempts(): Iterable<Attempt> {
    return this.#attempts?.keys() ?? []
  }

  get pendingResults(): Promise<string>[] {
    return [...(this.#attempts?.values() ?? [])]
  }

  /** The methods and hooks in progress, apart from the shared ones, for which nothing waits. */
  get turns(): ShardTurn[] {
    return [...this.attempts].flatMap(({ turn }) => (turn === undefined || turn.isShared ? [] : turn))
  }

  get lease(): ActorLease {
    const { node, shard, config, owner } = this.environment
    const expiresAt = (this.#jobs === 0 ? this.usedAt : owner.now()) + config.idleTimeout
    return { node, shard: shard.id, epoch: shard.epoch, grantedAt: this.#grantedAt, expiresAt }
  }

  get waits(): WaitsReply {
    const { holder } = this.mailbox
    const callers = this.mailbox.newcomers.flatMap(({ job }) => job.origin?.chain.at(-1) ?? [])
    return {
      callees: holder?.turn === undefined || holder.turn.letsCallsIn ? [] : [...holder.turn.callees],
      callers,
    }
  }

  /**
   * Runs a job and returns its result as text. A duplicate of a job in progress shares that job's result. No promise is
   * created if the actor is idle and the method is synchronous and runs in this process.
   */
  submit(job: Job): string | Promise<string> {
    const { guard } = job
    const first = guard && (this.#byIdentity?.get(guard.identity) ?? this.#byIdentity?.get(guard.formerIdentity ?? ''))
    if (first === undefined || first.job.guard?.fingerprint !== job.guard?.fingerprint) return this.#start(job)
    first.hasCopies = true
    if (job.streamId !== undefined) this.environment.onJoined(this.address, job.streamId, first.runId)
    return this.#attempts?.get(first) as Promise<string>
  }

  /** Whether a job with this identity is waiting or running. */
  has(identity: string): boolean {
    return this.#byIdentity?.has(identity) === true
  }

  attemptOf(identity: string): Attempt | undefined {
    return this.#byIdentity?.get(identity)
  }

  /** Cancels the waiting or running job with this identity and owner. Returns whether there was one. */
  cancel(identity: string, owner: string | undefined): boolean {
    const attempt = this.#byIdentity?.get(identity)
    if (attempt === undefined || attempt.isFailing || attempt.isAborted || attempt.job.owner !== owner) return false
    attempt.abort(actorErrors.cancelled({ actor: this.label, method: attempt.job.method }))
    return true
  }

  /** The instance in which a shared job can run without the lock. After a reload, that is the old one while it is busy. */
  sharedInstance({ job, trial }: Attempt): Instance | undefined {
    const { instance, isActive } = this
    if (!isActive || instance === undefined) return undefined
    if (!(trial ? instance.type.isSynchronous(job.method) : isSharedJob(instance.type, job))) return undefined
    // The connections must not change under a method that has listed them.
    if (job.kind === 'hook' && this.mailbox.holder?.turn?.hasListedConnections) return undefined
    const isBusy = this.mailbox.holder !== undefined || this.mailbox.isPaused
    return instance.status === 'current' || (instance.status === 'outdated' && isBusy) ? instance : undefined
  }

  /** The shared methods in the mailbox have waited only for this. */
  onActivated(): void {
    this.isActive = true
    this.environment.observer?.onActivation(this.address.type)
    for (const one of this.mailbox.newcomers)
      if ((one.isShared || one.trial) && !one.hasStarted) this.mailbox.leave(one)
  }

  /** Call it after the write that deletes the actor. */
  onDeleted(by: Attempt): void {
    this.mayHaveOldKeys = true
    for (const attempt of this.attempts) {
      const { guard, method } = attempt.job
      if (attempt === by || !guard?.isOwnWork || !attempt.hasStarted) continue
      attempt.abort(actorErrors.cancelled({ actor: this.label, method }))
    }
  }

  /** Call it after the write that cancels a reminder. If the reminder's method is waiting, it commits nothing. */
  onReminderCancelled(reminder: string, by: Attempt): void {
    for (const attempt of this.attempts) {
      const { guard, method } = attempt.job
      if (attempt === by || guard?.reminderName !== reminder || attempt.turn === undefined) continue
      attempt.abort(actorErrors.cancelled({ actor: this.label, method, reminder }))
    }
  }

  /** Finishes erasing the keys from before a deletion. The caller awaits what this yields, and then calls `resume`. */
  *eraseOldKeys(): Steps {
    const { environment } = this
    while (this.mayHaveOldKeys) {
      this.mayHaveOldKeys = yield* attempts(() => eraseSome(environment, this.address))
      if (this.mayHaveOldKeys) yield environment.shard.clock.turn()
    }
  }

  /** Closes the current instance, if any, and opens a new one from the currently loaded module. */
  open(): Instance {
    const { registry, node, shard, owner, config } = this.environment
    const { type, id } = this.address
    this.close()
    const grantedAt = owner.now()
    const idleTimeoutMs = config.idleTimeout
    this.instance = registry.open({ type, id, node, shard: shard.id, epoch: shard.epoch, grantedAt, idleTimeoutMs })
    this.#grantedAt = grantedAt
    return this.instance
  }

  close(): void {
    this.isActive = false
    this.instance?.close()
    this.instance = undefined
  }

  #start(job: Job): string | Promise<string> {
    const { shard, config, registry } = this.environment
    const startedMs = shard.clock.monotonic()
    const attempt = new Attempt(this, job)
    let result: string | Promise<string>
    this.#jobs++
    try {
      if (this.#attempts !== undefined && this.#countBeside(attempt, this.#attempts.size) > config.mailboxMax) {
        throw actorErrors.mailbox_full({ actor: this.label, max: config.mailboxMax })
      }
      result = registry.isIsolated || hasCaller(job) ? attempt.start() : inEmptyContext(() => attempt.start())
    } catch (error) {
      this.#ended(attempt, startedMs, codeOf(error))
      throw error
    }
    if (typeof result === 'string') this.#ended(attempt, startedMs)
    else {
      this.#track(attempt, result)
      if (job.origin?.queueMs !== undefined) watchQueuedChild(attempt, result)
      result.then(
        () => this.#ended(attempt, startedMs),
        (error: unknown) => this.#ended(attempt, startedMs, codeOf(error)),
      )
    }
    return result
  }

  /**
   * Suspended reentrant calls and shared ones are not in the mailbox, but each holds a copy of the state, so each kind has its limit.
   * A shared call in this process can only be waiting for the disk.
   */
  #countBeside({ isShared }: Attempt, total: number): number {
    if (isShared) return this.environment.registry.isIsolated ? this.#sharedCount : 0
    return total - this.mailbox.size - this.#sharedCount
  }

  #track(attempt: Attempt, result: Promise<string>): void {
    const { guard } = attempt.job
    this.#attempts ??= new Map()
    this.#attempts.set(attempt, result)
    if (attempt.isShared) this.#sharedCount++
    if (guard !== undefined && !this.#byIdentity?.has(guard.identity)) {
      this.#byIdentity ??= new Map()
      this.#byIdentity.set(guard.identity, attempt)
    }
    this.owner.onPending(this)
  }

  #ended(attempt: Attempt, startedMs: number, error?: string): void {
    const { observer, shard, owner, recentCalls } = this.environment
    const { kind, method, guard } = attempt.job
    const durationMs = shard.clock.monotonic() - startedMs
    if (this.#attempts?.delete(attempt) && attempt.isShared) this.#sharedCount--
    if (guard !== undefined && this.#byIdentity?.get(guard.identity) === attempt)
      this.#byIdentity.delete(guard.identity)
    if (kind === 'method') observer?.onCall(this.address.type, error === undefined, durationMs)
    this.usedAt = owner.now()
    if (attempt.hasStarted) recentCalls.add(this.label, { method, endedAt: this.usedAt, durationMs, error })
    if (this.mailbox.isPaused && this.turns.length === 0) this.mailbox.unpause()
    if (--this.#jobs > 0) return
    this.#attempts = this.#byIdentity = undefined
    this.owner.onIdle(this)
  }
}

/** Whether the job arrives in the asynchronous context of a caller who waits for it. */
function hasCaller({ kind, access, mark, run }: Job): boolean {
  return kind === 'hook' ? access !== undefined : mark === undefined && run === undefined
}

function codeOf(error: unknown): string {
  return String(Object(error).code ?? 'unknown')
}
