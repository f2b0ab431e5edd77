/** Orders on a simulated cluster, through a split of their shard, a power cut and an upgrade. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { requestSplit } from '@orbitkv/cluster'
import { SimulatedCluster } from '@orbitkv/simulation'
import { Churn, anyInstrument as instruments, memoryArchive } from './churn-suite.ts'
import { Orders, ordersService } from './index.ts'
import { placement } from './orders-suite.ts'

const names = ['A', 'B', 'C', 'D']

for (const cutAfterMs of [undefined, 30]) {
  test(`orders, receipts and events move with their slots${cutAfterMs ? ', despite a power cut' : ''}`, async () => {
    const archive = memoryArchive()
    const services = [ordersService({ instruments, archive, archiveIntervalMs: 200 })]
    const cluster = new SimulatedCluster({ seed: 1, services })
    const { machines, clock } = cluster
    const on = <Result>(index: number, run: (orders: Orders) => Promise<Result>) =>
      machines[index]!.request((router) => run(new Orders(router)))
    const churn = new Churn(1, names)
    const trade = async (rounds: number) => {
      for (let round = 0; round < rounds; round++) await on(round % 3, (orders) => churn.step(orders, 90, 70))
    }
    await cluster.run(async () => {
      await cluster.untilHealthy()
      await trade(12)
      await requestSplit(cluster.admin, { parent: 0, first: 8192 })
      if (cutAfterMs === undefined) {
        for (let round = 0; cluster.leaderOf(1) === undefined; round++) {
          assert.ok(round < 100, 'the split ends')
          await Promise.all([on(0, (orders) => churn.step(orders, 5, 4)), clock.sleep(50)])
        }
      } else {
        const leader = cluster.leaderOf(0)!
        while (!leader.running?.host.shard(0)?.ownership) await clock.sleep(2)
        await clock.sleep(cutAfterMs)
        leader.crash()
        await clock.sleep(3000)
        cluster.heal()
      }
      await cluster.untilHealthy()
      await trade(8)
      // A follower becomes leader and reuses the book that it has in memory.
      cluster.leaderOf(1)!.crash()
      await clock.sleep(5000)
      cluster.heal()
      await cluster.untilHealthy()
      await trade(8)
      await on(0, (orders) => orders.archiveNow())
      await cluster.verify()

      const stored = [0, 1].map((id) => cluster.leaderOf(id)!.running!.host.shard(id)!.store.owner.count(386))
      assert.ok(stored[0]! > 0 && stored[1]! > 0 && stored[0]! + stored[1]! === names.length)
      for (const index of machines.keys()) await on(index, (orders) => churn.assertOpen(orders, 'eventual'))
      await on(0, async (orders) => {
        await churn.assertOpen(orders)
        await churn.assertRemembered(orders, 60)
        let eventCount = 0
        for (const { name, sequence } of await orders.instruments()) {
          for (let after = 0; after < sequence; ) {
            for (const event of (await orders.history({ instrument: name, after })).events)
              assert.equal(event.sequence, ++after)
          }
          eventCount += sequence
        }
        assert.equal(
          eventCount,
          churn.all.reduce((sum, { ack }) => sum + ack.version, 0),
        )
      })
      assert.deepEqual(
        [...archive.batches.values()].flatMap((batch) => batch.map(({ clientOrderId }) => clientOrderId)).sort(),
        churn.all.flatMap(({ command, ack }) => (ack.state === 'open' ? [] : command.clientOrderId)).sort(),
      )
    })
  })
}

test('a new leader knows the trades and settings of the old one', async () => {
  const services = [ordersService({ instruments, archive: memoryArchive(), archiveIntervalMs: 200 })]
  const cluster = new SimulatedCluster({ seed: 1, services })
  const { machines, clock } = cluster
  const on = <Result>(index: number, run: (orders: Orders) => Promise<Result>) =>
    machines[index]!.request((router) => run(new Orders(router)))
  const churn = new Churn(1, ['A'])
  const trade = { instrument: 'T', tradeId: 't', buyId: 1, sellId: 2, price: '100', quantity: '1' }
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await on(0, (orders) =>
      orders.execute([placement('buy', { instrument: 'T' }), placement('sell', { instrument: 'T', side: 'sell' })]),
    )
    for (let round = 0; round < 9; round++) await on(round % 3, (orders) => churn.step(orders, 90, 70))
    await clock.sleep(12_000)
    const ack = await on(0, (orders) => orders.trade(trade))
    await on(1, (orders) => orders.halt('T'))
    cluster.leaderOf(0)!.crash()
    await clock.sleep(5000)
    cluster.heal()
    await cluster.untilHealthy()
    await on(2, async (orders) => {
      assert.deepEqual(await orders.trade(trade), { ...ack, duplicate: true })
      await assert.rejects(orders.trade({ ...trade, tradeId: 'u' }), { code: 'orders.halted' })
      assert.equal((await orders.executions({ instrument: 'T', id: 2 }, { consistency: 'eventual' })).length, 1)
      await churn.assertOpen(orders)
      await churn.assertRemembered(orders, 60)
    })
  })
})
