/**
 * Actors that follow the life of a web application. Of the processes that mount a directory, the one with its lock is the
 * *owner* and runs the actors. Each other one is a *guest*: it relays its calls through the directory's socket, and tries
 * the lock whenever it has no owner. An owner that must stop becomes a guest, so that its last requests still get answers.
 */

import { setMaxListeners } from 'node:events'
import { ActorGateway, actorErrors, type Embedded, inEmptyContext, Registry, Relay } from '@orbitkv/actors'
import { hasCode, messageOf, minute, second } from '@orbitkv/base'
import { connectToOwner, type OwnerConnection } from '@orbitkv/client/owner'
import { relayPath } from '@orbitkv/http/actors'
import {
  type Call,
  clusterVersionMax,
  fromPlainError,
  type PlainError,
  type Reply,
  Router,
  routingErrors,
  SlotMap,
} from '@orbitkv/routing'
import { awaited, realClock as clock, pause } from '@orbitkv/runtime'
import { decode, encode } from '@orbitkv/transport'
import type { OpenActorsOptions } from '../actors.ts'
import type { Store } from '../store.ts'
import { hostActors, warn } from './host.ts'
import { beforeSignals } from './signals.ts'

export interface MountOptions extends OpenActorsOptions {
  /** If false, SIGTERM and SIGINT are left to the application, which must call `close`. Default: true. */
  readonly handleSignals?: boolean
}

const pollMs = 50
const retryMs = second
/** How long a call waits for an owner. */
const heldMsMax = minute
/** The same in a process that is stopping, which may have no successor. */
const leavingHeldMsMax = 5 * second
/** Kubernetes kills a process 30 s after SIGTERM by default. */
const drainMsMax = 25 * second

/** Mounted actors see no subscriber's context, so one request can authorize all subscribers. */
class MountGateway extends ActorGateway {
  override events(...args: Parameters<ActorGateway['events']>): ReturnType<ActorGateway['events']> {
    return inEmptyContext(() => super.events(...args))
  }
}

export class Mount {
  readonly registry: Registry
  readonly gateway: ActorGateway
  /** Aborted when the streams of this process must end. */
  readonly stopping: AbortController = new AbortController()
  readonly #directory: string
  readonly #options: MountOptions
  readonly #relay = new Relay(clock)
  readonly #router: Router
  #owned: Embedded<Store> | undefined
  #connection: OwnerConnection | undefined
  /** The latest search for an owner. */
  #search: Promise<void> | undefined
  #leaving: Promise<void> | undefined
  /** When a process that is stopping gives up waiting for a successor. */
  #givesUpAtMs: number | undefined
  #isClosed = false
  #stopListening: (() => void) | undefined

