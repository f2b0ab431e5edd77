/** The client's gets and independent writes, in a binary body. Spec: docs/formats/client-wire-v3.md */

import type { ClientEntry } from '@orbitkv/access'
import { andThen, type Eventually, KiB, MiB } from '@orbitkv/base'
import {
  accessKeyOf,
  checkClaims,
  type Entry,
  type Get,
  type GroupMember,
  hasRoomForTransactions,
  type KeyWrite,
  type Lane,
  type Outcome,
  type SnapshotRead,
  type Write,
  type WriteResult,
  withClaims,
} from '@orbitkv/kv'
import { Intake, type Router } from '@orbitkv/routing'
import { storeErrors } from '@orbitkv/store'
import {
  type IndexedOperation,
  type PackedResult,
  packedReadPath,
  packedSpanPath,
  packedWritePath,
  sequenceHeader,
} from '@orbitkv/wire'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { httpErrors } from '../errors.ts'
import { idempotencyKey, queryFlag, writeQuery } from '../fields.ts'
import { type ApiRequest, type Route, rawBody, route } from '../route.ts'
import { fewGetsMax } from './batches.ts'
import {
  type CallRequest,
  deadlineHelp,
  idempotencyOf,
  noteToken,
  retentionOf,
  sessionHeader,
  sessionOf,
  snapshotQuery,
  withSession,
} from './common.ts'
import { admitWrite, authorizeMutation, unpackWrite } from './transactions.ts'
import {
  checkDurations,
  checkTtl,
  failureOf,
  PackedBatch,
  readQueryOf,
  refusalOf,
  toMutation,
  unpack,
} from './unpacking.ts'

type WriteQuery = CallRequest['query'] & { readonly after?: string | undefined; readonly sequence?: string | undefined }

const smallReplyBytesMax = 512 * KiB
/** Writes are cheap, and share their syncs, so more of them run at a time than of other requests. */
const writePlaces = 512
/** A request may have 64 writes across shards. Its size stands for their number, since it waits before its body is read. */
const spanBytesPerPlace = 512
const spanPlacesMax = 16
const incrementPattern = /^(\w{1,16}) (|-?\d{1,40}n|-?[\d.]{1,32}(?:e[+-]\d{1,3})?)$/

export function packedRoutes(router: Router): Route[] {
  const writes = writeRoute(router, {
    path: packedWritePath,
    name: 'packedWrite',
    summary: 'Run independent writes that are given in binary',
    intake: new Intake(router.clock, { places: writePlaces, router }),
    keepsOrder: true,
  })
  // These cost as much as transactions, so they wait as those do, and hold back no cheaper call.
  const spanningWrites = writeRoute(router, {
    path: packedSpanPath,
    name: 'packedSpan',
    summary: 'Run independent writes that are given in binary, and may each need several shards',
    intake: new Intake(router.clock, { hasRoom: () => hasRoomForTransactions(router) }),
    placesOf: (bodyBytes) => Math.min(Math.ceil(bodyBytes / spanBytesPerPlace), spanPlacesMax),
  })
  return [readRoute(router), writes, spanningWrites]
}

