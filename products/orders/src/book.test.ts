/** The queries that release 0.1.0 offered on an exported `Book`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { memoryArchive } from './churn-suite.ts'
import { Book } from './index.ts'
import { Embedded, placement } from './orders-suite.ts'

test('a book that a program builds on a store finds open, finished and archived orders', async (t) => {
  const { store, orders } = await Embedded.open(t, { archive: memoryArchive(), archiveIntervalMs: 3_600_000 })
  const ref = (clientOrderId: string) => ({ instrument: 'BTC', user: 'ann', clientOrderId })
  for (const name of ['archived', 'finished', 'open']) await orders.place(placement(name))
  await orders.cancel(ref('archived'))
  await orders.archiveNow()
  await orders.cancel(ref('finished'))
  const [open, finished] = [await orders.get(ref('open')), await orders.get(ref('finished'))]

  store.owner.beginTurn()
  const book = new Book(store.owner, new Map())
  const btc = book.instruments.loaded('BTC')
  assert.deepEqual([btc.priceScale, btc.quantityScale, book.instruments.get(btc, 'sequence')], [2, 3, 5])
  assert.deepEqual(book.instruments.describe(btc), { name: 'BTC', sequence: 5, openOrders: 1, archiveBacklog: 1 })
  assert.deepEqual(book.active({ user: 'ann' }), [open])
  assert.deepEqual(book.orderAt(book.find(btc, { instrument: 'BTC', id: 3 }) as number, btc), open)
  const receipt = { version: 2, state: 'cancelled', user: 'ann' }
  assert.deepEqual(book.find(btc, ref('finished')), { ...receipt, id: 2, clientOrderId: 'finished', order: finished })
  assert.deepEqual(book.find(btc, ref('archived')), { ...receipt, id: 1, clientOrderId: 'archived', batch: 4 })
  assert.equal(book.find(btc, { instrument: 'BTC', id: 3, user: 'bob' }), undefined)
})
