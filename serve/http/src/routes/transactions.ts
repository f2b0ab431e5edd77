/** Atomic writes. Their conditions and operations pass the same checks as JSON and packed, alone or among other writes. */

import {
  accessKeyOf,
  type Condition,
  hasRoomForTransactions,
  type Intent,
  kvErrors,
  type Mutation,
  parsePosition,
  toKeyRange,
  type Write,
} from '@orbitkv/kv'
import { Intake, type Router } from '@orbitkv/routing'
import { isPackedWrite, type PackedOperation, type PackedWrite } from '@orbitkv/wire'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { httpErrors } from '../errors.ts'
import { bytes, idempotencyKey, integer, ttlMsMax, writeQuery } from '../fields.ts'
import { type Route, route } from '../route.ts'
import {
  authorizeRange,
  boundFields,
  idempotencyHeader,
  idempotencyOf,
  keyspaceField,
  orderOf,
  revisionOfEtag,
  withSession,
} from './common.ts'
import { authorizeIndex, indexedField, indexReference, requireKeyspace } from './indexes.ts'
import { toMutation, unpack } from './unpacking.ts'

export const operationsMax = 10_000
/** Range conditions are checked in one step, which blocks the shard. */
const rangeKeysMax = 250_000
const earlierWritesMax = 256
const intentHelp =
  'A merge gives way to a transaction that has conflicted; a batch is not repeated. Default: transaction'

export const keyFields = { key: bytes, ...keyspaceField }
const rangeFields = {
  range: v.strictObject(boundFields),
  count: integer(),
  ...keyspaceField,
  index: v.optional(indexReference),
}
export const putFields = {
  op: v.literal('put'),
  ...keyFields,
  value: bytes,
  ttl: v.optional(integer(1, ttlMsMax)),
  lease: v.optional(integer()),
  keepExpiry: v.optional(v.boolean()),
}
export const deleteFields = { op: v.literal('delete'), ...keyFields }

const conditionSchema = v.union(
  [
    v.strictObject({ ...keyFields, revision: integer() }),
    v.strictObject({ ...keyFields, etag: v.string() }),
    v.strictObject({ ...keyFields, exists: v.boolean() }),
    v.strictObject({ ...keyFields, value: bytes }),
    v.strictObject({ ...rangeFields, revisionMax: integer() }),
    v.strictObject({ ...rangeFields, snapshot: v.string() }),
  ],
  'expected key with one of revision, etag, exists or value; or range with count and one of revisionMax or snapshot',
)

type GivenCondition = v.InferOutput<typeof conditionSchema>

/** A write as the schema of `/v1/txn` or `unpackWrite` has checked it. */
interface GivenWrite {
  readonly conditions: readonly GivenCondition[]
  readonly operations: readonly Mutation[]
  readonly after?: readonly string[] | undefined
  readonly intent?: Intent | undefined
}

export function transactionRoute(router: Router): Route {
  const querySchema = v.strictObject(writeQuery)
  const mutationSchema = v.variant('op', [
    v.strictObject({ ...putFields, ...indexedField }),
    v.strictObject({ ...deleteFields, ...indexedField }),
  ])
  return route<v.InferOutput<typeof querySchema>, GivenWrite, { revision: number; deleted: number }>({
    method: 'POST',
    path: '/v1/txn',
    name: 'transaction',
    summary: 'Apply writes atomically if all conditions hold',
    query: querySchema,
    headers: { ...idempotencyHeader, 'Orbit-Write': 'A unique name, which later writes can give in `after`' },
    body: v.strictObject({
      conditions: v.optional(
        v.pipe(v.array(conditionSchema), v.maxLength(operationsMax, tooMany('reads of keys or ranges'))),
        [],
      ),
      operations: v.pipe(v.array(mutationSchema), v.maxLength(operationsMax, tooMany('writes'))),
      after: v.optional(v.pipe(v.array(idempotencyKey), v.maxLength(earlierWritesMax))),
      intent: v.optional(v.pipe(v.picklist(['transaction', 'merge', 'batch']), v.description(intentHelp))),
    }),
    unpack(body) {
      if (!isPackedWrite(body)) return undefined
      const [{ write }, other] = unpack(router, body)
      if (other !== undefined || write!.intent === 'next merge')
        throw httpErrors.bad_request({ problem: 'this route takes a single write' })
      return unpackWrite(write!)
    },
    jsonValues: {
      max: 100 * operationsMax,
      unit: 'JSON values: the batch or transaction has too many writes and index entries; split it',
    },
    reply: v.object({ revision: integer(), deleted: integer() }),
    intake: new Intake(router.clock, { hasRoom: () => hasRoomForTransactions(router) }),
    async handle(request) {
      const { caller, body } = request
      const write = admitWrite(caller, body)
      const order = orderOf(request, request.headers['orbit-write'], body.after)
      const giveWayMs = Math.floor((request.query.timeout ?? 0) / 4)
      const { revision, deleted, failedCondition } = await withSession(router, request, (session) =>
        session.write({ kind: 'write', ...write, idempotency: idempotencyOf(request), giveWayMs, order }),
      )
      if (failedCondition >= 0) throw kvErrors.condition_failed({ index: failedCondition, found: revision })
      return { json: { revision, deleted } }
    },
  })
}

