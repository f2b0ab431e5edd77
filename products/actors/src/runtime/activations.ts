/** The activations of one shard: created on demand, removed when idle for long or when their number reaches the limit. */

import { actorErrors } from '../api/errors.ts'
import type { ActorName } from '../protocol.ts'
import { Activation, type ActivationOwner } from './activation.ts'
import { DeadlockDetector } from './deadlocks.ts'
import type { Environment } from './environment.ts'
import type { Job } from './job.ts'
import type { MailboxTotals } from './mailbox.ts'

/** Bounds the pause of one tick. */
const deactivationsPerTickMax = 2000

export class Activations implements ActivationOwner {
  readonly environment: Environment
  readonly totals: MailboxTotals = { calls: 0, bytes: 0 }
  size = 0
  readonly #byType = new Map<string, Map<string, Activation>>()
  /** Those with an asynchronous job. */
  readonly #pending = new Set<Activation>()
  /** Those whose `onDeactivate` is running. They do not count against the limit, but have one of the same size. */
  readonly #leaving = new Set<Activation>()
  readonly #deadlocks: DeadlockDetector
  /** The ends of the list of idle activations. */
  #oldest: Activation | undefined
  #newest: Activation | undefined
  #onDrained: (() => void) | undefined

  constructor(environment: Environment) {
    this.environment = environment
    this.#deadlocks = new DeadlockDetector(environment.shard)
  }

  find({ type, id }: ActorName): Activation | undefined {
    return this.#byType.get(type)?.get(id)
  }

  /** `jobFor` must not throw. */
  submit(actor: ActorName, jobFor: (activation: Activation) => Job): string | Promise<string> {
    const activation = this.find(actor) ?? this.#create(actor)
    this.#unlink(activation)
    return activation.submit(jobFor(activation))
  }

  onPending(activation: Activation): void {
    this.#pending.add(activation)
  }

  onIdle(activation: Activation): void {
    this.#pending.delete(activation)
    this.#leaving.delete(activation)
    if (!activation.isActive) this.#remove(activation)
    else if (this.#onDrained === undefined) this.#link(activation)
    else this.#deactivate(activation)
    if (this.size === 0) this.#onDrained?.()
  }

  tick(): void {
    const { shard, owner, config } = this.environment
    const nowMs = shard.clock.monotonic()
    for (const activation of this.#pending) {
      activation.expire(nowMs)
      this.#deadlocks.check(activation, nowMs)
    }
    for (let count = 0; count < deactivationsPerTickMax; count++) {
      if (this.#oldest === undefined || owner.now() - this.#oldest.usedAt < config.idleTimeout) break
      this.#deactivate(this.#oldest)
    }
  }

  /** Deactivates every actor as soon as it is idle, and resolves when none is left. */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      const earlier = this.#onDrained
      this.#onDrained = () => {
        earlier?.()
        resolve()
      }
      this.environment.owner.beginTurn()
      while (this.#oldest !== undefined) this.#deactivate(this.#oldest)
      if (this.size === 0) resolve()
    })
  }

  stop(reason: unknown): void {
    for (const activation of this.#pending) activation.abort(reason)
    this.#onDrained?.()
  }

  #create({ type, id }: ActorName): Activation {
    const { registry, config } = this.environment
    const activation = new Activation(this, registry.get(type), id)
    const max = config.activationsMax
    while (this.size - this.#leaving.size >= max) {
      if (this.#oldest === undefined || this.#leaving.size >= max) {
        throw actorErrors.overloaded({ max, what: 'busy actors' })
      }
      this.#deactivate(this.#oldest)
    }
    this.#byType.set(type, (this.#byType.get(type) ?? new Map()).set(id, activation))
    this.size++
    return activation
  }

  #remove({ address }: Activation): void {
    if (this.#byType.get(address.type)?.delete(address.id)) this.size--
  }

  #deactivate(activation: Activation): void {
    const { shard } = this.environment
    this.#unlink(activation)
    if (activation.type.definition.onDeactivate === undefined || shard.signal.aborted) {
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
