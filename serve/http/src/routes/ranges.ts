/** Paged reads of key ranges and key histories, and snapshots. The server keeps no state between pages. */

import { compileGlob, type Glob } from '@orbitkv/bytes'
import { type Entry, kvErrors, toKeyRange } from '@orbitkv/kv'
import { clusterVersions, Intake, type Router } from '@orbitkv/routing'
import type { TimeSlice } from '@orbitkv/runtime'
import * as v from 'valibot'
import { httpErrors } from '../errors.ts'
import { bytes, callQuery, integer, queryFlag, queryInteger, readQuery } from '../fields.ts'
import { type Route, route } from '../route.ts'
import { mapInSlices } from '../slices.ts'
import {
  authorizeRange,
  boundFields,
  entrySchema,
  keyspaceOf,
  keyspaceQuery,
  sessionHeader,
  snapshotQuery,
  toJsonEntry,
  withSession,
} from './common.ts'
import { readPage } from './cursors.ts'
import { authorizeIndex, indexName } from './indexes.ts'

const pageQuery = { limit: v.optional(queryInteger(1, 10_000), '100'), cursor: v.optional(v.string()) }
/** With `match`, one request looks at this many keys. */
const matchedKeysMax = 5000
const matchHelp = 'A Redis glob pattern for keys; needs keysOnly. A page may be short or empty although it has a cursor'
/** The latest time that a Date can hold. */
const timeMsMax = 8.64e15

export function rangeRoutes(router: Router): Route[] {
  return [rangeRoute(router), historyRoute(router), snapshotRoute(router)]
}

function rangeRoute(router: Router): Route {
  const flag = v.optional(queryFlag, 'false')
  return route({
    method: 'GET',
    path: '/v1/kv',
    name: 'range',
    summary: 'List entries in key order',
    query: v.strictObject({
      ...snapshotQuery,
      ...boundFields,
      ...keyspaceQuery,
      ...pageQuery,
      index: v.optional(indexName),
      indexVersion: v.optional(queryInteger(1), '1'),
      partial: flag,
      reverse: flag,
      keysOnly: flag,
      match: v.optional(
        v.pipe(
          bytes,
          v.check(({ length }) => length <= 1024, 'expected at most 1024 bytes'),
          v.description(matchHelp),
        ),
      ),
    }),
    headers: sessionHeader,
    reply: v.object({ entries: v.array(entrySchema), cursor: v.nullable(v.string()) }),
    intake: new Intake(router.clock),
    async handle(request) {
      const { cursor, limit, reverse, keysOnly, match } = request.query
      if (match !== undefined && !keysOnly) throw httpErrors.bad_request({ problem: 'match needs keysOnly' })
      const glob = match === undefined ? undefined : compileGlob(match)
      const whole = toKeyRange(request.query)
      const keyspace = keyspaceOf(router, request.query)
      const { index: name, indexVersion: version, partial: isPartial } = request.query
      const inIndex = name === undefined ? undefined : { index: { name, version, isPartial } }
      if (inIndex !== undefined) authorizeIndex(router, request.caller, keyspace)
      else authorizeRange(request.caller, 'orbit.range', whole, keyspace)
      const scanned = glob === undefined ? limit : matchedKeysMax
      const scan = { range: whole, limit: scanned, reverse, keysOnly, keyspace, ...inIndex }
      const page = await readPage(router, request, scan, cursor)
      const found = glob === undefined ? page.entries : await matching(page.entries, glob, request.slice)
      const last = found.length > limit ? found[limit - 1] : page.hasMore ? page.entries.at(-1) : undefined
      const entries = await mapInSlices(found.slice(0, limit), request.slice, (entry) => toJsonEntry(entry, keysOnly))
      return { json: { entries, cursor: last === undefined ? null : page.cursorAfter(last.key) } }
    },
  })
}

async function matching(entries: readonly Entry[], glob: Glob, slice: TimeSlice): Promise<Entry[]> {
  const isMatch = await mapInSlices(entries, slice, ({ key }) => glob.matches(key, 0, key.length))
  return entries.filter((_, index) => isMatch[index])
}

function historyRoute(router: Router): Route {
  const versionSchema = v.object({ ...entrySchema.entries, time: v.optional(integer()) })
  return route({
    method: 'GET',
    path: '/v1/history/{key+}',
    name: 'history',
    summary: 'List the retained versions of a key, newest first',
    query: v.strictObject({ ...readQuery, ...pageQuery }),
    headers: sessionHeader,
    reply: v.object({ entries: v.array(versionSchema), cursor: v.nullable(v.string()) }),
    async handle(request) {
      const { cursor, limit } = request.query
      const key = request.param('key')
      request.caller.authorize('get', key)
      request.caller.authorize('orbit.at', key)
      if (cursor !== undefined && !/^h\.\d{1,15}$/.test(cursor)) throw kvErrors.bad_token({ name: 'cursor' })
      const at = cursor === undefined ? undefined : Number(cursor.slice(2))
      const page = await withSession(router, request, (session) => session.history(key, limit, at))
      const last = page.hasMore ? page.entries.at(-1) : undefined
      const entries = await mapInSlices(page.entries, request.slice, (version) => ({
        ...toJsonEntry(version),
        time: version.time,
      }))
      return { json: { entries, cursor: last === undefined ? null : `h.${last.revision - 1}` } }
    },
  })
}

function snapshotRoute(router: Router): Route {
  return route({
    method: 'GET',
    path: '/v1/snapshot',
    name: 'snapshot',
    summary: 'Get a token for reading one state of all shards',
    query: v.strictObject({ ...callQuery, ...boundFields, time: v.optional(queryInteger(0, timeMsMax)) }),
    reply: v.object({ snapshot: v.string(), whole: v.optional(v.boolean()), retry: v.optional(v.boolean()) }),
    intake: new Intake(router.clock),
    async handle(request) {
      const { caller, query } = request
      caller.authorize('orbit.at')
      const range = toKeyRange(query)
      const json = await withSession(router, request, async (session) => {
        // The transactions of every released client ask in these two ways. They validate their reads, and must not pay for more.
        const isForTransaction = (query.key ?? query.gte) !== undefined && query.time === undefined
        if (isForTransaction) return { snapshot: await session.snapshot(range) }
        const { token, isWhole } = await session.wholeSnapshot(range, query.time)
        // Only a lack of time keeps an upgraded cluster from finding a whole present.
        const retry = !isWhole && query.time === undefined && router.clusterVersion >= clusterVersions.seventh
        return { snapshot: token, whole: isWhole, ...(retry && { retry }) }
      })
      return { json }
    },
  })
}
