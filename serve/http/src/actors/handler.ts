/**
 * Serves embedded actors from the application's own HTTP server, with the routes and the WebSocket protocol of a
 * database server. There are no database users here, so a request can only call and follow the listed types, through
 * their own `authenticate`.
 */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { getRequestListener } from '@hono/node-server'
import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { type ActorGateway, type ActorType, actorErrors, typeNameOf } from '@orbitkv/actors'
import { MiB, minute, second } from '@orbitkv/base'
import { clusterVersionMax } from '@orbitkv/routing'
import { type Clock, PublicConnection } from '@orbitkv/runtime'
import * as v from 'valibot'
import { Caller } from '../access.ts'
import { toResponse } from '../api.ts'
import { httpConfig } from '../config.ts'
import { Dispatcher } from '../dispatcher.ts'
import { httpErrors, type Statuses } from '../errors.ts'
import { pathOf, refusal } from '../exchange.ts'
import { corsHeaders, isCrossOrigin, preflightHeaders } from '../origins.ts'
import { type Route, route } from '../route.ts'
import type { Upgraded } from '../server-socket.ts'
import { Sockets, senderOf } from '../sockets.ts'
import { Visitor } from '../visitor.ts'
import { callRoutes, followRoutes, loginRoute, typeStreamsRoute } from './call-routes.ts'
import { PathGuard } from './path-guard.ts'
import { textOf } from './requests.ts'
import {
  claimUpgrade,
  type Handshake,
  probeOf,
  refuseUpgrade,
  repeatHandshake,
  routeUpgrade,
  upgradeListeners,
} from './upgrades.ts'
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
  /**
   * Listens to the `upgrade` event of a Node server. It passes each handshake through the server's routes and middleware,
   * and accepts the WebSocket if that reaches this handler. Without it, clients use plain HTTP.
   */
  readonly upgrade: (request: IncomingMessage, socket: Duplex, head: Buffer) => void
  /** Refuses new requests and ends the open streams, so that the server can close. */
  readonly close: () => void
}

interface HandlerHost {
  readonly clock: Clock
  readonly onError: (error: unknown) => void
  /** Only a mount has it. Once it is aborted, calls are still answered, but nothing keeps a connection open. */
  readonly stopping?: AbortSignal | undefined
}

/** Room for the largest arguments, even if each byte is escaped. */
const bodyBytesMax = 8 * MiB
/** How often a WebSocket or subscription with a login goes through the application's middleware again. */
const loginMs = minute
/** How long calls may keep the WebSocket of a stopped mount open. Its client gets no events until it closes. */
const drainMsMax = 5 * second
const subscriptionPath = /^(GET .*\/events|PUT .*\/connection|POST \/v1\/actors\/[^/]+\/streams)(\?|$)/
const routePath = /\/v1\/(?:(?:actors|webhooks)\/.*|(?:cluster|actor-login)(?:\?.*)?)$/

/** The guard of each WebSocket. */
const guards = new WeakMap<Visitor, PathGuard>()

