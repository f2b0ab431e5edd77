/** The places in which a program can keep its data. */

import type { TestContext } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { type AwaitIterable, asDatabase, type Database, open } from 'orbitkv'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'

export const placeNames = ['embedded', 'shared', 'served on three shards'] as const
export const quick = { durability: 'none', reserveBytes: 0 } as const

/** By default the stores keep no history, so a range cannot rely on it. */
export async function openPlace(t: TestContext, place: (typeof placeNames)[number], historyMs = 0): Promise<Database> {
  if (place === 'served on three shards') {
    const { url } = await serve(t, await openShards(t, 3, { historyMs }))
    return connectTo(t, url)
  }
  const store = await open(temporaryFolder(t).path, { ...quick, historyMs, share: place === 'shared' })
  const db = place === 'shared' ? await connectTo(t, store.path) : asDatabase(store)
  t.after(() => store.close())
  return db
}

export async function connectTo(t: TestContext, url: string): Promise<Database> {
  const client = await connect(url, { timeout: 60_000, attemptTimeout: 30_000 })
  t.after(() => client.close())
  return asDatabase(client)
}

export async function entriesOf<Entry>(range: AwaitIterable<Entry>): Promise<Entry[]> {
  const entries: Entry[] = []
  for await (const entry of range) entries.push(entry)
  return entries
}

/** Collects the process warnings of a test, which are then not printed. */
export function warningsOf(t: TestContext): string[] {
  const warnings: string[] = []
  t.mock.method(process, 'emitWarning', (message: string, options?: { code?: string }) => {
    warnings.push(`${options?.code}: ${message}`)
  })
  return warnings
}
