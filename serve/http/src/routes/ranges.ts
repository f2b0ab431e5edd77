/** Paged reads of key ranges and key histories, and snapshots. The server keeps no state between pages. */

import { andThen } from '@orbitkv/base'
import { compileGlob, type Glob } from '@orbitkv/bytes'
import { accessKeyOf, type Entry, type KeyRange, kvErrors, type Page, type Scan, toKeyRange } from '@orbitkv/kv'
import { Intake, type Router } from '@orbitkv/routing'
import type { TimeSlice } from '@orbitkv/runtime'
import { type IndexedOperation, type PackedPage, packedScanPath, sharedScanEntriesMax } from '@orbitkv/wire'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { httpErrors } from '../errors.ts'
import { bytes, callQuery, integer, queryFlag, queryInteger, readQuery } from '../fields.ts'
import { validate } from '../input.ts'
import { type Route, rawBody, route } from '../route.ts'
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
import { cursorOfKey, readPage } from './cursors.ts'
import { authorizeIndex, indexName } from './indexes.ts'
import { failureOf, PackedBatch, readQueryOf, unpack } from './unpacking.ts'

const pageEntriesMax = 10_000
const pageQuery = { limit: v.optional(queryInteger(1, pageEntriesMax), '100'), cursor: v.optional(v.string()) }
/** With `match`, one request looks at this many keys. */
const matchedKeysMax = 5000
const matchHelp = 'A Redis glob pattern for keys; needs keysOnly. A page may be short or empty although it has a cursor'
/** The latest time that a Date can hold. */
const timeMsMax = 8.64e15

export function rangeRoutes(router: Router): Route[] {
  return [rangeRoute(router), packedScanRoute(router), historyRoute(router), snapshotRoute(router)]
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
    intake: new Intake(router.clock, { router }),
    async handle(request) {
      const { cursor, limit, reverse, keysOnly, match } = request.query
      if (match !== undefined && !keysOnly) throw httpErrors.bad_request({ problem: 'match needs keysOnly' })
      const glob = match === undefined ? undefined : compileGlob(match)
      const { index: name, indexVersion: version, partial: isPartial } = request.query
      const scan = admitScan(request.caller, toKeyRange(request.query), {
        keyspace: keyspaceOf(request.query),
        index: name === undefined ? undefined : { name, version, isPartial },
        limit: glob === undefined ? limit : matchedKeysMax,
        reverse,
        keysOnly,
      })
      const page = await readPage(router, request, scan, cursor)
      const found = glob === undefined ? page.entries : await matching(page.entries, glob, request.slice)
      const last = found.length > limit ? found[limit - 1] : page.hasMore ? page.entries.at(-1) : undefined
      const entries = await mapInSlices(found.slice(0, limit), request.slice, (entry) => toJsonEntry(entry, keysOnly))
      return { json: { entries, cursor: last === undefined ? null : page.cursorAfter(last.key) } }
    },
  })
}

function admitScan(caller: Caller, range: KeyRange, given: Omit<Scan, 'range'>): Scan {
  const { keyspace, index, limit, reverse, keysOnly } = given
  if (index !== undefined) authorizeIndex(caller, keyspace, range)
  else authorizeRange(caller, 'orbit.range', range, keyspace)
  return index === undefined
    ? { range, limit, reverse, keysOnly, keyspace }
    : { range, limit, reverse, keysOnly, keyspace, index }
}

