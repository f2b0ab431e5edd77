/** The golden store of docs/formats/orders-v1.md and records-v1.md. */

import assert from 'node:assert/strict'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from 'orbitkv'
import { openOrders, parquetArchive } from 'orbitkv/orders'
import { decimal, defineTable, enumOf, openRecords, text, u16, u32, u48, u53, u64 } from 'orbitkv/records'
import { root, temporaryFolder } from '../support/files.ts'
import { instruments, placement } from './harness.ts'

test('version 1 opens whole', async (t) => {
  const { path } = temporaryFolder(t)
  cpSync(join(root, 'fixtures/orders-v1'), path, { recursive: true })
  const store = await open(join(path, 'store'))
  const archive = await parquetArchive(join(path, 'archive'))
  const orders = await openOrders(store, { instruments, archive, archiveIntervalMs: 3_600_000 })
  const { events } = await orders.history({ instrument: 'BTC', after: 0 })
  // The stored results of version 1 have no priority.
  const earlier = JSON.stringify(events, (field, value) => (field === 'priority' ? undefined : value))
  assert.deepEqual(JSON.parse(earlier), JSON.parse(readFileSync(join(path, 'events.json'), 'utf8')))
  // One is archived, one finished and one open.
  for (const [index, clientOrderId] of ['a', 'b', 'c'].entries()) {
    const { id, duplicate } = await orders.place(placement(clientOrderId))
    assert.deepEqual([id, duplicate], [index + 1, true])
    assert.deepEqual(
      await orders.get({ instrument: 'BTC', id }),
      events.findLast(({ order }) => order.id === id)?.order,
    )
  }
  assert.deepEqual(await orders.instruments().then(([one]) => one), {
    name: 'BTC',
    sequence: 8,
    openOrders: 1,
    archiveBacklog: 1,
  })
  // These two are loaded from a page, not from events.
  for (const [index, state] of ['cancelled', 'open'].entries()) {
    const ack = await orders.place(placement('de'[index]!, { instrument: 'ETH' }))
    assert.deepEqual([ack.id, ack.state, ack.duplicate], [index + 1, state, true])
  }
  assert.deepEqual((await orders.top('ETH')).bid, { price: '101', quantity: '2', orders: 1 })
  const fields = { a: u16(), b: u32(), c: u48(), d: u53(), e: u64(), f: decimal(2), g: enumOf('x', 'y'), h: text(8) }
  const { tables } = await openRecords(store, { all: defineTable('all', { fields, key: ['h', 'e'] }) })
  const record = { a: 1, b: 2, c: 2 ** 40, d: 2 ** 52, e: 2n ** 63n, f: '-1.5', g: 'y', h: 'é' }
  assert.deepEqual(tables.all.get(record)?.toJSON(), record)
  await orders.close()
  await store.close()
})
