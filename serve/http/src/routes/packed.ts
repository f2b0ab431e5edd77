/** The client's fast path: independent reads, or independent writes, in a binary body. Spec: docs/formats/client-wire-v1.md */

import type { ClientEntry } from '@orbitkv/access'
import { andThen, KiB, MiB, OrbitError } from '@orbitkv/base'
import {
  accessKeyOf,
  type Entry,
  type Get,
  type KeyWrite,
  type Lane,
  type NamedKeyspace,
  type Outcome,
  type WriteResult,
} from '@orbitkv/kv'
import { fromPlainError, Intake, type Router } from '@orbitkv/routing'
import { storeErrors } from '@orbitkv/store'
import {
  ByteWriter,
  type IndexedOperation,
  type PackedResult,
  packedReadPath,
  packedWritePath,
  readOperations,
  sequenceHeader,
  writeResult,
} from '@orbitkv/wire'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { type ErrorBody, errorBody, httpErrors } from '../errors.ts'
import { idempotencyKey, integer, queryFlag, ttlMsMax, writeQuery } from '../fields.ts'
import { validate } from '../input.ts'
import { type Route, rawBody, route } from '../route.ts'
import { fewGetsMax } from './batches.ts'
import {
  type CallRequest,
  idempotencyMsDefault,
  keyspaceOf,
  keyspaceQuery,
  orderOf,
  requireUpgradedCluster,
  sessionHeader,
  snapshotQuery,
  withSession,
} from './common.ts'

const commands = { get: 'get', put: 'set', delete: 'del' } as const
const ttlSchema = integer(1, ttlMsMax)
/** The space reserved for a result, apart from its value. */
const resultBytes = 21
const smallReplyBytesMax = 512 * KiB
/** Writes are cheap, and share their syncs, so more of them run at a time than of other requests. */
const writePlaces = 512

export function packedRoutes(router: Router): Route[] {
  return [readRoute(router), writeRoute(router)]
}

function readRoute(router: Router): Route {
  // The client batches its plain gets too. They do not wait once their connection's last batch had a small reply.
  const smallReaders = new WeakSet<ClientEntry>()
  // That is only a guess, so the batches that wait for a shard are limited too, as if each took a mebibyte.
  let pendingCount = 0
  const endPending = (): number => pendingCount--
  return route({
    method: 'POST',
    path: packedReadPath,
    name: 'packedRead',
    summary: 'Run independent reads that are given in binary',
    query: v.strictObject({ ...snapshotQuery, ...keyspaceQuery, ifCached: v.optional(queryFlag) }),
    headers: sessionHeader,
    body: rawBody,
    reply: 'bytes',
    hasLargeReply({ caller: { client }, body }) {
      if (client === undefined) return false
      if (client.room.isOverfull) return readOperations(body).length > 1
      const isTrusted = smallReaders.has(client) && pendingCount * MiB < client.room.bytesMax
      return !isTrusted && readOperations(body).length > fewGetsMax
    },
    handle(request) {
      const keyspace = keyspaceOf(router, request.query)
      const batch = admit(request.caller, readOperations(request.body), keyspace, 'read')
      const { ifCached } = request.query
      const gets = batch.admitted.map(({ key, keysOnly }): Get => ({ kind: 'get', key, keysOnly, keyspace, ifCached }))
      const read = withSession(router, request, (session) => session.getAtOnce(gets))
      if (read instanceof Promise && gets.length > fewGetsMax) {
        pendingCount++
        read.then(endPending, endPending)
      }
      return andThen(read, (outcomes) => {
        const results = outcomes.map((outcome) => ('error' in outcome ? failureOf(outcome) : (outcome.value as Entry)))
        const bytes = encode(results, batch)
        const { client } = request.caller
        if (client !== undefined && gets.length > fewGetsMax) {
          if (bytes.length <= smallReplyBytesMax) smallReaders.add(client)
          else smallReaders.delete(client)
        }
        return { bytes }
      })
    },
  })
}