/** The client's ranges, look-ups and pages. Spec: docs/formats/client-wire-v3.md */
function packedScanRoute(router: Router): Route {
  const entriesOf = (operations: readonly IndexedOperation[]): number =>
    operations.reduce((sum, { scan }) => sum + (scan?.limit ?? 0), 0)
  const query = v.strictObject({ ...snapshotQuery, ifCached: v.optional(queryFlag) })
  return route<v.InferOutput<typeof query>, IndexedOperation[], never>({
    method: 'POST',
    path: packedScanPath,
    name: 'packedScan',
    summary: 'Read pages of ranges and indexes that are given in binary',
    query,
    packed: { kinds: ['scan', 'cached-scan'], ofFrame: readQueryOf },
    headers: sessionHeader,
    // `unpack` decodes every body.
    body: rawBody as never,
    unpack: (body) => unpack(router, body),
    reply: 'bytes',
    intake: new Intake(router.clock, { router }),
    hasLargeReply: ({ body }) => entriesOf(body),
    handle(request) {
      const { caller, body: operations } = request
      const isShared = operations.length > 1
      if (isShared && (entriesOf(operations) > sharedScanEntriesMax || operations.some(({ scan }) => scan?.cursor))) {
        const problem = `the scans of one request may have no cursor, and ${sharedScanEntriesMax} entries together`
        throw httpErrors.bad_request({ problem })
      }
      const takesSnapshot = operations.some((operation) => operation.takesSnapshot)
      if (takesSnapshot && isShared)
        throw httpErrors.bad_request({ problem: 'a scan that takes a snapshot must be alone' })
      const batch = new PackedBatch(caller, operations, ({ op, scan, keyspace, keysOnly = false }) => {
        if (scan === undefined) throw httpErrors.bad_request({ problem: `${op} is not a scan` })
        if (takesSnapshot && scan.cursor) throw kvErrors.bad_token({ name: 'cursor' })
        if (takesSnapshot) caller.authorize('orbit.at')
        const { index, limit, reverse = false } = scan
        const mayCount = !takesSnapshot && !scan.cursor
        if (limit < (mayCount ? 0 : 1) || limit > pageEntriesMax)
          validate(pageQuery.limit, String(limit), 'query.limit')
        return admitScan(caller, toKeyRange(scan), { keyspace, index, limit, reverse, keysOnly })
      })
      const scans = batch.admitted
      if (scans.length === 0) return batch.reply([])
      if (takesSnapshot) {
        const read = withSession(router, request, (session) => session.scanAtNewSnapshot(scans[0]))
        return andThen(read, ({ snapshot, result }) =>
          batch.reply([{ snapshot, result: packedPageOf(result, cursorOfKey) as PackedPage }]),
        )
      }
      if (!isShared) {
        const page = readPage(router, request, scans[0], operations[0].scan?.cursor)
        return andThen(page, (read) => batch.reply([packedPageOf(read, read.cursorAfter)]))
      }
      const shared = request.query.ifCached ? scans.map((scan) => ({ ...scan, ifCached: true })) : scans
      return andThen(
        withSession(router, request, (session) => session.scanEachAtOnce(shared)),
        (outcomes) =>
          batch.reply(outcomes.map((one) => ('error' in one ? failureOf(one) : packedPageOf(one.value, cursorOfKey)))),
      )
    },
  })
}

function packedPageOf(
  { entries, hasMore, count }: Page,
  cursorAfter: (key: Uint8Array) => string,
): PackedPage | number {
  if (count !== undefined) return count
  const last = hasMore ? entries.at(-1) : undefined
  const named = entries.map((entry) => (entry.type === 'string' ? entry : { ...entry, collection: entry.type }))
  return { entries: named, cursor: last && cursorAfter(last.key) }
}

async function matching(entries: readonly Entry[], glob: Glob, slice: TimeSlice): Promise<Entry[]> {
  const isMatch = await mapInSlices(entries, slice, ({ key }) => glob.matches(key, 0, key.length))
  return entries.filter((_, index) => isMatch[index])
}

function historyRoute(router: Router): Route {
  const versionSchema = v.object({
    ...entrySchema.entries,
    time: v.optional(integer()),
    deletedIn: v.optional(integer()),
  })
  return route({
    method: 'GET',
    path: '/v1/history/{key+}',
    name: 'history',
    summary: 'List the retained versions of a key, newest first',
    query: v.strictObject({ ...readQuery, ...keyspaceQuery, ...pageQuery }),
    headers: sessionHeader,
    reply: v.object({ entries: v.array(versionSchema), cursor: v.nullable(v.string()) }),
    async handle(request) {
      const { cursor, limit } = request.query
      const key = request.param('key')
      const keyspace = keyspaceOf(request.query)
      request.caller.authorize('get', accessKeyOf(keyspace, key))
      request.caller.authorize('orbit.at', accessKeyOf(keyspace, key))
      if (cursor !== undefined && !/^h\.\d{1,15}$/.test(cursor)) throw kvErrors.bad_token({ name: 'cursor' })
      const at = cursor === undefined ? undefined : Number(cursor.slice(2))
      const page = await withSession(router, request, (session) => session.history({ key, keyspace }, limit, at))
      const last = page.hasMore ? page.entries.at(-1) : undefined
      const entries = await mapInSlices(page.entries, request.slice, (version) => ({
        ...toJsonEntry(version),
        time: version.time,
        deletedIn: version.deletedIn,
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
    intake: new Intake(router.clock, { router }),
    async handle(request) {
      const { caller, query } = request
      caller.authorize('orbit.at')
      const range = toKeyRange(query)
      const json = await withSession(router, request, async (session) => {
        // The transactions of the client ask in these two ways. They validate their reads, and must not pay for more.
        const isForTransaction = (query.key ?? query.gte) !== undefined && query.time === undefined
        if (isForTransaction) return { snapshot: await session.snapshot(range) }
        const { token, isWhole } = await session.wholeSnapshot(range, query.time)
        // Only a lack of time keeps a cluster from finding a whole present.
        const retry = !isWhole && query.time === undefined
        return { snapshot: token, whole: isWhole, ...(retry && { retry }) }
      })
      return { json }
    },
  })
}
