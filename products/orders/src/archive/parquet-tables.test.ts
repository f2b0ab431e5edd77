/** Tests the Parquet files that are written from stored events, by reading them back. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { formatUnits } from '@orbitkv/records'
import { realDisk } from '@orbitkv/runtime'
import { parquetReadObjects } from 'hyparquet'
import type { Archive, ArchiveBatch } from '../index.ts'
import { Embedded, placement, temporaryFolder } from '../orders-suite.ts'
import { executionRelation, orderRelation, type Relation, rowOf } from './columns.ts'
import { directoryFiles } from './directory.ts'
import { parquetArchive } from './parquet.ts'
import { TextColumn } from './parquet-columns.ts'
import { parquetArchiveAt } from './thread.ts'

async function rowsIn<Row>(relation: Relation<Row>, path: string): Promise<Row[]> {
  const records = await parquetReadObjects({ file: new Uint8Array(readFileSync(path)).buffer })
  return records.map((record) => rowOf(relation, Object.values(record)))
}

test('the files have the orders and executions of their batch, whatever their amounts and texts', async (t) => {
  const folder = temporaryFolder(t)
  const real = await parquetArchiveAt(folder)
  const batches: ArchiveBatch[] = []
  const store: Archive['store'] = (some, signal) => real.store(some, signal).then(() => void batches.push(...some))
  const instruments = { BTC: { tick: '0.000001', lot: '1', priceMin: `-${'9'.repeat(30)}` } }
  const { orders } = await Embedded.open(t, { instruments, archive: { ...real, store }, archiveIntervalMs: 3_600_000 })
  const random = new Random(1)
  const units = () => BigInt(random.pick([1, 7, 120, 2 ** 31 - 1, 2 ** 31])) * 10n ** BigInt(random.below(12))
  for (let i = 0; i < 600; i++) {
    const price = formatUnits(random.pick([0n, 1n, 1n, 1n, -1n]) * units(), 6)
    const text = random.pick(['a', 'ab', 'abcd', 'é😀', 'x'.repeat(30)])
    const terms = { price, quantity: String(units()), user: text, ...(i % 3 === 0 && { data: text }) }
    const buy = await orders.place(placement(`b${i}${text}`, { ...terms, expiresAt: i % 2 ? 2 ** 47 : 0 }))
    const sell = await orders.place(placement(`s${i}`, { ...terms, side: 'sell' }))
    const trade = { instrument: 'BTC', tradeId: `${i}${text}`, buyId: buy.id, sellId: sell.id, price }
    if (i % 4 > 0) await orders.trade({ ...trade, quantity: random.pick(['1', terms.quantity]) })
  }
  await orders.cancelAll({ instrument: 'BTC' })
  await orders.archiveNow()

  assert.equal(batches.flatMap((batch) => batch.orders).length, 1200)
  for (const batch of batches) {
    const name = `BTC/${String(batch.id).padStart(15, '0')}.parquet`
    assert.deepEqual(await rowsIn(orderRelation, join(folder, name)), batch.orders)
    assert.deepEqual(await rowsIn(executionRelation, join(folder, 'executions', name)), batch.executions)
  }
})

test('a fault of the encoder leaves the orders in the store, and no file', async (t) => {
  const folder = temporaryFolder(t)
  const archive = await parquetArchive(directoryFiles(realDisk(), folder))
  const { orders } = await Embedded.open(t, { archive, archiveIntervalMs: 3_600_000 })
  await orders.place(placement('a'))
  await orders.cancelAll({ instrument: 'BTC' })
  const fault = t.mock.method(TextColumn.prototype, 'addAmount', function (this: TextColumn) {
    this.add('1')
  })
  await assert.rejects(orders.archiveNow(), /does not decode to its rows/)
  assert.deepEqual(readdirSync(folder), [])
  fault.mock.restore()
  await orders.archiveNow()
  assert.deepEqual([readdirSync(folder), (await orders.get({ instrument: 'BTC', id: 1 }))?.price], [['BTC'], '100'])
})
