/**
 * The HTTP server. Every route passes through the same steps, in this order: origin check, authentication, rate limit,
 * validation, handler, error mapping. No body is read before its sender is authenticated.
 */

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { getRequestListener, type HttpBindings } from '@hono/node-server'
import { assert, KiB, OrbitError, second } from '@orbitkv/base'
import type { Address, Clock } from '@orbitkv/runtime'
import { Hono } from 'hono'
import { Caller, isLocalRequest, isLoopback, refuseCrossOrigin, type SharedAccess } from './access.ts'
import { type HttpLimits, httpConfig } from './config.ts'
import { type ErrorBody, errorBody, httpErrors } from './errors.ts'
import { EventStreams } from './event-streams.ts'
import { BodyReader, parseJson, parseQuery, percentDecode, validate } from './input.ts'
import { type HttpListener, type ListenerOptions, listenHttp } from './listener.ts'
import { type ApiRequest, type Route, rawBody } from './route.ts'

export interface HttpApiOptions {
  readonly access: SharedAccess
  readonly clock: Clock
  readonly limits?: Partial<HttpLimits>
  /** False lets other machines in without a password, as Redis does without protected mode. Default: true. */
  readonly isProtected?: boolean
  /** Receives errors without a code. Clients only see `http.internal`. */
  readonly onError: (error: unknown) => void
  /** Called when the status of a reply is known. */
  readonly onReply?: (route: string, status: number, durationMs: number) => void
}

/** Room for a range whose two bounds are percent-encoded keys of the largest size, and its cursor. */
const headerBytesMax = 64 * KiB

export class HttpApi {
  readonly #options: HttpApiOptions
  readonly #limits: HttpLimits
  readonly #routes: Route[] = []
  readonly #bodies: BodyReader
  readonly #streams = new EventStreams()
  #listener: HttpListener | undefined
  #isLocalOnly = true
  #shutdown: OrbitError | undefined

  constructor(options: HttpApiOptions) {
    this.#options = options
    this.#limits = httpConfig.parse({ ...options.limits })
    this.#bodies = new BodyReader(this.#limits.bodyBytesMax)
  }

  get routes(): readonly Route[] {
    return this.#routes
  }

  get connections(): number {
    return this.#listener?.connections ?? 0
  }

  add(...routes: readonly Route[]): void {
    assert(this.#listener === undefined, 'routes are added before the server listens')
    this.#routes.push(...routes)
  }

  /** Fails with `http.not_loopback`, `network.address_in_use` or `network.address_refused`. */
  async listen(where: Pick<ListenerOptions, 'network' | 'address' | 'isShared'>): Promise<Address> {
    const { access, clock, isProtected = true } = this.#options
    const { host } = where.address
    const { isEnabled, isOpen } = access.users.default
    if (isProtected && isEnabled && isOpen && !isLoopback(host)) throw httpErrors.not_loopback({ host })
    this.#isLocalOnly = isProtected || isLoopback(host)
    const handle = getRequestListener(this.#buildApp().fetch, {
      errorHandler: () => errorResponse(errorBody(httpErrors.bad_request({ problem: 'malformed URL or Host header' }))),
    })
    this.#listener = await listenHttp({ ...where, ...this.#limits, clock, headerBytesMax }, handle)
    return this.#listener.address
  }

  /** Refuses new requests, ends event streams, and gives the requests in progress this long to finish. */
  async close(graceMs = 0): Promise<void> {
    this.#shutdown = httpErrors.unavailable({ reason: 'it is shutting down' })
    this.#streams.closeAll(this.#shutdown)
    await this.#listener?.close(graceMs)
  }

  #buildApp(): Hono<{ Bindings: HttpBindings }> {
    // The path as sent: URL normalization would turn the key `a/../b` into `b`.
    const app = new Hono<{ Bindings: HttpBindings }>({ getPath: (_, options) => pathOf(options?.env?.incoming.url) })
    for (const route of this.#routes) {
      const pattern = route.path.replace(/\{(\w+)\}/g, ':$1').replace(/\{(\w+)\+\}/, ':$1{.+}')
      const segments = route.path.split('/')
      app.on(route.method, pattern, ({ env }) => this.#respond(route, new RouteRequest(segments, env.incoming), env))
    }
    return app.notFound(({ req }) => {
      const methods = ['GET', 'PUT', 'POST', 'DELETE']
      const allow = methods.filter((method) => app.router.match(method, req.path)[0].length > 0).join(', ')
      if (allow === '') return errorResponse(errorBody(httpErrors.no_such_route()))
      return errorResponse(errorBody(httpErrors.method_not_allowed({ allow })), { allow })
    })
  }

