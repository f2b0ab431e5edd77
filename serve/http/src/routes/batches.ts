/** Several operations in one request: independent ones in a batch, atomic ones in a transaction. */

import { OrbitError } from '@orbitkv/base'
import {
  accessKeyOf,
  type Condition,
  type Get,
  hasRoomForTransactions,
  type InKeyspace,
  kvErrors,
  type Mutation,
  type Outcome,
  parsePosition,
  toKeyRange,
  type Write,
} from '@orbitkv/kv'
import { CallOrigin, fromPlainError, Intake, type Router } from '@orbitkv/routing'
import { storeErrors } from '@orbitkv/store'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { errorBody, httpErrors } from '../errors.ts'
import { bytes, error, idempotencyKey, integer, ttlMsMax, writeQuery } from '../fields.ts'
import { type Route, route } from '../route.ts'
import { mapInSlices } from '../slices.ts'
import {
  authorizeRange,
  boundFields,
  type CallRequest,
  entrySchema,
  idempotencyHeader,
  idempotencyOf,
  keyspaceField,
  orderOf,
  requireUpgradedCluster,
  revisionOfEtag,
  sessionHeader,
  snapshotQuery,
  toJsonEntry,
  withSession,
} from './common.ts'
import { authorizeIndex, indexedField, indexReference, requireIndexes } from './indexes.ts'

const operationsMax = 10_000
/** Range conditions are checked in one step, which blocks the shard. */
const rangeKeysMax = 250_000
const earlierWritesMax = 256

const keyFields = { key: bytes, ...keyspaceField }
const rangeFields = {
  range: v.strictObject(boundFields),
  count: integer(),
  ...keyspaceField,
  index: v.optional(indexReference),
}
const putFields = {
  op: v.literal('put'),
  ...keyFields,
  value: bytes,
  ttl: v.optional(integer(1, ttlMsMax)),
  lease: v.optional(integer()),
  keepExpiry: v.optional(v.boolean()),
}
const deleteFields = { op: v.literal('delete'), ...keyFields }
const independentFields = { ifRevision: v.optional(integer()), idempotencyKey: v.optional(idempotencyKey) }

const operationSchema = v.variant('op', [
  v.strictObject({ op: v.literal('get'), ...keyFields, keysOnly: v.optional(v.boolean()) }),
  v.strictObject({ ...putFields, ...independentFields }),
  v.strictObject({ ...deleteFields, ...independentFields }),
])
const resultSchema = v.union([
  v.object({ entry: v.nullable(entrySchema) }),
  v.object({ revision: integer() }),
  v.object({ deleted: v.boolean() }),
  v.object({ error }),
])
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

type Operation = v.InferOutput<typeof operationSchema>
type Result = v.InferInput<typeof resultSchema>

/** A batch of this few gets does not wait for memory, just as a single get does not. */
export const fewGetsMax = 16

export function batchRoutes(router: Router): Route[] {
  return [batchRoute(router), transactionRoute(router)]
}

function batchRoute(router: Router): Route {
  return route({
    method: 'POST',
    path: '/v1/batch',
    name: 'batch',
    summary: 'Run independent reads and writes, each with its own result',
    query: v.strictObject({ ...snapshotQuery, ...writeQuery }),
    headers: { ...sessionHeader, ...idempotencyHeader },
    body: v.strictObject({ operations: v.pipe(v.array(operationSchema), v.maxLength(operationsMax)) }),
    reply: v.object({ results: v.array(resultSchema) }),
    // A batch with a write never waits, because later writes would overtake it.
    hasLargeReply: ({ caller: { client }, body: { operations } }) =>
      operations.length > (client?.room.isOverfull ? 1 : fewGetsMax) && operations.every(({ op }) => op === 'get'),
    async handle(request) {
      const { operations } = request.body
      checkClusterVersion(router, operations)
      const onError = request.caller.noteBatch(operations.length)
      const results = new Array<Result>(operations.length)
      const admitted = new Map<number, Get | Write>()
      // The later slices run after a wait, and their deletes must reach the request's record too.
      const origin = CallOrigin.current
      await mapInSlices(operations, request.slice, (operation, index) => {
        try {
          const allowed = CallOrigin.within(origin, () => admit(request, operation, index))
          admitted.set(index, allowed)
        } catch (refusal) {
          if (!(refusal instanceof OrbitError)) throw refusal
          results[index] = { error: errorBody(refusal) }
        }
      })
      const outcomes = await withSession(router, request, (session) => session.batch([...admitted.values()]))
      await mapInSlices([...admitted.keys()], request.slice, (index, i) => {
        const result = toResult(operations[index], outcomes[i])
        if ('error' in result) onError(result.error)
        results[index] = result
      })
      return { json: { results } }
    },
  })
}

