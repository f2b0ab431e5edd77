/** A program passes its own objects to the order store, with fields that the store does not know. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { open } from 'orbitkv'
import { openOrders } from 'orbitkv/orders'

const instrument = 'ACME'
const terms = { instrument, user: 'maker', side: 'buy', price: '10', quantity: '5' } as const

test('a placement refuses unknown fields; other calls ignore those that resemble no term, and refuse misspelled ones', async () => {
  const store = await open('book', { backend: 'memory' })
  const orders = await openOrders(store, { instruments: { [instrument]: { tick: '1', lot: '1' } } })
  const own = {
    strategy: 'grid',
    reason: 'risk',
    ts: 1,
    ip: '::1',
    meta: {},
    time: 2,
    session: 's',
    createdAt: 3,
    note: '',
  }
  const placement = { ...terms, clientOrderId: '1', type: 'limit' }
  for (const [field, value] of Object.entries({ ...own, tif: 'IOC', userId: 7 }))
    await assert.rejects(orders.place({ ...placement, [field]: value }), {
      message: RegExp(`^${field} must be left out`),
    })
  const { id } = await orders.place(placement)
  const target = { instrument, id, ...own }
  const user = { user: 'maker' }
  await orders.amend({ ...target, price: '11' })
  assert.equal((await orders.get(target))?.price, '11')
  assert.equal((await orders.active(user)).length, 1)
  await assert.rejects(orders.active({ ...user, ...own }), { message: /strategy must be left out/ })

  const slips = { verison: 1, Version: 1, expires_at: 1, expireAt: 1, prcie: '1', qty: '1', quanity: '1', usr: 'x' }
  for (const [field, value] of Object.entries(slips))
    await assert.rejects(orders.cancel({ instrument, id, [field]: value }), { message: /must be spelled/ }, field)
  for (const field of ['userId', 'account', 'sides'])
    await assert.rejects(orders.cancelAll({ instrument, [field]: 'x' }), { message: /must be spelled/ }, field)

  assert.equal(
    (await orders.execute([{ type: 'reduce', reportId: crypto.randomUUID(), ...target, quantity: '1' }]))[0]?.error,
    undefined,
  )
  assert.equal((await orders.cancel(target)).state, 'cancelled')
  assert.equal(await orders.cancelAll(user), 0)
  await orders.close()
  await store.close()
})

test('only a fill or a reduction checks the fields reportId and allowLate', async () => {
  const store = await open('book', { backend: 'memory' })
  const orders = await openOrders(store, { instruments: { [instrument]: { tick: '1', lot: '1' } } })
  const own: object = { reportId: 7, allowLate: 'no' }
  const { id } = await orders.place({ ...terms, clientOrderId: '1' })
  await orders.amend({ instrument, id, price: '11', ...own })
  const part = { instrument, id, quantity: '1', ...own }
  for (const call of [orders.fill(part), orders.reduce(part)]) await assert.rejects(call, /reportId must be/)
  const order = await orders.get({ instrument, id })
  assert.deepEqual([order?.filled, order?.remaining], ['0', '5'])
  await orders.close()
  await store.close()
})

test("an undefined version is refused, and a user's list takes an absent instrument or cursor", async () => {
  const store = await open('book', { backend: 'memory' })
  const orders = await openOrders(store, { instruments: { [instrument]: { tick: '1', lot: '1' } } })
  const { id } = await orders.place({ ...terms, clientOrderId: '1' })
  const sell = await orders.place({ ...terms, user: 'taker', side: 'sell', clientOrderId: '1' })
  const target = { instrument, id, version: undefined }
  const trade = { instrument, tradeId: 't', buyId: id, sellId: sell.id, price: '10', quantity: '1' }
  const calls = [
    orders.amend({ ...target, quantity: '9' }),
    orders.cancel(target),
    orders.execute([{ type: 'expire', ...target }], { atomic: true }),
    orders.trade({ ...trade, sellVersion: undefined }),
  ]
  await Promise.all(calls.map((call) => assert.rejects(call, /ersion must be given a value/)))
  assert.equal((await orders.active({ user: 'maker', instrument: undefined }))[0].version, 1)
  for (const cursor of [null, '']) {
    assert.equal((await orders.listOpen({ user: 'maker', instrument: undefined, cursor })).orders.length, 1)
    assert.equal((await orders.snapshot({ instrument, cursor })).orders.length, 2)
  }
  await assert.rejects(orders.listOpen({ instrument: undefined } as never), { code: 'orders.bad_request' })
  await orders.close()
  await store.close()
})
