/**
 * Tests the golden stores of versions 2 and 3 (docs/formats/orders-v4.md), and the migration from format version 1.
 *
 * `orders-v1-aged` is in format 1. Each fixture has stubs of archived orders (receipts) and finished orders. The
 * first two have a checkpoint, and a batch that the archive stored but did not confirm. `expected.json.gz` holds the results that the
 * writing program saw and, for version 1, the commands that it ran.
 */

import assert from 'node:assert/strict'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { gunzipSync } from 'node:zlib'
import { copyKey, copyValue, engineErrors } from '@orbitkv/engine'
import { WriteBatch } from '@orbitkv/records'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { memoryArchive } from '../churn-suite.ts'
import { type Execution, type Order, type OrderEvent, Orders, openOrders, ordersService } from '../index.ts'
import { instruments, openStore, placement, temporaryFolder } from '../orders-suite.ts'
import { readList } from '../trial-suite.ts'
import { deleteValue, instrumentInKey, keyspaces, numberInKey, putValue } from './schema.ts'

const fixtures = fileURLToPath(new URL('../../../../fixtures/', import.meta.url))
const [v1, v2, v3] = ['orders-v1-aged', 'orders-v2', 'orders-v3'].map((name) => ({
  name,
  ...JSON.parse(gunzipSync(readFileSync(join(fixtures, name, 'expected.json.gz'))).toString()),
}))
type Fixture = typeof v1

async function openFixture(t: TestContext, fixture: Fixture) {
  const path = temporaryFolder(t)
  cpSync(join(fixtures, fixture.name, 'store'), path, { recursive: true })
  const clock = new SimulatedClock()
  const store = await openStore(path, { clock })
  const archive = memoryArchive()
  await archive.store(fixture.archived, AbortSignal.abort())
  const options = {
    instruments: fixture.instruments,
    archive,
    clock,
    archiveIntervalMs: 3_600_000,
    onError: assert.ifError,
  }
  return { store, clock, options }
}

/** Checks every event, and every `stride`-th order and receipt. */
async function assertWhole(orders: Orders, { events, depth, accepted }: Fixture, stride = 1): Promise<void> {
  const latest = new Map<string, Order>()
  for (const instrument of Object.keys(events)) {
    const found = []
    while (found.length < events[instrument].length)
      found.push(...(await orders.history({ instrument, after: found.length })).events)
    // The results of versions 1 and 2 had no priority.
    const earlier = (field: string, value: unknown) => (field === 'priority' ? undefined : value)
    assert.equal(JSON.stringify(found, earlier), JSON.stringify(events[instrument], earlier))
    assert.deepEqual(await orders.depth(instrument, 100), depth[instrument])
    for (const { order } of found) latest.set(instrument + order.id, order)
  }
  const some = accepted.filter((_: unknown, index: number) => index % stride === 0)
  const repeats = await orders.execute(some.map(({ command }: Fixture) => command))
  const changed = await orders.execute(some.map(({ command }: Fixture) => ({ ...command, quantity: '77' })))
  for (const [index, { command, id }] of some.entries()) {
    const order = latest.get(command.instrument + id)!
    const { state, version } = order
    assert.partialDeepStrictEqual(repeats[index], { id, state, version, duplicate: true })
    assert.equal(
      changed[index].error?.code,
      command.type === 'trade' ? 'orders.trade_id_reused' : 'orders.client_id_reused',
    )
    assert.deepEqual(await orders.get({ instrument: command.instrument, id }), order)
  }
}

async function assertHistory(orders: Orders, { events }: Fixture): Promise<void> {
  const finished = events.BTC.map(({ order }: Fixture) => order).filter(
    (order: Order) => order.user === 'çem' && order.remaining === '0',
  )
  const found = []
  for (let before: number | undefined = 2 ** 40; before !== undefined; ) {
    const page = await orders.orderHistory({ instrument: 'BTC', user: 'çem', before, limit: 7 })
    found.push(...page.orders)
    before = page.next
  }
  assert.deepEqual(found, finished.reverse())
}

