/** A book that is large enough for its hash tables to split, and for its rows and levels to grow in place. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { openOrders } from '../index.ts'
import { openStore, placement } from '../orders-suite.ts'

const count = 45_000
const batchSize = 5000
const instrument = 'BTC'

test('a large book finds its orders, users and levels, also after cancels and a reload', async (t) => {
  const clock = new SimulatedClock()
  const store = await openStore('/data', { disk: new MemoryDisk(), clock })
  const options = { instruments: { [instrument]: { tick: '1', lot: '1' } }, clock, onError: assert.ifError }
  let orders = await openOrders(store, options)
  t.after(() => orders.close().then(() => store.close()))
  const termsOf = (index: number) => ({ user: `u${index}`, price: `${count - index}` })
  for (let first = 0; first < count; first += batchSize)
    await orders.execute(Array.from({ length: batchSize }, (_, index) => placement('old', termsOf(first + index))))
  const sample = Array.from({ length: 300 }, (_, index) => termsOf(index))
  await orders.execute(sample.map((terms) => placement('new', { ...terms, quantity: '3' })))
  for (const { user } of sample.slice(0, 100)) assert.equal(await orders.cancelAll({ user }), 2)

  async function check(): Promise<void> {
    const levels = sample.slice(100).map(({ price }) => ({ price, quantity: '5', orders: 2 }))
    assert.deepEqual((await orders.depth(instrument, levels.length)).bids, levels)
    for (let index = sample.length; index < count; index += 149) {
      const { user, price } = termsOf(index)
      const [order, ...others] = await orders.active({ user })
      assert.deepEqual([order?.price, others], [price, []])
      assert.deepEqual(await orders.get({ instrument, id: order?.id }), order)
      assert.deepEqual(await orders.get({ instrument, user, clientOrderId: 'old' }), order)
    }
  }
  await check()
  await orders.close()
  orders = await openOrders(store, options)
  await check()
})
