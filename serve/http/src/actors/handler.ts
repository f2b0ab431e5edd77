/**
 * Serves embedded actors from the application's own HTTP server, with the routes and the WebSocket protocol of a
 * database server. There are no database users here, so a request can only call and follow the listed types, through
 * their own `authenticate`.
 */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { getRequestListener } from '@hono/node-server'
import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { type ActorGateway, type ActorType, actorErrors, typeNameOf } from '@orbitkv/actors'
import { MiB } from '@orbitkv/base'
import { clusterVersionMax } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { socketPath } from '@orbitkv/wire'
import * as v from 'valibot'
import { Caller } from '../access.ts'
import { toResponse } from '../api.ts'
import { httpConfig } from '../config.ts'
import { Dispatcher, refusal } from '../dispatcher.ts'
import { httpErrors } from '../errors.ts'
import { corsHeaders, isCrossOrigin, preflightHeaders } from '../origins.ts'
import { type Route, route } from '../route.ts'
import { Sockets, senderOf } from '../sockets.ts'
import { callRoutes, followRoutes } from './call-routes.ts'
import { textOf } from './requests.ts'
import { webhookRoutes } from './webhook-routes.ts'

export interface HandlerOptions {
  /** The types that requests may reach. Anyone may call one that has no `authenticate`. */
  readonly types: readonly ActorType[]
  /** The other origins whose pages may call, such as `https://app.example`. */
  readonly allowedOrigins?: readonly string[]
}

/** Each function may be passed on without its object. The handler can be mounted under any path. */
export interface ActorHandler {
  /** Answers a request, for Hono, a Next.js route and other hosts of standard handlers. */
  readonly fetch: (request: Request) => Promise<Response>
  /** Answers a request of `node:http` or Express. Mount it before any middleware that reads the body. */
  readonly node: (request: IncomingMessage, response: ServerResponse) => Promise<void>
  /** Listens to the `upgrade` event of a Node server, and accepts WebSockets. Without it, clients use plain HTTP. */
  readonly upgrade: (request: IncomingMessage, socket: Duplex, head: Buffer) => void
  /** Refuses new requests and ends the open streams, so that the server can close. */
  readonly close: () => void
}

/** Room for the largest arguments, even if each byte is escaped. */
const bodyBytesMax = 8 * MiB
const routePath = /\/v1\/(?:(?:actors|webhooks)\/.*|cluster(?:\?.*)?)$/

