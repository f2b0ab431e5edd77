/** Independent reads and writes in one request, as JSON. */

import { OrbitError } from '@orbitkv/base'
import { accessKeyOf, type Get, type Outcome, type Write } from '@orbitkv/kv'
import { CallOrigin, fromPlainError, type Router } from '@orbitkv/routing'
import { storeErrors } from '@orbitkv/store'
import * as v from 'valibot'
import { errorBody } from '../errors.ts'
import { error, idempotencyKey, integer, writeQuery } from '../fields.ts'
import { type Route, route } from '../route.ts'
import { mapInSlices } from '../slices.ts'
import {
  type CallRequest,
  entrySchema,
  idempotencyHeader,
  idempotencyOf,
  sessionHeader,
  snapshotQuery,
  toJsonEntry,
  withSession,
} from './common.ts'
import { authorizeMutation, deleteFields, keyFields, operationsMax, putFields } from './transactions.ts'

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
type Operation = v.InferOutput<typeof operationSchema>
type Result = v.InferInput<typeof resultSchema>

/** A batch of this few gets does not wait for memory, just as a single get does not. */
export const fewGetsMax = 16

export function batchRoute(router: Router): Route {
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
