/** The routes of embedded actors on their directory's socket. Spec of the relay: docs/formats/client-wire-v1.md */

import { actorErrors, type Embedded } from '@orbitkv/actors'
import { type Call, toPlainError } from '@orbitkv/routing'
import type { Store } from '@orbitkv/store'
import { decode, encode } from '@orbitkv/transport'
import { type Route, rawBody, route } from '../route.ts'
import { actorRoutes } from './routes.ts'

export const relayPath = '/v1/actor-relay'

export function ownerRoutes(actors: Embedded<Store>): Route[] {
  const { endpoint } = actors
  const relay = route({
    method: 'POST',
    path: relayPath,
    name: 'relayActorCall',
    summary: 'Answer another instance of the application, as a shard answers another node',
    body: rawBody,
    reply: 'bytes',
    async handle({ body }) {
      const reply = endpoint.call(decode(Buffer.from(body)) as Call)
      return { bytes: encode(await reply.catch((error: unknown) => ({ error: toPlainError(error) }))) }
    },
  })
  // A client tries this refusal again, and so reaches the next owner.
  const whileServing = (open: Route): Route => ({
    ...open,
    handle(request) {
      endpoint.assertServing()
      return open.handle(request)
    },
  })
  const reload = (): Promise<never> => Promise.reject(actorErrors.not_reloadable())
  return [relay, ...actorRoutes(actors, { reload }).map(whileServing)]
}
