/** What the key-value routes share: consistency options, idempotency, ETags and the JSON form of entries. */

import { andThen, type Eventually, minute } from '@orbitkv/base'
import {
  accessKeyOf,
  commonPrefix,
  type Entry,
  type Idempotency,
  isSingleKey,
  type KeyRange,
  KvSession,
  type NamedKeyspace,
  type Order,
  parsePosition,
  parseSession,
  type SessionOptions,
} from '@orbitkv/kv'
import type { Acknowledgement, Consistency, Retention, Router } from '@orbitkv/routing'
import { deadlineHeader } from '@orbitkv/wire'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { httpErrors } from '../errors.ts'
import { bytes, idempotencyKey, integer, readQuery, toJsonBytes } from '../fields.ts'
import { validate } from '../input.ts'
import type { ApiRequest } from '../route.ts'

const idempotencyMsDefault: number = 10 * minute

export const sessionHeader = { 'Orbit-Session': 'Tokens of earlier replies that a session read must include' }
export const deadlineHelp = {
  'Orbit-Deadline': 'The Unix time in ms from which a shard refuses the write unless it remembers it',
}
export const idempotencyHeader = {
  'Idempotency-Key': 'A repeated write with this key returns the first result',
  ...deadlineHelp,
}
export const snapshotQuery = { ...readQuery, snapshot: v.optional(v.string()) }

const keyspaceName = v.pipe(v.string(), v.minLength(1), v.maxLength(255))
const codecName = v.optional(v.pipe(v.string(), v.maxLength(255)), '')
/** A typed keyspace, in a body and in a URL. */
export const keyspaceField = { keyspace: v.optional(v.strictObject({ name: keyspaceName, keyCodec: codecName })) }
export const keyspaceQuery = { keyspace: v.optional(keyspaceName), keyCodec: codecName }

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
  keyOffset: v.optional(integer()),
})

interface CallQuery {
  readonly consistency?: Consistency | undefined
  readonly ack?: Acknowledgement | undefined
  readonly timeout?: number | undefined
  readonly snapshot?: string | undefined
  readonly idempotencyTtl?: number | undefined
  /** A frame of operations has this in place of the header. */
  readonly deadline?: number | undefined
}

export type CallRequest = ApiRequest<CallQuery>

export function sessionOptionsOf({ query, headers, job }: CallRequest): SessionOptions {
  const token = headers['orbit-session']
  return {
    consistency: query.consistency,
    acknowledgement: query.ack,
    timeoutMs: query.timeout,
    job,
    after: token ? parseSession(String(token)) : undefined,
    snapshot: query.snapshot === undefined ? undefined : parsePosition(query.snapshot, 'snapshot'),
  }
}

/** Runs key-value operations with the request's options, and adds the session token to the reply. */
export function withSession<Result>(
  router: Router,
  request: CallRequest,
  run: (session: KvSession) => Eventually<Result>,
): Eventually<Result> {
  const session = sessionOf(router, request)
  return andThen(run(session), (result) => {
    noteToken(request, session)
    return result
  })
}

export function sessionOf(router: Router, request: CallRequest): KvSession {
  if (request.query.snapshot !== undefined) request.caller.authorize('orbit.at')
  return new KvSession(router, sessionOptionsOf(request))
}

export function noteToken({ replyHeaders }: CallRequest, { token }: KvSession): void {
  replyHeaders['orbit-session'] = token
}

/** The key is scoped to the user, whose name cannot contain a space. */
export function idempotencyOf(
  request: CallRequest,
  key: unknown = request.headers['idempotency-key'],
): Idempotency | undefined {
  if (key === undefined) return undefined
  return {
    key: `${request.caller.user.name} ${validate(idempotencyKey, key, 'Idempotency-Key')}`,
    ...retentionOf(request),
  }
}

export function retentionOf({ query, headers }: CallRequest): Retention {
  const { idempotencyTtl: retainMs = idempotencyMsDefault } = query
  const deadline = headers[deadlineHeader]
  if (query.deadline !== undefined) return { retainMs, deadline: query.deadline }
  if (deadline === undefined) return { retainMs }
  if (/^\d{1,15}$/.test(String(deadline))) return { retainMs, deadline: Number(deadline) }
  throw httpErrors.bad_request({ problem: 'Orbit-Deadline must be a Unix time in milliseconds' })
}

/** The request's own name, and those of the requests that it must follow. A name is scoped to the user. */
export function orderOf(
  { caller }: CallRequest,
  name: unknown,
  after: readonly string[] | undefined,
): Order | undefined {
  if (name === undefined && after === undefined) return undefined
  const scoped = (one: string): string => `${caller.user.name} ${one}`
  return {
    name: name === undefined ? undefined : scoped(validate(idempotencyKey, name, 'Orbit-Write')),
    after: after?.map(scoped),
  }
}

export function keyspaceOf(query: {
  readonly keyspace?: string | undefined
  readonly keyCodec: string
}): NamedKeyspace | undefined {
  return query.keyspace === undefined ? undefined : { name: query.keyspace, keyCodec: query.keyCodec }
}

export function authorizeRange(caller: Caller, command: string, range: KeyRange, keyspace?: NamedKeyspace): void {
  if (isSingleKey(range)) caller.authorize(command, accessKeyOf(keyspace, range.gte))
  else caller.authorizePrefix(command, accessKeyOf(keyspace, commonPrefix(range)))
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
    keyOffset: entry.keyOffset,
  }
}
