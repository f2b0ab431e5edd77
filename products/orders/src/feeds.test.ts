/**
 * The APIs for matchers and gateways: snapshots, the depth feed, per-user event streams, and changes to instruments.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { anyInstrument, Churn } from './churn-suite.ts'
import type { Order } from './index.ts'
import { Embedded, newReportId, placement } from './orders-suite.ts'

const BTC = { instrument: 'BTC' }

test('a snapshot and its later events give the exact book, despite trading, a finer tick and a restart between its pages', async (t) => {
  const options = { instruments: anyInstrument }
  const embedded = await Embedded.open(t, options)
  const churn = new Churn(1, ['BTC'])
  await churn.step(embedded.orders, 600, 0)
  const book = new Map<number, Order>()
  let page = await embedded.orders.snapshot({ ...BTC, limit: 50 })
  for (let count = 0; ; count++) {
    assert.equal(page.sequence, 600)
    for (const order of page.orders) {
      assert.ok(!book.has(order.id))
      book.set(order.id, order)
    }
    if (page.next === undefined) break
    await churn.step(embedded.orders, 20, 15)
    if (count === 2) await embedded.orders.configure('BTC', { tick: '0.01', lot: '0.5' })
    if (count === 4) await embedded.reopen(options)
    page = await embedded.orders.snapshot({ ...BTC, limit: 50, cursor: page.next })
  }
  for (const { order } of (await embedded.orders.history({ ...BTC, after: 600 })).events)
    order.remaining === '0' ? book.delete(order.id) : book.set(order.id, order)
  const { orders } = await embedded.orders.snapshot(BTC)
  assert.deepEqual(book, new Map(orders.map((order) => [order.id, order])))
  await assert.rejects(embedded.orders.active(BTC as never), { code: 'orders.bad_request', message: /snapshot/ })
  await assert.rejects(embedded.orders.snapshot({ ...BTC, cursor: '1_up' }), { code: 'orders.bad_request' })
})

test('the depth feed gives the best levels and then their changes', async (t) => {
  const { orders } = await Embedded.open(t)
  await orders.execute(['100', '99', '98'].map((price) => placement(price, { price })))
  const stop = new AbortController()
  const feed = orders.depthChanges({ ...BTC, levels: 2 }, { signal: stop.signal })
  const level = (price: string, quantity: string) => ({ price, quantity, orders: Number(quantity !== '0') })
  assert.deepEqual((await feed.next()).value, { sequence: 3, bids: [level('100', '2'), level('99', '2')], asks: [] })
  const next = feed.next()
  await orders.reduce({ reportId: newReportId(), ...BTC, id: 3, quantity: '1' })
  await orders.cancel({ ...BTC, id: 1 })
  assert.deepEqual((await next).value, { sequence: 5, bids: [level('98', '1'), level('100', '0')], asks: [] })
  const last = feed.next()
  stop.abort()
  assert.equal((await last).done, true)
})

test("followers of idle users read none of the others' events, and miss none of their own", async (t) => {
  const clock = new SimulatedClock()
  const { orders, store } = await Embedded.open(t, { clock }, { clock, disk: new MemoryDisk() })
  const stop = new AbortController()
  const streams = Array.from({ length: 20 }, (_, i) =>
    orders.events({ ...BTC, after: 0, user: `idle-${i}` }, { signal: stop.signal }),
  )
  const firsts = streams.map((stream) => stream.next())
  await clock.advanceAwaiting(10)
  const range = t.mock.method(store.owner, 'range')
  for (let round = 0; round < 10; round++) {
    await orders.execute(Array.from({ length: 50 }, (_, i) => placement(`${round}-${i}`)))
    await clock.advanceAwaiting(1000)
  }
  assert.equal(range.mock.callCount(), 0)
  await orders.execute([placement('x'), placement('x', { user: 'idle-7' })])
  assert.equal((await firsts[7]).value.sequence, 502)
  stop.abort()
  assert.equal((await Promise.all(firsts)).filter(({ done }) => done).length, 19)
})

test('instruments are added, changed and halted while running, and the changes survive a restart', async (t) => {
  const embedded = await Embedded.open(t)
  const bid = (id: string, price: string) => embedded.orders.place(placement(id, { instrument: 'ADA', price }))
  await assert.rejects(embedded.orders.halt('ADA'), { code: 'orders.unknown_instrument' })
  await embedded.orders.configure('ADA', { tick: '0.01', lot: '1' })
  await bid('a', '0.71')
  await assert.rejects(bid('b', '0.705'), { code: 'orders.off_tick' })
  await assert.rejects(embedded.orders.configure('ADA', { tick: '0', lot: '1' }), { code: 'orders.bad_config' })
  await embedded.orders.configure('ADA', { tick: '0.001', lot: '1' })
  await bid('b', '0.705')
  await embedded.orders.halt('ADA')

  const { orders } = await embedded.reopen()
  assert.deepEqual(await orders.rules('ADA'), { tick: '0.001', lot: '1' })
  assert.deepEqual((await orders.instruments())[0], {
    name: 'ADA',
    sequence: 2,
    openOrders: 2,
    archiveBacklog: 0,
    halted: true,
  })
  await assert.rejects(bid('c', '0.7'), { code: 'orders.halted' })
  assert.equal((await bid('b', '0.705')).duplicate, true)
  await orders.reduce({ reportId: newReportId(), instrument: 'ADA', id: 1, quantity: '1' })
  await orders.resume('ADA')
  await bid('c', '0.710')
  assert.deepEqual(
    (await orders.depth('ADA')).bids.map(({ price, quantity }) => `${quantity} at ${price}`),
    ['3 at 0.71', '2 at 0.705'],
  )
  await orders.configure('ADA', undefined)
  await assert.rejects(bid('d', '0.7'), { code: 'orders.unknown_instrument' })
})

test('a bad rule stops its instrument only, until it gets a valid one', async (t) => {
  const embedded = await Embedded.open(t)
  await embedded.orders.place(placement('a'))
  const errors: unknown[] = []
  const good = { tick: '1', lot: '1' }
  const instruments = { BTC: { tick: '0', lot: '1' }, NEW: { ...good, lots: '1' }, 'a b': good, ETH: good }
  const { orders } = await embedded.reopen({ instruments, onError: (error) => errors.push(error) })
  assert.equal(errors.length, 3)
  const results = await orders.execute([
    ...['BTC', 'NEW', 'ETH'].map((instrument) => placement('b', { instrument })),
    { type: 'cancel', ...BTC, id: 1 },
  ])
  assert.deepEqual(
    results.map(({ error }) => error?.code),
    ['orders.bad_config', 'orders.bad_config', undefined, undefined],
  )
  assert.match((await orders.instruments())[0].problem!, /tick must be above 0/)
  await orders.configure('BTC', good)
  assert.equal((await orders.place(placement('b'))).id, 3)
})

test('orders expire in the order of their times, whatever is cancelled meanwhile', async (t) => {
  const clock = new SimulatedClock()
  const { orders } = await Embedded.open(t, { clock }, { clock, disk: new MemoryDisk() })
  const start = clock.now()
  const delays = Array.from({ length: 200 }, (_, i) => 1000 + ((i * 73) % 200) * 10)
  await orders.execute(delays.map((delay, i) => placement(`c${i}`, { expiresAt: start + delay })))
  await orders.execute(delays.flatMap((_, i) => (i % 3 === 0 ? [{ type: 'cancel', ...BTC, id: i + 1 } as const] : [])))
  await clock.advanceAwaiting(4000)
  const expired = (await orders.history({ ...BTC, after: 0 })).events.filter(({ type }) => type === 'expired')
  assert.deepEqual(
    expired.map(({ order }) => order.expiresAt - start),
    delays.filter((_, i) => i % 3 !== 0).sort((a, b) => a - b),
  )
  assert.ok(
    expired.every(({ order }) => order.updatedAt >= order.expiresAt && order.updatedAt <= order.expiresAt + 100),
  )
})

test('a program that closes only its store gets no background errors', async (t) => {
  const clock = new SimulatedClock()
  const errors: unknown[] = []
  const options = { clock, onError: (error: unknown) => errors.push(error) }
  const { store } = await Embedded.open(t, options, { clock, disk: new MemoryDisk() })
  await store.close()
  await clock.advanceAwaiting(300)
  assert.deepEqual(errors, [])
})
