/** One shard in one role and epoch, with its services, commits and ticks. Used by host.ts only. */

import { setMaxListeners } from 'node:events'
import { type Eventually, hasCode, orRejected } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import {
  type Acknowledgement,
  type Call,
  type Reply,
  type Router,
  routingErrors,
  serviceShardMin,
} from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { UpkeepJob } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { LoadMeter } from './load.ts'
import { SlotLocks } from './locks.ts'
import { type Ownership, ownershipChange, readOwnership } from './ownership.ts'
import type { Service, ServiceDefinition, Shard, ShardRole } from './service.ts'
import { Steps } from './steps.ts'

type CommitLevel = Acknowledgement | 'sync'

export interface ShardHostOptions {
  readonly clock: Clock
  readonly router: Router
  /** Receives failures of background work. */
  readonly onError: (error: unknown, shard: number) => void
  /** Replaces the limit on the calls of a shard that wait for the disk. */
  readonly waitingCallsMax?: number
}

export function runsOn(definition: ServiceDefinition, shard: number): boolean {
  return definition.shard === undefined ? shard < serviceShardMin : definition.shard === shard
}

export class HostedShard implements Shard {
  readonly id: number
  readonly store: Store
  readonly role: ShardRole['role']
  readonly epoch: number
  readonly replication: ShardRole['replication']
  readonly lacksCopies: ShardRole['lacksCopies']
  readonly clock: Clock
  readonly router: Router
  readonly signal: AbortSignal
  readonly locks: SlotLocks
  readonly load: LoadMeter
  readonly services = new Map<string, Service>()
  /** Takes no new calls. */
  isDraining = false
  durability: Shard['durability']
  #ownership: Ownership | undefined
  #ownershipRevision: number
  #isSweeping = false
  #callsInFlight = 0
  #onIdle: (() => void) | undefined
  readonly #onError: ShardHostOptions['onError']
  readonly #steps: Steps
  readonly #lifetime = new AbortController()
  /** The commits that calls of the current turn share. */
  readonly #nextCommits: { [Level in CommitLevel]?: Promise<void> | undefined } = {}

  constructor(
    id: number,
    store: Store,
    { role, epoch, replication, lacksCopies }: ShardRole,
    options: ShardHostOptions,
  ) {
    this.id = id
    this.store = store
    this.role = role
    this.epoch = epoch
    this.replication = replication
    this.lacksCopies = lacksCopies
    this.clock = options.clock
    this.router = options.router
    this.#onError = options.onError
    this.#steps = new Steps(this, options.waitingCallsMax)
    this.signal = this.#lifetime.signal
    this.locks = new SlotLocks(id, this.clock)
    this.load = new LoadMeter(this.clock)
    this.#ownership = readOwnership(store.owner)
    this.#ownershipRevision = store.publishedRevision
    // Every read depends on the ownership record, which a split may have written just now.
    if (role === 'leader') store.owner.holdReads()
    // Every long poll listens to this signal, so the number of listeners has no useful limit.
    setMaxListeners(0, this.signal)
  }

  get ownership(): Ownership | undefined {
    // A follower is not restarted when its leader changes the record.
    if (this.role === 'follower' && this.#ownershipRevision !== this.store.publishedRevision) {
      this.#ownershipRevision = this.store.publishedRevision
      this.#ownership = readOwnership(this.store.owner)
    }
    return this.#ownership
  }

  owns(slot: number): boolean {
    const { ownership } = this
    if (ownership === undefined) return this.router.slots.shardOfSlot(slot) === this.id
    return ownership.first <= slot && slot <= ownership.last && ownership.freeze === undefined
  }

  service(name: string): Service | undefined {
    return this.services.get(name)
  }

  startService(definition: ServiceDefinition): void {
    if (!runsOn(definition, this.id) || (this.role === 'follower' && definition.onFollowers !== true)) return
    if (this.role === 'leader' && this.ownership?.freeze !== undefined) return
    this.store.owner.beginTurn()
    this.services.set(definition.name, definition.start(this))
  }

  call(call: Call): Eventually<Reply> {
    this.#callsInFlight++
    // The caller may be in an attempt of its own, on another shard of this thread.
    const reply = Loads.outside(() => orRejected(() => this.#steps.serveAtOnce(call)))
    if (reply instanceof Promise) reply.then(this.#callEnded, this.#callEnded)
    else this.#callEnded()
    return reply
  }

  async drain(): Promise<void> {
    this.isDraining = true
    this.locks.close()
    await Promise.all([...this.services.values()].map((service) => service.drain?.()))
    if (this.#callsInFlight === 0) return
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve
    })
  }

  readonly #callEnded = (): void => {
    if (--this.#callsInFlight === 0) this.#onIdle?.()
  }

  sync(): Promise<void> {
    return this.commit(this.epoch === 0 ? 'sync' : 'quorum')
  }

  commit(acknowledgement: CommitLevel = 'quorum'): Promise<void> {
    this.#nextCommits[acknowledgement] ??= new Promise((resolve, reject) => {
      void this.clock.turn().then(() => this.#settle(acknowledgement, resolve, reject))
    })
    return this.#nextCommits[acknowledgement]
  }

  tick(): void {
    const { owner } = this.store
    const { revision } = owner
    this.load.tick()
    if (this.role === 'leader' && !this.#isSweeping) this.#sweep().catch(this.#sweepFailed)
    for (const service of this.services.values()) {
      if (service.tick === undefined) continue
      try {
        owner.beginTurn()
        service.tick()
      } catch (error) {
        // A program may end by closing only its store.
        if (!hasCode(error, 'store.closed')) this.reportError(error)
      }
    }
    if (owner.revision !== revision) this.commit().catch((error: unknown) => this.reportError(error))
  }

  /** A sweep that met a slow quorum is retried. After any other failure, the next leader or restart resumes it. */
  readonly #sweepFailed = (error: unknown): void => {
    if (hasCode(error, 'replication.not_acknowledged')) this.#isSweeping = false
    this.reportError(error)
  }

  async #sweep(): Promise<void> {
    const { ownership, store } = this
    this.#isSweeping = true
    if (ownership?.isSwept !== false || ownership.freeze !== undefined) return
    const upkeep = new UpkeepJob(this.clock)
    store.owner.beginTurn()
    for (const service of this.services.values()) {
      for (const loaded of service.sweep?.() ?? []) {
        await (loaded ?? this.commit().then(() => upkeep.rest()))
        this.signal.throwIfAborted()
        store.owner.beginTurn()
      }
    }
    this.#ownership = { ...ownership, isSwept: true }
    store.owner.write([ownershipChange(this.#ownership)])
    await this.commit()
  }

  reportError(error: unknown): void {
    // Work that a role change interrupts is expected to fail; the next leader resumes it.
    if (!this.signal.aborted) this.#onError(error, this.id)
  }

  stop(): void {
    this.#lifetime.abort(routingErrors.outcome_unknown({ reason: `shard ${this.id} stopped or changed its leader` }))
    this.locks.close()
    for (const service of [...this.services.values()].reverse()) service.stop?.()
  }

  #settle(acknowledgement: CommitLevel, resolve: () => void, reject: (error: unknown) => void): void {
    this.#nextCommits[acknowledgement] = undefined
    const done = (error?: Error): void => {
      if (error === undefined) resolve()
      else reject(this.signal.aborted ? this.signal.reason : error)
    }
    try {
      this.signal.throwIfAborted()
      if (acknowledgement === 'sync') this.store.owner.settle(done, 'always')
      else this.store.owner.settle(done, this.durability, acknowledgement)
    } catch (error) {
      reject(error)
    }
  }
}