export function mountActors(
  gateway: ActorGateway,
  { types, allowedOrigins = [] }: HandlerOptions,
  { clock, onError }: { readonly clock: Clock; readonly onError: (error: unknown) => void },
): ActorHandler {
  if (!Array.isArray(types)) throw actorErrors.bad_argument({ name: 'types', expected: 'an array of definitions' })
  if (!Array.isArray(allowedOrigins)) throw actorErrors.bad_argument({ name: 'allowedOrigins', expected: 'an array' })
  const limits = httpConfig.parse({ allowedOrigins: allowedOrigins.join(), bodyBytesMax })
  const dispatcher = new Dispatcher(routesOf(gateway, types.map(typeNameOf)), { clock, onError })
  const sockets = new Sockets({ ...limits, clock, dispatcher, isReady: () => true })
  const rights = ['orbit.actor', 'orbit.watch'].map((name) => ({ name, classes: [], isOpen: false }))
  const access = new AccessRegistry(new Catalogue(rights))
  // Like the holder of a token, this caller has no user name to pass to `authenticate`.
  const anyone = new Caller(
    access,
    clock,
    { headers: {}, socket: {} },
    { user: access.users.default, scope: access.users.default },
  )

  function admit(headers: IncomingHttpHeaders): Caller {
    if (isCrossOrigin(headers) && !allowedOrigins.includes(headers.origin ?? '')) throw httpErrors.cross_origin()
    return anyone
  }

  async function answer(request: Request): Promise<Response> {
    const { method, signal, url: href } = request
    const { host, pathname, search } = new URL(href)
    const headers: IncomingHttpHeaders = { host, ...Object.fromEntries(request.headers) }
    const cors = allowedOrigins.includes(headers.origin ?? '') ? corsHeaders(headers.origin!) : undefined
    if (cors !== undefined && method === 'OPTIONS') {
      return new Response(null, { status: 204, headers: { ...cors, ...preflightHeaders } })
    }
    const url = routePath.exec(pathname + search)?.[0] ?? '/'
    const ended = new AbortController()
    const outgoing = await dispatcher.dispatch({
      method,
      url,
      href,
      headers,
      // `onRequest` judges its senders itself, and may be the target of a link.
      login: { caller: () => (url.startsWith('/v1/webhooks/') ? anyone : admit(headers)) },
      readBody: () => readBody(request),
      onClose(end) {
        if (signal.aborted) end()
        for (const source of [signal, ended.signal]) source.addEventListener('abort', end)
      },
    })
    Object.assign(outgoing.headers, cors)
    // A compressing middleware would hold the events back.
    if (outgoing.events !== undefined) outgoing.headers['cache-control'] = 'no-store, no-transform'
    if (outgoing.events === undefined || method === 'HEAD') ended.abort()
    return toResponse(outgoing, method === 'HEAD', () => ended.abort())
  }

  function upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    // Other WebSockets are the application's. If it has no listener for them, Node would leave them open.
    const isOwn = request.url?.endsWith(socketPath) === true
    if (!isOwn && Object(socket).server?.listenerCount('upgrade') !== 1) return
    socket.on('error', () => {})
    try {
      if (!isOwn) throw httpErrors.no_such_route()
      dispatcher.assertOpen()
      const caller = admit(senderOf(request).headers)
      if (sockets.count >= limits.connectionsMax) throw httpErrors.unavailable({ reason: 'too many connections' })
      const { remoteAddress: host = '', remotePort: port = 0 } = request.socket
      const client = access.clients.open('http', { host, port }, () => socket.destroy())
      socket.once('close', () => client.close())
      sockets.accept(request, Object.assign(socket, { client }), { caller: () => caller }, head)
    } catch (error) {
      const { status, body } = refusal(dispatcher.describe(error))
      socket.end(`HTTP/1.1 ${status} Refused\r\nconnection: close\r\n\r\n${body}`, () => socket.destroy())
    }
  }

  return {
    fetch: answer,
    node: getRequestListener(answer, { overrideGlobalObjects: false }),
    upgrade,
    close() {
      dispatcher.close()
      sockets.drain()
    },
  }
}

function routesOf(gateway: ActorGateway, types: readonly string[]): Route[] {
  const restricted = (open: Route): Route => ({
    ...open,
    handle(request) {
      const type = textOf(request, 'type')
      if (!types.includes(type)) throw actorErrors.unknown_type({ type: typeNameOf(type) })
      return open.handle(request)
    },
  })
  const discovery = route({
    method: 'GET',
    path: '/v1/cluster',
    name: 'cluster',
    summary: 'Tell a client that there are no other nodes',
    reply: v.unknown(),
    handle: () => ({ json: { nodes: [], slots: [], clusterVersion: clusterVersionMax } }),
  })
  const routes = [...callRoutes(gateway), ...followRoutes(gateway), ...webhookRoutes(gateway, 'application')]
  return [discovery, ...routes.map(restricted)]
}

async function readBody({ body, bodyUsed, headers }: Request): Promise<Buffer> {
  if (bodyUsed) throw httpErrors.bad_request({ problem: 'a middleware has already read the body' })
  if ((headers.get('content-encoding') ?? 'identity') !== 'identity') throw httpErrors.unsupported_encoding()
  const chunks: Uint8Array[] = []
  let bytes = 0
  try {
    for await (const chunk of body ?? []) {
      bytes += chunk.length
      if (bytes > bodyBytesMax) break
      chunks.push(chunk)
    }
  } catch (error) {
    throw httpErrors.bad_request({ problem: 'the body is incomplete' }, error)
  }
  if (bytes > bodyBytesMax) throw httpErrors.body_too_large({ max: bodyBytesMax, unit: 'bytes' })
  // Otherwise a call would run without its arguments.
  if (bytes < Number(headers.get('content-length'))) {
    throw httpErrors.bad_request({ problem: 'a middleware has already read the body' })
  }
  return Buffer.concat(chunks, bytes)
}
