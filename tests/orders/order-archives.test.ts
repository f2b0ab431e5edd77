/** Programs with an `Archive` of their own, written for either version of the archive format. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { open } from 'orbitkv'
import { type Archive, type ArchiveBatch, openOrders, parquetArchive } from 'orbitkv/orders'
import { temporaryFolder } from '../support/files.ts'

const instrument = 'ACME'
const options = { instruments: { [instrument]: { tick: '1', lot: '1' } }, archiveIntervalMs: 3_600_000 }

/** An archive that records the number of orders and of executions in each batch. */
function recorder(sizes: number[][]): Archive {
  const batches: ArchiveBatch[] = []
  return {
    async store(some) {
      batches.push(...some)
      sizes.push(...some.map(({ orders, executions = [] }) => [orders.length, executions.length]))
    },
    find: async ({ batch, id }) => batches.find((one) => one.id === batch)?.orders.find((order) => order.id === id),
    close() {},
  }
}

/** Places an order, and fills it in part `count` times. */
async function withFills(t: TestContext, archive: Archive, count: number) {
  const store = await open('book', { backend: 'memory' })
  t.after(() => store.close())
  const orders = await openOrders(store, { ...options, archive })
  t.after(() => orders.close())
  await orders.place({ instrument, user: 'ann', clientOrderId: 'a', side: 'buy', price: '1', quantity: '1000000' })
  await orders.execute(
    Array.from({ length: count }, (_, n) => ({ type: 'fill', instrument, id: 1, quantity: '1', version: n + 1 })),
  )
  return { store, orders }
}

const kinds: Record<string, (own: Archive, t: TestContext) => Promise<Archive>> = {
  'a plain archive': async (own) => own,
  'an archive with a hold': async (own) => ({ ...own, holdMs: async () => 600_000, contains: async () => true }),
  'a wrapper of a built-in archive': async ({ store, find }, t) => ({
    ...(await parquetArchive(temporaryFolder(t).path)),
    store,
    find,
  }),
}

for (const [kind, make] of Object.entries(kinds)) {
  test(`${kind} gets every execution, and no batch without orders`, async (t) => {
    const sizes: number[][] = []
    const { orders } = await withFills(t, await make(recorder(sizes), t), 6000)
    await orders.archiveNow()
    await orders.cancel({ instrument, id: 1 })
    await orders.archiveNow()
    await orders.place({ instrument, user: 'ann', clientOrderId: 'b', side: 'buy', price: '1', quantity: '2' })
    await orders.fill({ reportId: crypto.randomUUID(), instrument, user: 'ann', clientOrderId: 'b', quantity: '1' })
    await orders.archiveNow()
    assert.deepEqual(sizes, [[1, 6000]])
    assert.equal((await orders.get({ instrument, id: 1 }))?.filled, '6000')
  })
}

test('an archive that sets sizesMax gets executions at once', async (t) => {
  const sizes: number[][] = []
  const { orders } = await withFills(t, { ...recorder(sizes), sizesMax: { round: 1000, batch: 1000 } }, 3)
  await orders.archiveNow()
  assert.deepEqual(sizes, [[0, 3]])
})

test('archiving goes on in a store that is stuck at a batch without orders', async (t) => {
  const failing = {
    ...recorder([]),
    sizesMax: { round: 1000, batch: 1000 },
    store: () => Promise.reject(new Error('no rows')),
  }
  const { store, orders: stuck } = await withFills(t, failing, 3)
  await assert.rejects(stuck.archiveNow(), /no rows/)
  await stuck.cancel({ instrument, id: 1 })
  await stuck.close()
  const sizes: number[][] = []
  const orders = await openOrders(store, { ...options, archive: recorder(sizes) })
  t.after(() => orders.close())
  await orders.archiveNow()
  assert.deepEqual([sizes, (await orders.get({ instrument, id: 1 }))?.state], [[[1, 3]], 'cancelled'])
})
