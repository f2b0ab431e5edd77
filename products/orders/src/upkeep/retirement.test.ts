/** A retired instrument keeps its history, costs nothing, and is deleted in the end. */

import assert from 'node:assert/strict'
import { cpSync, readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { requestSplit } from '@orbitkv/cluster'
import { copyValue, putChange } from '@orbitkv/engine'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { SimulatedCluster } from '@orbitkv/simulation'
import type { Store } from '@orbitkv/store'
import { recallFrom } from '../archive/parquet-repair.ts'
import { Book } from '../book/book.ts'
import { anyInstrument as instruments, memoryArchive } from '../churn-suite.ts'
import { keyOf, keyspaces } from '../format/schema.ts'
import { IndexWriter } from '../index/index-writer.ts'
import { type Command, Orders, type OrdersOptions, openOrders, ordersService, type ReadOptions } from '../index.ts'
import { openStore, placement, type StoreOptions, temporaryFolder } from '../orders-suite.ts'
import { readList } from '../trial-suite.ts'

const keyCount = ({ owner }: Store) => Object.values(keyspaces).reduce((sum, one) => sum + owner.count(one), 0)

const markerKey = keyOf(0xffff_ffff)
const markerOf = ({ owner }: Store) => Buffer.from(copyValue(owner.get(keyspaces.instruments, markerKey, 0, 4)!))

async function open(t: TestContext, options: Partial<OrdersOptions> = {}, storeOptions: StoreOptions = {}) {
  const clock = new SimulatedClock()
  const store = await openStore('/data', { clock, disk: new MemoryDisk(), ...storeOptions })
  const archive = memoryArchive()
  const start = () => {
    const host = hostStore(store, clock, assert.ifError)
    host.register(ordersService({ instruments, archive, archiveIntervalMs: 500, ...options }))
    return { host, orders: new Orders(host.router) }
  }
  const venue = {
    ...start(),
    store,
    restart() {
      venue.host.stop()
      Object.assign(venue, start())
    },
    async pass(ms: number) {
      for (; ms > 0; ms -= 100) {
        await clock.advanceAwaiting(Math.min(ms, 100))
        await new Promise(setImmediate)
      }
    },
  }
  t.after(() => {
    venue.host.stop()
    return store.close()
  })
  return venue
}

/** Places an order, half fills it, cancels it and repeats the placement. Returns its id. */
async function finish(orders: Orders, instrument: string, clientOrderId: string, user = 'ann') {
  const order = placement(clientOrderId, { instrument, user })
  const commands = [
    order,
    { ...order, type: 'fill', version: 1, quantity: '1' },
    { ...order, type: 'cancel' },
    order,
  ] as Command[]
  const repeated = (await orders.execute(commands, { atomic: true }))[3]!
  assert.ok(repeated.error === undefined && repeated.duplicate)
  return repeated.id
}

async function historyOf(orders: Orders, instrument: string, options?: ReadOptions) {
  const user = 'ann'
  return [
    await readList(orders, 'listFinished', { user, limit: 3 }),
    await readList(orders, 'listTrades', { user, limit: 7 }),
    await orders.listFinished({ user }, options),
    await orders.listFinished({ user, instrument }, options),
    await orders.orderHistory({ user, instrument }, options),
    await orders.get({ user, instrument, clientOrderId: '0' }, options),
    await orders.executions({ instrument, id: 1 }, options),
    await orders.history({ instrument, after: 0 }),
    await orders.rules(instrument, options),
  ]
}

const variants: [string, Partial<OrdersOptions>, StoreOptions][] = [
  ['with an archive', {}, {}],
  ['without an archive', { archive: undefined, receiptsKeptMs: 1 }, {}],
  ['on cold data', {}, { misses: { seed: 1, share: 0.3 } }],
]
for (const [name, options, storeOptions] of variants) {
  test(`every query gives the same result before, during and after the retirement, ${name}`, async (t) => {
    const venue = await open(t, options, storeOptions)
    const names = ['{X}A', '{X}B', 'a-name-of-thirty-two-characters!', 'LIVE']
    for (let index = 0; index < 24; index++) {
      await finish(venue.orders, names[index % 4]!, `${index}`, index % 5 === 4 ? 'bob' : 'ann')
      await venue.pass(100 * (index % 3))
    }
    venue.restart()
    await venue.orders.place(placement('resting', { instrument: 'LIVE' }))
    await assert.rejects(venue.orders.retire('LIVE'), { code: 'orders.has_open_orders' })
    const before = await historyOf(venue.orders, '{X}A')
    for (const retired of names.slice(0, 3)) await venue.orders.retire(retired)
    for (const ms of [100, 700, 8000, 0]) {
      const { orders } = venue
      assert.deepEqual(await historyOf(orders, '{X}A'), before)
      assert.equal((await orders.place(placement('0', { instrument: '{X}A' }))).duplicate, true)
      await assert.rejects(orders.place(placement('new', { instrument: '{X}A' })), { code: 'orders.retired' })
      await assert.rejects(orders.resume('{X}A'), { code: 'orders.retired' })
      await orders.retire('{X}A')
      assert.equal((await orders.instruments()).length, 1)
      await venue.pass(ms)
      venue.restart()
    }
    assert.equal(venue.store.owner.count(keyspaces.instruments), 2, 'LIVE and the format marker')
    await finish(venue.orders, '{X}C', 'in the same slot', 'bob')
    assert.deepEqual(await historyOf(venue.orders, '{X}A'), before)
  })
}

for (const isRetired of [true, false]) {
  test(`a page and an idle store do no work for ${isRetired ? 'retired' : 'unused'} instruments`, async (t) => {
    const { orders, store, pass } = await open(t)
    const reads = [t.mock.method(store.owner, 'range'), t.mock.method(store.owner, 'get')]
    const visits = t.mock.method(IndexWriter.prototype, 'merge')
    await finish(orders, 'LIVE', '0')
    const work = []
    for (const count of [10, 100]) {
      for (let index = 0; index < count; index++) {
        await finish(orders, `${count}-${index}`, '0', 'maker')
        if (isRetired) await orders.retire(`${count}-${index}`)
        await pass(1)
      }
      await pass(13_000)
      for (const { mock } of [...reads, visits]) mock.resetCalls()
      await pass(5000)
      assert.equal((await orders.listFinished({ user: 'ann' })).orders.length, 1)
      if (isRetired) assert.equal((await orders.listTrades({ user: 'maker', limit: 5 })).executions.length, 5)
      work.push([...reads, visits].map(({ mock }) => mock.callCount()))
    }
    assert.deepEqual(work[1], work[0])
  })
}

test('a purge leaves only the names, the floor and the format marker, and a name that is used again gets new ids', async (t) => {
  const venue = await open(t, { receiptsKeptMs: 3000 })
  const ids = []
  for (let round = 0; round < 3; round++) {
    await venue.orders.configure('A', instruments['*'])
    ids.push(await finish(venue.orders, 'A', '0'))
    for (let user = 1; user < 300; user++) await finish(venue.orders, 'A', '0', `user ${user}`)
    assert.equal((await venue.orders.history({ instrument: 'A', after: 0 })).events.length, 900)
    await venue.orders.retire('A')
    if (round === 0) await venue.orders.retire('NEVER-USED')
    await venue.pass(2500)
    assert.equal((await venue.orders.listFinished({ user: 'ann' })).orders.length, 1)
    await venue.pass(2500)
    assert.equal(keyCount(venue.store), 4)
    if (round === 1) venue.restart()
  }
  assert.deepEqual(ids, [1, 901, 1801])
})

test('the rule * does not reopen an instrument that was purged, but rules of its own do', async (t) => {
  const venue = await open(t, { receiptsKeptMs: 1000 })
  await finish(venue.orders, 'SIXSIX', '0')
  await venue.orders.retire('SIXSIX')
  await venue.pass(5000)
  assert.equal(keyCount(venue.store), 3)
  venue.restart()
  await assert.rejects(finish(venue.orders, 'SIXSIX', '1'), { code: 'orders.unknown_instrument' })
  await assert.rejects(venue.orders.resume('SIXSIX'), { code: 'orders.unknown_instrument' })
  await finish(venue.orders, 'SIXSIX0', '0')
  await venue.orders.configure('SIXSIX', instruments['*'])
  assert.equal(await finish(venue.orders, 'SIXSIX', '0'), 4)
})

test('retired instruments follow a split and a failover, and followers read them', async () => {
  const services = [
    ordersService({ instruments, archive: memoryArchive(), archiveIntervalMs: 200, receiptsKeptMs: 40_000 }),
  ]
  const cluster = new SimulatedCluster({ seed: 1, services })
  const { machines, clock } = cluster
  const on = <Result>(index: number, run: (orders: Orders) => Promise<Result>) =>
    machines[index]!.request((router) => run(new Orders(router)))
  const names = ['A', 'B', 'C', 'D']
  await cluster.run(async () => {
    await cluster.untilHealthy()
    for (const name of names) await on(0, (orders) => finish(orders, name, '0'))
    const before = await on(0, (orders) => historyOf(orders, 'A'))
    const assertUnchanged = async () => {
      await clock.sleep(3000)
      for (const index of machines.keys())
        assert.deepEqual(await on(index, (orders) => historyOf(orders, 'A', { consistency: 'eventual' })), before)
    }
    for (const name of names) await on(1, (orders) => orders.retire(name))
    await assertUnchanged()
    await requestSplit(cluster.admin, { parent: 0, first: 8192 })
    while (cluster.leaderOf(1) === undefined) await clock.sleep(100)
    await assertUnchanged()
    await clock.sleep(40_000)
    const [left, right] = [0, 1].map((id) => keyCount(cluster.leaderOf(id)!.running!.host.shard(id)!.store))
    assert.equal(left + right, 2 + names.length)
    cluster.leaderOf(1)!.crash()
    await clock.sleep(5000)
    cluster.heal()
    await cluster.untilHealthy()
    for (const name of names) {
      await assert.rejects(
        on(2, (orders) => finish(orders, name, '0')),
        { code: 'orders.unknown_instrument' },
      )
      await on(2, (orders) => orders.configure(name, instruments['*']))
      assert.equal(await on(2, (orders) => finish(orders, name, '0')), 4)
    }
    await cluster.verify()
  })
})

test('a retirement or a merge marks the store with version 4 at once, and a later version is refused', async (t) => {
  const { orders, store, host } = await open(t)
  await orders.retire('A')
  const marker = markerOf(store)
  assert.equal(marker.readUInt16LE(4), 4)

  const seenByMerges: Buffer[] = []
  const mergeBatches = async (): Promise<void> => void seenByMerges.push(markerOf(merging.store))
  const merging = await open(t, { archive: { ...memoryArchive(), mergeBatches }, archiveMergeIntervalMs: 100 })
  await finish(merging.orders, 'A', '0')
  assert.equal(merging.store.owner.count(keyspaces.instruments), 1)
  await merging.pass(2000)
  assert.deepEqual(seenByMerges, [marker])

  host.stop()
  marker.writeUInt16LE(5, 4)
  store.owner.beginTurn()
  store.owner.write([putChange(keyspaces.instruments, markerKey, marker)])
  await assert.rejects(openOrders(store, { instruments }), { code: 'orders.newer_format' })
})

test('a repair of the archive finds the receipts of a retired instrument', async (t) => {
  const { orders, store, pass } = await open(t)
  const order = await orders.get({ instrument: 'A', id: await finish(orders, 'A', '0') })
  await orders.retire('A')
  await pass(3000)
  assert.equal(store.owner.count(keyspaces.retired), 1)
  const recall = recallFrom([new Book(store.owner, new Map())])
  assert.deepEqual(await recall(order!), { user: 'ann', clientOrderId: '0', side: 'buy', state: 'cancelled' })
})

test('the golden store of version 4 has its retired instrument and its sequence floor', async (t) => {
  const path = temporaryFolder(t)
  cpSync(new URL('../../../../fixtures/orders-v4', import.meta.url), path, { recursive: true })
  const { archived, finished, trades } = JSON.parse(readFileSync(`${path}/expected.json`, 'utf8'))
  const archive = memoryArchive()
  await archive.store(archived, AbortSignal.abort())
  const store = await openStore(`${path}/store`, {})
  const orders = await openOrders(store, { instruments, archive })
  assert.equal(markerOf(store).readUInt16LE(4), 4)
  assert.deepEqual(await orders.instruments(), [])
  assert.deepEqual((await orders.listFinished({ user: 'ann' })).orders, finished)
  assert.deepEqual((await orders.listTrades({ user: 'ann' })).executions, trades)
  await assert.rejects(finish(orders, 'RETIRED', 'new'), { code: 'orders.retired' })
  assert.equal(await finish(orders, 'PURGED', '0'), 4)
  await orders.close()
  await store.close()
})
