/** The actor service of one shard. It runs on the leader only and is rebuilt from the store at every leader change. */

import type { Service, ServiceDefinition, Shard } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { type ActorsConfig, actorsConfig } from '../config.ts'
import { type ActorRequest, type CallRequest, type DeleteRequest, labelOf, serviceName } from '../protocol.ts'
import type { Registry } from '../registry.ts'
import { keyspaces } from '../storage/keys.ts'
import { Records } from '../storage/records.ts'
import { sweepIndexes } from '../storage/sweep.ts'
import { Activations } from './activations.ts'
import type { ActorObserver, Environment } from './environment.ts'
import { EventPolls } from './events.ts'
import type { Job } from './job.ts'
import { deliverChannel, receive } from './messages.ts'
import { inspect, query } from './reads.ts'
import { Receipt } from './receipt.ts'
import { Firing } from './reminders.ts'
import { Scheduler } from './scheduler.ts'

export interface ActorServiceOptions extends Partial<ActorsConfig> {
  readonly registry: Registry
  /** Names this node in leases. */
  readonly node?: string
  readonly observer?: ActorObserver
  /** Receives `actors.dead_letter`. */
  readonly onDeadLetter?: (error: Error) => void
}

/** Throws `config.invalid`. */
export function actorService(options: ActorServiceOptions): ServiceDefinition<ActorService> {
  const { registry, node = 'local', observer, onDeadLetter: report, ...settings } = options
  const config = actorsConfig.parse(settings)
  const onDeadLetter: Environment['onDeadLetter'] = (actor, source, cause) => {
    observer?.onDeadLetter(actor.type)
    report?.(actorErrors.dead_letter({ actor: labelOf(actor), source, reason: cause.message }, cause))
  }
  return {
    name: serviceName,
    slotKeyspaces: Object.values(keyspaces),
    start: (shard) => new ActorService(shard, { registry, node, observer, onDeadLetter, config }),
  }
}

export class ActorService implements Service<ActorRequest> {
  readonly #environment: Environment
  readonly #activations: Activations
  readonly #polls: EventPolls
  readonly #scheduler: Scheduler

  constructor(shard: Shard, options: Pick<Environment, 'registry' | 'node' | 'observer' | 'onDeadLetter' | 'config'>) {
    const { owner } = shard.store
    let keys = 0
    const environment: Environment = {
      ...options,
      shard,
      owner,
      records: new Records(owner),
      onScheduled: (dueKey) => this.#scheduler.onScheduled(dueKey),
      onEvents: (actor) => this.#polls.wake(actor),
      uniqueKey: () => `\0${shard.id} ${shard.epoch} ${owner.now()} ${keys++}`,
    }
    this.#environment = environment
    this.#activations = new Activations(environment)
    this.#polls = new EventPolls(environment)
    this.#scheduler = new Scheduler(environment, (key, stored) => {
      const { reminder } = stored.header
      if (reminder === undefined) return deliverChannel(environment, key, stored.header)
      return new Firing(environment, key, stored, reminder).run(this.#activations)
    })
  }

  call(request: ActorRequest): unknown {
    switch (request.kind) {
      case 'call':
        this.#environment.registry.get(request.type).method(request.method)
        return this.#submit(request, {
          kind: 'method',
          method: request.method,
          args: request.args,
          origin: request.origin,
        })
      case 'delete':
        return this.#submit(request, { kind: 'delete', method: '', args: '' })
      case 'deliver':
        return receive(this.#activations, request)
      case 'query':
      case 'list':
        return query(this.#activations, request)
      case 'inspect':
        return inspect(this.#activations, request)
      case 'events':
        return this.#polls.poll(request)
      case 'waits':
        return this.#activations.find(request)?.waits ?? { callees: [], callers: [] }
    }
  }

  stats(): { active: number; mailbox: number; outbox: number } {
    const { size, totals } = this.#activations
    return { active: size, mailbox: totals.calls, outbox: this.#environment.records.count('outbox') }
  }

  tick(): void {
    this.#activations.tick()
  }

  sweep(): Iterable<void> {
    return sweepIndexes(this.#environment.shard, this.#environment)
  }

  /** Starts no more reminders or deliveries, and deactivates each actor once its calls have ended. */
  async drain(): Promise<void> {
    const { shard } = this.#environment
    this.#scheduler.stop()
    this.#polls.wakeAll()
    await this.#activations.drain()
    await shard.commit().catch((error: unknown) => shard.reportError(error))
  }

  stop(): void {
    this.#scheduler.stop()
    this.#polls.wakeAll()
    this.#activations.stop(this.#environment.shard.signal.reason)
  }

  #submit(request: CallRequest | DeleteRequest, job: Job): string | Promise<string> {
    const { idempotency } = request
    return this.#activations.submit(request, ({ address }) =>
      idempotency === undefined
        ? job
        : { ...job, guard: new Receipt(this.#environment.records, address, job, idempotency) },
    )
  }
}
