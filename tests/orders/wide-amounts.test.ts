/** A report reads the amounts of archived orders from ClickHouse with SQL. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { clickHouseArchive, type Order } from 'orbitkv/orders'
import { noClickHouse, prepareClickHouse } from './clickhouse.ts'

test('an amount of over 20 digits is archived exactly, or refused', { skip: noClickHouse }, async (t) => {
  const { url, query, start } = await prepareClickHouse(t)
  await start()
  const archive = await clickHouseArchive({ url })
  t.after(() => archive.close())
  const order: Order = {
    instrument: 'ACME',
    id: 1,
    clientOrderId: 'a',
    user: 'ann',
    side: 'buy',
    state: 'cancelled',
    price: '1',
    quantity: '340282366920938463463.374607431768211455',
    filled: '0',
    remaining: '0',
    version: 2,
    createdAt: 1e12,
    updatedAt: 1e12,
    expiresAt: 0,
  }
  const stored = archive.store([{ instrument: 'ACME', id: 2, orders: [order] }], t.signal)
  const expected = await stored.then(
    () => order.quantity,
    () => '',
  )
  const quantity = await query('SELECT quantity FROM orders')
  assert.equal(quantity, expected, `the table has the quantity ${quantity}`)
})
