/** Orders that are opened without their `settle` function: what queries show, and how the state ends. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import type { Settle } from '../commands/executor.ts'
import { Levels } from '../open/levels.ts'
import { Orders } from '../orders.ts'
import { openStore, placement, temporaryFolder } from '../orders-suite.ts'
import { ordersService } from '../service.ts'

const instruments = { BTC: { tick: '1', lot: '1', openOrdersMax: 4 } }
const first = { instrument: 'BTC', id: 1 }

/** A store whose orders had a `settle` function. Orders 1 to 3 are past their time, and order 4 has none. */
async function setUp(t: TestContext) {
  const clock = new SimulatedClock()
  let host: ReturnType<typeof hostStore> | undefined
  t.after(() => {
    host?.stop()
    return store.close()
  })
  const store = await openStore(temporaryFolder(t), { clock })
  function start(opener: 'server' | 'writer', settle?: Settle, dropsSettle = false): Orders {
    host?.stop()
    host = hostStore(store, clock, (error) => assert.match(String(error), /not yet/))
    host.register(ordersService({ instruments, dropsSettle }, undefined, settle, opener))
    return new Orders(host.router)
  }
  const expiresAt = clock.now() + 1000
  const placements = [
    placement('a', { price: '101', quantity: '1', expiresAt }),
    placement('b', { price: '100', quantity: '2', expiresAt }),
    placement('c', { price: '200', quantity: '1', side: 'sell', expiresAt }),
    placement('d', { price: '100', quantity: '5' }),
  ]
  await start('writer', () => {}).execute(placements, { atomic: true })
  const expiredCount = async (orders: Orders): Promise<number> => {
    await clock.advanceAwaiting(2000)
    return (await orders.history({ instrument: 'BTC', after: 0 })).events.filter(({ type }) => type === 'expired')
      .length
  }
  return { clock, start, expiredCount }
}

test('an order whose expiry is held back is not shown as live', async (t) => {
  const { start, expiredCount } = await setUp(t)
  let orders = start('writer')
  assert.equal((await orders.get(first))!.state, 'open')
  assert.equal(await expiredCount(orders), 0)

  const view = async () => ({
    order: { ...(await orders.get(first)), version: 0, updatedAt: 0 },
    depth: { ...(await orders.depth('BTC', 1)), sequence: 0 },
    active: await orders.active({ user: 'ann', limit: 1 }),
    listed: await orders.listOpen({ user: 'ann' }),
    snapshot: { ...(await orders.snapshot({ instrument: 'BTC', limit: 1 })), sequence: 0 },
    count: (await orders.instruments())[0]!.openOrders,
  })
  const held = await view()
  assert.deepEqual(held.depth, { sequence: 0, bids: [{ price: '100', quantity: '5', orders: 1 }], asks: [] })
  orders = start('writer', () => {})
  assert.equal(await expiredCount(orders), 3)
  assert.deepEqual(held, await view())
})

test('without the settle function no order changes, until a server is told to drop it', async (t) => {
  const { start, expiredCount } = await setUp(t)
  for (const [opener, message] of [
    ['writer', /pass it/],
    ['server', /drops_settle/],
  ] as const) {
    const orders = start(opener)
    const refusal = { code: 'orders.settle_missing', message }
    await assert.rejects(orders.cancel({ ...first, id: 4 }), refusal)
    await assert.rejects(orders.cancelAll({ user: 'ann' }), refusal)
    await assert.rejects(orders.execute([placement('e')], { atomic: true }), refusal)
    await orders.halt('BTC')
    await orders.resume('BTC')
    assert.equal(await expiredCount(orders), 0)
  }
  assert.equal(await expiredCount(start('server', undefined, true)), 3)
  assert.equal((await start('server').cancel({ ...first, id: 4 })).state, 'cancelled')
})

test('an instrument whose orders are all past their time retires, and they are settled later', async (t) => {
  const { clock, start, expiredCount } = await setUp(t)
  const early = start('writer')
  await clock.advanceAwaiting(2000)
  await assert.rejects(early.retire('BTC'), { details: { instrument: 'BTC', count: 1 } })
  await start('writer', () => {}).cancel({ ...first, id: 4 })
  const orders = start('writer')
  await orders.retire('BTC')
  assert.deepEqual(await orders.instruments(), [])
  assert.equal(await expiredCount(orders), 0)
  assert.equal((await orders.get(first))!.state, 'expired')

  let calls = 0
  const settled: number[] = []
  const settling = start('writer', (_, [change]) => {
    if (calls++ === 0) throw new Error('not yet')
    settled.push(change!.after.id)
  })
  await clock.advanceAwaiting(6000)
  assert.deepEqual([await expiredCount(settling), settled.toSorted()], [3, [1, 2, 3]])
  assert.equal((await start('writer').listFinished({ user: 'ann' })).orders.length, 4)
})

test('the depth follows the clock without visiting the same held-back orders again', async (t) => {
  const { clock, start } = await setUp(t)
  const expiring = Array.from({ length: 200 }, (_, n) =>
    placement('x', { user: `u${n}`, price: String(400 - n), expiresAt: clock.now() + 1000 * (n + 1) }),
  )
  await start('writer', () => {}).execute(expiring, { atomic: true })
  const orders = start('writer')
  await clock.advanceAwaiting(500)
  for (let n = 0; n < 200; n++) {
    assert.deepEqual((await orders.depth('BTC', 1)).bids, [{ price: String(400 - n), quantity: '2', orders: 1 }])
    await clock.advanceAwaiting(1000)
  }
  const bids = async () => (await orders.depth('BTC', 5)).bids
  await bids()
  const reads = (['of', 'count'] as const).map((name) => t.mock.method(Levels.prototype, name).mock)
  assert.deepEqual(await bids(), [{ price: '100', quantity: '5', orders: 1 }])
  assert.ok(reads.every((read) => read.callCount() <= 1))
})
