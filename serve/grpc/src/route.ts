/** Methods and their handlers. A handler does not know whether its call arrived as gRPC or as JSON. */

import type { ClientEntry } from '@orbitkv/access'
import type { Job } from '@orbitkv/routing'
import type { Encoded, Init, Message } from './message.ts'
import type { PagedResponse } from './paged.ts'
import { GrpcError, status } from './status.ts'

export interface Method<Request, Response> {
  /** `/package.Service/Method` */
  readonly path: string
  readonly request: Message<Request>
  readonly response: Message<Response>
  /** Paths that accept the request as JSON in a POST. */
  readonly jsonPaths?: readonly string[]
  /** A call may wait for other clients without limit, so a closing server waits for it only if it sets `onServerClose`. */
  readonly isBlocking?: boolean
}

/** One object for all calls of an HTTP/2 connection. */
export interface Peer {
  readonly address: string
  /** Whether the client has shown a certificate of a trusted authority. */
  readonly isVerified?: boolean
  /** The common name of that certificate, if it has one. */
  readonly certificateName: string | undefined
  /** The server's address on this connection. */
  readonly localAddress?: string | undefined
}

export interface Call {
  /** How much of a `PagedResponse` has been written. That follows the pace at which the client reads. */
  readonly pagedBytesSent?: number
  readonly peer: Peer
  /** The entry of the call's connection in the table of clients. The server always sets it. */
  readonly client?: ClientEntry
  /** Aborted when the call ends, for whatever reason. */
  readonly signal: AbortSignal
  /**
   * For the writes of the call. It is abandoned once the call has failed, or the client has cancelled it. The end of the
   * connection does not count, even by a reset, since a program may send a write and exit with unread replies.
   */
  readonly job?: Job
  /** Until the client's deadline, at which the call ends. Undefined if it set none. */
  readonly remainingMs?: number | undefined
  /** Request metadata, by lower-case name. */
  header(name: string): string | undefined
  /** If this is set, a closing server calls it and waits. The handler answers what it has begun, and then fails the call with `refusal`. */
  onServerClose?: ((refusal: GrpcError) => void) | undefined
}

/** Told of one call's traffic and outcome. It must not throw. */
export interface CallObserver {
  received(bytes: number): void
  sent(bytes: number): void
  ended(status: number): void
}

export interface StreamCall<Response> extends Call {
  /** Queues a message. Does nothing once the call has ended. */
  send(response: Init<Response> | Encoded): void
  /** Ends the call with an error while the handler is still reading requests. */
  fail(error: unknown): void
  /** The client is behind: await `drained` before sending more. */
  readonly isFull: boolean
  /** Resolves once the call is not full. Rejects if it has ended. */
  drained(): Promise<void>
}

type UnaryHandler<Request, Response> = (
  request: Request,
  call: Call,
) => Promise<Init<Response> | Encoded | PagedResponse<Response>>
type StreamHandler<Input, Response> = (input: Input, call: StreamCall<Response>) => Promise<void>

export type Route = { readonly method: Method<unknown, unknown> } & (
  | { readonly kind: 'unary'; readonly handle: UnaryHandler<unknown, unknown> }
  | { readonly kind: 'stream'; readonly handle: StreamHandler<AsyncIterable<unknown>, unknown> }
)

export function unary<Request, Response>(
  method: Method<Request, Response>,
  handle: NoInfer<UnaryHandler<Request, Response>>,
): Route {
  return { kind: 'unary', method, handle } as Route
}

/** The call ends when the handler's promise settles. */
export function bidiStream<Request, Response>(
  method: Method<Request, Response>,
  handle: NoInfer<StreamHandler<AsyncIterable<Request>, Response>>,
): Route {
  return { kind: 'stream', method, handle } as Route
}

export function serverStream<Request, Response>(
  method: Method<Request, Response>,
  handle: NoInfer<StreamHandler<Request, Response>>,
): Route {
  return bidiStream(method, async (requests, call) => {
    for await (const request of requests) return handle(request, call)
    throw new GrpcError(status.internal, 'unexpected EOF')
  })
}

/** Waits until there is memory for a reply of up to this many entries, and keeps it reserved until the call ends. */
export async function reserveReply(call: Call, entriesMax: number = Number.POSITIVE_INFINITY): Promise<void> {
  const { client, signal, remainingMs } = call
  if (client === undefined) return
  const release = await client.room.reserve(client, entriesMax, remainingMs)
  if (signal.aborted) release()
  signal.throwIfAborted()
  signal.addEventListener('abort', release)
}