function readRoute(router: Router): Route {
  // The client batches its plain gets too. They do not wait once their connection's last batch had a small reply.
  const smallReaders = new WeakSet<ClientEntry>()
  // That is only a guess, so the batches that wait for a shard are limited too, as if each took a mebibyte.
  let pendingCount = 0
  const endPending = (): number => pendingCount--
  const query = v.strictObject({ ...snapshotQuery, ifCached: v.optional(queryFlag) })
  return route<v.InferOutput<typeof query>, IndexedOperation[], never>({
    method: 'POST',
    path: packedReadPath,
    name: 'packedRead',
    summary: 'Run independent reads that are given in binary',
    query,
    packed: { kinds: ['read', 'cached-read'], ofFrame: readQueryOf },
    headers: sessionHeader,
    // `unpack` decodes every body.
    body: rawBody as never,
    unpack: (body) => unpack(router, body),
    reply: 'bytes',
    hasLargeReply({ caller: { client }, body }) {
      if (client === undefined || body.length <= 1) return false
      if (client.room.isOverfull) return true
      const isTrusted = smallReaders.has(client) && pendingCount * MiB < client.room.bytesMax
      return !isTrusted && body.length > fewGetsMax
    },
    handle(request) {
      const { caller, query, body: operations } = request
      const takesSnapshots = operations[0]?.takesSnapshot
      const batch = new PackedBatch(caller, operations, (operation): Get => {
        const { op, key, keysOnly, keyspace, at, takesSnapshot } = operation
        if (op !== 'get') throw httpErrors.bad_request({ problem: `${op} is not a read` })
        if (takesSnapshot !== takesSnapshots || ((at ?? takesSnapshot) !== undefined && query.snapshot !== undefined))
          throw httpErrors.bad_request({ problem: 'the gets of a request differ in how they get their snapshot' })
        checkTtl(operation)
        if ((at ?? takesSnapshot) !== undefined) caller.authorize('orbit.at')
        caller.authorize('get', accessKeyOf(keyspace, key))
        const get = { kind: 'get', key, keysOnly, keyspace, ifCached: query.ifCached } as const
        return at === undefined ? get : { ...get, at }
      })
      const gets = batch.admitted
      const session = sessionOf(router, request)
      const read: Eventually<Outcome<unknown>[]> = takesSnapshots
        ? session.getAtNewSnapshots(gets)
        : session.getAtOnce(gets)
      if (read instanceof Promise && gets.length > fewGetsMax) {
        pendingCount++
        read.then(endPending, endPending)
      }
      return andThen(read, (outcomes) => {
        noteToken(request, session)
        const reply = batch.reply(
          outcomes.map((outcome) =>
            'error' in outcome ? failureOf(outcome) : (outcome.value as Entry | SnapshotRead),
          ),
        )
        const { client } = caller
        if (client !== undefined && gets.length > fewGetsMax) {
          if (reply.bytes.length <= smallReplyBytesMax) smallReaders.add(client)
          else smallReaders.delete(client)
        }
        return reply
      })
    },
  })
}

function writeRoute(
  router: Router,
  own: Pick<Route, 'path' | 'name' | 'summary' | 'intake' | 'placesOf' | 'keepsOrder'>,
): Route {
  const maySpan = own.path === packedSpanPath
  return route<WriteQuery, IndexedOperation[], never>({
    ...own,
    method: 'POST',
    query: v.strictObject({ ...writeQuery, after: v.optional(idempotencyKey) }),
    packed: {
      kinds: maySpan ? [] : ['write'],
      ofFrame(head) {
        checkDurations(head)
        const { timeout, idempotencyTtl, sequence, deadline } = head
        return { timeout, idempotencyTtl, sequence: sequence || undefined, deadline }
      },
      ofHttp: (query, headers) => ({ ...query, sequence: headers[sequenceHeader]?.toString() }),
    },
    headers: {
      'Orbit-Sequence': 'CLIENT.LANE.SEQUENCE; repeated writes with it return their first results',
      ...deadlineHelp,
    },
    body: rawBody as never,
    unpack: (body) => unpack(router, body),
    reply: 'bytes',
    handle(request) {
      const { caller, query, body: operations } = request
      if (operations.some((operation) => operation.idempotencyKey !== undefined))
        return writeWithReceipts(router, request, operations)
      const batch = new PackedBatch(caller, operations, (operation) => admitMember(caller, operation, maySpan))
      const writes = batch.admitted
      const lane = laneOf(request)
      // A name is scoped to the user. The client may send a refused write again, so no later write may follow this request yet.
      const name = lane && batch.isWhole ? `${caller.user.name} ${query.sequence}` : undefined
      const after = query.after === undefined ? undefined : [`${caller.user.name} ${query.after}`]
      const order = (name ?? after) === undefined ? undefined : { name, after }
      const session = sessionOf(router, request)
      return session.writeGroup(writes, lane, order).then((outcomes) => {
        noteToken(request, session)
        return batch.reply(outcomes.map((outcome, at) => writeResultOf(writes[at]!, outcome)))
      })
    },
  })
}