export function mountActors(
  gateway: ActorGateway,
  { types, allowedOrigins = [] }: HandlerOptions,
  { clock, onError, stopping }: HandlerHost,
): ActorHandler {
  if (!Array.isArray(types)) throw actorErrors.bad_argument({ name: 'types', expected: 'an array of definitions' })
  if (!Array.isArray(allowedOrigins)) throw actorErrors.bad_argument({ name: 'allowedOrigins', expected: 'an array' })
  const limits = httpConfig.parse({ allowedOrigins: allowedOrigins.join(), bodyBytesMax })
  // When a mount has closed, a client that tries again reaches the next instance.
  const statuses = stopping && { 503: ['actors.closed'] }
  // With `openActors`, middleware may guard each actor's own path, which a shared stream would bypass.
  const routes = routesOf(gateway, types.map(typeNameOf), statuses, stopping ? [typeStreamsRoute] : [])
  const dispatcher = new Dispatcher(routes, { clock, onError })
  const sockets = new Sockets({ ...limits, clock, dispatcher, isReady: () => true })
  const rights = ['orbit.actor', 'orbit.watch'].map((name) => ({ name, classes: [], isOpen: false }))
  const access = new AccessRegistry(new Catalogue(rights))
  // The standard request is built from `rawHeaders`, which lacks the changes of middleware.
  const node = getRequestListener((request, { incoming }) => answer(request, textsOf(incoming.headers)), {
    overrideGlobalObjects: false,
  })
  // Like the holder of a token, a caller has no user name to pass to `authenticate`.
  const grant = { user: access.users.default, scope: access.users.default }
  stopping?.addEventListener('abort', () => {
    dispatcher.closeStreams()
    sockets.drain()
    clock.after(drainMsMax, () => sockets.terminate())
  })
  if (stopping?.aborted) dispatcher.closeStreams()

  function admit(headers: IncomingHttpHeaders, visitor: Visitor): Caller {
    if (isCrossOrigin(headers) && !allowedOrigins.includes(headers.origin ?? '')) throw httpErrors.cross_origin()
    return new Caller(access, clock, { headers, socket: {}, visitor }, grant)
  }

  async function answer(request: Request, given: IncomingHttpHeaders): Promise<Response> {
    const { method, signal, url: href } = request
    const { host, pathname, search } = new URL(href)
    const headers: IncomingHttpHeaders = { host, ...given }
    const handshake = claimUpgrade(request, node)
    if (handshake !== undefined) return accept(handshake, headers)
    const cors = allowedOrigins.includes(headers.origin ?? '') ? corsHeaders(headers.origin!) : undefined
    if (cors !== undefined && method === 'OPTIONS') {
      return new Response(null, { status: 204, headers: { ...cors, ...preflightHeaders } })
    }
    const url = routePath.exec(pathname + search)?.[0] ?? '/'
    let caller: Caller | undefined
    const ended = new AbortController()
    const outgoing = await dispatcher.dispatch({
      method,
      url,
      href,
      headers,
      // A webhook may be the target of a link. `authenticate` then gets no cookies, as for any other origin.
      login: {
        caller: () =>
          (caller ??= admit(url.startsWith('/v1/webhooks/') ? {} : headers, new Visitor(headers, 'application'))),
      },
      readBody: () => readBody(request),
      onClose(end) {
        if (signal.aborted) end()
        for (const source of [signal, ended.signal]) source.addEventListener('abort', end)
      },
    })
    Object.assign(outgoing.headers, cors)
    // A server that is closing waits for the connections that become idle later.
    if (stopping?.aborted || (stopping && outgoing.events)) outgoing.headers.connection = 'close'
    // A compressing middleware would hold the events back.
    if (outgoing.events !== undefined) outgoing.headers['cache-control'] = 'no-store, no-transform'
    if (outgoing.events === undefined || method === 'HEAD') ended.abort()
    else if (hasLogin(headers) && subscriptionPath.test(`${method} ${url}`)) {
      // Only a new request passes the middleware again. The client resumes from its position.
      const timer = clock.after(loginMs, () => ended.abort())
      ended.signal.addEventListener('abort', () => timer.cancel())
    }
    return toResponse(outgoing, method === 'HEAD', () => ended.abort())
  }

  /** Only the application's middleware sees the response. */
  function accept(handshake: Handshake, headers: IncomingHttpHeaders): Response {
    const { request, url, socket, head, onRenewed } = handshake
    try {
      // A login may exempt webhooks or a public type, and their URLs can end like that of the socket.
      if (!handshake.isProbe && (routePath.test(url) || url.includes('?'))) throw httpErrors.no_such_route()
      const shown = handshake.isProbe ? headers : senderOf({ headers, socket: {} }).headers
      if (onRenewed !== undefined) {
        onRenewed(shown)
        return new Response(null, { status: 204 })
      }
      dispatcher.assertOpen()
      if (stopping?.aborted) throw httpErrors.unavailable({ reason: 'it is shutting down' })
      const visitor = new Visitor(shown, 'application')
      const caller = admit(shown, visitor)
      if (sockets.count >= limits.connectionsMax) throw httpErrors.unavailable({ reason: 'too many connections' })
      sockets.accept(request, { caller: () => caller }, () => upgradedFrom(socket, head))
      const probe = (method: string, path: string): Promise<boolean> =>
        new Promise((resolve) => routeHandshake(probeOf(handshake, method, path, resolve)))
      guards.set(visitor, new PathGuard(probe))
      if (hasLogin(handshake.sent)) watchLogin(handshake, visitor)
      return new Response(null, { status: 204 })
    } catch (error) {
      const { status, body } = refusal(dispatcher.describe(error))
      refuseUpgrade(socket, status, String(body))
      return new Response(null, { status })
    }
  }

  function upgradedFrom(socket: Duplex, head: Buffer): Upgraded | undefined {
    if (!socket.readable || !socket.writable) return void socket.destroy()
    socket.unshift(head)
    const connection = new PublicConnection((socket as Socket).setNoDelay())
    const client = access.clients.open('http', connection.remote, () => connection.destroy())
    return { connection, client, release: () => client.close() }
  }

  function watchLogin(handshake: Handshake, visitor: Visitor): void {
    const repeat = (): void => {
      timer = clock.after(loginMs, repeat)
      guards.get(visitor)?.forget()
      routeHandshake(repeatHandshake(handshake, (headers) => visitor.renew(headers)))
    }
    let timer = clock.after(loginMs, repeat)
    if (handshake.socket.destroyed) timer.cancel()
    handshake.socket.once('close', () => timer.cancel())
  }

  function routeHandshake(handshake: Handshake): void {
    const acceptUnrouted = (): Response => accept(handshake, textsOf(handshake.request.headers))
    routeUpgrade(handshake, node, clock, handshake.isChosen ? acceptUnrouted : undefined)
  }

  const handler: ActorHandler = {
    fetch: (request) => answer(request, Object.fromEntries(request.headers)),
    node,
    upgrade(request, socket, head) {
      // Node calls a listener on its server. Any other caller is the application, which has chosen this handler.
      const isChosen = stopping === undefined && this !== Object(socket).server
      routeHandshake({ request, url: request.url ?? '', socket, head, sent: { ...request.headers }, isChosen })
    },
    close() {
      dispatcher.close()
      sockets.drain()
    },
  }
  upgradeListeners.add(handler.upgrade)
  return handler
}

