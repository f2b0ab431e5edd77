/** The programs of overlapping.ts see what they see embedded, through lost replies, failovers and splits. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { connectWith } from '@orbitkv/client/connect'
import { openShards } from '@orbitkv/http/suite'
import { kvService } from '@orbitkv/kv'
import { injectFaults, SimulatedCluster, splitAtRandom } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import * as library from 'orbitkv'
import { asDatabase } from 'orbitkv/client'
import { runOverlapping } from '../keyspaces/overlapping.ts'
import { platformOf } from './simulated-client.ts'

const faultMs = 2500
/** A full disk rightly refuses calls that the embedded store accepts. */
const refusingFaults = /^full disk/

// It needs its own process, since it gives the client the simulated clock.
for (const seed of seedsFor('overlapping calls in a cluster', { kept: [], fresh: 2 })) {
  test(`overlapping calls have the results of an embedded store, seed ${seed}`, async (t) => {
    const [store] = (await openShards(t)).stores
    const expected = await runOverlapping(library, library.asDatabase(store as library.Store), seed, {
      isInTurn: true,
      watches: false,
    })
    const random = new Random(~seed)
    const services = [transactionService({ randomUint32: () => random.uint32() }), kvService()]
    const cluster = new SimulatedCluster({ seed, services, shards: random.pick([1, 1, 2]) })
    await cluster.run(async () => {
      await cluster.untilHealthy()
      const options = { transport: 'http', timeout: 120_000, reconnect: 'always' } as const
      const db = asDatabase(await connectWith(platformOf(cluster))('http://127.0.0.1', options))
      const faults = Promise.all([injectFaults(cluster, faultMs, refusingFaults), splitAtRandom(cluster)])
      const pause = () => cluster.clock.sleep(random.below(200))
      const [seen] = await Promise.all([
        runOverlapping(library, db, seed, { isInTurn: false, watches: false, pause }),
        faults,
      ])
      assert.deepEqual(seen, expected)
      await db.close()
    })
  })
}
