/**
 * The remote client's connection. It uses one node at a time, and moves to the next when that one fails.
 *
 * Invariants: a request that may have run is sent again only if running it twice does no harm, and no call is sent before
 * an earlier write that is waiting to be sent.
 */

import { backoffMs, hasCode, messageOf, type Retry, second } from '@orbitkv/base'
import { type ClientStream, GrpcClient, GrpcError, healthCheck, type Init, type Method, status } from '@orbitkv/grpc'
import { assertFields, type ConnectOrdersOptions, checkOrderOptions, ordersErrors } from '@orbitkv/orders'
import { fromPlainError, routingErrors } from '@orbitkv/routing'
import { awaited, realClock as clock, type Timer } from '@orbitkv/runtime'
import { zeroExpiryHeader } from '../messages.ts'
import { CallTurn } from './call-order.ts'

/** A node that has sent a call nothing for this long is probed, and has as long again to answer. */
const silenceMs = 5 * second
const backoffMsMax = 500

export interface SendOptions {
  /** Whether the request changes anything and, if so, whether it may be repeated. Default: `none`. */
  readonly effect?: 'none' | 'idempotent' | 'once'
  /** Called when an attempt may have taken effect. */
  readonly onDoubt?: () => void
  readonly signal?: AbortSignal | undefined
}

export class Channel {
  readonly #urls: readonly string[]
  readonly #options: ConnectOrdersOptions
  readonly #timeoutMs: number
  #connecting: Promise<GrpcClient> | undefined
  #current: GrpcClient | undefined
  /** The number of calls on each connection. One that is no longer current is closed after its last call. */
  readonly #callCounts = new Map<GrpcClient, number>()
  #lastWrite: CallTurn | undefined
  #connectCount = 0
  #isClosed = false

