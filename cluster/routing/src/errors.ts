/** Routing errors, and the form in which any error travels between threads and nodes. */

import { defineErrors, type ErrorDetails, OrbitError, type Retry } from '@orbitkv/base'

export const routingErrors = defineErrors('routing', {
  not_leader: { retry: 'now', text: 'this node does not lead shard {shard}; the request was not run' },
  wrong_shard: { retry: 'now', text: 'slot {slot} has moved from shard {shard}; the request was not run' },
  locked: {
    retry: 'later',
    text: 'a transaction on shard {shard} has kept a key locked for {waitMs} ms; the request was not run',
  },
  unavailable: { retry: 'later', text: 'shard {shard} has no reachable leader; the request was not run' },
  too_few_copies: {
    retry: 'later',
    text: 'shard {shard} has too few replicas since its recovery; start another node, or run orbit cluster rebalance --replicas 1; the request was not run',
  },
  outcome_unknown: { retry: 'no', text: 'the request may or may not have taken effect: {reason}' },
  timeout: {
    retry: 'no',
    text: 'shard {shard} did not reply within {timeoutMs} ms; a write may or may not have taken effect',
  },
  bad_deadline: {
    retry: 'now',
    text: "the deadline {deadline} has passed, or is far ahead of the shard's time {now}; this copy of the write was not run",
  },
  overloaded: { retry: 'later', text: 'more than {max} requests are in flight; the request was not run' },
  disconnected: { retry: 'now', text: 'the connection is closed ({reason}); the request was not run' },
  no_such_service: { retry: 'no', text: 'shard {shard} does not run the service {service}' },
  session_lost: {
    retry: 'no',
    text: 'the session has seen revision {revision} of shard {shard}, which a restore or a failure has lost; start a new session',
  },
  bad_slot_map: { retry: 'no', text: 'invalid slot map: {problem}' },
})

/** An error as plain data. `code` is absent for errors without one. */
export interface PlainError {
  readonly message: string
  readonly code?: string
  readonly retry?: Retry
  readonly details?: ErrorDetails
}

export function toPlainError(error: unknown): PlainError {
  if (!(error instanceof OrbitError)) return { message: error instanceof Error ? error.message : String(error) }
  return { message: error.message, code: error.code, retry: error.retry, details: error.details }
}

export function fromPlainError({ message, code, retry = 'no', details = {} }: PlainError): Error {
  if (code === undefined) return new Error(message)
  // The message may quote user text with braces, so it must not be used as a template again.
  return Object.assign(new OrbitError(code, { retry, text: '{message}' }, { message }), { details })
}
