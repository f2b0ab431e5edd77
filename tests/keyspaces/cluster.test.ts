/**
 * The random programs through the real client and routes, on a simulated cluster that fails over and splits. It needs its
 * own process, because it gives the client the simulated clock.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { asDatabase } from '@orbitkv/client'
import { connectWith } from '@orbitkv/client/connect'
import { requestSplit } from '@orbitkv/cluster'
import { kvService } from '@orbitkv/kv'
import { SimulatedCluster } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { platformOf } from '../cluster/simulated-client.ts'
import { Program } from './programs.ts'

for (const seed of seedsFor('typed cluster', { kept: [], fresh: 1 })) {
  test(`a program gets the results of a Map through failovers and splits, seed ${seed}`, async () => {
    const services = [transactionService({ randomUint32: () => cluster.random.uint32() }), kvService()]
    const cluster: SimulatedCluster = new SimulatedCluster({ seed, services, shards: 2, missShare: 0.05 })
    const { clock, random, admin } = cluster
    async function beforeStep(step: number): Promise<void> {
      if (step % 20 !== 0) return clock.sleep(random.below(60))
      cluster.heal()
      await cluster.untilHealthy()
      const { shard, first, last } = random.pick(admin.config.slots.ranges)
      if (step % 40 === 0) await requestSplit(admin, { parent: shard, first: (first + last) >> 1 })
      else clock.after(random.below(200), () => cluster.leaderOf(shard)?.crash())
    }
    await cluster.run(async () => {
      await cluster.untilHealthy()
      const options = { transport: 'http', timeout: 120_000, reconnect: 'always' } as const
      const db = asDatabase(await connectWith(platformOf(cluster))('http://127.0.0.1', options))
      const program = new Program(seed, { sleep: (ms) => clock.sleep(ms), beforeStep })
      await program.fill(db)
      await program.run(db, 80)
      await db.close()
      cluster.heal()
      await cluster.verify()
      assert.equal(admin.config.slots.ranges.length, 4)
    })
  })
}