/** Checks the lists by time against the events. Version 1 recorded no executions. */
async function assertLists(orders: Orders, fixture: Fixture): Promise<void> {
  const user = 'çem'
  const events = Object.values<OrderEvent[]>(fixture.events)
    .flat()
    .filter(({ order }) => order.user === user)
    .reverse()
    .sort(
      (a, b) =>
        b.order.updatedAt - a.order.updatedAt ||
        (a.order.instrument > b.order.instrument ? 1 : 0) - (a.order.instrument < b.order.instrument ? 1 : 0),
    )
  const finished = events.map(({ order }) => order).filter(({ remaining }) => remaining === '0')
  assert.deepEqual(await readList(orders, 'listFinished', { user, limit: 7 }), finished)
  const to = finished[finished.length >> 1]!.updatedAt
  assert.deepEqual(
    await readList(orders, 'listFinished', { user, to }),
    finished.filter(({ updatedAt }) => updatedAt < to),
  )
  const trades = (await readList(orders, 'listTrades', { user, limit: 7 })) as Execution[]
  assert.deepEqual(
    trades.map(({ instrument, sequence }) => instrument + sequence),
    events
      .filter(({ type }) => type === 'filled' && fixture !== v1)
      .map(({ order, sequence }) => order.instrument + sequence),
  )
}

const valuesOf = ({ owner }: Store, keyspace: number) =>
  Array.from(owner.range(keyspace, {}), (record) => Buffer.concat([copyKey(record), copyValue(record)]).toString('hex'))

for (const fixture of [v1, v2, v3]) {
  test(`${fixture.name} opens whole, and stays whole when it is indexed, checkpointed and archived`, async (t) => {
    const { store, clock, options } = await openFixture(t, fixture)
    assert.equal(store.owner.count(keyspaces.pagesV1) > 0, fixture === v1)
    let orders = await openOrders(store, options)
    assert.deepEqual(await orders.instruments(), fixture.info)
    await assertWhole(orders, fixture)
    await assertHistory(orders, fixture)
    await assertLists(orders, fixture)
    await orders.archiveNow()
    await clock.advanceAwaiting(12_000)
    await orders.close()
    assert.deepEqual(
      [keyspaces.pagesV1, keyspaces.outbox].map((keyspace) => store.owner.count(keyspace)),
      [0, 0],
    )
    assert.ok(store.owner.count(keyspaces.index) > 0)
    orders = await openOrders(store, options)
    await assertWhole(orders, fixture)
    await assertHistory(orders, fixture)
    await assertLists(orders, fixture)
    const fills = fixture.events.BTC.filter(({ type }: Fixture) => type === 'filled')
    const { order, price, quantity, sequence } = fills.at(-1)
    const executions = await orders.executions({ instrument: 'BTC', id: order.id })
    if (fixture === v1) assert.deepEqual(executions, [])
    else assert.partialDeepStrictEqual(executions.at(-1), { sequence, price, quantity, executedAt: order.updatedAt })
    await orders.close()
    await store.close()
  })
}

test('orders-v3 has times in its receipts, executions by user in its index, and pruned receipts', async (t) => {
  const { store, options } = await openFixture(t, v3)
  const orders = await openOrders(store, options)
  const [finds, writes] = [t.mock.method(options.archive, 'find'), t.mock.method(store.owner, 'write')]
  assert.deepEqual((await orders.listFinished({ user: 'çem', to: 1 })).orders, [])
  assert.equal((await orders.listTrades({ user: 'çem' })).executions.length, 32)
  assert.deepEqual([finds.mock.callCount(), writes.mock.callCount()], [0, 0])
  assert.equal(await orders.get({ instrument: 'OLD', id: 1 }), undefined)
  await orders.close()
  await store.close()
})

test('a migration that stops after any of its writes loses nothing, and is completed later', async (t) => {
  for (let allowed = 0, wasCut = true; wasCut; allowed++) {
    const { store, clock, options } = await openFixture(t, v1)
    const write = store.owner.write.bind(store.owner)
    let count = 0
    const cut = t.mock.method(store.owner, 'write', (changes: Parameters<typeof write>[0]) => {
      if (++count > allowed) throw engineErrors.closed()
      write(changes)
    })
    let orders = await openOrders(store, { ...options, onError() {} })
    await clock.advanceAwaiting(12_000)
    await orders.archiveNow().catch(() => {})
    await orders.close()
    cut.mock.restore()
    wasCut = count > allowed
    assert.ok(wasCut || allowed >= 5, `the migration has ${allowed} writes`)
    orders = await openOrders(store, options)
    await assertWhole(orders, v1, 23)
    await clock.advanceAwaiting(12_000)
    await orders.archiveNow()
    await assertWhole(orders, v1, 29)
    assert.equal(store.owner.count(keyspaces.pagesV1), 0)
    await orders.close()
    await store.close()
  }
})