  async #respond(route: Route, request: RouteRequest, { incoming, outgoing }: HttpBindings): Promise<Response> {
    const { clock, onReply } = this.#options
    const startedMs = clock.monotonic()
    const headers = request.replyHeaders
    let response: Response
    try {
      if (this.#shutdown !== undefined) throw this.#shutdown
      const caller = route.isPublic === true ? undefined : this.#admit(incoming)
      request.authenticated = caller
      if (route.query !== undefined) request.query = validate(route.query, parseQuery(request.queryText), 'query')
      if (route.body !== undefined) {
        const body = await this.#bodies.read(incoming)
        caller?.countBytes(body.length)
        request.body = route.body === rawBody ? body : validate(route.body, parseJson(body), 'body')
      }
      const reply = await route.handle(request)
      if ('events' in reply) {
        const stream = await this.#streams.open(reply.events, {
          response: outgoing,
          describeError: (error) => this.#describe(error, route),
          onBytes: (bytes) => caller?.countBytes(bytes),
        })
        response = new Response(stream, { headers: { ...headers, 'content-type': 'text/event-stream' } })
      } else {
        const body = 'json' in reply ? `${JSON.stringify(reply.json)}\n` : reply.bytes
        headers['content-type'] ??= 'json' in reply ? 'application/json' : 'application/octet-stream'
        caller?.countBytes(body?.length ?? 0)
        response = new Response(body, { status: reply.status ?? 200, headers })
      }
    } catch (error) {
      const body = this.#describe(error, route)
      // A Basic challenge to a script's request would open the browser's own login dialog.
      const scheme = incoming.headers['sec-fetch-dest'] === 'empty' ? 'Bearer' : 'Basic'
      if (body.status === 401) headers['www-authenticate'] = `${scheme} realm="OrbitKV"`
      response = errorResponse(body, headers)
    }
    onReply?.(route.name, response.status, clock.monotonic() - startedMs)
    return response
  }

  #admit(incoming: IncomingMessage): Caller {
    refuseCrossOrigin(incoming)
    const caller = new Caller(this.#options.access, this.#options.clock, incoming)
    if (caller.user.isOpen && this.#isLocalOnly && !isLocalRequest(incoming)) throw httpErrors.not_local()
    caller.admit()
    return caller
  }

  #describe(error: unknown, { statuses }: Route): ErrorBody {
    if (error instanceof OrbitError) return errorBody(error, statuses)
    this.#options.onError(error)
    return errorBody(httpErrors.internal())
  }
}

class RouteRequest implements ApiRequest {
  readonly isHead: boolean
  readonly headers: IncomingHttpHeaders
  /** Stored values must never be rendered as a page, nor served from a cache. */
  readonly replyHeaders: Record<string, string> = { 'x-content-type-options': 'nosniff', 'cache-control': 'no-store' }
  readonly queryText: string
  query: unknown
  body: unknown
  authenticated: Caller | undefined
  readonly #template: readonly string[]
  readonly #path: string

  constructor(template: readonly string[], { method, headers, url = '' }: IncomingMessage) {
    this.isHead = method === 'HEAD'
    this.headers = headers
    this.#template = template
    this.#path = pathOf(url)
    this.queryText = url.slice(this.#path.length + 1)
  }

  get caller(): Caller {
    assert(this.authenticated !== undefined, 'a public route has no caller')
    return this.authenticated
  }

  param(name: string): Buffer {
    const path = this.#path
    let start = 0
    for (const segment of this.#template) {
      const slash = path.indexOf('/', start)
      if (segment[0] === '{') {
        if (segment === `{${name}+}`) return percentDecode(path.slice(start))
        if (segment === `{${name}}`) return percentDecode(path.slice(start, slash < 0 ? undefined : slash))
      }
      start = slash + 1
    }
    assert(false, `the path has the parameter ${name}`)
  }
}

function pathOf(url = ''): string {
  const end = url.indexOf('?')
  return end < 0 ? url : url.slice(0, end)
}

function errorResponse(error: ErrorBody, headers: Record<string, string> = {}): Response {
  const { status, details } = error
  headers['content-type'] = 'application/json'
  if (status === 429 || status === 503) headers['retry-after'] = String(Math.ceil(Number(details.waitMs ?? 1) / second))
  return new Response(`${JSON.stringify({ error })}\n`, { status, headers })
}
