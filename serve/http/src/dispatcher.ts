/**
 * Runs a request, whether it came over HTTP or in a WebSocket frame. Every route passes through the same steps, in this order:
 * origin check, authentication, rate limit, intake, validation, handler, error mapping. No body is read before its sender is
 * authenticated.
 */

import type { IncomingHttpHeaders } from 'node:http'
import type { RequestRecord } from '@orbitkv/access'
import { andFinally, andThen, assert, type Eventually, OrbitError, orRejected, second } from '@orbitkv/base'
import { type Arrival, type Intake, type IntakeEntry, Job } from '@orbitkv/routing'
import { type Clock, TimeSlice } from '@orbitkv/runtime'
import type { RequestHead } from '@orbitkv/wire'
import { RegExpRouter } from 'hono/router/reg-exp-router'
import { SmartRouter } from 'hono/router/smart-router'
import { TrieRouter } from 'hono/router/trie-router'
import { Caller } from './access.ts'
import { type ErrorBody, errorBody, httpErrors } from './errors.ts'
import { type EncodedEvent, EventStreams } from './event-streams.ts'
import { parseJson, parseQuery, percentDecode, validate } from './input.ts'
import type { Login } from './login.ts'
import { type ApiRequest, type EventSource, type Route, rawBody } from './route.ts'
import { encodeInSlices, hasLongList } from './slices.ts'

export interface Incoming {
  readonly method: string
  readonly url: string
  /** The whole URL, if `url` is only the part below the path where the routes are mounted. */
  readonly href?: string
  readonly headers: IncomingHttpHeaders
  readonly login: Pick<Login, 'caller'>
  /** Whether its events travel in another request's stream, which counts their bytes. */
  readonly isCarried?: boolean
  /** The size of the body, for a request that has no `content-length`. */
  readonly bodyBytes?: number
  readBody(): Buffer | Promise<Buffer>
  /** For a stream, or a request that waits: registers what to call once the client is gone. */
  onClose(end: () => void): void
  /**
   * Registers what to call once the client has cancelled the request, which only a WebSocket can. The end of the connection
   * does not count, even by a reset, since a program may send a write and exit with unread replies.
   */
  onAbandon?(end: () => void): void
}

export interface Outgoing {
  readonly status: number
  readonly headers: Record<string, string>
  /** A string body is JSON. */
  readonly body: string | Uint8Array | null
  readonly events?: AsyncIterable<EncodedEvent>
  /** What the body says, if the request was refused. */
  readonly error?: ErrorBody
}

export interface DispatcherOptions {
  readonly clock: Clock
  /** Receives errors without a code. Clients only see `http.internal`. */
  readonly onError: (error: unknown) => void
  /** Called when the status of a reply is known. */
  readonly onReply?: (route: string, status: number, durationMs: number, record?: RequestRecord) => void
}

interface Target {
  readonly route: Route
  /** The segments of its path. */
  readonly template: readonly string[]
  /** Caches the parsed query, since a client sends the same one repeatedly. */
  lastQuery?: { readonly text: string; readonly value: unknown }
}

interface Resolved extends Pick<Incoming, 'method' | 'url'> {
  readonly path: string
  readonly target: Target | undefined
}

type Handled = Pick<Outgoing, 'status' | 'body'> | { readonly events: EventSource }

const methods = ['GET', 'PUT', 'POST', 'DELETE']

export class Dispatcher {
  readonly #options: DispatcherOptions
  readonly #router = new SmartRouter<Target>({ routers: [new RegExpRouter(), new TrieRouter()] })
  readonly #streams = new EventStreams()
  readonly #intakes: readonly Intake[]
  /** The intake whose requests no other may overtake. */
  readonly #ordered: Intake | undefined
  #resolved: Resolved | undefined
  #shutdown: OrbitError | undefined

  constructor(routes: readonly Route[], options: DispatcherOptions) {
    this.#options = options
    this.#intakes = routes.flatMap(({ intake }) => intake ?? [])
    this.#ordered = routes.find(({ keepsOrder }) => keepsOrder)?.intake
    for (const route of routes) {
      const pattern = route.path.replace(/\{(\w+)\}/g, ':$1').replace(/\{(\w+)\+\}/, ':$1{.+}')
      const target = { route, template: route.path.split('/') }
      this.#router.add(route.method, pattern, target)
      if (route.allowsTrailingSlash === true) this.#router.add(route.method, `${pattern}/`, target)
    }
  }

