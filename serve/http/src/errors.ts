/** Errors of the HTTP API (documented in docs/errors.md), and the status that each error code gets. */

import { defineErrors, type OrbitError } from '@orbitkv/base'

export const httpErrors = defineErrors('http', {
  bad_request: { retry: 'no', text: 'invalid request: {problem}' },
  unauthorized: { retry: 'no', text: 'authentication failed: {problem}' },
  forbidden: { retry: 'no', text: 'user {user} has no permission for {what}' },
  cross_origin: {
    retry: 'no',
    text: 'requests from web pages of this origin are not allowed; see http.allowed_origins',
  },
  token_required: { retry: 'no', text: 'a web page of another origin must present a token, not a password' },
  token_expired: { retry: 'no', text: 'the token has expired or was revoked; obtain a new one' },
  not_local: {
    retry: 'no',
    text: 'without a password, the server only accepts local requests addressed to localhost, 127.0.0.1 or [::1]',
  },
  not_loopback: {
    retry: 'no',
    text: 'HTTP cannot listen on {host} without a password; set redis.requirepass or redis.acl_file',
  },
  no_such_route: { retry: 'no', text: 'no such route; /v1/openapi.json lists them' },
  method_not_allowed: { retry: 'no', text: 'this route only allows {allow}' },
  request_timeout: { retry: 'now', text: 'the request did not arrive in time' },
  body_too_large: { retry: 'no', text: 'the request body has more than {max} {unit}' },
  headers_too_large: { retry: 'no', text: 'the URL and headers have more than {max} bytes' },
  unsupported_encoding: { retry: 'no', text: 'request bodies with a Content-Encoding are not supported' },
  rate_limited: { retry: 'later', text: 'too many {what}; try again in {waitMs} ms' },
  unavailable: { retry: 'later', text: 'the server cannot take the request: {reason}' },
  reply_dropped: {
    retry: 'later',
    text: 'the reply was dropped, since the connection has more than {max} unread bytes; a write has taken effect',
  },
  internal: { retry: 'no', text: 'internal error; the server log has the cause' },
})

/** Error codes by HTTP status. */
export type Statuses = Readonly<Record<number, readonly string[]>>

const commonStatuses: Statuses = {
  400: [
    'http.bad_request',
    'wire.malformed',
    'wire.too_large',
    'kv.bad_token',
    'kv.cross_shard',
    'store.bad_range',
    'store.bad_ttl',
    'engine.not_yet',
  ],
  401: ['http.unauthorized', 'http.token_required', 'http.token_expired'],
  403: ['http.forbidden', 'http.cross_origin', 'http.not_local'],
  404: ['http.no_such_route', 'kv.not_found', 'store.no_such_lease'],
  405: ['http.method_not_allowed'],
  408: ['http.request_timeout'],
  409: [
    'kv.wrong_type',
    'kv.stale_sequence',
    'kv.spans_shards',
    'kv.long_counter',
    'kv.keyspace_indexed',
    'kv.stale_entries',
    'kv.index_missing',
    'kv.needs_upgrade',
    'kv.too_many_indexes',
    'store.index_building',
    'store.index_failed',
    'store.index_not_then',
    'store.index_outdated',
    'store.index_undeclared',
    'store.not_unique',
    'store.keyspace_codec',
    'store.value_codec',
    'region.read_only',
    'store.lease_exists',
  ],
  410: ['engine.compacted', 'routing.session_lost'],
  412: ['store.conflict', 'kv.condition_failed'],
  413: ['http.body_too_large', 'engine.key_too_large', 'engine.value_too_large', 'engine.batch_too_large'],
  415: ['http.unsupported_encoding'],
  422: ['kv.idempotency_mismatch'],
  429: ['http.rate_limited', 'access.too_many_connections'],
  431: ['http.headers_too_large'],
  503: ['store.closed', 'store.not_leader'],
  504: [
    'http.reply_dropped',
    'routing.timeout',
    'routing.outcome_unknown',
    'store.leadership_lost',
    'store.stalled',
    'replication.not_acknowledged',
  ],
  507: [
    'kv.too_many_keyspaces',
    'engine.full',
    'engine.store_full',
    'engine.index_full',
    'engine.log_too_large',
    'store.cache_full',
  ],
}

export interface ErrorBody extends Pick<OrbitError, 'code' | 'message' | 'retry' | 'details'> {
  readonly status: number
}

/** A code that no table lists gets 503 if a retry can help, otherwise 500. */
export function errorBody({ code, message, retry, details }: OrbitError, own: Statuses = {}): ErrorBody {
  const status = statusIn(own, code) ?? statusIn(commonStatuses, code) ?? (retry === 'no' ? 500 : 503)
  return { status, code, message, retry, details }
}

function statusIn(statuses: Statuses, code: string): number | undefined {
  for (const status in statuses) if (statuses[status]?.includes(code)) return Number(status)
  return undefined
}
