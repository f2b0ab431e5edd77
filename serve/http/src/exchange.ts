/** What a listener gives to the dispatcher, and what it gets back. */

import type { IncomingHttpHeaders } from 'node:http'
import { second } from '@orbitkv/base'
import type { Job } from '@orbitkv/routing'
import type { OperationsHead } from '@orbitkv/wire'
import type { ErrorBody } from './errors.ts'
import type { EncodedEvent } from './event-streams.ts'
import type { Login } from './login.ts'

export interface Incoming {
  readonly method: string
  readonly url: string
  /** The whole URL, if `url` is only the part below the path where the routes are mounted. */
  readonly href?: string
  readonly headers: IncomingHttpHeaders
  /** The head of a frame of operations, which has its route and options. Such a request has no URL and no headers. */
  readonly operations?: OperationsHead | undefined
  readonly login: Pick<Login, 'caller'>
  /** Whether its events travel in another request's stream, which counts their bytes. */
  readonly isCarried?: boolean
  /** The size of the body, for a request that has no `content-length`. */
  readonly bodyBytes?: number
  readBody(): Uint8Array | Promise<Uint8Array>
  /** For a stream, or a request that waits: registers what to call once the client is gone. */
  onClose(end: () => void): void
  /**
   * Takes the job to abandon once the client has cancelled the request, which only a WebSocket can. The end of the connection
   * does not count, even by a reset, since a program may send a write and exit with unread replies.
   */
  noteJob?(job: Job): void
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

export function refusal(error: ErrorBody, headers: Record<string, string> = {}): Outgoing {
  const { status, details } = error
  headers['content-type'] = 'application/json'
  if (status === 429 || status === 503) headers['retry-after'] = String(Math.ceil(Number(details.waitMs ?? 1) / second))
  return { status, headers, body: `${JSON.stringify({ error })}\n`, error }
}

/** The path as sent: URL normalization would turn the key `a/../b` into `b`. */
export function pathOf(url: string): string {
  const end = url.indexOf('?')
  return end < 0 ? url : url.slice(0, end)
}