  /** The number of requests that wait because the worker is overloaded. */
  get waitingCount(): number {
    let count = 0
    for (const intake of this.#intakes) count += intake.waitingCount
    return count
  }

  /** Never rejects. */
  async dispatch(incoming: Incoming): Promise<Outgoing> {
    return await this.dispatchAtOnce(incoming)
  }

  /** Like `dispatch`, but it returns a promise only if the request waits or fails. */
  dispatchAtOnce(incoming: Incoming): Eventually<Outgoing> {
    const { clock, onReply } = this.#options
    const { path, target } = this.#resolve(incoming)
    if (target === undefined) return this.#notFound(path)
    const { route } = target
    const startedMs = clock.monotonic()
    const request = new RouteRequest(this, target.template, path, incoming, new TimeSlice(clock, incoming.login))
    const finish = (outgoing: Outgoing): Outgoing => {
      if (route.isAudited === true) request.authenticated?.audit(route.name, outcomeOf(outgoing.status), path)
      const durationMs = clock.monotonic() - startedMs
      onReply?.(route.name, outgoing.status, durationMs, request.record)
      return outgoing
    }
    const outgoing = orRejected(() => {
      this.assertOpen()
      const found = route.isPublic === true ? undefined : incoming.login.caller()
      return andThen(found, (caller) => this.#admit(target, request, incoming, caller, startedMs))
    })
    if (!(outgoing instanceof Promise)) return finish(outgoing)
    return outgoing.then(finish, (error) => finish(refusal(this.describe(error, route), request.replyHeaders)))
  }

  /** Implements `ApiRequest.follow`. */
  async *follow(
    [method, url, headers]: RequestHead,
    { login }: Incoming,
    signal: AbortSignal,
  ): AsyncIterable<EncodedEvent> {
    const route = this.#find(method, pathOf(url))?.route
    const isSubscription = route?.reply === 'events' && route.body === undefined
    const onClose = (end: () => void): void => (signal.aborted ? end() : signal.addEventListener('abort', end))
    const { events, body } = isSubscription
      ? await this.dispatch({ method, url, headers, login, isCarried: true, readBody: () => Buffer.alloc(0), onClose })
      : refusal(errorBody(httpErrors.no_such_route()))
    yield* events ?? [{ event: 'error', data: String(body) }]
  }

  /** Refuses new requests and ends the event streams. */
  close(): void {
    this.#shutdown = this.closeStreams()
  }

  /** Ends the event streams, and later ones too, with the returned error. */
  closeStreams(): OrbitError {
    const reason = httpErrors.unavailable({ reason: 'it is shutting down' })
    this.#streams.closeAll(reason)
    return reason
  }

  assertOpen(): void {
    if (this.#shutdown !== undefined) throw this.#shutdown
  }

  describe(error: unknown, route?: Route): ErrorBody {
    if (error instanceof OrbitError) return errorBody(error, route?.statuses)
    this.#options.onError(error)
    return errorBody(httpErrors.internal())
  }

  #admit(
    target: Target,
    request: RouteRequest,
    incoming: Incoming,
    caller: Caller | undefined,
    startedMs: number,
  ): Eventually<Outgoing> {
    const { route } = target
    if (route.exemptRight === undefined || !caller?.mayRun(route.exemptRight)) caller?.admit()
    // Keys are in the URL, so it counts against the byte limit.
    caller?.countBytes(incoming.url.length)
    request.authenticated = route.reply === 'events' ? caller?.forStream() : caller
    const { intake } = route
    const ordered = this.#ordered
    const connection = caller?.client
    const follows = intake !== ordered && connection !== undefined && ordered?.holdsBack(connection) === true
    if (intake === undefined && !follows) return this.#run(target, request, incoming, caller, startedMs)
    const run = (): Eventually<Outgoing> => this.#run(target, request, incoming, caller, startedMs)
    const arrival = (): Arrival => ({
      connection,
      timeoutMs: () => request.entry?.leftMs ?? timeoutOf(target, incoming.url),
      job: request.job,
      weight:
        target.route.placesOf?.(Number(incoming.bodyBytes ?? incoming.headers['content-length'] ?? Infinity)) || 1,
      onClose: (end) => incoming.onClose(end),
    })
    const runIn = (own: Intake): Eventually<Outgoing> =>
      andThen(own.enter(arrival()), (entry) => {
        request.entry = request.entry === undefined ? entry : { ...request.entry, ...entry }
        return andFinally(run, entry.leave)
      })
    if (!follows) return runIn(intake!)
    return andThen(ordered.enter(arrival()), (entry) => {
      entry.leave()
      request.entry = entry
      return intake === undefined ? run() : runIn(intake)
    })
  }

  #run(
    target: Target,
    request: RouteRequest,
    incoming: Incoming,
    caller: Caller | undefined,
    startedMs: number,
  ): Eventually<Outgoing> {
    const { route } = target
    const { path, replyHeaders: headers, entry } = request
    const query = queryOf(target, incoming.url.slice(path.length + 1))
    // Without a timeout, each route has its own default.
    const isShortened = entry?.leftMs !== undefined && Object(query).timeout !== undefined
    request.query = isShortened ? { ...(query as object), timeout: entry.leftMs } : query
    const serve = (record?: RequestRecord): ReturnType<typeof handle> => {
      if (record !== undefined) {
        request.record = record
        record.http = { method: incoming.method, path }
        // The login and the body's arrival are part of the request.
        record.startedMs -= this.#options.clock.monotonic() - startedMs
      }
      return handle(route, request, record)
    }
    const served = andThen(route.body === undefined ? undefined : incoming.readBody(), (body) => {
      if (route.body !== undefined && body !== undefined) {
        caller?.countBytes(body.length)
        request.body =
          route.unpack?.(body) ??
          (route.body === rawBody ? body : validate(route.body, parseJson(body, route.jsonValues), 'body'))
      }
      const { traceparent, tracestate } = incoming.headers
      return withRoom(route, request, () => caller?.serve(route.name, traceparent, serve, tracestate) ?? serve())
    })
    return andThen(served, (reply): Eventually<Outgoing> => {
      if ('events' in reply) return this.#openStream(route, reply.events, request, incoming, caller)
      caller?.countBytes(reply.body?.length ?? 0)
      return { status: reply.status, headers, body: reply.body }
    })
  }

  async #openStream(
    route: Route,
    source: EventSource,
    request: RouteRequest,
    incoming: Incoming,
    caller: Caller | undefined,
  ): Promise<Outgoing> {
    const events = await this.#streams.open(source, {
      onClose: (end) => incoming.onClose(end),
      onRevoked: (end) => request.authenticated?.onRevoked(end),
      describeError: (error) => this.describe(error, route),
      admit(bytes) {
        if (!incoming.isCarried) caller?.countBytes(bytes)
        // A stream ends with its token.
        const current = caller?.hasToken === true ? incoming.login.caller() : undefined
        return current instanceof Caller ? undefined : current
      },
    })
    return { status: 200, headers: request.replyHeaders, body: null, events }
  }

  #find(method: string, path: string): Target | undefined {
    return methods.includes(method) ? this.#router.match(method, path)[0][0]?.[0] : undefined
  }

  /** Keeps its last result, since the client sends the same URL for each batch. */
  #resolve({ method, url }: Incoming): Resolved {
    if (this.#resolved?.url === url && this.#resolved.method === method) return this.#resolved
    const path = pathOf(url)
    this.#resolved = { method, url, path, target: this.#find(method === 'HEAD' ? 'GET' : method, path) }
    return this.#resolved
  }

  #notFound(path: string): Outgoing {
    const allow = methods.filter((method) => this.#find(method, path) !== undefined).join(', ')
    if (allow === '') return refusal(errorBody(httpErrors.no_such_route()))
    return refusal(errorBody(httpErrors.method_not_allowed({ allow })), { allow })
  }
}

