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
  /** The shorter form of the method, URL and headers, for a channel that has it. */
  readonly operations?: OperationsHead | undefined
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
  /** Whether the channel pings the node, which lets it distinguish a slow call from a dead node. */
  readonly hasPings: boolean
  /** Sends a request and resolves to its response. Rejects if the response has an error status. */
  request(request: Request, attempt: Attempt): Promise<Response>
  /** Sends a request and yields the events of its response. Aborting the signal makes the stream fail or end. */
  stream(request: Request, attempt: Attempt, signal: AbortSignal): AsyncIterable<StreamEvent>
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
