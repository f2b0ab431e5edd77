/** What programs do with the records of a table. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { open } from 'orbitkv'
import { defineTable, openRecords, u32 } from 'orbitkv/records'

async function openStock(t: TestContext) {
  const store = await open('records', { backend: 'memory' })
  t.after(() => store.close())
  const stock = defineTable('stock', { fields: { id: u32(), count: u32() }, key: ['id'] })
  const records = await openRecords(store, { stock })
  await records.transact((tables) => tables.stock.insert({ id: 1, count: 5 }))
  return records
}

test('a view can be frozen and spread, and follows its row', async (t) => {
  const records = await openStock(t)
  const { stock } = records.tables
  const views = [stock.view({ id: 1 })!, Object.freeze(stock.view({ id: 1 })!)]
  await records.transact(() => stock.update({ id: 1 }, { count: 6 }))
  for (const view of views) {
    assert.deepEqual([{ ...view }, view.toJSON()], Array(2).fill({ id: 1, count: 6 }))
  }
  await records.transact(() => stock.delete({ id: 1 }))
  await records.transact(() => stock.insert({ id: 2, count: 7 }))
  for (const view of views) assert.throws(() => view.count, { code: 'records.stale_view' })
  assert.equal(JSON.stringify([...stock]), '[{"id":2,"count":7}]')
})

test('a record of a lookup or a scan keeps what it had when it was read', async (t) => {
  const records = await openStock(t)
  const { stock } = records.tables
  const read = [stock.get({ id: 1 })!, ...stock]
  await records.transact(() => stock.update({ id: 1 }, { count: 6 }))
  assert.deepEqual([read, read.map(Object.isFrozen)], [Array(2).fill({ id: 1, count: 5 }), [true, true]])
})
