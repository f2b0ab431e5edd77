/**
 * Turns a worker's request records and actor calls into OpenTelemetry spans. See docs/operating/monitoring.md.
 *
 * Invariant: a span holds no key, value, actor id or argument, because those who read traces have passed no ACL.
 */

import type { Attributes, Span, Tracer as SpanFactory } from '@opentelemetry/api'
import { bytesOf, currentRequest, type RequestRecord } from '@orbitkv/access'
import type { TraceCall } from '@orbitkv/actors'
import { OrbitError } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'

export interface Sampling {
  /** The share of the requests without a valid `traceparent` that start a trace, from 0 to 1. */
  readonly sampledShare: number
  /** Whether that share also applies to requests with a `traceparent`, whatever it has decided. */
  readonly ignoresParents?: boolean
}

export interface TracerOptions extends Sampling {
  readonly api: typeof import('@opentelemetry/api')
  readonly spans: SpanFactory
  /** Applies `sampledShare` to a trace's id, so that all of its requests get the same decision. */
  readonly isTraceSampled: (traceId: string) => boolean
  readonly clock: Clock
}

type Attribute = readonly [name: string, meaning: string, read: (record: RequestRecord) => Attributes[string]]

export const requestAttributes: readonly Attribute[] = [
  ['db.system.name', 'Always `orbitkv`.', () => 'orbitkv'],
  ['db.operation.name', 'The command, route or method.', (record) => record.operation],
  ['user.name', 'The user, or empty if unknown.', (record) => Buffer.from(bytesOf(record.user)).toString()],
  ['client.address', "The client's host, or empty if unknown.", (record) => record.address],
  ['orbit.protocol', '`redis`, `http`, `websocket`, `etcd` or `orders`.', (record) => record.protocol],
  ['orbit.forwarded', '`sent` or `received`, if another worker runs a Redis command.', (record) => record.forwarded],
  ['orbit.queued_ms', 'The wait for earlier requests.', (record) => record.queuedMs],
  ['orbit.loading_ms', 'The wait for the disk or the cold tier.', (record) => record.loadingMs],
  ['orbit.running_ms', 'Its own work, and the wait for a lock or an actor.', (record) => record.runningMs],
  ['orbit.committing_ms', 'The wait for the sync and the replicas.', (record) => record.committingMs],
]

/** Holds the worker's tracer if tracing is on. Get it with `worker.shared(tracerHandle)`. */
export function tracerHandle(): { tracer?: Tracer } {
  return {}
}

export class Tracer {
  readonly #options: TracerOptions
  /** A span is made when its request ends, unless an actor call needs its id earlier. Undefined means not sampled. */
  readonly #early = new WeakMap<RequestRecord, Span | undefined>()
  /** The system time at monotonic time 0. */
  #offsetMs = 0

  constructor(options: TracerOptions) {
    this.#options = options
  }

  /** The context for the work of the request whose handler is running, if that request is traced. */
  readonly currentTraceparent = (): string | undefined => {
    const span = this.#currentSpan()
    return span && traceparentOf(span)
  }

  /** The SDK has dropped the invalid entries, and keeps the rest within 512 characters. */
  readonly currentTracestate = (): string | undefined =>
    this.#currentSpan()?.spanContext().traceState?.serialize() || undefined

  readonly endRequest = (record: RequestRecord): void => {
    const span = this.#early.has(record) ? this.#early.get(record) : this.#startRequest(record)
    if (span === undefined) return
    span.setAttributes(Object.fromEntries(requestAttributes.map(([name, , read]) => [name, read(record)])))
    const { startedMs, durationMs, outcome, status, faultCount } = record
    // By the semantic conventions, a server's span is not an error if the request was at fault, as with a status of 4xx.
    const isFault = status >= 500 || faultCount > 0
    const hasFailed = isFault || (status >= 400 && status !== 404)
    this.#end(span, startedMs + durationMs, outcome === 'denied' ? outcome : hasFailed ? 'failed' : undefined, isFault)
  }

  readonly traceActorCall: TraceCall = (request, run) => {
    const { clock } = this.#options
    const { type, method, traceparent, tracestate } = request
    const span = this.#start(`${type}.${method}`, traceparent, clock.monotonic(), tracestate)
    span.setAttributes({ 'orbit.actor.type': type, 'orbit.actor.method': method })
    const succeed = (): void => this.#end(span, clock.monotonic(), undefined)
    const fail = (error: unknown): void =>
      this.#end(span, clock.monotonic(), error instanceof OrbitError ? error.code : 'failed')
    try {
      const result = run({ ...request, traceparent: traceparentOf(span) })
      if (result instanceof Promise) result.then(succeed, fail)
      else succeed()
      return result
    } catch (error) {
      fail(error)
      throw error
    }
  }

  #currentSpan(): Span | undefined {
    const record = currentRequest()
    if (record === undefined) return undefined
    if (!this.#early.has(record)) this.#early.set(record, this.#startRequest(record))
    return this.#early.get(record)
  }

  #startRequest({ protocol, operation, traceparent, tracestate, startedMs }: RequestRecord): Span | undefined {
    const { sampledShare, ignoresParents, isTraceSampled } = this.#options
    const parent = traceparent === undefined ? undefined : parseTraceparent(traceparent)
    // Sampling comes before the SDK, so that an untraced request allocates no span.
    let isSampled: boolean
    if (parent === undefined) isSampled = Math.random() < sampledShare
    else isSampled = ignoresParents ? isTraceSampled(parent.traceId) : (parent.traceFlags & 1) === 1
    return isSampled ? this.#start(`${protocol} ${operation}`, traceparent, startedMs, tracestate) : undefined
  }

  #start(name: string, traceparent: string | undefined, startedMs: number, tracestate?: string): Span {
    const { api, spans } = this.#options
    const parent = traceparent === undefined ? undefined : parseTraceparent(traceparent)
    const state = tracestate === undefined ? {} : { traceState: api.createTraceState(tracestate) }
    const context = parent && api.trace.setSpanContext(api.ROOT_CONTEXT, { ...parent, ...state, isRemote: true })
    return spans.startSpan(
      name,
      { kind: api.SpanKind.SERVER, startTime: this.#epochMsOf(startedMs) },
      context ?? api.ROOT_CONTEXT,
    )
  }

  #end(span: Span, endedMs: number, error: string | undefined, isFault = error !== undefined): void {
    if (error !== undefined) span.setAttribute('error.type', error)
    if (isFault) span.setStatus({ code: this.#options.api.SpanStatusCode.ERROR })
    span.end(this.#epochMsOf(endedMs))
  }

  /** The system clock has whole milliseconds, so the offset stays fixed until that clock drifts or is set. */
  #epochMsOf(monotonicMs: number): number {
    const { clock } = this.#options
    const offsetMs = clock.now() - clock.monotonic()
    if (Math.abs(offsetMs - this.#offsetMs) > 2) this.#offsetMs = offsetMs
    return monotonicMs + this.#offsetMs
  }
}

/** Parses a W3C `traceparent`. A version after 00 may have more fields, and version ff and ids of zeros are invalid. */
export function parseTraceparent(text: string): { traceId: string; spanId: string; traceFlags: number } | undefined {
  const match = /^(?!ff)([\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(-|$)/.exec(text)
  if (match === null) return undefined
  const [, version, traceId, spanId, flags, more] = match
  return version === '00' && more !== '' ? undefined : { traceId, spanId, traceFlags: Number.parseInt(flags, 16) }
}

function traceparentOf(span: Span): string {
  const { traceId, spanId } = span.spanContext()
  return `00-${traceId}-${spanId}-01`
}
