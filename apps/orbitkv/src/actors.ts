/** `orbitkv/actors`: defines virtual actors, and hosts them on an embedded store. */

import './node-version.ts'

import type { Actors, ActorsConfig, ActorsWithRuns, ActorType } from '@orbitkv/actors'
import { hour } from '@orbitkv/base'
import { hostActors } from './actors/host.ts'
import type { OpenOptions } from './open.ts'
import type { Store } from './store.ts'

export { actorLimits, defineActor, PublicError, publicErrorOf, runsOf, TerminalError } from '@orbitkv/actors'
export type * from '@orbitkv/actors/types'
export { hasCode, OrbitError } from '@orbitkv/base'

export interface OpenActorsOptions extends Partial<ActorsConfig> {
  readonly actors: readonly ActorType[]
  /** Options for the underlying store, as passed to `open`. */
  readonly store?: OpenOptions
  /** Receives dead letters and failures of background work. Default: process warnings. */
  readonly onError?: (error: unknown) => void
}

export interface EmbeddedActors extends Actors, AsyncDisposable {
  /** The underlying store. Use it for your own keys, for backups and for statistics. */
  readonly store: Store
  /** Waits for the calls in progress, deactivates every actor and closes the store. */
  close(): Promise<void>
}

/**
 * Opens a store and hosts actors on it. The process stays alive until `close` is called, so that reminders fire. Fails
 * with the errors of `open`, or with `actors.bad_definition`.
 *
 * @example
 * import { openActors } from 'orbitkv/actors'
 *
 * const actors = await openActors('./data', { actors: [Counter] })
 * console.log(await actors.get(Counter, 'visits').add(1))
 * await actors.close()
 */
export async function openActors(path: string, options: OpenActorsOptions): Promise<EmbeddedActors & ActorsWithRuns> {
  const embedded = await hostActors(path, options)
  const keepAlive = setInterval(() => {}, hour)
  const shutDown = embedded.close
  const close = (): Promise<void> => shutDown().finally(() => clearInterval(keepAlive))
  return Object.assign(embedded, { close, [Symbol.asyncDispose]: close })
}
