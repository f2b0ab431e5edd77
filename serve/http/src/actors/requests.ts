/**
 * Helpers shared by the actor routes. For ACL rules, an actor is the key `actor:TYPE:ID`. A call needs permission for
 * `orbit.actor`, and every other route is checked as the closest Redis command.
 */

import { isUtf8 } from 'node:buffer'
import { actorErrors, actorLimits, type GatewayCallOptions, type SenderOptions } from '@orbitkv/actors'
import * as v from 'valibot'
import type { Statuses } from '../errors.ts'
import * as fields from '../fields.ts'
import type { ApiRequest, Route } from '../route.ts'
import { deadlineHelp, idempotencyOf } from '../routes/common.ts'

const codes = (...names: string[]): string[] => names.map((name) => `actors.${name}`)
export const statuses: Statuses = {
  400: codes('bad_argument', 'invalid'),
  // Use 403 because a 401 would close the client's WebSocket, and fail all its other calls.
  403: codes('unauthenticated', 'forbidden', 'disconnected', 'internal'),
  404: codes('unknown_type', 'unknown_method'),
  409: codes(
    'deadlock',
    'conflict',
    'newer_state',
    'no_migration',
    'bad_migration',
    'missing_property',
    'cancelled',
    'still_hosted',
  ).concat(
    codes(
      'run_cancelled',
      'run_exists',
      'no_such_run',
      'still_running',
      'diverged',
      'run_failed',
      'stale_retry',
      'cancel_too_late',
      'compensation_refused',
    ),
  ),
  410: codes('events_expired'),
  413: codes('too_large'),
  422: codes(
    'method_failed',
    'step_failed',
    'read_only',
    'not_json',
    'idempotency_mismatch',
    'bad_module',
    'bad_definition',
  ),
  429: codes('mailbox_full', 'out_of_order', 'outbox_full'),
}

export const idempotencyHeader = {
  'Idempotency-Key': 'A repeated call with this key returns the recorded reply',
  ...deadlineHelp,
}
export const writeQuery = v.strictObject({
  ...fields.writeQuery,
  idempotencyTtl: v.optional(fields.queryDuration(actorLimits.receiptMsMax)),
})
export const optionalText = v.optional(v.string())
export const args = v.optional(v.array(v.unknown()))
/** The paths of the strings that are bytes in base64, such as `[["args", 0]]`. */
export const bytes = v.exactOptional(v.array(v.array(v.union([v.string(), v.number()]))))
/** The type and then the path of each value that JSON lacks, such as `[["Date", "args", 0]]`. */
export const types = bytes
export const names = v.array(v.string())
export const typesReply = v.object({
  types: v.array(
    v.object({
      name: v.string(),
      version: v.number(),
      methods: names,
      views: names,
      internalMethods: v.exactOptional(names),
    }),
  ),
})

export function authorized(request: ApiRequest, command: string, use: 'read' | 'write'): { type: string; id: string } {
  const [type, id] = [textOf(request, 'type'), textOf(request, 'id')]
  request.caller.authorize(command, keyOf(type, id), use)
  return { type, id }
}

/** Such routes skip an actor's own hooks, so a token needs a right of its own for them. */
export function inspecting(routes: readonly Route[]): Route[] {
  return routes.map((open) => ({
    ...open,
    handle(request) {
      if (request.caller.hasToken) request.caller.authorize('orbit.inspect')
      return open.handle(request)
    },
  }))
}

export function callOptionsOf(request: ApiRequest & Parameters<typeof idempotencyOf>[0]): GatewayCallOptions {
  const { timeout, ack } = request.query
  const idempotency = idempotencyOf(request)
  const after = request.headers['orbit-after']
  const { credentials, user, connection, visitor, isVisitor } = senderOf(request)
  return {
    timeout,
    ack,
    idempotencyKey: idempotency?.key,
    idempotencyTtl: idempotency?.retainMs,
    requestDeadline: idempotency?.deadline,
    isAutomaticKey: request.headers['orbit-automatic-key'] === '1',
    isSecretKey: request.headers['orbit-secret-key'] === '1',
    after: after === undefined ? undefined : idempotencyOf(request, after)?.key,
    credentials,
    user,
    connection,
    visitor,
    isVisitor,
    requestJob: request.job,
  }
}

export function senderOf({ caller, headers }: ApiRequest): SenderOptions {
  const { 'orbit-credentials': credentials, 'orbit-connection': connection } = headers as Record<
    string,
    string | undefined
  >
  // Pass no user for a token. A token's user is the application server that issued it, not the end user.
  const user = caller.hasToken ? undefined : caller.user.name
  try {
    return {
      credentials: credentials && decodeURIComponent(credentials),
      user,
      connection,
      visitor: caller.visitor,
      isVisitor: caller.hasToken,
    }
  } catch (error) {
    throw actorErrors.bad_argument({ name: 'Orbit-Credentials', expected: 'percent-encoded UTF-8' }, error)
  }
}

export function keyOf(type: string, id = ''): Buffer {
  return Buffer.from(`actor:${type}:${id}`)
}

export function textOf(request: ApiRequest, name: string): string {
  const bytes = request.param(name)
  if (isUtf8(bytes)) return bytes.toString()
  throw actorErrors.bad_argument({ name, expected: 'UTF-8' })
}