export function unpackWrite({ intent, conditions, operations, after }: PackedWrite): GivenWrite {
  return {
    conditions: conditions.map(toCondition),
    operations: operations.map((operation) => toMutation(operation)),
    after,
    intent: intent === 'next merge' ? 'merge' : intent,
  }
}

function toCondition({ key, keyspace, ifRevision, scan }: PackedOperation): GivenCondition {
  if (scan === undefined)
    return ifRevision === undefined ? { key, keyspace, exists: true } : { key, keyspace, revision: ifRevision }
  const { limit: count, cursor: snapshot = '', index, reverse: _reverse, ...range } = scan
  return { range, count, keyspace, index: index && { name: index.name, version: index.version }, snapshot }
}

/** Checks the caller's rights and the limits of a write. */
export function admitWrite(
  caller: Caller,
  { conditions: given, operations: mutations, intent }: GivenWrite,
): Pick<Write, 'conditions' | 'mutations' | 'intent'> {
  const conditions = given.map((condition) => admitCondition(caller, condition))
  if (conditions.reduce((sum, one) => sum + ('count' in one ? one.count : 0), 0) > rangeKeysMax) {
    throw httpErrors.body_too_large({ max: rangeKeysMax, unit: 'keys in range conditions' })
  }
  for (const mutation of mutations) {
    authorizeMutation(caller, mutation)
    if (mutation.indexed === undefined) continue
    requireKeyspace(mutation.keyspace)
    // The entries are conditional on the record's revision, and a refusal may carry the record.
    caller.authorize('get', accessKeyOf(mutation.keyspace, mutation.key))
  }
  return intent === undefined ? { conditions, mutations } : { conditions, mutations, intent }
}

function tooMany(what: string): (issue: { readonly received: string }) => string {
  return ({ received }) => `the batch or transaction has ${received} ${what}; the limit is ${operationsMax}; split it`
}

export function authorizeMutation(caller: Caller, { op, key, keyspace }: Mutation): void {
  caller.authorize(op === 'put' ? 'set' : 'del', accessKeyOf(keyspace, key), 'write')
}

/** A condition reveals data, so it needs the right to read. */
function admitCondition(caller: Caller, condition: GivenCondition): Condition {
  const { keyspace } = condition
  if ('range' in condition) {
    const range = toKeyRange(condition.range)
    if (condition.index !== undefined) authorizeIndex(caller, keyspace, range)
    else authorizeRange(caller, 'orbit.range', range, keyspace)
    if ('revisionMax' in condition) return { ...condition, range }
    return { ...condition, range, snapshot: parsePosition(condition.snapshot, 'snapshot') }
  }
  const keyed = { key: condition.key, keyspace }
  caller.authorize('get', accessKeyOf(keyspace, keyed.key))
  if ('value' in condition) return condition
  if ('exists' in condition) return condition.exists ? { ...keyed, revisionNotIn: [0] } : { ...keyed, revisionIn: [0] }
  return { ...keyed, revisionIn: ['etag' in condition ? revisionOfEtag(condition.etag) : condition.revision] }
}