function writeRoute(router: Router): Route {
  return route({
    method: 'POST',
    path: packedWritePath,
    name: 'packedWrite',
    summary: 'Run independent writes that are given in binary',
    query: v.strictObject({ ...writeQuery, ...keyspaceQuery, after: v.optional(idempotencyKey) }),
    headers: { 'Orbit-Sequence': 'CLIENT.LANE.SEQUENCE; repeated writes with it return their first results' },
    body: rawBody,
    reply: 'bytes',
    intake: new Intake(router.clock, { places: writePlaces }),
    keepsOrder: true,
    async handle(request) {
      requireUpgradedCluster(router)
      const keyspace = keyspaceOf(router, request.query)
      const batch = admit(request.caller, readOperations(request.body), keyspace, 'write')
      const writes = batch.admitted.map((operation) => toWrite(operation, keyspace))
      const lane = laneOf(request)
      const { after } = request.query
      // The client may send a refused write again, so no later write may follow this request yet.
      const name = batch.refusals.size === 0 ? request.headers[sequenceHeader] : undefined
      const order = orderOf(router, request, name, after === undefined ? undefined : [after])
      const outcomes = await withSession(router, request, (session) => session.writeGroup(writes, lane, order))
      return {
        bytes: encode(
          outcomes.map((outcome, at) => writeResultOf(writes[at]!, outcome)),
          batch,
        ),
      }
    },
  })
}

interface Batch {
  /** The results of refused operations, by their position in the request. */
  readonly refusals: ReadonlyMap<number, PackedResult>
  readonly onError: ReturnType<Caller['noteBatch']>
}

function admit(
  caller: Caller,
  operations: readonly IndexedOperation[],
  keyspace: NamedKeyspace | undefined,
  use: 'read' | 'write',
): Batch & { admitted: IndexedOperation[] } {
  const refusals = new Map<number, PackedResult>()
  const admitted = operations.filter(({ op, key, ttl }, position) => {
    try {
      if ((op === 'get') !== (use === 'read')) throw httpErrors.bad_request({ problem: `${op} is not a ${use}` })
      if (ttl !== undefined) validate(ttlSchema, ttl, 'ttl')
      // The request itself counted as one operation.
      if (position > 0) caller.admit()
      caller.authorize(commands[op], accessKeyOf(keyspace, key), use)
      return true
    } catch (refusal) {
      if (!(refusal instanceof OrbitError)) throw refusal
      refusals.set(position, { error: errorBody(refusal) })
      return false
    }
  })
  return { admitted, refusals, onError: caller.noteBatch(operations.length) }
}

/** Only the fields that are set, since the write may travel to another node. */
function toWrite(operation: IndexedOperation, keyspace: NamedKeyspace | undefined): KeyWrite {
  const { index, key, value, ttl, lease, ifRevision } = operation
  const write: KeyWrite = value === undefined ? { op: 'delete', index, key } : { op: 'put', index, key, value }
  return (ttl ?? lease ?? ifRevision ?? keyspace) === undefined
    ? write
    : Object.assign(write, { ttl, lease, ifRevision, keyspace })
}

/** A lane is scoped to the user, whose name cannot contain a space. */
function laneOf({ caller, headers, query }: CallRequest): Lane | undefined {
  const header = headers[sequenceHeader]
  if (header === undefined) return undefined
  const [, lane, sequence] = /^([\w-]{1,64}\.\d{1,9})\.(\d{1,15})$/.exec(String(header)) ?? []
  if (lane === undefined) throw httpErrors.bad_request({ problem: 'Orbit-Sequence must be CLIENT.LANE.SEQUENCE' })
  const retainMs = query.idempotencyTtl ?? idempotencyMsDefault
  return { key: `${caller.user.name} ${lane}`, sequence: Number(sequence), retainMs }
}

function writeResultOf({ op, ifRevision }: KeyWrite, outcome: Outcome): PackedResult {
  if ('error' in outcome) return failureOf(outcome)
  const { revision, deleted, failedCondition } = outcome.value as WriteResult
  if (failedCondition >= 0) return { error: errorBody(storeErrors.conflict({ found: revision, expected: ifRevision })) }
  return op === 'put' ? revision : deleted > 0
}

/** The operations of a failed call share its error, and converting it for each would cost more than running them. */
const failures = new WeakMap<object, PackedResult>()

function failureOf({ error }: Extract<Outcome, { error: unknown }>): PackedResult {
  if (!failures.has(error)) failures.set(error, { error: errorBody(fromPlainError(error) as OrbitError) })
  return failures.get(error)!
}

function encode(results: PackedResult[], { refusals, onError }: Batch): Uint8Array {
  for (const [position, refusal] of refusals) results.splice(position, 0, refusal)
  let bytes = results.length * resultBytes
  for (const result of results) {
    if (typeof result !== 'object') continue
    if ('value' in result) bytes += result.value.length
    else onError(result.error as ErrorBody)
  }
  const writer = new ByteWriter(bytes)
  for (const result of results) writeResult(writer, result)
  return writer.written()
}