function admit(request: CallRequest, operation: Operation, index: number): Get | Write {
  const { caller } = request
  const { key, keyspace } = operation
  // The request itself counted as one operation.
  if (index > 0) caller.admit()
  if (operation.op === 'get') {
    caller.authorize('get', accessKeyOf(keyspace, key))
    return { kind: 'get', key, keyspace, keysOnly: operation.keysOnly }
  }
  authorizeMutation(caller, operation)
  const idempotency = idempotencyOf(request, operation.idempotencyKey)
  // The header's idempotency key is shared by the whole batch, so each operation appends its index.
  const suffix = operation.idempotencyKey === undefined ? ` ${index}` : ''
  return {
    kind: 'write',
    conditions: operation.ifRevision === undefined ? [] : [{ key, keyspace, revisionIn: [operation.ifRevision] }],
    mutations: [operation],
    idempotency: idempotency && { ...idempotency, key: idempotency.key + suffix },
  }
}

function toResult(operation: Operation, outcome: Outcome): Result {
  if ('error' in outcome) return { error: errorBody(fromPlainError(outcome.error) as OrbitError) }
  const { value } = outcome
  if (value === undefined) return { entry: null }
  if ('key' in value) return { entry: toJsonEntry(value, operation.op === 'get' && operation.keysOnly) }
  if (value.failedCondition >= 0 && operation.op !== 'get') {
    return { error: errorBody(storeErrors.conflict({ found: value.revision, expected: operation.ifRevision })) }
  }
  return operation.op === 'put' ? { revision: value.revision } : { deleted: value.deleted > 0 }
}

function transactionRoute(router: Router): Route {
  const mutationSchema = v.variant('op', [
    v.strictObject({ ...putFields, ...indexedField }),
    v.strictObject({ ...deleteFields, ...indexedField }),
  ])
  return route({
    method: 'POST',
    path: '/v1/txn',
    name: 'transaction',
    summary: 'Apply writes atomically if all conditions hold',
    query: v.strictObject(writeQuery),
    headers: { ...idempotencyHeader, 'Orbit-Write': 'A unique name, which later writes can give in `after`' },
    body: v.strictObject({
      conditions: v.optional(
        v.pipe(v.array(conditionSchema), v.maxLength(operationsMax, tooMany('reads of keys or ranges'))),
        [],
      ),
      operations: v.pipe(v.array(mutationSchema), v.maxLength(operationsMax, tooMany('writes'))),
      after: v.optional(v.pipe(v.array(idempotencyKey), v.maxLength(earlierWritesMax))),
    }),
    jsonValues: {
      max: 100 * operationsMax,
      unit: 'JSON values: the batch or transaction has too many writes and index entries; split it',
    },
    reply: v.object({ revision: integer(), deleted: integer() }),
    intake: new Intake(router.clock, { hasRoom: () => hasRoomForTransactions(router) }),
    async handle(request) {
      const { caller, body } = request
      checkClusterVersion(router, [...body.conditions, ...body.operations])
      const conditions = body.conditions.map((condition) => admitCondition(router, caller, condition))
      if (conditions.reduce((sum, one) => sum + ('count' in one ? one.count : 0), 0) > rangeKeysMax) {
        throw httpErrors.body_too_large({ max: rangeKeysMax, unit: 'keys in range conditions' })
      }
      for (const mutation of body.operations) {
        authorizeMutation(caller, mutation)
        if (mutation.indexed === undefined) continue
        requireIndexes(router, mutation.keyspace)
        // The entries are conditional on the record's revision.
        caller.authorize('get', accessKeyOf(mutation.keyspace, mutation.key))
      }
      const order = orderOf(router, request, request.headers['orbit-write'], body.after)
      const giveWayMs = Math.floor((request.query.timeout ?? 0) / 4)
      const { revision, deleted, failedCondition } = await withSession(router, request, (session) =>
        session.write({
          kind: 'write',
          conditions,
          mutations: body.operations,
          idempotency: idempotencyOf(request),
          giveWayMs,
          order,
        }),
      )
      if (failedCondition >= 0) throw kvErrors.condition_failed({ index: failedCondition, found: revision })
      return { json: { revision, deleted } }
    },
  })
}

function tooMany(what: string): (issue: { readonly received: string }) => string {
  return ({ received }) => `the batch or transaction has ${received} ${what}; the limit is ${operationsMax}; split it`
}

function checkClusterVersion(
  router: Router,
  parts: readonly (InKeyspace & { keepExpiry?: boolean | undefined })[],
): void {
  if (parts.some((part) => (part.keyspace ?? part.keepExpiry) !== undefined)) requireUpgradedCluster(router)
}

function authorizeMutation(caller: Caller, { op, key, keyspace }: Mutation): void {
  caller.authorize(op === 'put' ? 'set' : 'del', accessKeyOf(keyspace, key), 'write')
}

/** A condition reveals data, so it needs the right to read. */
function admitCondition(router: Router, caller: Caller, condition: v.InferOutput<typeof conditionSchema>): Condition {
  const { keyspace } = condition
  if ('range' in condition) {
    const range = toKeyRange(condition.range)
    if (condition.index !== undefined) authorizeIndex(router, caller, keyspace)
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
