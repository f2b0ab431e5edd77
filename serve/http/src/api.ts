/** The HTTP server: turns HTTP requests into calls of the dispatcher, and hands WebSocket upgrades to sockets.ts. */

import type { IncomingMessage } from 'node:http'
import { getRequestListener, type HttpBindings } from '@hono/node-server'
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response'
import { assert } from '@orbitkv/base'
import type { Router } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import { headBytesMax, socketPath } from '@orbitkv/wire'
import { isLoopback, type Sender, type SharedAccess } from './access.ts'
import { type HttpLimits, httpConfig } from './config.ts'
import type { ConnectionSocket } from './connection-socket.ts'
import { Dispatcher, type DispatcherOptions } from './dispatcher.ts'
import { errorBody, httpErrors } from './errors.ts'
import type { EncodedEvent } from './event-streams.ts'
import { type Outgoing, pathOf, refusal } from './exchange.ts'
import { readBody } from './input.ts'
import { type HttpListener, type ListenerOptions, listenHttp } from './listener.ts'
import { Login, type LoginRules } from './login.ts'
import { corsHeaders, preflightHeaders } from './origins.ts'
import { TrustedProxies } from './proxies.ts'
import type { Route } from './route.ts'
import type { ServerInfo } from './routes/server.ts'
import { Sockets, senderOf } from './sockets.ts'
import { Tokens } from './tokens.ts'
import { Visitor } from './visitor.ts'

export interface HttpApiOptions extends DispatcherOptions {
  readonly access: SharedAccess
  readonly limits?: Partial<HttpLimits>
  /** If false, other machines may connect without a password, as in Redis without protected mode. Default: true. */
  readonly isProtected?: boolean
}

/** What exists once the server listens. */
interface Serving {
  readonly rules: LoginRules
  readonly dispatcher: Dispatcher
  readonly sockets: Sockets
}

export class HttpApi {
  readonly #options: HttpApiOptions
  readonly #limits: HttpLimits
  readonly #proxies: TrustedProxies
  readonly #routes: Route[] = []
  #node: { readonly tokens: Tokens; readonly info: ServerInfo } | undefined
  #serving: Serving | undefined
  #listener: HttpListener | undefined

  constructor(options: HttpApiOptions) {
    this.#options = options
    this.#limits = httpConfig.parse({ ...options.limits })
    this.#proxies = new TrustedProxies(this.#limits.trustedProxies)
  }

  get routes(): readonly Route[] {
    return this.#routes
  }

  get connections(): number {
    return this.#listener?.connections ?? 0
  }

  /** The number of connections that are WebSockets. */
  get webSockets(): number {
    return this.#serving?.sockets.count ?? 0
  }

