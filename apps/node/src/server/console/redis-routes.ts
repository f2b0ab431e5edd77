/** Routes for operations that only Redis commands support: reading collections, and changing the expiry of any key. */

import { messageOf } from '@orbitkv/base'
import { fields, httpErrors, type Route, route } from '@orbitkv/http'
import { kvErrors } from '@orbitkv/kv'
import type { LocalArgument, LocalReply } from '@orbitkv/redis'
import * as v from 'valibot'
import type { WorkerContext } from '../component.ts'
import { redisHandle } from '../components/redis.ts'

type Run = <Reply extends LocalReply>(...args: LocalArgument[]) => Promise<Reply>
type Row = readonly LocalReply[]

interface Page {
  readonly rows: readonly Row[]
  readonly cursor: string | null
}

interface CollectionKind {
  readonly length: string
  /** The command that reads a page. The caller needs permission for it. */
  readonly command: string
  page(read: <Reply extends LocalReply>(...args: string[]) => Promise<Reply>, cursor: string | undefined): Promise<Page>
}

const pageElements = 50
const cellBytesMax = 1024

const kinds: Readonly<Record<string, CollectionKind>> = {
  hash: scanned('hlen', 'hscan', 2),
  set: scanned('scard', 'sscan', 1),
  list: ranked('llen', 'lrange'),
  zset: ranked('zcard', 'zrange', 'WITHSCORES'),
  stream: {
    length: 'xlen',
    command: 'xrange',
    async page(read, cursor) {
      const entries = await read<[Uint8Array, Row][]>(cursor ? `(${cursor}` : '-', '+', 'COUNT', `${pageElements}`)
      const last = entries.length < pageElements ? undefined : entries.at(-1)?.[0]
      return { rows: entries.map(([id, pairs]) => [id, ...pairs]), cursor: last ? String(last) : null }
    },
  },
}

export function redisRoutes(worker: WorkerContext): Route[] {
  const run = runnerOf(worker)
  return [collectionRoute(run), expiryRoute(run)]
}

/**
 * Returns a function that runs Redis commands without permission checks. Each route must authorize the caller first.
 */
export function runnerOf(worker: WorkerContext): Run {
  return (...args) =>
    worker
      .shared(redisHandle)
      .server!.call(args)
      .catch((error: unknown) => {
        const text = messageOf(error)
        throw /^(ERR|WRONGTYPE)/.test(text)
          ? httpErrors.bad_request({ problem: text })
          : httpErrors.unavailable({ reason: text })
      }) as never
}

function collectionRoute(run: Run): Route {
  const cell = v.union([v.string(), v.object({ base64: v.string() })])
  return route({
    method: 'POST',
    path: '/v1/collection',
    name: 'collection',
    summary: `Read a page of a Redis hash, list, set, sorted set or stream. Cells are truncated to ${cellBytesMax} bytes`,
    body: v.strictObject({ key: fields.bytes, cursor: v.optional(v.pipe(v.string(), v.regex(/^[\d-]{1,41}$/))) }),
    reply: v.object({
      type: v.string(),
      length: v.number(),
      expiresAt: v.optional(v.number()),
      rows: v.array(v.array(cell)),
      cursor: v.nullable(v.string()),
    }),
    async handle({ caller, body: { key, cursor } }) {
      caller.authorize('type', key)
      const type = await run<string>('type', key)
      if (type === 'none') throw kvErrors.not_found()
      const kind = kinds[type]
      if (kind === undefined)
        throw httpErrors.bad_request({ problem: 'the key holds a string; read it with GET /v1/kv/KEY' })
      caller.authorize(kind.command, key)
      const [length, expiresAt, page] = await Promise.all([
        run<number>(kind.length, key),
        run<number>('pexpiretime', key),
        kind.page((...args) => run(kind.command, key, ...args), cursor),
      ])
      const rows = page.rows.map((row) => row.map(toCell))
      return { json: { type, length, expiresAt: expiresAt > 0 ? expiresAt : undefined, rows, cursor: page.cursor } }
    },
  })
}

function expiryRoute(run: Run): Route {
  return route({
    method: 'POST',
    path: '/v1/expiry',
    name: 'expiry',
    summary: 'Set the time to live of a key of any type in milliseconds, or remove it with null',
    body: v.strictObject({ key: fields.bytes, ttl: v.nullable(fields.integer(1, fields.ttlMsMax)) }),
    reply: v.object({ expiresAt: v.nullable(v.number()) }),
    async handle({ caller, body: { key, ttl } }) {
      caller.authorize(ttl === null ? 'persist' : 'pexpire', key, 'write')
      await (ttl === null ? run('persist', key) : run('pexpire', key, String(ttl)))
      const expiresAt = await run<number>('pexpiretime', key)
      if (expiresAt === -2) throw kvErrors.not_found()
      return { json: { expiresAt: expiresAt < 0 ? null : expiresAt } }
    },
  })
}

function scanned(length: string, command: string, width: number): CollectionKind {
  return {
    length,
    command,
    async page(read, cursor = '0') {
      const [next, items] = await read<[Uint8Array, Row]>(cursor, 'COUNT', `${pageElements}`)
      return { rows: rowsOf(items, width), cursor: String(next) === '0' ? null : String(next) }
    },
  }
}

/** A collection that is paged by index. Each row begins with its index. */
function ranked(length: string, command: string, ...options: string[]): CollectionKind {
  return {
    length,
    command,
    async page(read, cursor = '0') {
      const first = Math.max(0, Number.parseInt(cursor, 10) || 0)
      const rows = rowsOf(await read<Row>(`${first}`, `${first + pageElements}`, ...options), 1 + options.length)
      return {
        rows: rows.slice(0, pageElements).map((row, index) => [first + index, ...row]),
        cursor: rows.length > pageElements ? `${first + pageElements}` : null,
      }
    },
  }
}

function rowsOf(items: Row, width: number): Row[] {
  return Array.from({ length: items.length / width }, (_, index) => items.slice(index * width, (index + 1) * width))
}

function toCell(reply: LocalReply): fields.JsonBytes {
  return reply instanceof Uint8Array ? fields.toJsonBytes(reply.subarray(0, cellBytesMax)) : String(reply)
}
