/** Splits by size on a table backend, whose files say little about the live data. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { shardLoads } from '@orbitkv/cluster'
import { KvSession, kvService } from '@orbitkv/kv'
import { Orders, ordersService } from '@orbitkv/orders'
import { SimulatedCluster } from '@orbitkv/simulation'
import { open } from 'orbitkv'
import { placement } from '../orders/harness.ts'

function setUp(bytes: number) {
  const cluster = new SimulatedCluster({
    seed: 1,
    nodes: 1,
    replicas: 1,
    missShare: 0.05,
    services: [kvService(), ordersService({ instruments: { '*': { tick: '1', lot: '1' } } })],
    split: { operationsPerSecond: 0, bytes },
    openStore: (path, options) => open(path, { ...options, backend: 'lsm_tree', reserveBytes: 0 }),
  })
  const put = (prefix: string, count: number, valueBytes: number) => {
    const mutations = Array.from({ length: count }, (_, i) => ({
      op: 'put' as const,
      key: Buffer.from(`${prefix}:${i}`),
      value: cluster.random.bytes(valueBytes),
    }))
    return cluster.machines[0].request((router) =>
      new KvSession(router, {}).write({ kind: 'write', conditions: [], mutations }),
    )
  }
  const shardCountLater = async (): Promise<number> => {
    await cluster.clock.sleep(60_000)
    return (await shardLoads(cluster.admin)).length
  }
  return { cluster, put, shardCountLater }
}

test('large values count although small keys sort before them, and what a split has moved does not', async () => {
  const { cluster, put, shardCountLater } = setUp(0.75 * MiB)
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await put('cart', 1500, 10)
    await put('image', 100, 10_000)
    assert.equal(await shardCountLater(), 2)
  })
})

test('overwritten values do not count, although the small keys sort last', async () => {
  const { cluster, put, shardCountLater } = setUp(0.75 * MiB)
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await put('visit', 1500, 10)
    for (let round = 0; round < 3; round++) await put('image', 50, 10_000)
    assert.equal(await shardCountLater(), 1)
  })
})

test('orders count towards the reported size and the threshold', async () => {
  const { cluster, shardCountLater } = setUp(0.75 * MiB)
  await cluster.run(async () => {
    await cluster.untilHealthy()
    const commands = Array.from({ length: 10_000 }, (_, i) => placement(`c${i}`, { instrument: 'ABCD'[i % 4] }))
    await cluster.machines[0].request((router) => new Orders(router).execute(commands))
    const [{ bytes }] = await shardLoads(cluster.admin)
    assert.ok(bytes > 0.9 * MiB && bytes < 1.3 * MiB, `${bytes} bytes`)
    assert.equal(await shardCountLater(), 2)
  })
})
