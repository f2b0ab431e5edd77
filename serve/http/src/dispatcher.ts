/** Finds the route of a request, by its URL or by the head of its frame, and starts it. route-request.ts has its steps. */

import type { RequestRecord } from '@orbitkv/access'
import { OrbitError } from '@orbitkv/base'
import type { Intake } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import type { OperationsHead, RequestHead } from '@orbitkv/wire'
import { RegExpRouter } from 'hono/router/reg-exp-router'
import { SmartRouter } from 'hono/router/smart-router'
import { TrieRouter } from 'hono/router/trie-router'
import { type ErrorBody, errorBody, httpErrors } from './errors.ts'
import { type EncodedEvent, EventStreams } from './event-streams.ts'
import { type Incoming, type Outgoing, pathOf, refusal } from './exchange.ts'
import type { Route } from './route.ts'
import { RouteRequest } from './route-request.ts'
import { Target } from './target.ts'

export interface DispatcherOptions {
  readonly clock: Clock
  /** Receives errors without a code. Clients only see `http.internal`. */
  readonly onError: (error: unknown) => void
  /** Called when the status of a reply is known. */
  readonly onReply?: (route: string, status: number, durationMs: number, record?: RequestRecord) => void
}

const methods = ['GET', 'PUT', 'POST', 'DELETE']

export class Dispatcher {
  readonly clock: Clock
  readonly onReply: DispatcherOptions['onReply']
  readonly streams: EventStreams = new EventStreams()
  /** The intake whose requests no other may overtake. */
  readonly ordered: Intake | undefined
  readonly #onError: DispatcherOptions['onError']
  readonly #router = new SmartRouter<Target>({ routers: [new RegExpRouter(), new TrieRouter()] })
  readonly #byKind = new Map<OperationsHead['kind'], Target>()
  readonly #intakes: readonly Intake[]
  #shutdown: OrbitError | undefined

  constructor(routes: readonly Route[], { clock, onError, onReply }: DispatcherOptions) {
    this.clock = clock
    this.onReply = onReply
    this.#onError = onError
    this.#intakes = routes.flatMap(({ intake }) => intake ?? [])
    this.ordered = routes.find(({ keepsOrder }) => keepsOrder)?.intake
    for (const route of routes) {
      const pattern = route.path.replace(/\{(\w+)\}/g, ':$1').replace(/\{(\w+)\+\}/, ':$1{.+}')
      const target = new Target(route)
      this.#router.add(route.method, pattern, target)
      if (route.allowsTrailingSlash === true) this.#router.add(route.method, `${pattern}/`, target)
      for (const kind of route.packed?.kinds ?? []) this.#byKind.set(kind, target)
    }
  }

  /** The number of requests that wait because the worker is overloaded. */
  get waitingCount(): number {
    let count = 0
    for (const intake of this.#intakes) count += intake.waitingCount
    return count
  }

  /** Never rejects. */
  dispatch(incoming: Incoming): Promise<Outgoing> {
    return new Promise((resolve) => this.start(incoming, resolve))
  }

  /** Calls `onEnd` with the reply, at once unless the request waits. Returns whether it has joined the line of an intake. */
  start(incoming: Incoming, onEnd: (outgoing: Outgoing) => void): boolean {
    const { operations, method, url } = incoming
    const framed = operations && this.#byKind.get(operations.kind)
    const path = framed?.route.path ?? pathOf(url)
    const target = framed ?? this.#find(method === 'HEAD' ? 'GET' : method, path)
    if (target === undefined) {
      onEnd(this.#notFound(path))
      return false
    }
    const request = new RouteRequest(this, target, path, incoming, onEnd)
    request.start()
    return request.isQueued
  }

  /** Implements `ApiRequest.follow`. */
  async *follow(
    [method, url, headers]: RequestHead,
    { login }: Incoming,
    signal: AbortSignal,
  ): AsyncIterable<EncodedEvent> {
    const target = this.#find(method, pathOf(url))
    const isSubscription = target?.isStream === true && !target.hasBody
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
    this.streams.closeAll(reason)
    return reason
  }

  assertOpen(): void {
    if (this.#shutdown !== undefined) throw this.#shutdown
  }

  describe(error: unknown, route?: Route): ErrorBody {
    if (error instanceof OrbitError) return errorBody(error, route?.statuses)
    this.#onError(error)
    return errorBody(httpErrors.internal())
  }

  #find(method: string, path: string): Target | undefined {
    return methods.includes(method) && path !== '' ? this.#router.match(method, path)[0][0]?.[0] : undefined
  }

  #notFound(path: string): Outgoing {
    const allow = methods.filter((method) => this.#find(method, path) !== undefined).join(', ')
    if (allow === '') return refusal(errorBody(httpErrors.no_such_route()))
    return refusal(errorBody(httpErrors.method_not_allowed({ allow })), { allow })
  }
}
