/** A broker of release 0.9.0 relies on the store to refuse a report whose price its order has never allowed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { open } from 'orbitkv'
import { openOrders } from 'orbitkv/orders'

test('a late fill is checked, however often its order has changed', async (t) => {
  const store = await open('orders', { backend: 'memory' })
  const orders = await openOrders(store, { instruments: { ACME: { tick: '1', lot: '1' } } })
  t.after(() => orders.close().then(() => store.close()))
  const terms = { instrument: 'ACME', user: 'ann', clientOrderId: 'a', price: '100', quantity: '10' }
  const { id } = await orders.place({ ...terms, side: 'buy' })
  const order = { instrument: 'ACME', id }
  for (const price of ['105', '101']) await orders.amend({ ...order, price })
  const report = { ...order, quantity: '1', allowLate: true }
  await orders.fill({ reportId: crypto.randomUUID(), ...report, price: '101' })
  await assert.rejects(orders.fill({ ...report, price: '1000' }), { code: 'orders.fill_price' })
})