type Release = () => void

/** Makes a listing, which is a GET with a `limit`, or another large read wait until there is memory for its reply. */
function withRoom(route: Route, request: RouteRequest, serve: () => Eventually<Handled>): Eventually<Handled> {
  const client = request.authenticated?.client
  if (client === undefined || route.exemptRight !== undefined) return serve()
  const isListing = route.method === 'GET' && Object(route.query).entries?.limit !== undefined
  const large = isListing || (route.hasLargeReply?.(request) ?? false)
  if (large === false) return serve()
  const { limit = Number.POSITIVE_INFINITY, timeout } = request.query as { limit?: number; timeout?: number }
  const reserve = (): Eventually<Release> => client.room.reserve(client, large === true ? limit : large, timeout)
  const reserved = reserve()
  // It may wait long for clients that do not read, and the memory limits how many run then.
  if (reserved instanceof Promise) request.entry?.leave()
  return andThen(reserved, (first) => {
    let release: Release | undefined = first
    // V8 allocates a function literal in the old generation if it is assigned to a property, and the reply would live as long.
    const waitWithoutMemory = async (wait: Promise<unknown>): Promise<void> => {
      release?.()
      release = undefined
      await wait
      release = await reserve()
    }
    request.job.waitWithoutMemory = waitWithoutMemory
    return andFinally(serve, () => release?.())
  })
}