test('at cluster version 1, a leader writes the bytes that the release writes, and refuses what they cannot hold', async (t) => {
  const clock = new SimulatedClock()
  const store = await openStore('/data', { clock, disk: new MemoryDisk() })
  const host = hostStore(store, clock, assert.ifError)
  host.router.clusterVersion = 1
  const rules = { ...v1.instruments, NEG: { tick: '1', lot: '1', priceMin: '-5' } }
  host.register(ordersService({ instruments: rules, archive: memoryArchive(), archiveIntervalMs: 3_600_000 }))
  const orders = new Orders(host.router)
  for (const { at, commands, archives } of v1.steps) {
    await clock.advanceAwaiting(at - clock.now())
    await orders.execute(commands)
    if (archives) await orders.archiveNow()
  }
  const largest = String(Number.MAX_SAFE_INTEGER)
  const refused = [
    orders.place(placement('new', { data: 'IOC' })),
    orders.place(placement('new', { user: 'u'.repeat(33) })),
    orders.place(placement('new', { quantity: largest })),
    orders.place(placement('new', { instrument: 'NEG', price: '-1' })),
    orders.place(placement('new', { instrument: 'ETH', price: v1.depth.ETH.bids[0].price, quantity: largest })),
    orders.trade({ instrument: 'BTC', tradeId: 't', buyId: 1, sellId: 2, price: '1', quantity: '1' }),
    orders.execute([placement('new')], { atomic: true }),
    orders.halt('BTC'),
    orders.snapshot({ instrument: 'BTC' }),
  ]
  await Promise.all(refused.map((call) => assert.rejects(call, { code: 'orders.upgrade_pending' })))
  await clock.advanceAwaiting(12_000)

  const { store: released } = await openFixture(t, v1)
  for (const keyspace of [keyspaces.events, keyspaces.outbox, keyspaces.receipts])
    assert.deepEqual(valuesOf(store, keyspace), valuesOf(released, keyspace))
  for (const keyspace of [keyspaces.checkpoints, keyspaces.index, keyspaces.settings])
    assert.equal(store.owner.count(keyspace), 0)
  // Compare only the key, number, format, scales, name, and the counters up to `archived`.
  const recordsOf = (from: Store) => valuesOf(from, keyspaces.instruments).map((hex) => hex.slice(0, 2 * (4 + 72)))
  assert.deepEqual(recordsOf(store), recordsOf(released))
  await released.close()
  await assertWhole(orders, v1, 5)

  host.router.clusterVersion = 2
  await clock.advanceAwaiting(12_000)
  assert.ok(store.owner.count(keyspaces.checkpoints) > 0 && store.owner.count(keyspaces.index) > 0)
  await assertWhole(orders, v1, 7)
  await assertHistory(orders, v1)
  assert.equal((await orders.place(placement('new', { data: 'IOC' }))).duplicate, false)
  host.stop()
  await store.close()
})

test('the largest chunk of version 1 is archived, whatever receipts come before it', async () => {
  for (const earlier of [51, 68]) {
    const clock = new SimulatedClock()
    const store = await openStore('/data', { clock, disk: new MemoryDisk() })
    const options = { instruments, archive: memoryArchive(), clock }
    const host = hostStore(store, clock, assert.ifError)
    host.router.clusterVersion = 1
    host.register(ordersService(options))
    const old = new Orders(host.router)
    const placements = Array.from({ length: earlier + 400 }, (_, index) =>
      placement(String(index).padStart(36, '0'), { user: 'u'.repeat(32) }),
    )
    await old.execute(placements)
    await old.execute(placements.slice(0, earlier).map((one) => ({ ...one, type: 'cancel' })))
    await old.archiveNow()
    await old.execute(placements.slice(earlier).map((one) => ({ ...one, type: 'fill' })))
    host.stop()

    // Format 1 stores these 400 events as one chunk.
    const [first, second] = Array.from(store.owner.range(keyspaces.outbox, {}), (record) => ({
      key: [instrumentInKey(record), numberInKey(record)] as const,
      value: copyValue(record),
    }))
    const chunk = Buffer.concat([first.value, second.value.subarray(4)])
    chunk.writeUInt32LE(400)
    const batch = new WriteBatch()
    deleteValue(batch, keyspaces.outbox, first.key)
    putValue(batch, keyspaces.outbox, second.key, chunk)
    store.owner.write(batch.changes())
    await store.flush()

    const orders = await openOrders(store, options)
    await orders.archiveNow()
    assert.equal(store.owner.count(keyspaces.outbox), 0)
    assert.ok((await orders.execute(placements)).every((result) => result.error === undefined && result.duplicate))
    await orders.close()
    await store.close()
  }
})
