/** A program passes its own objects to the order store, with fields that the store does not know. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { open } from 'orbitkv'
import { openOrders } from 'orbitkv/orders'

const instrument = 'ACME'
const terms = { instrument, user: 'maker', side: 'buy', price: '10', quantity: '5' } as const

test('order calls ignore fields that resemble no term, and refuse misspelled ones', async () => {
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
  const placement = { ...terms, ...own, clientOrderId: '1', type: 'limit', userId: 7, account: 'main' }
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
  const { id } = await orders.place({ ...terms, ...own, clientOrderId: '1' })
  const part = { instrument, id, quantity: '1', ...own }
  for (const call of [orders.fill(part), orders.reduce(part)]) await assert.rejects(call, /reportId must be/)
  const order = await orders.get({ instrument, id })
  assert.deepEqual([order?.filled, order?.remaining], ['0', '5'])
  await orders.close()
  await store.close()
})
