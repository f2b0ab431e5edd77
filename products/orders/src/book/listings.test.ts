/** Lists by time in large and upgraded stores, and what retention does to them. The model test checks their contents. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { anyInstrument, memoryArchive } from '../churn-suite.ts'
import { keyspaces } from '../format/schema.ts'
import { type Command, type Order, Orders, type OrdersOptions, ordersService } from '../index.ts'
import { openStore, placement } from '../orders-suite.ts'
import { readList, timeIn } from '../trial-suite.ts'
import { Book } from './book.ts'

const user = 'ann'

async function open(t: TestContext, options: Partial<OrdersOptions> = {}) {
  const clock = new SimulatedClock()
  const store = await openStore('/data', { clock, disk: new MemoryDisk() })
  const host = hostStore(store, clock, assert.ifError)
  const archive = memoryArchive()
  host.register(ordersService({ instruments: anyInstrument, archive, archiveIntervalMs: 3_600_000, ...options }))
  t.after(() => {
    host.stop()
    return store.close()
  })
  const orders = new Orders(host.router)
  let placed = 0
  /** Places orders, half fills them and cancels them, and then lets time pass. */
  async function churn(count: number, instruments: readonly string[], ms: number) {
    const commands = Array.from({ length: count }, (_, index) => {
      const order = placement(`${placed++}`, { instrument: instruments[index % instruments.length]! })
      return [order, { ...order, type: 'fill', version: 1, quantity: '1' }, { ...order, type: 'cancel' }] as Command[]
    })
    assert.ok((await orders.execute(commands.flat())).every(({ error }) => error === undefined))
    await clock.advanceAwaiting(ms)
  }
  return { clock, store, host, archive, orders, churn }
}

test('a page asks the archive only for its own orders, and reads little of a long history', async (t) => {
  const { clock, store, archive, orders, churn } = await open(t)
  const instruments = ['A', 'B', 'C', 'D']
  for (let round = 0; round < 40; round++) await churn(200, instruments, 10)
  await orders.archiveNow()
  const finds = t.mock.method(archive, 'find')
  const reads = t.mock.method(store.owner, 'range')
  const to = clock.now() - 200
  const page = await orders.listFinished({ user, to, limit: 10 })
  assert.deepEqual(new Set(page.orders.map(timeIn)), new Set([to - 10]))
  assert.equal(finds.mock.callCount(), 11)
  assert.ok(reads.mock.callCount() < 200, `${reads.mock.callCount()} reads`)
  for (const query of [
    { cursor: 'x' },
    { limit: 0 },
    { limit: 1001 },
    { from: '1' },
    { to: -1 },
    { user: '' },
    { form: 1 },
    { before: '1' },
    { state: 'filled' },
  ])
    await assert.rejects(orders.listTrades({ user, ...query } as never), { code: 'orders.bad_request' })
})

test('a list leaves out the rows that the retention rule of the archive has removed', async (t) => {
  const { clock, archive, orders, churn } = await open(t, { eventsKept: 3000, archiveKeptMs: 1 })
  for (let round = 0; round < 12; round++) {
    await churn(500, ['A', 'B'], 1000)
    if (round < 6) await orders.archiveNow()
  }
  await clock.advanceAwaiting(11_000)
  assert.equal((await readList(orders, 'listTrades', { user, limit: 1000 })).length, 6000)
  await churn(100, ['A'], 11_000)
  await orders.archiveNow()
  assert.equal((await readList(orders, 'listTrades', { user, limit: 1000 })).length, 6100)

  const all = (await readList(orders, 'listFinished', { user, limit: 1000 })) as Order[]
  const isKept = ({ clientOrderId: id }: Order) => Number(id) >= 700 && Math.floor(Number(id) / 600) % 2 === 0
  for (const [key, rows] of archive.batches) archive.batches.set(key, rows.filter(isKept))
  assert.deepEqual(await readList(orders, 'listFinished', { user, limit: 170 }), all.filter(isKept))
  assert.equal(all.length, 6100)
})

test('receipts are pruned after their time, and the index and the store stop growing', async (t) => {
  const { clock, store, orders, churn } = await open(t, { receiptsKeptMs: 30_000 })
  const resting = await orders.place(placement('resting', { instrument: 'A' }))
  for (let round = 0; round < 40; round++) {
    await churn(500, ['A'], 11_000)
    await orders.archiveNow()
  }
  await clock.advanceAwaiting(1000)
  assert.equal((await readList(orders, 'listFinished', { user })).length, 1000)
  assert.equal((await readList(orders, 'listTrades', { user })).length, 1000)
  const again = (id: string) => orders.place(placement(id, { instrument: 'A' })).then(({ duplicate }) => duplicate)
  assert.deepEqual([await again('resting'), await again('19000'), await again('18999')], [true, true, false])
  assert.equal(await orders.get({ instrument: 'A', id: resting.id + 1 }), undefined)
  store.owner.beginTurn()
  const { runs } = new Book(store.owner, new Map()).instruments.loaded('A').index.manifest
  const names = runs.reduce((sum, run) => sum + run.names, 0)
  assert.ok(names < 8000, `the index has ${names} of 20,000 client order ids`)
  assert.ok(store.owner.count(keyspaces.receipts) < 10)
})