  add(...routes: readonly Route[]): void {
    assert(this.#listener === undefined, 'routes are added before the server listens')
    this.#routes.push(...routes)
  }

  /** Gives the server the shards that keep its tokens, and the readiness that it reports in pongs. */
  attach(router: Router, info: ServerInfo): Tokens {
    this.#node = { tokens: new Tokens(router, this.#options.access), info }
    return this.#node.tokens
  }

  /** Fails with `http.not_loopback`, `network.address_in_use` or `network.address_refused`. */
  async listen(where: Pick<ListenerOptions, 'network' | 'address' | 'isShared'>): Promise<Address> {
    const { access, clock, isProtected = true } = this.#options
    const { host } = where.address
    const { isEnabled, isOpen } = access.users.default
    if (isProtected && isEnabled && isOpen && !isLoopback(host)) throw httpErrors.not_loopback({ host })
    const allowedOrigins = new Set(this.#limits.allowedOrigins.split(',').filter(Boolean))
    const rules = {
      access,
      clock,
      allowedOrigins,
      isLocalOnly: isProtected || isLoopback(host),
      tokens: this.#node?.tokens,
    }
    const dispatcher = new Dispatcher(this.#routes, this.#options)
    const isReady = (): boolean => this.#node?.info.notReady() === undefined
    const serving = { rules, dispatcher, sockets: new Sockets({ ...this.#limits, clock, dispatcher, isReady }) }
    this.#serving = serving
    const handle = getRequestListener((_, bindings) => this.#respond(serving, bindings as HttpBindings), {
      // HAProxy's health checks have no Host.
      hostname: 'localhost',
      errorHandler: () =>
        toResponse(refusal(errorBody(httpErrors.bad_request({ problem: 'malformed URL or Host header' })))),
    })
    const limits = { ...this.#limits, headerBytesMax: headBytesMax }
    this.#listener = await listenHttp({ ...where, ...limits, clock, clients: access.clients }, handle)
    return this.#listener.address
  }

  /** Refuses new requests, ends event streams, and gives the requests in progress this long to finish. */
  async close(graceMs = 0): Promise<void> {
    this.#serving?.dispatcher.close()
    this.#serving?.sockets.drain()
    await this.#listener?.close(graceMs)
  }

  async #respond(serving: Serving, { incoming, outgoing: response }: HttpBindings): Promise<Response> {
    const { method = '', url = '', headers } = incoming
    const { client } = incoming.socket as unknown as ConnectionSocket
    const { origin = '' } = headers
    const cors = serving.rules.allowedOrigins.has(origin) ? corsHeaders(origin) : undefined
    if (cors !== undefined && method === 'OPTIONS') {
      return new Response(null, { status: 204, headers: { ...cors, ...preflightHeaders } })
    }
    const isUpgrade = headers.upgrade?.toLowerCase() === 'websocket' && pathOf(url) === socketPath
    const outgoing = isUpgrade
      ? await this.#upgrade(serving, incoming)
      : await serving.dispatcher.dispatch({
          method,
          url,
          headers,
          login: this.#loginOf(serving.rules, incoming),
          readBody: () => readBody(incoming, client, this.#limits.bodyBytesMax),
          onClose: (end) => (response.destroyed ? end() : void response.once('close', end)),
        })
    if (outgoing === undefined) return RESPONSE_ALREADY_SENT
    if (client.isRefused) outgoing.headers.connection = 'close'
    // A Basic challenge to a script's request would open the browser's own login dialog.
    const scheme = isUpgrade || headers['sec-fetch-dest'] === 'empty' ? 'Bearer' : 'Basic'
    if (outgoing.status === 401) outgoing.headers['www-authenticate'] = `${scheme} realm="OrbitKV"`
    if (cors !== undefined) Object.assign(outgoing.headers, cors)
    return toResponse(outgoing, method === 'HEAD')
  }

  #loginOf(rules: LoginRules, { headers, socket }: Sender): Login {
    const remoteAddress = this.#proxies.clientOf(socket.remoteAddress ?? '', headers['x-forwarded-for'])
    const visitor = new Visitor(headers, 'server')
    return new Login(rules, { headers, socket: { remoteAddress, client: socket.client }, visitor })
  }

  /** Resolves to the refusal, if there is one. */
  async #upgrade({ rules, dispatcher, sockets }: Serving, incoming: IncomingMessage): Promise<Outgoing | undefined> {
    try {
      const login = this.#loginOf(rules, senderOf(incoming))
      await login.caller()
      dispatcher.assertOpen()
      sockets.accept(incoming, login, () => this.#listener?.detach(incoming.socket))
      return undefined
    } catch (error) {
      return refusal(dispatcher.describe(error))
    }
  }
}

/** `onEnd` is called when a stream of events has ended, or its reader has cancelled it. */
export function toResponse({ status, headers, body, events }: Outgoing, isHead = false, onEnd?: () => void): Response {
  // Stored values must never be rendered as a page, nor served from a cache.
  headers['x-content-type-options'] ??= 'nosniff'
  headers['cache-control'] ??= 'no-store'
  // By default nginx holds events back until its buffer is full.
  if (events !== undefined) Object.assign(headers, { 'content-type': 'text/event-stream', 'x-accel-buffering': 'no' })
  else headers['content-type'] ??= typeof body === 'string' ? 'application/json' : 'application/octet-stream'
  if (isHead) return new Response(null, { status, headers })
  if (events === undefined) return new Response(body as string | Uint8Array<ArrayBuffer> | null, { status, headers })
  const chunks = serverSentEvents(events)
  const source = {
    async pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
      const { done, value } = await chunks.next()
      if (!done) return controller.enqueue(value)
      onEnd?.()
      controller.close()
    },
    cancel: () => onEnd?.(),
  }
  return new Response(new ReadableStream(source, { highWaterMark: 0 }), { status, headers })
}

/** Streams that send the same event one after the other share its bytes. */
let newest: { readonly encoded: EncodedEvent; readonly bytes: Uint8Array } | undefined

async function* serverSentEvents(events: AsyncIterable<EncodedEvent>): AsyncGenerator<Uint8Array> {
  for await (const encoded of events) {
    if (newest?.encoded !== encoded) {
      const { event, id, data } = encoded
      newest = {
        encoded,
        bytes: Buffer.from(`event: ${event}\n${id === undefined ? '' : `id: ${id}\n`}data: ${data}\n\n`),
      }
    }
    yield newest.bytes
  }
}
