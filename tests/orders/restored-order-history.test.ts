/** A program that deletes old files of its order archive without recording a rule, and later restores its store. */

import assert from 'node:assert/strict'
import { readdirSync, rmSync } from 'node:fs'
import { test } from 'node:test'
import { open, restore } from 'orbitkv'
import { openOrders, parquetArchive } from 'orbitkv/orders'
import { temporaryFolder } from '../support/files.ts'

const customer = { instrument: 'ACME', user: 'ann' }
const instruments = { ACME: { tick: '1', lot: '1' } }

test('a history leaves out the orders of deleted files after a restore too', async (t) => {
  const { path } = temporaryFolder(t)

  /** Archives each named order in its own file, deletes the oldest files, and lists the history. */
  async function run(directory: string, names: readonly string[], deleted: number): Promise<string[]> {
    const store = await open(`${path}/${directory}`)
    const orders = await openOrders(store, {
      instruments,
      archiveKeptMs: 1,
      archive: await parquetArchive(`${path}/archive`),
    })
    try {
      for (const clientOrderId of names) {
        await orders.place({ ...customer, clientOrderId, side: 'buy', price: '5', quantity: '1' })
        await orders.cancel({ ...customer, clientOrderId })
        await orders.archiveNow()
      }
      const folder = `${path}/archive/ACME`
      for (const name of readdirSync(folder).sort().slice(0, deleted)) rmSync(`${folder}/${name}`)
      await store.backup(`${path}/backups-of-${directory}`)
      return (await orders.orderHistory(customer)).orders.map((order) => order.clientOrderId)
    } finally {
      await orders.close()
      await store.close()
    }
  }

  assert.deepEqual(await run('data', ['a', 'b', 'c'], 1), ['c', 'b'])
  await restore(`${path}/backups-of-data`, `${path}/restored`)
  assert.deepEqual(await run('restored', [], 0), ['c', 'b'])
  assert.deepEqual(await run('restored', ['d', 'e'], 1), ['e', 'd', 'c'])
  assert.deepEqual(await run('restored', [], 2), ['e'])
})