/** Runs the handler and encodes its reply, which may take many slices. */
function handle(route: Route, request: ApiRequest, record: RequestRecord | undefined): Eventually<Handled> {
  if (record !== undefined) {
    record.statuses = route.statuses
    // Each operation of a batch has its own result, which the record does not see.
    if (route.method === 'POST') record.outcome = 'allowed'
  }
  const handled = route.handle(request)
  // An administrative route has its own audit entry, and may need the right to delete a key without deleting it.
  if (record !== undefined && route.isAudited === true) record.deletes = undefined
  return andThen(handled, (reply): Eventually<Handled> => {
    if ('events' in reply) return reply
    const { status = 200 } = reply
    if (!('json' in reply)) return { status, body: reply.bytes }
    if (!hasLongList(reply.json)) return { status, body: `${JSON.stringify(reply.json)}\n` }
    request.replyHeaders['content-type'] ??= 'application/json'
    return encodeInSlices(reply.json, request.slice).then((body) => ({ status, body }))
  })
}

function outcomeOf(status: number): 'ok' | 'denied' | 'failed' {
  if (status < 400) return 'ok'
  return status === 401 || status === 403 ? 'denied' : 'failed'
}

/**
 * Parses the query. Every route accepts `timeout`, which the client adds to reads and writes, and ignores it if it has no
 * use for it.
 */
function queryOf(target: Target, text: string): unknown {
  const schema = target.route.query
  if (schema === undefined) return undefined
  if (target.lastQuery?.text === text) return target.lastQuery.value
  const query = parseQuery(text)
  if ('entries' in schema && !Object.hasOwn(schema.entries as object, 'timeout')) delete query.timeout
  target.lastQuery = { text, value: Object.freeze(validate(schema, query, 'query')) }
  return target.lastQuery.value
}

/** Clients give a number of milliseconds, which can be found without the cost of parsing the query. */
function timeoutOf(target: Target, url: string): number | undefined {
  const digits = /[?&]timeout=([1-9]\d{0,4})(?:&|$)/.exec(url)?.[1]
  if (digits !== undefined) return Number(digits)
  return (queryOf(target, url.slice(pathOf(url).length + 1)) as { timeout?: number } | undefined)?.timeout
}

export function refusal(error: ErrorBody, headers: Record<string, string> = {}): Outgoing {
  const { status, details } = error
  headers['content-type'] = 'application/json'
  if (status === 429 || status === 503) headers['retry-after'] = String(Math.ceil(Number(details.waitMs ?? 1) / second))
  return { status, headers, body: `${JSON.stringify({ error })}\n`, error }
}

class RouteRequest implements ApiRequest {
  readonly path: string
  readonly isHead: boolean
  readonly headers: IncomingHttpHeaders
  readonly replyHeaders: Record<string, string> = {}
  readonly slice: TimeSlice
  query: unknown
  body: unknown
  authenticated: Caller | undefined
  record: RequestRecord | undefined
  entry: IntakeEntry | undefined
  #job: Job | undefined
  readonly #template: readonly string[]
  readonly #incoming: Incoming
  readonly #dispatcher: Dispatcher

  constructor(dispatcher: Dispatcher, template: readonly string[], path: string, incoming: Incoming, slice: TimeSlice) {
    const { method, headers } = incoming
    this.#dispatcher = dispatcher
    this.#incoming = incoming
    this.slice = slice
    this.isHead = method === 'HEAD'
    this.headers = headers
    this.#template = template
    this.path = path
  }

  get url(): string {
    const { href, url, headers } = this.#incoming
    return href ?? `http://${headers.host ?? 'localhost'}${url}`
  }

  get job(): Job {
    if (this.#job !== undefined) return this.#job
    const job = new Job()
    this.#job = job
    this.#incoming.onAbandon?.(() => job.abandon())
    return job
  }

  get caller(): Caller {
    assert(this.authenticated !== undefined, 'a public route has no caller')
    return this.authenticated
  }

  follow(head: RequestHead, signal: AbortSignal): AsyncIterable<EncodedEvent> {
    return this.#dispatcher.follow(head, this.#incoming, signal)
  }

  param(name: string): Buffer {
    const { path } = this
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

/** The path as sent: URL normalization would turn the key `a/../b` into `b`. */
export function pathOf(url: string): string {
  const end = url.indexOf('?')
  return end < 0 ? url : url.slice(0, end)
}
