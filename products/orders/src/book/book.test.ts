/** The deprecated members of the exported `Book`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { memoryArchive } from '../churn-suite.ts'
import { fingerprintOf } from '../format/v1.ts'
import { Book } from '../index.ts'
import { Embedded, placement } from '../orders-suite.ts'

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
  const receipt = { version: 2, state: 'cancelled', user: 'ann', fingerprint: fingerprintOf('buy', 10_000, 2000, 0) }
  assert.deepEqual(book.find(btc, ref('finished')), { ...receipt, id: 2, clientOrderId: 'finished', order: finished })
  assert.deepEqual(book.find(btc, ref('archived')), { ...receipt, id: 1, clientOrderId: 'archived', batch: 4 })
  assert.equal(book.find(btc, { instrument: 'BTC', id: 3, user: 'bob' }), undefined)
  assert.deepEqual([book.finished.get(btc, 2), book.finished.get(btc, 3)], [book.find(btc, ref('finished')), undefined])
  assert.deepEqual([book.pages.finishOf(btc, 2), book.pages.finishOf(btc, 3)], [5, 0])
  book.draftName('user', 'ann')
  book.draftName('clientOrderId', 'open')
  assert.equal(book.findByClientId(btc, book.clientHash(btc), 'ann', 'open'), book.find(btc, ref('open')))
  assert.throws(() => book.draftName('user', ''), { code: 'orders.bad_request' })
})

test('a book lists its rows by level, by user and by expiry', async (t) => {
  const { store, orders } = await Embedded.open(t)
  await orders.execute([
    placement('a', { expiresAt: 2 ** 44 + 1 }),
    placement('b', { user: 'bob', expiresAt: 2 ** 44 }),
    placement('c', { price: '101' }),
    placement('d', { instrument: 'ETH', expiresAt: 2 ** 44 }),
  ])
  store.owner.beginTurn()
  const book = new Book(store.owner, new Map())
  const listed = (index: Book['byUser'], scan: (visit: (group: number) => boolean) => void) => {
    const groups: string[] = []
    scan((group) => {
      let names = ''
      for (let row = index.first(group); row !== 0; row = index.next(row))
        names += book.open.has(row) && book.orderAt(row, book.instrumentOf(row)).clientOrderId
      assert.equal(index.count(group), names.length)
      return groups.push(names) > 0
    })
    return groups.join()
  }
  const btc = book.instruments.loaded('BTC')
  const sums: number[] = []
  book.levelsOf(btc, 'buy', (group) => sums.push(book.byLevel.sum(group)) > 0)
  assert.deepEqual([book.open.size, book.open.has(0), sums], [4, false, [2000, 4000]])
  assert.deepEqual(
    [
      listed(book.byLevel, (visit) => book.levelsOf(btc, 'buy', visit)),
      listed(book.byUser, (visit) => book.groupsOfUser('ann', undefined, visit)),
      listed(book.byExpiry, (visit) => book.byExpiry.scan(0, false, visit)),
    ],
    ['c,ab', 'ac,d', 'bd,a'],
  )
})
