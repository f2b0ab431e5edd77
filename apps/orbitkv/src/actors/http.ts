/** `orbitkv/actors/http`: serves embedded actors to browsers from the application's own HTTP server. */

import '../node-version.ts'

import { resolve } from 'node:path'
import { type ActorGateway, type Actors, type ActorsWithRuns, actorErrors } from '@orbitkv/actors'
import { type ActorHandler, type HandlerOptions, mountActors as handlerOf } from '@orbitkv/http/actors'
import { realClock } from '@orbitkv/runtime'
import { warn } from './host.ts'
import { Mount, type MountOptions } from './mount.ts'

export type { ActorHandler, HandlerOptions, MountOptions }

export interface MountedActors extends ActorsWithRuns, AsyncDisposable {
  /**
   * Opens the store, so that runs and reminders resume, or else joins the process that has it open. The first use does so
   * too. Fails with the errors of `open`.
   */
  start(): Promise<void>
  /** Waits for the calls and steps in progress, leaves the store to the next process, and ends the handlers' streams. */
  close(): Promise<void>
}

/** The mounts by directory. They outlive this module, which a development server may load again. */
const mountsKey = Symbol.for('orbitkv.mounts')
Object(globalThis)[mountsKey] ??= new Map()
const mounts: Map<string, Mount> = Object(globalThis)[mountsKey]

/**
 * Returns the actors in a directory, for an application that has several processes, reloads its modules or deploys with
 * overlap. It opens nothing yet. A later call for the same directory replaces the definitions, and keeps the other options.
 *
 * @example
 * import { mountActors } from 'orbitkv/actors/http'
 *
 * const actors = mountActors('./data', { actors: [Counter] })
 * await actors.start()
 * console.log(await actors.get(Counter, 'visits').add(1))
 * await actors.close()
 */
export function mountActors(path: string, options: MountOptions): MountedActors {
  if (typeof path !== 'string' || path === '') throw actorErrors.bad_argument({ name: 'path', expected: 'a directory' })
  const directory = resolve(path)
  const known = mounts.get(directory)
  known?.registry.replace(options?.actors)
  const mount = known ?? new Mount(directory, { ...options })
  mounts.set(directory, mount)
  function close(): Promise<void> {
    if (mounts.get(directory) === mount) mounts.delete(directory)
    return mount.close()
  }
  const life = { start: () => mount.start(), close, stopping: mount.stopping.signal, [Symbol.asyncDispose]: close }
  return Object.assign(mount.gateway, life)
}

/**
 * Returns a handler through which `actorsOf` can call and follow these types, and webhooks reach their `onRequest`. It
 * offers nothing else of the store.
 *
 * @example
 * import { createServer } from 'node:http'
 * import { openActors } from 'orbitkv/actors'
 * import { actorHandler } from 'orbitkv/actors/http'
 *
 * const handler = actorHandler(await openActors('./data', { actors: [Counter] }), { types: [Counter] })
 * createServer(handler.node).on('upgrade', handler.upgrade).listen(3000, '127.0.0.1')
 */
export function actorHandler(actors: Actors, options: HandlerOptions): ActorHandler {
  // A bundler may give each route its own copy of the class, so `instanceof` would not do.
  if (typeof (actors as Partial<ActorGateway>)?.events !== 'function') {
    throw actorErrors.bad_argument({ name: 'actors', expected: 'the result of openActors or mountActors' })
  }
  const { stopping } = actors as { readonly stopping?: AbortSignal }
  return handlerOf(actors as ActorGateway, { ...options }, { clock: realClock, onError: warn, stopping })
}