function hasLogin({ cookie, authorization }: IncomingHttpHeaders): boolean {
  return cookie !== undefined || authorization !== undefined
}

/** Middleware may set a name in any case, and a value of any type. The pseudo-headers of HTTP/2 are left out. */
function textsOf(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  const texts: IncomingHttpHeaders = {}
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined || value === null) delete texts[name.toLowerCase()]
    else if (name[0] !== ':') texts[name.toLowerCase()] = headerValueOf(String(value))
  }
  return texts
}

/** `Headers` refuses line breaks and characters beyond Latin-1, so those become spaces and the bytes of UTF-8. */
function headerValueOf(text: string): string {
  if (!/[\0\r\n\u0100-\uffff]/.test(text)) return text
  return Buffer.from(text.replace(/[\0\r\n]/g, ' ')).toString('latin1')
}

function routesOf(
  gateway: ActorGateway,
  types: readonly string[],
  statuses: Statuses | undefined,
  more: readonly Route[],
): Route[] {
  const restricted = (open: Route): Route => ({
    ...open,
    statuses: { ...open.statuses, ...statuses },
    handle(request) {
      const type = textOf(request, 'type')
      if (!types.includes(type)) throw actorErrors.unknown_type({ type: typeNameOf(type) })
      const { visitor } = request.caller
      const path = pathOf(request.url.slice(request.url.indexOf('/v1/')))
      const checked = visitor && guards.get(visitor)?.check(open.method, path)
      return checked === undefined ? open.handle(request) : checked.then(() => open.handle(request))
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
  return [discovery, loginRoute, ...[...routes, ...more].map(restricted)]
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