  constructor(directory: string, options: MountOptions) {
    const endpoint = { call: (call: Call) => this.#call(call) }
    this.#directory = directory
    this.#options = options
    this.#router = new Router({ slots: SlotMap.even(1), locate: () => endpoint }, clock)
    this.registry = new Registry(options.actors)
    this.gateway = new MountGateway(this.#router, this.registry, endpoint)
    // In development, each edit makes another handler.
    setMaxListeners(0, this.stopping.signal)
  }

  async start(): Promise<void> {
    this.#begin()
    await this.#search
  }

  async close(): Promise<void> {
    try {
      await this.#leave()
      await Promise.allSettled(this.#relay.awaited)
    } finally {
      this.gateway.shutDown()
      this.#isClosed = true
      this.#stopListening?.()
      this.#connection?.close()
    }
  }

  async #call(call: Call): Promise<Reply> {
    this.#begin()
    if (!this.stopping.signal.aborted) return this.#relay.call(call)
    // The polls no longer keep the process alive.
    const timer = clock.after(heldMsMax, () => {}, awaited)
    return this.#relay.call(call).finally(() => timer.cancel())
  }

  #begin(): void {
    if (this.#isClosed) throw actorErrors.closed()
    if (this.#search !== undefined) return
    if (process.env.NEXT_PHASE === 'phase-production-build') {
      throw this.#noOwner('a build must not run actors, so await connection() or cookies() first in this page')
    }
    if (this.#options.handleSignals !== false) this.#stopListening = beforeSignals(() => this.#leaveInTime())
    void inEmptyContext(() => this.#poll())
  }

  /** Keeps the relay attached to an owner, and the process alive until it must stop. It reports a lasting failure once. */
  async #poll(hadFailed = false): Promise<void> {
    const { onError = warn } = this.#options
    if (this.#isClosed) return this.#relay.expire(0, actorErrors.closed)
    if (this.#owned === undefined && !this.#connection?.isOpen) this.#search = this.#findOwner()
    let hasFailed = false
    try {
      await this.#search
    } catch (error) {
      hasFailed = true
      this.#relay.expire(0, () => error)
      if (!hadFailed) onError(error)
    }
    const hasLeft = this.#leaving !== undefined && this.#owned === undefined
    if (hasLeft) this.#relay.expire(this.#leavingWaitMs(), () => this.#noOwner('this one is stopping'))
    else this.#relay.expire(heldMsMax, () => this.#noOwner('the one that has it open does not share its actors'))
    const options = this.stopping.signal.aborted ? undefined : awaited
    clock.after(hasFailed ? retryMs : pollMs, () => void this.#poll(hasFailed), options)
  }

  /** The wait for a successor starts when there is no owner, however long a call was held while the last one stopped. */
  #leavingWaitMs(): number {
    if (this.#connection?.isOpen) {
      this.#givesUpAtMs = undefined
      return leavingHeldMsMax
    }
    this.#givesUpAtMs ??= clock.monotonic() + leavingHeldMsMax
    return clock.monotonic() < this.#givesUpAtMs ? heldMsMax : 0
  }

  async #findOwner(): Promise<void> {
    const { handleSignals: _, store, ...options } = this.#options
    if (this.#leaving !== undefined) return this.#join()
    try {
      const share = process.platform !== 'win32' && store?.backend !== 'memory'
      this.#owned = await hostActors(this.#directory, { ...options, store: { share, ...store } }, this.registry)
    } catch (error) {
      if (hasCode(error, 'disk.locked')) return this.#join()
      throw error
    }
    this.#router.clusterVersion = clusterVersionMax
    this.#relay.attach(this.#owned.endpoint)
  }

  async #join(): Promise<void> {
    const connection = await connectToOwner(this.#directory)
    const description = await connection.send('GET', '/v1/cluster').catch(() => undefined)
    if (description === undefined || this.#isClosed) return connection.close()
    this.#connection = connection
    this.#router.clusterVersion = Math.min(JSON.parse(String(description)).clusterVersion, clusterVersionMax)
    this.#relay.attach({ call: (call) => callOwner(connection, call) })
  }

  async #leaveInTime(): Promise<void> {
    this.#leave().catch(this.#options.onError ?? warn)
    await pause(clock, drainMsMax, this.stopping.signal)
    this.stopping.abort()
  }

  #leave(): Promise<void> {
    // The relay still repeats calls for the next owner.
    this.gateway.stopRepeating()
    this.#leaving ??= inEmptyContext(() => this.#handOver())
    return this.#leaving
  }

  /** Calls are served while the steps in progress end, so a slow step does not hold them up. */
  async #handOver(): Promise<void> {
    try {
      await this.#search?.catch(() => {})
      await this.#owned?.service().windDown()
      await this.#owned?.close()
    } finally {
      this.#owned = undefined
      await Promise.allSettled(this.#relay.awaited)
      this.stopping.abort()
    }
  }

  #noOwner(reason: string): Error {
    return actorErrors.no_owner({ path: this.#directory, reason })
  }
}

/** Reports the loss of the owner as a shard reports that of its leader. */
async function callOwner(connection: OwnerConnection, call: Call): Promise<Reply> {
  const bytes = await connection.send('POST', relayPath, encode(call)).catch((error: unknown) => {
    if (hasCode(error, 'client.connection_lost')) throw routingErrors.outcome_unknown({ reason: messageOf(error) })
    const isAway = ['client.unreachable', 'http.unavailable', 'http.no_such_route'].some((code) => hasCode(error, code))
    throw isAway ? routingErrors.not_leader({ shard: 0 }) : error
  })
  const reply = decode(bytes) as Reply | { readonly error: PlainError }
  if ('error' in reply) throw fromPlainError(reply.error)
  return reply
}