  constructor(urls: string | readonly string[], options: ConnectOrdersOptions) {
    assertFields(options, 'connect')
    checkOrderOptions(options, 'connectOrders')
    if (options.strict !== undefined && options.strict !== true)
      throw ordersErrors.bad_request({ field: 'strict', expected: 'left out, because every client is strict' })
    this.#urls = [urls].flat()
    this.#options = options
    this.#timeoutMs = options.timeout ?? 30 * second
    const isAddress = (url: string): boolean => URL.canParse(url) && /^https?:\/\/[^/@]+\/?$/.test(url)
    if (this.#urls.length === 0 || !this.#urls.every(isAddress))
      throw ordersErrors.bad_request({ field: 'each URL', expected: 'like http://127.0.0.1:7377, without a password' })
    if (!(Number.isSafeInteger(this.#timeoutMs) && this.#timeoutMs > 0))
      throw ordersErrors.bad_request({ field: 'timeout', expected: 'a positive number of milliseconds' })
  }

  /** Tries each node once. Fails with `orders.unreachable`. */
  async open(): Promise<void> {
    for (let left = this.#urls.length; this.#current === undefined; left--)
      await this.#connection().catch((error: unknown) => (left > 1 ? undefined : Promise.reject(error)))
  }

  close(): void {
    this.#isClosed = true
    for (const connection of this.#callCounts.keys()) connection.close()
  }

  /** Sends later calls to the next node. */
  moveOn(from: GrpcClient | undefined = this.#current): void {
    if (from === undefined || from !== this.#current) return
    this.#connecting = this.#current = undefined
    this.#count(from, 0)
  }

  async call<Request, Response>(
    method: Method<Request, Response>,
    request: Init<Request>,
    options: SendOptions = {},
  ): Promise<Response> {
    const turn = new CallTurn(this.#lastWrite)
    if ((options.effect ?? 'none') !== 'none') this.#lastWrite = turn
    try {
      let reply: Response | undefined
      for await (const response of this.stream(method, () => request, options, turn)) reply = response
      return reply!
    } finally {
      turn.end()
    }
  }

  /** Yields the responses of a call. After a failure it sends `request()` again, which may resume where it stopped. */
  async *stream<Request, Response>(
    method: Method<Request, Response>,
    request: () => Init<Request>,
    { effect = 'none', onDoubt, signal }: SendOptions,
    turn?: CallTurn,
  ): AsyncGenerator<Response> {
    let [deadlineMs, failures, isInDoubt] = [clock.monotonic() + this.#timeoutMs, 0, false]
    while (!signal?.aborted) {
      let connection: GrpcClient | undefined
      let stream: ClientStream<Request, Response> | undefined
      try {
        let next = await this.#connection()
        for (let ahead = turn?.wait(next); ahead !== undefined; ahead = turn?.wait(next)) {
          await ahead
          next = await this.#connection()
        }
        connection = next
        turn?.setConnection(connection)
        this.#count(connection, 1)
        stream = connection.stream(method, signal)
        for await (const response of responsesOf(connection, stream, request())) {
          if (signal?.aborted) return
          yield response
          ;[deadlineMs, failures] = [Number.POSITIVE_INFINITY, 0]
        }
        return
      } catch (thrown) {
        if (signal?.aborted) return
        if (this.#isClosed) throw ordersErrors.closed()
        const isLost = thrown instanceof GrpcError && codeOf(thrown) === undefined
        const goesOn = isTransient(thrown)
        if (goesOn && connection !== undefined) this.moveOn(connection)
        if (goesOn && effect !== 'none' && stream !== undefined)
          isInDoubt ||= isLost || (thrown as GrpcError).status === status.deadlineExceeded
        if (isInDoubt) onDoubt?.()
        deadlineMs = Math.min(deadlineMs, clock.monotonic() + this.#timeoutMs)
        if (!goesOn || (isInDoubt && effect === 'once') || clock.monotonic() >= deadlineMs) {
          const reason = messageOf(thrown)
          if (isInDoubt) throw routingErrors.outcome_unknown({ reason }, thrown)
          throw isLost && goesOn ? ordersErrors.unreachable({ reason }, thrown) : toOrbitError(thrown, method.path)
        }
      } finally {
        stream?.cancel()
        turn?.setConnection(undefined)
        if (connection !== undefined) this.#count(connection, -1)
      }
      await clock.sleep(backoffMs(failures++, 5, backoffMsMax))
    }
  }

  #connection(): Promise<GrpcClient> {
    if (this.#isClosed) return Promise.reject(ordersErrors.closed())
    this.#connecting ??= this.#connect(this.#urls[this.#connectCount++ % this.#urls.length]!)
    return this.#connecting
  }

  /** Sends a probe first, so that a request to a node that is down is known not to have run. */
  async #connect(url: string): Promise<GrpcClient> {
    const { username, password, tls } = this.#options
    const connection = new GrpcClient(url, tls as ConstructorParameters<typeof GrpcClient>[1])
    const failure = await probe(connection)
    if (failure !== undefined || this.#isClosed) {
      connection.close()
      this.#connecting = undefined
      throw ordersErrors.unreachable({ reason: `${url}: ${failure?.message}` }, failure)
    }
    if (username !== undefined || password !== undefined)
      connection.metadata.authorization = `Basic ${Buffer.from(`${username ?? ''}:${password ?? ''}`).toString('base64')}`
    connection.metadata[zeroExpiryHeader] = '1'
    this.#current = connection
    this.#count(connection, 0)
    return connection
  }

  #count(connection: GrpcClient, change: number): void {
    const count = (this.#callCounts.get(connection) ?? 0) + change
    this.#callCounts.set(connection, count)
    if (count > 0 || connection === this.#current) return
    this.#callCounts.delete(connection)
    connection.close()
  }
}

/** Each connection's probe in progress, which its waiting calls share. */
const probes = new WeakMap<GrpcClient, Promise<GrpcError | undefined>>()
/** The connections on which a call has had a response since their probe last checked. */
const answering = new WeakSet<GrpcClient>()

function probe(connection: GrpcClient): Promise<GrpcError | undefined> {
  const result = probes.get(connection) ?? sendProbe(connection).finally(() => probes.delete(connection))
  probes.set(connection, result)
  return result
}

/** Resolves to the failure unless the node answers. A node that answers no call in time loses its connection. */
async function sendProbe(connection: GrpcClient): Promise<GrpcError | undefined> {
  const check = (): void => {
    if (answering.delete(connection)) timer = clock.after(silenceMs, check, awaited)
    else connection.close()
  }
  answering.delete(connection)
  let timer = clock.after(silenceMs, check, awaited)
  const failure = await connection.call(healthCheck, {}).then(
    () => undefined,
    (error: GrpcError) => (error.status === status.unimplemented ? undefined : error),
  )
  timer.cancel()
  return failure
}

/** Sends the request, and probes the node while a response is awaited. A quiet stream or a long call is no failure. */
async function* responsesOf<Request, Response>(
  connection: GrpcClient,
  stream: ClientStream<Request, Response>,
  request: Init<Request>,
): AsyncGenerator<Response> {
  stream.send(request)
  stream.end()
  for (;;) {
    let timer: Timer | undefined
    const watch = (): void => {
      timer = clock.after(silenceMs, () => void probe(connection).then((failure) => failure ?? (timer && watch())))
    }
    watch()
    const { done, value } = await stream.responses.next().finally(() => {
      timer?.cancel()
      timer = undefined
    })
    if (done) return
    answering.add(connection)
    yield value
  }
}

/** The server starts the message of each of its own errors with the code. */
const codeOf = (error: unknown): string | undefined =>
  error instanceof GrpcError ? /^([a-z]+\.[a-z_]+): /.exec(error.message)?.[1] : undefined

/** Whether the connection or the cluster failed. The order store's own errors reach the caller, as they do embedded. */
function isTransient(error: unknown): boolean {
  if (!(error instanceof GrpcError)) return hasCode(error, 'orders.unreachable')
  const code = codeOf(error)
  if (code === undefined) return error.status !== status.unimplemented && error.status !== status.resourceExhausted
  return (
    !code.startsWith('orders.') && (error.status === status.unavailable || error.status === status.deadlineExceeded)
  )
}

function toOrbitError(error: unknown, path: string): unknown {
  if (!(error instanceof GrpcError)) return error
  const code = codeOf(error)
  if (code === undefined && error.status === status.unimplemented)
    return ordersErrors.unreachable({ reason: `the server has no call ${path}` }, error)
  if (code === undefined)
    return ordersErrors.bad_request({ field: 'the request', expected: `smaller: ${error.message}` })
  const specs: Record<string, { retry: Retry } | undefined> = code.startsWith('orders.') ? ordersErrors.specs : {}
  const isBusy = error.status === status.unavailable || error.status === status.resourceExhausted
  const retry = specs[code.slice('orders.'.length)]?.retry ?? (isBusy ? 'later' : 'no')
  return fromPlainError({ code, retry, message: error.message.slice(code.length + 2) })
}
