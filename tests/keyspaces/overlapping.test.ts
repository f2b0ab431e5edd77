/** The programs of overlapping.ts see the same packed and as JSON, on any number of shards, and when replies are lost. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { openShards, serve } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import * as library from 'orbitkv'
import { asDatabase, clientErrors, connect } from 'orbitkv/client'
import { runOverlapping } from './overlapping.ts'
import { interceptRequests } from './places.ts'

interface Form {
  readonly shards: number
  readonly transport?: 'http' | 'websocket'
  readonly isLossy?: boolean
}

const forms: Record<string, Form> = {
  packed: { shards: 1 },
  'packed over HTTP on three shards': { shards: 3, transport: 'http' },
  'with lost replies and late copies': { shards: 1, isLossy: true },
  'with lost replies and late copies on two shards': { shards: 2, isLossy: true },
}

async function start(t: TestContext, { shards, transport = 'websocket', isLossy }: Form, seed: number) {
  const opened = await openShards(t, shards)
  const { url } = await serve(t, opened)
  const db = await connect(url, { timeout: 60_000, transport })
  t.after(() => db.close())
  const network = new Random(~seed)
  const delayed: (() => Promise<unknown>)[] = []
  if (isLossy) {
    interceptRequests(t, db, async (send) => {
      if (network.chance(4)) await realClock.sleep(network.below(3))
      if (network.chance(6))
        await delayed
          .shift()?.()
          .catch(() => {})
      if (!network.chance(6)) return send()
      // The request either arrives now and loses its reply, or arrives much later.
      if (network.chance(2)) await send().catch(() => {})
      else delayed.push(send)
      throw clientErrors.connection_lost({ url, reason: 'a test' })
    })
  }
  return asDatabase(db)
}

for (const seed of seedsFor('overlapping calls', { kept: [4181336290], fresh: 1 })) {
  for (const [name, form] of Object.entries(forms)) {
    test(`overlapping calls have the results of an embedded store, ${name}, seed ${seed}`, async (t) => {
      const [store] = (await openShards(t)).stores
      const expected = await runOverlapping(library, library.asDatabase(store as library.Store), seed, {
        isInTurn: true,
      })
      assert.deepEqual(await runOverlapping(library, await start(t, form, seed), seed, { isInTurn: false }), expected)
    })
  }
}
