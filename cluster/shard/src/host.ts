/**
 * The shards of one worker and the services that run on them.
 *
 * Whoever opens a store attaches it here, attaches it again after each role change, and detaches it before closing it.
 */

import { assert, type Eventually } from '@orbitkv/base'
import { type Call, type Endpoint, type Reply, Router, routingErrors, SlotMap } from '@orbitkv/routing'
import { type Clock, every, type Timer } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { HostedShard, runsOn, type ShardHostOptions } from './hosted-shard.ts'
import { foreignSlotDeletes, type Ownership, ownershipChange, readOwnership } from './ownership.ts'
import type { Service, ServiceDefinition, Shard, ShardRole } from './service.ts'

const tickMs = 100
/** A call that blocks the event loop for less than this is not reported to `onSlowCall`. */
const slowCallMs = 1
const standalone: ShardRole = { role: 'leader', epoch: 0 }

export class ShardHost implements Endpoint {
  readonly router: Router
  /** Told of each call that held the event loop for a millisecond or more before it first waited. */
  onSlowCall: (description: string, ms: number) => void = () => {}
  /** Long work that blocks the event loop calls this repeatedly, with the time that it may still take. */
  onBusy: (remainingMs: number) => void = () => {}
  readonly #options: ShardHostOptions
  readonly #definitions = new Map<string, ServiceDefinition>()
  readonly #shards = new Map<number, HostedShard>()
  readonly #timer: Timer

  constructor(options: ShardHostOptions) {
    this.#options = options
    this.router = options.router
    this.#timer = every(options.clock, tickMs, () => this.#tick())
  }

  /** Starts a service on the shards that are attached now and on those attached later. */
  register(definition: ServiceDefinition): void {
    assert(!this.#definitions.has(definition.name), 'service names are unique')
    const taken = [...this.#definitions.values()].flatMap(({ slotKeyspaces = [] }) => slotKeyspaces)
    assert(!definition.slotKeyspaces?.some((keyspace) => taken.includes(keyspace)), 'a keyspace has one service')
    this.#definitions.set(definition.name, definition)
    for (const shard of this.#shards.values()) shard.startService(definition)
  }

  /** Serves a store in a role. Services of the shard's previous role are stopped, and all are built anew. */
  attach(id: number, store: Store, role: ShardRole = standalone): void {
    this.detach(id)
    const inherited = role.role === 'leader' ? readOwnership(store.owner) : undefined
    // The log of a new shard ends with its parent's freeze.
    if (inherited?.freeze?.child === id)
      this.#writeOwnership(store, { first: inherited.freeze.first, last: inherited.last, isSwept: false })
    const shard = new HostedShard(id, store, role, this.#options)
    this.#shards.set(id, shard)
    try {
      for (const definition of this.#definitions.values()) shard.startService(definition)
    } catch (error) {
      this.detach(id)
      throw error
    }
  }

  /** See `ServiceDefinition.retainLog`. The store need not be attached, and a failure is only logged. */
  retainLog?(id: number, store: Store, epoch: number): void {
    const { clock, router, onError } = this.#options
    try {
      for (const definition of this.#definitions.values())
        if (runsOn(definition, id)) definition.retainLog?.({ store, epoch, clock, router })
    } catch (error) {
      onError(error, id)
    }
  }

  /** Refuses new calls until the next `attach`, and resolves when those in flight have replied. The caller limits the wait. */
  async drain(id: number): Promise<void> {
    await this.#serving(id)?.drain()
  }

  /**
   * Restarts a leader's services around a change of its ownership record, which `next` builds from the position of its
   * batch. Resolves once that has committed. Fails with `routing.not_leader` if the shard's role has ended.
   */
  async changeOwnership(shard: Shard, next: (position: number) => Ownership): Promise<void> {
    const { id, store, role, epoch, replication, lacksCopies } = shard
    if (shard.signal.aborted || role !== 'leader') throw routingErrors.not_leader({ shard: id })
    this.detach(id)
    try {
      this.#writeOwnership(store, next(store.stats().appendedPosition + 1))
    } finally {
      this.attach(id, store, { role, epoch, replication, lacksCopies })
    }
    await this.#shards.get(id)?.commit()
  }

  /**
   * Gives up the slots that the slot map assigns to other shards. Call it before attaching a leader's store that a forced
   * recovery may have taken back to before a split.
   */
  narrowOwnership(id: number, store: Store): void {
    const { slots } = this.router
    const [range] = slots.rangesOf(id)
    if (range === undefined) return
    const { first, last } = range
    const owned = readOwnership(store.owner)
    const isWider = owned === undefined ? slots.version > 1 : owned.first < first || owned.last > last
    if (isWider) this.#writeOwnership(store, { first, last: Math.min(last, owned?.last ?? last), isSwept: false })
  }

  /** Stops the shard's services. The store stays open. */
  detach(id: number): void {
    const shard = this.#shards.get(id)
    this.#shards.delete(id)
    shard?.stop()
  }

  get shards(): Shard[] {
    return [...this.#shards.values()]
  }

  shard(id: number): Shard | undefined {
    return this.#serving(id)
  }

  /** The current instance of a service, for a protocol that calls it directly and gates its own replies. */
  service<Instance extends Service>(id: number, definition: ServiceDefinition<Instance>): Instance | undefined {
    return this.#serving(id)?.services.get(definition.name) as Instance | undefined
  }

  call(call: Call): Promise<Reply> {
    return Promise.resolve(this.callAtOnce(call))
  }

  callAtOnce(call: Call): Eventually<Reply> {
    const { clock } = this.#options
    const startedMs = clock.monotonic()
    const reply = this.#serving(call.shard)?.call(call)
    const ms = clock.monotonic() - startedMs
    if (ms >= slowCallMs) this.onSlowCall(describe(call), ms)
    return reply ?? Promise.reject(routingErrors.not_leader({ shard: call.shard }))
  }

  stop(): void {
    this.#timer.cancel()
    for (const id of this.#shards.keys()) this.detach(id)
  }

  #writeOwnership({ owner }: Store, ownership: Ownership): void {
    const keyspaces = [...this.#definitions.values()].flatMap(({ slotKeyspaces = [] }) => slotKeyspaces)
    const deletes = ownership.freeze ? [] : keyspaces.flatMap((keyspace) => foreignSlotDeletes(keyspace, ownership))
    owner.beginTurn()
    owner.endBatch()
    owner.write([...deletes, ownershipChange(ownership)])
    owner.endBatch()
  }

  #serving(id: number): HostedShard | undefined {
    const shard = this.#shards.get(id)
    return shard?.isDraining ? undefined : shard
  }

  #tick(): void {
    for (const shard of this.#shards.values()) shard.tick()
  }
}

/** A host whose only shard, 0, is this store. Background failures become process warnings by default. */
export function hostStore(store: Store, clock: Clock, onError: ShardHostOptions['onError'] = warn): ShardHost {
  const router = new Router({ slots: SlotMap.even(1), locate: () => host }, clock)
  // A program may make any number of calls at once, and must not be refused because some of their data is on disk.
  const host: ShardHost = new ShardHost({ clock, router, onError, waitingCallsMax: Number.POSITIVE_INFINITY })
  host.attach(0, store)
  return host
}

function describe({ service, request, shard }: Call): string {
  const { kind, operation = kind } = Object(request) as { kind?: unknown; operation?: unknown }
  return `${service}${typeof operation === 'string' ? ` ${operation}` : ''} on shard ${shard}`
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : String(error))
}
