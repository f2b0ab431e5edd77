/** Opens a database embedded, or on a server with one or three shards, for the tests of concurrent callers. */

import type { TestContext } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import type { Router } from '@orbitkv/routing'
import { ByteWriter, packedScanPath, readOperations, writeOperation } from '@orbitkv/wire'
import { asDatabase, type Database, type OrbitDatabase, open, openDatabase, type Store } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'

export const placeNames = ['Embedded', 'One shard', 'Several shards'] as const

export interface Place {
  readonly db: Database
  /** A second client, or the same embedded store. */
  readonly other: Database
  readonly router?: Router
  readonly url?: string
}

export async function openPlace(t: TestContext, name: (typeof placeNames)[number]): Promise<Place> {
  if (name === 'Embedded') {
    const db = asDatabase(await open(temporaryFolder(t).path, { reserveBytes: 0 }))
    t.after(() => db.close())
    return { db, other: db }
  }
  const shards = await openShards(t, name === 'One shard' ? 1 : 3)
  const { url } = await serve(t, shards)
  const options = { timeout: 60_000, attemptTimeout: 30_000 }
  const db = asDatabase(await connect(url, options))
  const other = asDatabase(await connect(url, options))
  t.after(() => Promise.all([db.close(), other.close()]))
  return { db, other, router: shards.router, url }
}

/** Like `openPlace`, with the interface of `openDatabase`. */
export async function openDatabases(t: TestContext, name: (typeof placeNames)[number]) {
  const { db, other, url } = await openPlace(t, name)
  const [first, second]: OrbitDatabase[] = await Promise.all([db, other].map((one) => openDatabase(one as Store)))
  return { db: first, other: second, url }
}

type Request = { readonly method: string; readonly url: string; readonly body: Uint8Array }

/** Lets `around` send each request of a client. With `isLate`, its `send` works after the call has ended. Returns the function that ends that. */
export function mockSend(
  t: TestContext,
  client: object,
  around: (request: Request, send: (request: Request, isLate?: boolean) => Promise<unknown>) => Promise<unknown>,
): () => void {
  type Settle = (value: unknown) => void
  const { api } = client as {
    api: { send(request: Request, attempt: object, options: object, ...settle: Settle[]): void }
  }
  const original = api.send.bind(api)
  const { mock } = t.mock.method(
    api,
    'send',
    (...[given, attempt, options, ...settle]: Parameters<typeof original>) => {
      const send = (request: Request, isLate = false) =>
        new Promise((...own) => original(request, isLate ? { ...attempt, isOver: false } : attempt, options, ...own))
      around(given, send).then(settle[0], settle[1])
    },
  )
  return () => mock.restore()
}

/** Passes each request with a body that a client makes to `around`. Returns the function that ends that. */
export function interceptRequests(
  t: TestContext,
  client: object,
  around: (send: () => Promise<unknown>) => Promise<unknown>,
): () => void {
  return mockSend(t, client, (request, send) =>
    request.method === 'POST' ? around(() => send(request)) : send(request),
  )
}

/** Lets `change` wait before each packed scan of a client, or return another cursor for it. */
export function interceptScans(
  t: TestContext,
  client: object,
  change: (cursor: string | undefined) => Promise<string | undefined>,
): void {
  mockSend(t, client, async (request, send) => {
    if (!request.url.startsWith(packedScanPath)) return send(request)
    const body = new ByteWriter()
    for (const { scan, ...operation } of readOperations(request.body))
      writeOperation(body, operation.index, { ...operation, scan: { ...scan!, cursor: await change(scan!.cursor) } })
    return send({ ...request, body: body.written() })
  })
}
