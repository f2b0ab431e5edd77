/** A gRPC client on one connection, for tools and tests. It does not reconnect, balance or retry. */

import http2, { type ClientHttp2Session, type ClientHttp2Stream, type IncomingHttpHeaders } from 'node:http2'
import querystring from 'node:querystring'
import type { ConnectionOptions } from 'node:tls'
import { FrameReader, frame } from './framing.ts'
import type { Init, Message } from './message.ts'
import type { Method } from './route.ts'
import { GrpcError, status, toGrpcError } from './status.ts'

const responseBytesMax = 2 ** 31 - 1

export interface ClientStream<Request, Response> {
  send(request: Init<Request>): void
  /** No more requests follow. */
  end(): void
  cancel(): void
  /** Throws a GrpcError unless the call ends with status OK. */
  readonly responses: AsyncGenerator<Response>
}

export class GrpcClient {
  /** Sent with every call. */
  readonly metadata: Record<string, string> = {}
  readonly #session: ClientHttp2Session

  constructor(url: string, tls: ConnectionOptions = {}) {
    // Each call reports the failure of the connection.
    this.#session = http2.connect(url, { ...tls, maxSessionMemory: 512 }).on('error', () => {})
  }

  async call<Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Init<Request>>,
    signal?: AbortSignal,
  ): Promise<Response> {
    const stream = this.stream(method, signal)
    stream.send(request)
    stream.end()
    let result: Response | undefined
    for await (const response of stream.responses) result = response
    if (result === undefined) throw new GrpcError(status.internal, 'the server sent no response')
    return result
  }

  stream<Request, Response>(method: Method<Request, Response>, signal?: AbortSignal): ClientStream<Request, Response> {
    if (this.#session.closed || this.#session.destroyed) throw new GrpcError(status.unavailable, 'connection closed')
    const headers = { ':method': 'POST', ':path': method.path, 'content-type': 'application/grpc', te: 'trailers' }
    const stream = this.#session.request({ ...headers, ...this.metadata }, signal && { signal })
    const received: IncomingHttpHeaders = {}
    const collect = (more: IncomingHttpHeaders): unknown => Object.assign(received, more)
    stream.on('response', collect).on('trailers', collect)
    // Reading the responses reports it.
    stream.on('error', () => {})
    return {
      send: (request) => void stream.write(frame(method.request, request)),
      end: () => void stream.end(),
      cancel: () => stream.close(http2.constants.NGHTTP2_CANCEL),
      responses: readResponses(stream, method.response, received),
    }
  }

  close(): void {
    this.#session.destroy()
  }
}

async function* readResponses<Response>(
  stream: ClientHttp2Stream,
  type: Message<Response>,
  headers: IncomingHttpHeaders,
): AsyncGenerator<Response> {
  try {
    yield* new FrameReader(type, responseBytesMax).read(stream)
  } catch (error) {
    if (Number(headers['grpc-status'] ?? 0) === 0)
      throw toGrpcError((error as Error).cause ?? error, status.unavailable)
  }
  const code = Number(headers['grpc-status'] ?? status.unavailable)
  const text = String(headers['grpc-message'] ?? 'the call ended without a gRPC status')
  if (code !== status.ok) throw new GrpcError(code, querystring.unescape(text))
}
