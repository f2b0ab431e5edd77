/** What the key-value routes share: consistency options, idempotency, ETags and the JSON form of entries. */

import { minute } from '@orbitkv/base'
import {
  commonPrefix,
  type Entry,
  type Idempotency,
  isSingleKey,
  type KeyRange,
  KvSession,
  parsePosition,
  type SessionOptions,
} from '@orbitkv/kv'
import type { Acknowledgement, Consistency, Router } from '@orbitkv/routing'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { bytes, idempotencyKey, integer, readQuery, toJsonBytes } from '../fields.ts'
import { validate } from '../input.ts'
import type { ApiRequest } from '../route.ts'

const idempotencyMsDefault = 10 * minute

export const sessionHeader = { 'Orbit-Session': 'Tokens of earlier replies that a session read must include' }
export const idempotencyHeader = { 'Idempotency-Key': 'A repeated write with this key returns the first result' }
export const snapshotQuery = { ...readQuery, snapshot: v.optional(v.string()) }

const bound = v.optional(bytes)
export const boundFields = { key: bound, prefix: bound, gt: bound, gte: bound, lt: bound, lte: bound }

export const entrySchema = v.object({
  key: bytes,
  value: v.optional(bytes),
  type: v.string(),
  size: integer(),
  revision: integer(),
  etag: v.string(),
  expiresAt: v.optional(integer()),
})

interface CallQuery {
  readonly consistency?: Consistency | undefined
  readonly ack?: Acknowledgement | undefined
  readonly timeout?: number | undefined
  readonly snapshot?: string | undefined
  readonly idempotencyTtl?: number | undefined
}

export type CallRequest = ApiRequest<CallQuery>

export function sessionOptionsOf({ query, headers }: CallRequest): SessionOptions {
  const token = headers['orbit-session']
  return {
    consistency: query.consistency,
    acknowledgement: query.ack,
    timeoutMs: query.timeout,
    after: token ? parsePosition(String(token), 'session token') : undefined,
    snapshot: query.snapshot === undefined ? undefined : parsePosition(query.snapshot, 'snapshot'),
  }
}

/** Runs key-value operations with the request's options, and adds the session token to the reply. */
export async function withSession<Result>(
  router: Router,
  request: CallRequest,
  run: (session: KvSession) => Promise<Result>,
): Promise<Result> {
  if (request.query.snapshot !== undefined) request.caller.authorize('orbit.at')
  const session = new KvSession(router, sessionOptionsOf(request))
  const result = await run(session)
  request.replyHeaders['orbit-session'] = session.token
  return result
}

/** The key is scoped to the user, whose name cannot contain a space. */
export function idempotencyOf(
  { caller, query, headers }: CallRequest,
  key: unknown = headers['idempotency-key'],
): Idempotency | undefined {
  if (key === undefined) return undefined
  return {
    key: `${caller.user.name} ${validate(idempotencyKey, key, 'Idempotency-Key')}`,
    retainMs: query.idempotencyTtl ?? idempotencyMsDefault,
  }
}

export function authorizeRange(caller: Caller, command: string, range: KeyRange): void {
  if (isSingleKey(range)) caller.authorize(command, range.gte)
  else caller.authorizePrefix(command, commonPrefix(range))
}

export function etagOf(revision: number): string {
  return `"r${revision}"`
}

/** A tag that this server did not issue gives -1, which matches no key. */
export function revisionOfEtag(etag: string): number {
  return Number(/^"r([1-9]\d{0,14})"$/.exec(etag)?.[1] ?? -1)
}

export function toJsonEntry(entry: Entry, keysOnly = false): v.InferInput<typeof entrySchema> {
  const { key, value, type, size, revision, expiresAt } = entry
  return {
    key: toJsonBytes(key),
    value: keysOnly || type !== 'string' ? undefined : toJsonBytes(value),
    type,
    size,
    revision,
    etag: etagOf(revision),
    expiresAt: expiresAt === 0 ? undefined : expiresAt,
  }
}
