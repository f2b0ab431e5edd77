/** `orbitkv/actors`: defines virtual actors, and hosts them on an embedded store. */

import './node-version.ts'

import {
  ActorGateway,
  type Actors,
  type ActorsConfig,
  type ActorType,
  actorErrors,
  actorService,
  Registry,
} from '@orbitkv/actors'
import { hour } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { hostStore } from '@orbitkv/shard'
import type { Store } from './backup.ts'
import { type OpenOptions, open } from './open.ts'

export { actorLimits, defineActor } from '@orbitkv/actors'
export type * from '@orbitkv/actors/types'
export { hasCode, OrbitError } from '@orbitkv/base'

export interface OpenActorsOptions extends Partial<ActorsConfig> {
  readonly actors: readonly ActorType[]
  /** As for `open`. */
  readonly store?: OpenOptions
  /** Receives dead letters and failures of background work. Default: process warnings. */
  readonly onError?: (error: unknown) => void
}

export interface EmbeddedActors extends Actors, AsyncDisposable {
  /** For keys of your own, backups and statistics. */
  readonly store: Store
  /** Waits for the calls in progress, deactivates every actor and closes the store. */
  close(): Promise<void>
}

/** Keeps the process alive until `close`, so that reminders fire. Fails as `open` does, or with `actors.bad_definition`. */
export async function openActors(path: string, options: OpenActorsOptions): Promise<EmbeddedActors> {
  const { actors, store: storeOptions = {}, onError = warn, ...settings } = options ?? {}
  if (storeOptions.readOnly || storeOptions.replica) {
    throw actorErrors.bad_argument({ name: 'the store', expected: 'writable, and not a replica' })
  }
  const registry = new Registry(actors)
  const service = actorService({ ...settings, registry, onDeadLetter: onError })
  const store = await open(path, storeOptions)
  const host = hostStore(store, storeOptions.clock ?? realClock, onError)
  host.register(service)
  const gateway = new ActorGateway(host.router, registry, host)
  const keepAlive = setInterval(() => {}, hour)

  async function shutDown(): Promise<void> {
    gateway.shutDown()
    // The host goes on serving meanwhile, since the calls in progress may call other actors.
    await host.service(0, service)?.drain()
    await host.drain(0)
    host.stop()
    clearInterval(keepAlive)
    await store.close()
  }
  let closing: Promise<void> | undefined
  const close = (): Promise<void> => {
    closing ??= shutDown()
    return closing
  }
  return Object.assign(gateway, { store, close, [Symbol.asyncDispose]: close })
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : String(error))
}
