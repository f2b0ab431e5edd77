/**
 * A simulated cluster builds and maintains indexes of fields beside writers that do not declare them, while it fails over and
 * splits. The keyspace has no partitions, or a local or a global unique index. It needs its own process, because it gives the client the simulated clock.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasCode, seedsFor } from '@orbitkv/base'
import { connectWith } from '@orbitkv/client/connect'
import { requestSplit } from '@orbitkv/cluster'
import { tuple } from '@orbitkv/codecs'
import { kvService } from '@orbitkv/kv'
import { SimulatedCluster } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { platformOf } from '../cluster/simulated-client.ts'

interface User {
  readonly email: string
  readonly visits: number
}

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}

const indexes = { byEmail: { fields: ['email'], unique: true }, byVisits: { fields: ['visits'] } } as const

type Key = [tenant: string, name: string]

for (const seed of seedsFor('indexes of fields', { kept: [], fresh: 3 })) {
  const partitioned = seed % 3 > 0
  const isLocal = seed % 3 === 1
  const keyOf = (id: string): Key => id.split('/') as Key
  /** What may have only one holder. */
  const claimOf = (id: string, { email }: User): string[] => (isLocal ? [keyOf(id)[0], email] : [email])
  test(`indexes of fields match their records through failovers and splits, seed ${seed}`, async () => {
    const services = [transactionService({ randomUint32: () => cluster.random.uint32() }), kvService()]
    const cluster: SimulatedCluster = new SimulatedCluster({ seed, services, shards: 1 + (seed % 2), missShare: 0.05 })
    const { clock, random, admin } = cluster
    await cluster.run(async () => {
      await cluster.untilHealthy()
      const options = { transport: 'http', timeout: 120_000, reconnect: 'always' } as const
      const [db, other] = await Promise.all(
        [1, 2].map(() => connectWith(platformOf(cluster))('http://127.0.0.1', options)),
      )
      const definition = { key: tuple<Key>(), partitioned }
      const unaware = other.keyspace<User, Key>('users', definition)
      const users = db.keyspace<User, Key>('users', {
        ...definition,
        indexes: { ...indexes, byEmail: { ...indexes.byEmail, global: !isLocal } },
      })
      const expected = new Map<string, User>()
      for (let at = 0; at < 600; at++) expected.set(`old${at % 40}/${at}`, { email: `old${at}`, visits: at % 5 })
      await [...expected].reduce((batch, [id, user]) => batch.put(keyOf(id), user), unaware.batch()).commit()

      let isReady = false
      let isRunning = true
      /** Each writer has its own keys. They compete for a few values once those are unique. */
      async function write(writer: number): Promise<void> {
        for (; isRunning; await clock.sleep(random.below(150))) {
          const [key, partner] = [`w${random.below(3)}/${writer}`, `w${random.below(3)}/${writer}-partner`]
          const email = isReady && random.below(4) > 0 ? `shared${random.below(isLocal ? 3 : 8)}` : key
          const user = { email, visits: (expected.get(key)?.visits ?? 0) + 1 }
          const kind = random.below(5)
          try {
            if (kind === 0) await unaware.delete(keyOf(key))
            else if (kind === 1) await unaware.put(keyOf(key), user, expected.has(key) ? {} : { ifAbsent: true })
            else if (kind === 2)
              await unaware
                .batch()
                .put(keyOf(partner), { ...user, email: partner })
                .put(keyOf(key), user)
                .commit()
            else await unaware.merge(keyOf(key), (old) => ({ email, visits: (old?.visits ?? 0) + 1 }))
            if (kind === 0) expected.delete(key)
            else expected.set(key, user)
            if (kind === 2) expected.set(partner, { ...user, email: partner })
          } catch (error) {
            if (email === key || !hasCode(error, 'store.not_unique')) throw error
          }
        }
      }
      async function build(): Promise<void> {
        await Promise.all([users.index('byEmail').ready(), users.index('byVisits').ready()])
        isReady = true
      }
      async function disturb(): Promise<void> {
        for (let round = 0; round < 4; round++) {
          const { shard, first, last } = random.pick(admin.config.slots.ranges)
          await clock.sleep(random.below(round === 0 ? 30 : 400))
          if (round % 2 === 1) await requestSplit(admin, { parent: shard, first: (first + last) >> 1 })
          else cluster.leaderOf(shard)?.crash()
          await clock.sleep(500)
          cluster.heal()
          await cluster.untilHealthy()
          if (!isReady) continue
          const emails = (await all(users.at(await db.snapshot()).range({ gte: ['w'] }))).map(({ key, value }) =>
            claimOf(key.join('/'), value).join(),
          )
          assert.equal(new Set(emails).size, emails.length)
        }
        isRunning = false
      }
      await Promise.all([build(), disturb(), ...[0, 1, 2, 3, 4, 5].map(write)])

      assert.equal(new Set([...expected].map((entry) => claimOf(...entry).join())).size, expected.size)
      for (const source of [users, users.index('byEmail'), users.index('byVisits')]) {
        const entries = await all(source.range())
        assert.equal(entries.length, expected.size)
        assert.deepEqual(new Map(entries.map(({ key, value }) => [key.join('/'), value])), expected)
      }
      for (const [id, user] of expected)
        if (id.startsWith('w')) assert.deepEqual((await users.index('byEmail').get(claimOf(id, user)))?.key, keyOf(id))
      await Promise.all([db.close(), other.close()])
      await cluster.verify()
    })
  })
}
