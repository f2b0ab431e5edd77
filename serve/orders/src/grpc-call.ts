/** One gRPC call of the order store: who makes it, what it counts towards, and how it fails. */

import type { Call, Init, Message, StreamCall } from '@orbitkv/grpc'
import { Caller, httpErrors, isLoopback, type SharedAccess, type Statuses } from '@orbitkv/http'
import type { Clock } from '@orbitkv/runtime'
import { zeroExpiryHeader } from './messages.ts'
import { type OrdersApi, Session } from './session.ts'
import { statuses, toStatus } from './statuses.ts'

export interface CallOptions extends OrdersApi {
  readonly access: SharedAccess
  readonly clock: Clock
  /** Refuses remote callers without credentials. */
  readonly isProtected: boolean
  /** Receives errors without a code. */
  readonly onError: (error: unknown) => void
}

export class OrdersCall {
  readonly session: Session
  readonly #options: CallOptions
  readonly #caller: Caller
  readonly #traceparent: string | undefined
  readonly #tracestate: string | undefined
  #stopWatching: (() => void) | undefined

  /** Authenticates the caller, and turns any failure into a gRPC status. */
  static async run<Value>(options: CallOptions, call: Call, run: (call: OrdersCall) => Promise<Value>): Promise<Value> {
    let own: OrdersCall | undefined
    try {
      own = new OrdersCall(options, call)
      return await run(own)
    } catch (error) {
      throw toStatus(error, options.onError)
    } finally {
      if (own !== undefined) own.#stopWatching?.()
    }
  }

  private constructor(options: CallOptions, call: Call) {
    const authorization = call.header('authorization')
    const { address } = call.peer
    if (authorization === undefined && options.isProtected && !isLoopback(address)) throw httpErrors.not_local()
    const sender = {
      headers: { authorization },
      socket: { remoteAddress: address, client: call.client },
      protocol: 'orders',
    }
    this.#options = options
    this.#caller = new Caller(options.access, options.clock, sender).forStream()
    this.#traceparent = call.header('traceparent')
    this.#tracestate = call.header('tracestate')
    const meansZeroExpiry = call.header(zeroExpiryHeader) !== undefined
    this.session = new Session(options, this.#caller, { meansZeroExpiry, job: call.job })
  }

  /** Runs a unary call or one batch of a stream, and records it. */
  serve<Value>(operation: string, handle: () => Promise<Value>): Promise<Value> {
    const run = (record?: { statuses: Statuses | undefined }): Promise<Value> => {
      if (record !== undefined) record.statuses = statuses
      return handle()
    }
    return this.#caller.serve(operation, this.#traceparent, run, this.#tracestate)
  }

  /** Counts a request against the rate limits. Throws `http.rate_limited`. */
  admit(request: Uint8Array): void {
    this.#caller.admit()
    this.#caller.countBytes(request.length)
  }

  /** Counts a response against the limit on bytes. */
  counted<Response, Given extends Init<Response> | Uint8Array>(type: Message<Response>, response: Given): Given {
    if (!this.#options.access.rates.isOn) return response
    this.#caller.countBytes(
      (response instanceof Uint8Array ? response : type.encode(response as Init<Response>)).length,
    )
    return response
  }

  /** Ends the stream if the caller loses their password or a right that they have used so far. */
  endWhenRevoked(stream: Pick<StreamCall<unknown>, 'fail'>): void {
    this.#stopWatching = this.#caller.onRevoked((refusal) => stream.fail(toStatus(refusal, this.#options.onError)))
  }
}
