/** Errors of the client (documented in docs/errors.md), and those that the server sends. */

import { defineErrors, type ErrorDetails, OrbitError, type Retry } from '@orbitkv/base'

export const clientErrors = defineErrors('client', {
  bad_argument: { retry: 'no', text: '{name} must be {expected}' },
  closed: { retry: 'no', text: 'the {what} is closed' },
  unreachable: { retry: 'later', text: 'cannot connect to {url}: {reason}' },
  connection_lost: {
    retry: 'no',
    text: 'the connection to {url} failed ({reason}); a write may or may not have taken effect',
  },
  timeout: {
    retry: 'no',
    text: 'no result within {timeoutMs} ms ({reason}); a write may or may not have taken effect',
  },
  bad_reply: { retry: 'no', text: 'the reply with status {status} is not from an OrbitKV HTTP API' },
  unsupported: { retry: 'no', text: '{what} needs {needs}' },
  overloaded: { retry: 'later', text: '{max} calls are in progress already; await some of them first' },
})

export interface ErrorBody {
  readonly status: number
  readonly code: string
  readonly message: string
  readonly retry: Retry
  readonly details: ErrorDetails
}

/** An error that the server reported, with the server's code and HTTP status. */
export class ServerError extends OrbitError {
  declare readonly status: number
  declare readonly details: ErrorDetails

  constructor({ status, code, message, retry, details }: ErrorBody) {
    super(code, { retry, text: '{message}' }, { message })
    this.status = status
    this.details = details
  }
}

/** Whether a server has refused a whole body because of its size or of one operation. It says nothing about other copies of it. */
export function isOfWholeRequest(error: unknown): boolean {
  return error instanceof ServerError && /\.(malformed|bad_request|body_too_large)$/.test(error.code)
}

/** Whether no copy of a request can run its open writes, because a split has moved keys or a counter is too long for its shard. */
export function needsRegrouping(error: unknown): boolean {
  return error instanceof ServerError && /^kv\.(spans_shards|long_counter)$/.test(error.code)
}
