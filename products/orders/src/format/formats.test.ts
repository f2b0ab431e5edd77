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
import { engineErrors } from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { memoryArchive } from '../churn-suite.ts'
import { type Execution, type Order, type OrderEvent, type Orders, openOrders } from '../index.ts'
import { openStore, temporaryFolder } from '../orders-suite.ts'
import { readList } from '../trial-suite.ts'
import { keyspaces } from './schema.ts'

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
