/** The interface for sending requests to one node, over a WebSocket (connection.ts) or plain HTTP (http-channel.ts). */

import { decodeText } from '@orbitkv/bytes/portable'
import type { Headers, OperationsHead } from '@orbitkv/wire'
import { clientErrors, type ErrorBody, ServerError } from './errors.ts'
import type { Attempt } from './retry.ts'

export interface Request {
  readonly method: string
  /** Path and query. */
  readonly url: string
  /** Names are lower case. */
  readonly headers: Headers
  /** A string body is JSON. */
  readonly body?: Uint8Array | string | undefined
  /** The head of a frame of operations. The URL is then only the path, and `overHttp` returns the whole URL and the headers. */
  readonly operations?: OperationsHead | undefined
  readonly overHttp?: () => Omit<Request, 'body'>
}

export interface Response {
  readonly status: number
  readonly session: string | undefined
  readonly body: Uint8Array
}

export interface StreamEvent {
  readonly event?: string | undefined
  readonly id?: string | undefined
  readonly data: string
}

export interface Channel {
  readonly authorization: string | undefined
  /** A socket takes frames of operations. It pings the node, and so can tell a slow call from a dead node. */
  readonly isSocket?: true
  /** Sends a request, and calls one of the two functions. A response with an error status is an error. */
  send(
    request: Request,
    attempt: Attempt,
    resolve: (response: Response) => void,
    reject: (error: unknown) => void,
  ): void
  /** Sends a request and yields the events of its response. Aborting the signal makes the stream fail or end. */
  stream(request: Request, attempt: Attempt, signal: AbortSignal): AsyncIterable<StreamEvent>
}

export function responseOf(channel: Channel, request: Request, attempt: Attempt): Promise<Response> {
  return new Promise((resolve, reject) => channel.send(request, attempt, resolve, reject))
}

export function jsonOf<Reply>({ status, body }: Response): Reply {
  try {
    return JSON.parse(decodeText(body))
  } catch {
    throw clientErrors.bad_reply({ status })
  }
}

/** The error for a reply with a status of 300 or above. */
export function errorOf(url: string, response: Response): Error {
  const { status } = response
  try {
    const { error } = jsonOf<{ error: ErrorBody }>(response)
    if (typeof error.code === 'string') return new ServerError(error)
  } catch {
    // The body is not an OrbitKV error.
  }
  if (status < 502 || status > 504) return clientErrors.bad_reply({ status })
  return clientErrors.connection_lost({ url, reason: `a proxy replied with status ${status}` })
}
