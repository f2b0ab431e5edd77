/** Atomic batches, trades with the caller's own keys, and the values and terms that commands may have. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { type TestContext, test } from 'node:test'
import { SlotMap } from '@orbitkv/routing'
import { realClock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import type { Transaction } from '@orbitkv/store'
import { anyInstrument, memoryArchive } from './churn-suite.ts'
import { type Command, Orders } from './index.ts'
import { Embedded, newReportId, placement } from './orders-suite.ts'

const BTC = { instrument: 'BTC' }
const trade = { type: 'trade', ...BTC, tradeId: 't1', buyId: 1, sellId: 2, price: '99.5', quantity: '2' } as const
const badRequest = { code: 'orders.bad_request' }

async function withTwoOrders(t: TestContext) {
  const options = { archive: memoryArchive() }
  const embedded = await Embedded.open(t, options)
  await embedded.orders.execute([
    placement('a', { quantity: '3' }),
    placement('b', { user: 'bob', side: 'sell', price: '99' }),
  ])
  return { embedded, options, orders: embedded.orders, store: embedded.store }
}

test('a trade fills both sides once, and its executions outlive the archiving of its orders', async (t) => {
  const { embedded, options, orders } = await withTwoOrders(t)
  const ack = {
    id: 1,
    state: 'partially_filled',
    version: 2,
    sequence: 3,
    duplicate: false,
    sell: { id: 2, state: 'filled', version: 2 },
  }
  assert.deepEqual(await orders.execute([trade, trade]), [ack, { ...ack, duplicate: true }])
  await orders.archiveNow()
  const [sold] = await orders.executions({ ...BTC, user: 'bob', clientOrderId: 'b' })
  const { updatedAt: executedAt } = (await orders.get({ ...BTC, id: 2 }))!
  const terms = { price: '99.5', quantity: '2', tradeId: 't1' }
  assert.deepEqual(sold, { ...BTC, sequence: 4, orderId: 2, user: 'bob', side: 'sell', executedAt, ...terms })
  assert.deepEqual([...options.archive.executions.values()].flat().at(-1), sold)
  await assert.rejects(orders.executions({ ...BTC, id: 2, user: 'ann' }), { code: 'orders.not_found' })
  const reopened = (await embedded.reopen(options)).orders
  assert.deepEqual(await reopened.trade({ ...trade, price: '99.50', buyVersion: 1 }), { ...ack, duplicate: true })
  for (const other of [{ price: '99.51' }, { quantity: '1' }, { buyId: 5 }, { sellId: 5 }])
    await assert.rejects(reopened.trade({ ...trade, ...other }), { code: 'orders.trade_id_reused' })
})

test('a trade that one side refuses changes neither', async (t) => {
  const { orders, store } = await withTwoOrders(t)
  const revision = store.publishedRevision
  const cases = {
    overfill: { quantity: '3' },
    fill_price: { price: '98' },
    stale_version: { sellVersion: 2 },
    not_found: { sellId: 9 },
    bad_request: { sellId: 1 },
  }
  for (const [code, other] of Object.entries(cases))
    await assert.rejects(orders.trade({ ...trade, ...other }), { code: `orders.${code}` })
  assert.equal(store.publishedRevision, revision)
})

test("a trade commits with the caller's keys in one revision, or not at all", async (t) => {
  const { orders, store } = await withTwoOrders(t)
  const pay = (tx: Transaction) => tx.put('paid', `${Buffer.from(tx.get('paid') ?? [])}+`)
  const revision = store.publishedRevision
  const failure = new Error('no funds')
  const payAndFail = (tx: Transaction) => {
    pay(tx)
    throw failure
  }
  await assert.rejects(orders.transact([trade], payAndFail), failure)
  await assert.rejects(
    orders.transact([trade], async (tx) => pay(tx)),
    { code: 'store.bad_argument' },
  )
  await assert.rejects(
    orders.transact([trade], () => store.put('outside', 'x')),
    /transaction|synchronous/,
  )
  await assert.rejects(orders.transact([trade, { type: 'cancel', ...BTC, id: 2 }], pay), {
    code: 'orders.illegal_transition',
    details: { command: 'cancel', id: 2, state: 'filled', index: 1 },
  })
  assert.deepEqual([store.publishedRevision, (await orders.top('BTC')).ask?.quantity], [revision, '2'])

  let nested: Promise<void> | undefined
  const [ack] = await orders.transact([trade], (tx, [{ sell }]) => {
    nested = assert.rejects(orders.depth('BTC'), badRequest)
    if (sell?.state === 'filled') pay(tx)
  })
  await nested
  const [again] = await orders.transact([trade], pay)
  assert.deepEqual([ack.duplicate, again.duplicate], [false, true])
  assert.deepEqual([store.publishedRevision, String(Buffer.from(store.get('paid')!))], [revision + 1, '+'])
})

test('an atomic batch across shards is refused with orders.cross_shard', async (t) => {
  const { store } = await Embedded.open(t)
  const host = hostStore(store, realClock)
  t.after(() => host.stop())
  host.router.locator = { slots: SlotMap.even(16), locate: () => assert.fail('nothing is sent') }
  const batch = [placement('a'), placement('b', { instrument: 'ETH' })]
  await assert.rejects(new Orders(host.router).execute(batch, { atomic: true }), {
    code: 'orders.cross_shard',
    message: /BTC and ETH/,
  })
})

test('amounts of 128 bits, their totals and signed prices are exact, also after the tick gets finer', async (t) => {
  const instruments = { BTC: { tick: '1', lot: '1', priceMin: `-${2n ** 128n}`, notionalMin: '5' } }
  const embedded = await Embedded.open(t, { instruments })
  const max = 2n ** 128n - 1n
  const order = { price: `-${max}`, quantity: `${max}`, user: 'u'.repeat(128), data: 'post-only' }
  await embedded.orders.execute([placement('a', order), placement('b', order)], { atomic: true })
  await assert.rejects(embedded.orders.place(placement('c', { price: '-1' })), { code: 'orders.notional_limit' })
  const wei = '0.000000000000000001'
  await embedded.orders.configure('BTC', { ...instruments.BTC, tick: wei, lot: wei })
  await embedded.orders.fill({ reportId: newReportId(), ...BTC, id: 1, quantity: wei })
  const { orders } = await embedded.reopen({ instruments })
  const rest = `${max - 1n}.${'9'.repeat(18)}`
  assert.deepEqual((await orders.top('BTC')).bid, {
    price: order.price,
    quantity: `${2n * max - 1n}.${'9'.repeat(18)}`,
    orders: 2,
  })
  assert.partialDeepStrictEqual(await orders.get({ ...BTC, id: 1 }), { ...order, filled: wei, remaining: rest })
  assert.equal((await orders.place(placement('a', order))).duplicate, true)
})

test('a client order id with any other term is refused, after amendments and archiving too', async (t) => {
  const { orders } = await Embedded.open(t, { instruments: anyInstrument, archive: memoryArchive() })
  const placed = placement('a', { expiresAt: 2 ** 44, data: 'x' })
  // Format version 1 missed some of these differences: it compared a 16-bit hash that covered only 32 bits of the
  // expiry.
  const others = [
    { side: 'sell' },
    { price: '7' },
    { expiresAt: 2 ** 44 + 2 ** 32 },
    { expiresAt: 0 },
    { data: 'y' },
    { data: undefined },
  ]
  const check = async () => {
    const results = await orders.execute([placed, ...others.map((other) => ({ ...placed, ...other }) as Command)])
    assert.deepEqual(
      results.map(({ error }) => error?.code),
      [undefined, ...others.map(() => 'orders.client_id_reused')],
    )
  }
  await check()
  await orders.amend({ ...BTC, id: 1, price: '7' })
  await check()
  await orders.cancel({ ...BTC, id: 1 })
  await orders.archiveNow()
  await check()
})

test('terms and filters that would be ignored are refused, and a returned order can be passed back', async (t) => {
  const { orders } = await withTwoOrders(t)
  const loose = orders as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>
  const target = { ...BTC, id: 1 }
  const calls: [string, ...unknown[]][] = [
    ['place', { ...placement('c'), type: 'stop' }],
    ['place', { ...placement('c'), timeInForce: 'IOC' }],
    ['place', { ...placement('c'), id: 7 }],
    ['amend', { ...target, price: '101', expiresAt: 2 ** 44 }],
    ['amend', { ...target, price: '101', side: 'sell' }],
    ['amend', { ...target, price: '101', data: 'x' }],
    ['amend', { ...target, price: '101', remaining: '1' }],
    ['cancel', { ...target, quantity: '1' }],
    ['reduce', { ...target, quantity: '1', price: '5' }],
    ['fill', { ...target, quantity: '1', tradeId: 't' }],
    ['trade', { ...trade, user: 'ann' }],
    ['cancelAll', { ...BTC, userId: 'ann' }],
    ['cancelAll', target],
    ['active', { user: 'ann', side: 'sell' }],
    ['get', { ...target, owner: 'bob' }],
    ['history', { ...BTC, after: 0, users: ['ann'] }],
    ['execute', [placement('c')], { atomically: true }],
  ]
  for (const [method, ...args] of calls) await assert.rejects(loose[method](...args), badRequest, JSON.stringify(args))
  await assert.rejects(loose.cancelAll({ ...BTC, usr: 'ann' }), { message: 'usr must be spelled user' })
  assert.equal((await orders.depth('BTC')).sequence, 2)

  const order = (await orders.get(target))!
  assert.equal((await orders.place(order)).duplicate, true)
  const amended = await orders.amend({ ...order, price: '101' })
  await orders.reduce({ reportId: newReportId(), ...BTC, ...amended, quantity: '1' })
  assert.equal((await orders.cancel(placement('a', { quantity: '3' }))).state, 'cancelled')
  assert.equal(await orders.cancelAll((await orders.get({ ...BTC, id: 2 }))!), 1)
})

test('single commands of one turn share a batch, and no later call overtakes them', async (t) => {
  const { orders, store } = await Embedded.open(t)
  const revision = store.publishedRevision
  const singles = Array.from({ length: 50 }, (_, i) =>
    orders.place(placement(`c${i}`, { price: i === 9 ? '0.001' : '1' })),
  )
  const settled = Promise.allSettled(singles)
  assert.equal((await orders.top('BTC')).bid?.orders, 49)
  assert.equal(
    (await settled).findIndex(({ status }) => status === 'rejected'),
    9,
  )
  assert.equal(store.publishedRevision, revision + 1)
  const last = orders.place(placement('last'))
  await orders.close()
  assert.equal((await last).id, 50)
})

test('orders at negative prices still trade after the rules stop allowing such prices', async (t) => {
  const { orders } = await Embedded.open(t)
  await orders.configure('BTC', { tick: '1', lot: '1', priceMin: '-10' })
  await orders.execute([placement('a', { price: '-2', quantity: '3' }), placement('b', { side: 'sell', price: '-4' })])
  await orders.configure('BTC', undefined)
  assert.equal((await orders.trade({ ...trade, price: '-3' })).sell?.state, 'filled')
  assert.equal(
    (await orders.fill({ reportId: newReportId(), ...BTC, id: 1, price: '-2', quantity: '1' })).state,
    'filled',
  )
  const { id } = await orders.place(placement('c'))
  await assert.rejects(orders.fill({ ...BTC, id, price: '-2', quantity: '1' }), badRequest)
})

test('the largest orders still trade after the tick and the lot get finer', async (t) => {
  const { orders } = await Embedded.open(t, { instruments: anyInstrument })
  const terms = { price: `${2n ** 128n - 1n}`, quantity: `${2n ** 128n - 1n}` }
  await orders.execute([placement('a', terms), placement('b', { ...terms, side: 'sell' })])
  await orders.configure('BTC', { tick: '0.001', lot: '0.001' })
  assert.equal((await orders.trade({ ...trade, ...terms })).state, 'filled')
})

test('a new rate limit applies at once to a user who keeps sending', async (t) => {
  const { orders } = await Embedded.open(t, { clock: new SimulatedClock() })
  for (const [ordersPerSecondMax, expected] of [
    [1000, 10],
    [3, 3],
    [1000, 10],
  ]) {
    await orders.configure('BTC', { tick: '1', lot: '1', ordersPerSecondMax })
    const results = await orders.execute(Array.from({ length: 10 }, () => placement(randomUUID())))
    assert.equal(results.filter(({ error }) => error === undefined).length, expected)
  }
})
