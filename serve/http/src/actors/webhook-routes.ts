/** The routes that pass a plain HTTP request to an actor's `onRequest`. */

import { type ActorGateway, actorErrors } from '@orbitkv/actors'
import { type Route, rawBody, route } from '../route.ts'
import { authorized, senderOf, statuses } from './requests.ts'

const methods = ['GET', 'PUT', 'POST', 'DELETE'] as const
/** These describe one transfer, which the server does itself. */
const transferHeaders = [
  'connection',
  'keep-alive',
  'upgrade',
  'content-length',
  'content-encoding',
  'transfer-encoding',
]

/** On a server, `Authorization` is a database login, and a page from an actor must not act as the console. */
export function webhookRoutes(gateway: ActorGateway, place: 'server' | 'application'): Route[] {
  const hidden = place === 'server' ? ['authorization'] : []
  const routeOf = (method: Route['method'], hasRest: boolean): Route =>
    route({
      method,
      path: `/v1/webhooks/{type}/{id}${hasRest ? '/{path+}' : ''}`,
      allowsTrailingSlash: !hasRest,
      name: `${method.toLowerCase()}Webhook${hasRest ? 'Path' : ''}`,
      summary: "Pass the request to the actor's onRequest",
      ...(method !== 'GET' && { body: rawBody }),
      reply: 'bytes',
      statuses,
      async handle(request) {
        const { type, id } = authorized(request, 'orbit.actor', 'write')
        const { url, body = new Uint8Array(0), replyHeaders } = request
        if (!URL.canParse(url)) throw actorErrors.bad_argument({ name: 'Host', expected: 'a host name' })
        const headers = Object.entries(request.headers).flatMap(([name, value]): [string, string][] =>
          hidden.includes(name) ? [] : [[name, String(value)]],
        )
        const sender = { ...senderOf(request), connection: undefined, requestJob: request.job }
        const response = await gateway.request(type, id, { method, url, headers, body }, sender)
        for (const [name, value] of response.headers) if (!transferHeaders.includes(name)) replyHeaders[name] = value
        if (place === 'server') replyHeaders['content-security-policy'] = 'sandbox'
        return { status: response.status, bytes: response.body.length === 0 ? null : response.body }
      },
    })
  return methods.flatMap((method) => [routeOf(method, false), routeOf(method, true)])
}
