/** `orbitkv/actors/http`: serves embedded actors to browsers from the application's own HTTP server. */

import '../node-version.ts'

import { type ActorGateway, type Actors, actorErrors } from '@orbitkv/actors'
import { type ActorHandler, type HandlerOptions, mountActors } from '@orbitkv/http/actors'
import { realClock } from '@orbitkv/runtime'

export type { ActorHandler, HandlerOptions }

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
    throw actorErrors.bad_argument({ name: 'actors', expected: 'the result of openActors' })
  }
  const onError = (error: unknown): void => process.emitWarning(error instanceof Error ? error : String(error))
  return mountActors(actors as ActorGateway, { ...options }, { clock: realClock, onError })
}
