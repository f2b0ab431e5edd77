/** Single keys as HTTP resources, with the conditional requests of RFC 9110. */

import { type KeyCondition, kvErrors, type Mutation, type WriteResult } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import { storeErrors } from '@orbitkv/store'
import * as v from 'valibot'
import { httpErrors } from '../errors.ts'
import { integer, queryDuration, queryInteger, ttlMsMax, writeQuery } from '../fields.ts'
import { type Route, rawBody, route } from '../route.ts'
import {
  type CallRequest,
  etagOf,
  idempotencyHeader,
  idempotencyOf,
  revisionOfEtag,
  sessionHeader,
  snapshotQuery,
  withSession,
} from './common.ts'

const path = '/v1/kv/{key+}'
const conditionHeaders = {
  'If-Match': 'ETags of which the key must have one; * if it must exist',
  'If-None-Match': 'ETags that the key must not have; * if it must not exist',
}

export function keyRoutes(router: Router): Route[] {
  return [getRoute(router), putRoute(router), deleteRoute(router)]
}

function getRoute(router: Router): Route {
  return route({
    method: 'GET',
    path,
    name: 'get',
    summary: 'Read a value',
    query: v.strictObject(snapshotQuery),
    headers: { ...conditionHeaders, ...sessionHeader },
    reply: 'bytes',
    responses: { 304: { description: 'The key has an ETag of If-None-Match' } },
    async handle(request) {
      const { caller, replyHeaders } = request
      const key = request.param('key')
      caller.authorize('get', key)
      const entry = await withSession(router, request, (session) => session.get(key, request.isHead))
      if (entry === undefined) throw kvErrors.not_found()
      const { value, size, revision, expiresAt } = entry
      replyHeaders.etag = etagOf(revision)
      if (expiresAt !== 0) replyHeaders['orbit-expires-at'] = String(expiresAt)
      const match = ifMatch(request, key)
      if (match !== undefined && !holds(match, revision)) throw conflict(match, revision)
      const noneMatch = ifNoneMatch(request, key)
      if (noneMatch !== undefined && !holds(noneMatch, revision)) return { bytes: null, status: 304 }
      // Set here so that HEAD has it too.
      replyHeaders['content-length'] = String(size)
      return { bytes: value }
    },
  })
}

function putRoute(router: Router): Route {
  return route({
    method: 'PUT',
    path,
    name: 'put',
    summary: 'Write a value',
    query: v.strictObject({
      ...writeQuery,
      ttl: v.optional(queryDuration(ttlMsMax)),
      lease: v.optional(queryInteger(1)),
    }),
    headers: { ...conditionHeaders, ...idempotencyHeader },
    body: rawBody,
    reply: v.object({ revision: integer() }),
    async handle(request) {
      const key = request.param('key')
      const { ttl, lease } = request.query
      request.caller.authorize('set', key, 'write')
      refusePartialBody(request.headers['content-range'], request.body.length)
      const { revision } = await write(router, request, { op: 'put', key, value: request.body, ttl, lease })
      request.replyHeaders.etag = etagOf(revision)
      return { json: { revision } }
    },
  })
}

function deleteRoute(router: Router): Route {
  return route({
    method: 'DELETE',
    path,
    name: 'delete',
    summary: 'Delete a key',
    query: v.strictObject(writeQuery),
    headers: { ...conditionHeaders, ...idempotencyHeader },
    reply: v.object({ deleted: v.boolean() }),
    async handle(request) {
      const key = request.param('key')
      request.caller.authorize('del', key, 'write')
      const { deleted } = await write(router, request, { op: 'delete', key })
      return { json: { deleted: deleted > 0 } }
    },
  })
}

/** A partial body would replace the whole value (RFC 9110, section 14.5). Some uploaders name a range that covers it all. */
function refusePartialBody(range: string | undefined, bodyBytes: number): void {
  if (range === undefined) return
  const [, first = 0, total = bodyBytes] = /^\s*(?:bytes[ =]?)?(?:(\d+)-[-\d]*|\*)(?:\/(\d+))?/i.exec(range) ?? []
  if (Number(first) === 0 && Number(total) === bodyBytes) return
  throw httpErrors.bad_request({ problem: 'Content-Range names only a part of the value; send the whole value' })
}

async function write(router: Router, request: CallRequest, mutation: Mutation): Promise<WriteResult> {
  const { key } = mutation
  const conditions = [ifMatch(request, key), ifNoneMatch(request, key)].filter((one) => one !== undefined)
  const result = await withSession(router, request, (session) =>
    session.write({ kind: 'write', conditions, mutations: [mutation], idempotency: idempotencyOf(request) }),
  )
  if (result.failedCondition >= 0) throw conflict(conditions[result.failedCondition], result.revision)
  return result
}

function ifMatch({ headers }: CallRequest, key: Uint8Array): KeyCondition | undefined {
  const tags = headers['if-match']
  if (tags === undefined) return undefined
  return tags === '*' ? { key, revisionNotIn: [0] } : { key, revisionIn: revisionsOf(tags, 'If-Match') }
}

function ifNoneMatch({ headers }: CallRequest, key: Uint8Array): KeyCondition | undefined {
  // If-None-Match uses weak comparison.
  const tags = headers['if-none-match']?.replaceAll('W/"', '"')
  if (tags === undefined) return undefined
  return tags === '*' ? { key, revisionIn: [0] } : { key, revisionNotIn: revisionsOf(tags, 'If-None-Match') }
}

function revisionsOf(list: string, header: string): number[] {
  const tags = list.split(',').map((tag) => tag.trim())
  if (tags.every((tag) => /^(W\/)?"[^"]*"$/.test(tag))) return tags.map(revisionOfEtag)
  throw httpErrors.bad_request({ problem: `${header} must be * or a list of ETags, each in double quotes` })
}

function holds({ revisionIn, revisionNotIn }: KeyCondition, revision: number): boolean {
  return revisionIn?.includes(revision) !== false && revisionNotIn?.includes(revision) !== true
}

function conflict(condition: KeyCondition | undefined, found: number): Error {
  const expected = condition?.revisionIn?.find((revision) => revision >= 0) ?? 'one that the request allows'
  return storeErrors.conflict({ found, expected })
}
