/** Opens a database through `openDatabase` in each place where its data can be. */

import type { TestContext } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { type OrbitDatabase, openDatabase } from 'orbitkv'
import * as client from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'

export const quick = { durability: 'none', reserveBytes: 0, timeout: 120_000, attemptTimeout: 60_000 } as const

async function urlOf(t: TestContext, shards: number): Promise<string> {
  return (await serve(t, await openShards(t, shards))).url
}

export const places = {
  embedded: (t) => openDatabase(temporaryFolder(t).path, quick),
  async shared(t) {
    const { path } = temporaryFolder(t)
    const owner = await openDatabase(path, { ...quick, share: true })
    t.after(() => owner.close())
    return openDatabase(path, quick)
  },
  served: async (t) => openDatabase(await urlOf(t, 1), quick),
  'on three shards': async (t) => openDatabase([await urlOf(t, 3)], quick),
  'through orbitkv/client': async (t) => client.connectDatabase(await urlOf(t, 3), { timeout: quick.timeout }),
} satisfies Record<string, (t: TestContext) => Promise<OrbitDatabase>>

export async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}
