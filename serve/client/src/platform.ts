/** What the client needs from its runtime: HTTP requests and a WebSocket. Node and the web each implement it. */

import type { Clock } from '@orbitkv/runtime/portable'
import type { Request } from './channel.ts'
import type { ConnectOptions } from './types.ts'

export interface Platform {
  http(options: ConnectOptions): HttpStack
  openSocket(url: string, options: SocketOptions, events: SocketEvents): Socket
  /** Makes the timers for the timeouts of one client's calls. Default: those of the clock. */
  timers?(): Timers
}

export type Timers = Pick<Clock, 'after'>

/** On Node, replaces the TCP connection to a URL. */
export interface Dialer {
  /** With `onread`, the socket reads into that buffer. */
  createConnection(options: { readonly onread?: unknown }): unknown
}

export interface HttpStack {
  /** Resolves once the headers have arrived. Fails with `client.unreachable` or `client.connection_lost`. */
  open(origin: string, request: Request, limits: HttpLimits): Promise<HttpResponse>
  close(): void
}

export interface HttpLimits {
  /** How long the node may send nothing before the request fails. */
  readonly silenceMs: number
  /** The deadline, on the monotonic clock. A request that is still waiting for a connection then is never sent. */
  readonly deadlineMs: number
  /** Makes the request a stream with a dedicated connection, which the signal closes. */
  readonly stream?: AbortSignal
}

export interface HttpResponse {
  readonly status: number
  readonly session: string | undefined
  readonly chunks: AsyncIterable<Uint8Array>
}

export interface SocketOptions {
  readonly authorization: string | undefined
  readonly tls: ConnectOptions['tls']
}

export interface SocketEvents {
  onOpen(subprotocol: string): void
  onMessage(message: Uint8Array): void
  onClose(code: number, reason: string): void
}

export interface Socket {
  /** Returns whether the message's memory may be reused. */
  send(message: Uint8Array): boolean
  /** Sets whether the socket keeps the process alive, if the runtime supports that. */
  hold(isHeld: boolean): void
  /** Closes the socket, discarding unsent data if the runtime supports that. */
  destroy(): void
}