/** Runs puts and deletes that each have the caller's own idempotency key, as `/v1/batch` does. */
async function writeWithReceipts(
  router: Router,
  request: CallRequest,
  operations: readonly IndexedOperation[],
): Promise<{ bytes: Uint8Array }> {
  const batch = new PackedBatch(request.caller, operations, (operation): [KeyWrite, Write] => {
    if (operation.idempotencyKey === undefined)
      throw httpErrors.bad_request({ problem: 'all writes of a request or none must have an idempotency key' })
    const write = admitKeyWrite(request.caller, operation)
    const { key, keyspace, ifRevision } = write
    const conditions = ifRevision === undefined ? [] : [{ key, keyspace, revisionIn: [ifRevision] }]
    const idempotency = idempotencyOf(request, operation.idempotencyKey)
    return [write, { kind: 'write', conditions, mutations: [write], idempotency }]
  })
  const outcomes = await withSession(router, request, (session) => session.batch(batch.admitted.map(([, one]) => one)))
  return batch.reply(outcomes.map((outcome, at) => writeResultOf(batch.admitted[at][0], outcome)))
}

function admitMember(caller: Caller, operation: IndexedOperation, maySpan: boolean): GroupMember {
  const { op, index, key, keyspace, value, ttl, lease, write } = operation
  if (write !== undefined) {
    if (write.operations.length === 0 || write.after !== undefined || write.conditions.some(({ scan }) => scan))
      throw httpErrors.bad_request({
        problem: 'a write with a range, with `after` or without operations needs /v1/txn',
      })
    const { conditions, mutations, intent } = withClaims(admitWrite(caller, unpackWrite(write)))
    return {
      op: 'write',
      index,
      conditions,
      mutations,
      intent,
      follows: write.intent === 'next merge',
      ...(maySpan && { maySpan }),
    }
  }
  if (op !== 'increment') return admitKeyWrite(caller, operation)
  const [, codec, step] = (value!.length < 64 && incrementPattern.exec(String.fromCharCode(...value!))) || []
  if (codec === undefined || keyspace === undefined)
    throw httpErrors.bad_request({ problem: 'an increment needs a keyspace, a codec and a step' })
  checkTtl(operation)
  // Its result reveals the value.
  const name = accessKeyOf(keyspace, key)
  caller.authorize('get', name)
  caller.authorize('set', name, 'write')
  return { op, index, key, keyspace, codec, step, ttl, lease }
}

function admitKeyWrite(caller: Caller, operation: IndexedOperation): KeyWrite {
  const { op, index, ifRevision } = operation
  if (op !== 'put' && op !== 'delete') throw httpErrors.bad_request({ problem: `${op} is not a write` })
  const write = toMutation(operation) as Mutable<KeyWrite>
  authorizeMutation(caller, write)
  write.index = index
  if (ifRevision !== undefined) write.ifRevision = ifRevision
  return write
}

type Mutable<Type> = { -readonly [Name in keyof Type]: Type[Name] }

/** A lane is scoped to the user, whose name cannot contain a space. */
function laneOf(request: ApiRequest<WriteQuery>): Lane | undefined {
  const { sequence } = request.query
  if (sequence === undefined) return undefined
  if (!/^[\w-]{1,64}\.\d{1,9}\.\d{1,15}$/.test(sequence))
    throw httpErrors.bad_request({ problem: 'Orbit-Sequence must be CLIENT.LANE.SEQUENCE' })
  const dot = sequence.lastIndexOf('.')
  const key = `${request.caller.user.name} ${sequence.slice(0, dot)}`
  return { key, sequence: Number(sequence.slice(dot + 1)), ...retentionOf(request) }
}

function writeResultOf(write: GroupMember, outcome: Outcome): PackedResult {
  if ('error' in outcome) return failureOf(outcome)
  const result = outcome.value as WriteResult
  if (write.op === 'increment') return result
  try {
    if (write.op === 'write') checkClaims(write, result)
    else if (result.failedCondition >= 0)
      throw storeErrors.conflict({ found: result.revision, expected: write.ifRevision })
  } catch (error) {
    return refusalOf(error)
  }
  return write.op === 'write' ? result : write.op === 'put' ? result.revision : result.deleted > 0
}
