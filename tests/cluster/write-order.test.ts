/** One client's overlapping writes of a key take effect in order, through lost replies, failovers and splits. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { connectWith } from '@orbitkv/client/connect'
import { kvService } from '@orbitkv/kv'
import { injectFaults, SimulatedCluster, splitAtRandom } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { platformOf } from './simulated-client.ts'

const keys = ['a', 'b', 'c', '{a}2']
const faultMs = 1500

// It needs its own process, since it gives the client the simulated clock.
for (const seed of seedsFor('write order in a cluster', { kept: [], fresh: 2 })) {
  test(`the revisions of a key follow the order of the calls, seed ${seed}`, async () => {
    const random = new Random(~seed)
    const services = [transactionService({ randomUint32: () => random.uint32() }), kvService()]
    const cluster = new SimulatedCluster({ seed, services, shards: random.pick([1, 2]) })
    await cluster.run(async () => {
      await cluster.untilHealthy()
      const options = { transport: 'http', timeout: 120_000, reconnect: 'always' } as const
      const db = await connectWith(platformOf(cluster))('http://127.0.0.1', options)
      const revisions = new Map(keys.map((key): [string, Promise<number>[]] => [key, []]))
      const last = new Map<string, string>()
      function write(value: string): void {
        const [key, other] = [random.pick(keys), random.pick(keys)]
        const kind = random.pick(['put', 'put', 'put', 'batch', 'batch', 'pair'])
        const given = random.pick([{}, {}, {}, { timeout: 100_000 }, { idempotencyKey: value }])
        const batch = db.batch().put(key, value)
        if (kind === 'pair') batch.put(other, value)
        last.set(key, value).set(kind === 'pair' ? other : key, value)
        // A batch returns the revision of its first key's shard.
        revisions.get(key)?.push(kind === 'put' ? db.put(key, value, given) : batch.commit(given))
      }
      const faults = Promise.all([injectFaults(cluster, faultMs), splitAtRandom(cluster)])
      for (let step = 0; step < 300; step++) {
        write(`${step}`)
        if (random.chance(3)) await cluster.clock.sleep(random.below(40))
      }
      const [found] = await Promise.all([Promise.all(keys.map((key) => Promise.all(revisions.get(key)!))), faults])
      for (const [at, key] of keys.entries()) {
        assert.deepEqual(
          found[at],
          found[at].toSorted((a, b) => a - b),
          key,
        )
        assert.equal(Buffer.from((await db.get(key))!).toString(), last.get(key))
      }
      await db.close()
    })
  })
}
