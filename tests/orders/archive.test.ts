/** Both archives, the real ClickHouse server among them, through outages and interrupted batches. */

import assert from 'node:assert/strict'
import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { parquetReadObjects } from 'hyparquet'
import { restore } from 'orbitkv'
import { type Archive, clickHouseArchive, type Orders, parquetArchive } from 'orbitkv/orders'
import { root, temporaryFolder } from '../support/files.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { noClickHouse, prepareClickHouse } from './clickhouse.ts'
import { Embedded, placement } from './harness.ts'

const instrument = `O'\\{x}`
const instruments = { '*': { tick: '0.00000001', lot: '0.5' } }
const manual = { instruments, archiveIntervalMs: 3_600_000 }
const awkward = placement('a\'b\\\t\n\r"é😀', { instrument, price: '90071992.54740991', quantity: '100', data: 'IOC' })
const trimmed = { code: 'orders.events_trimmed' }
const backlog = async (orders: Orders) => (await orders.instruments()).reduce((sum, one) => sum + one.archiveBacklog, 0)

async function finishOrders(orders: Orders, prefix: string, count: number) {
  await orders.execute(
    Array.from({ length: count }, (_, i) => placement(prefix + i, { instrument: i % 3 ? instrument : 'BTC' })),
  )
  await orders.cancelAll({ user: 'ann' })
}

/** Archives 6,001 orders, with a failure after the archive has taken the first batch. */
async function archiveWithInterruption(t: TestContext, open: () => Promise<Archive>) {
  const real = await open()
  const store: Archive['store'] = (...args) => real.store(...args).then(() => Promise.reject(new Error('reply lost')))
  const embedded = await Embedded.open(t, { ...manual, archive: { ...real, store } })
  await embedded.orders.place(awkward)
  await embedded.orders.fill({ reportId: crypto.randomUUID(), instrument, id: 1, quantity: '0.5' })
  await finishOrders(embedded.orders, 'a', 300)
  const before = await embedded.orders.get({ instrument, id: 1 })
  await assert.rejects(embedded.orders.archiveNow(), { code: 'orders.archive_unavailable' })
  assert.equal(await backlog(embedded.orders), 301)

  const { orders } = await embedded.reopen({ ...manual, archive: await open() })
  await finishOrders(orders, 'b', 5700)
  await orders.archiveNow()
  assert.equal(await backlog(orders), 0)
  assert.equal(embedded.store.owner.count(388), 0)
  assert.deepEqual(await orders.get({ instrument, id: 1 }), before)
  const history = []
  for (let next: number | undefined, isFirst = true; isFirst || next !== undefined; isFirst = false) {
    const page = await orders.orderHistory({ instrument, user: 'ann', before: next, limit: 1000 })
    history.push(...page.orders)
    next = page.next
  }
  assert.deepEqual([history.length, history.find(({ id }) => id === 1)], [4001, before])
  assert.deepEqual(await orders.place(awkward), { id: 1, state: 'cancelled', version: 3, sequence: 1, duplicate: true })
  await assert.rejects(orders.cancel({ instrument, id: 1 }), { code: 'orders.illegal_transition' })

  // Another store has other orders under the same ids.
  const other = await Embedded.open(t, { ...manual, archive: await open() })
  await other.orders.place(placement('first', { instrument }))
  await other.orders.fill({ reportId: crypto.randomUUID(), instrument, id: 1, quantity: '0.5' })
  await finishOrders(other.orders, 'c', 300)
  await assert.rejects(other.orders.archiveNow(), { code: 'orders.archive_mismatch' })
  assert.equal(await backlog(other.orders), 301)
  return orders
}

/** Restores one backup twice. Each time the history before it has archived more, and has finished an order differently. */
async function continueAfterRestores(t: TestContext, open: () => Promise<Archive>, openEmpty: () => Promise<Archive>) {
  const { path } = temporaryFolder(t)
  const embedded = await Embedded.open(t, { ...manual, archive: await open() })
  const listed = async () => (await embedded.orders.listFinished({ user: 'ann' })).orders
  await finishOrders(embedded.orders, 'archived', 3)
  await embedded.orders.archiveNow()
  await finishOrders(embedded.orders, 'waiting', 3)
  const pending = await embedded.orders.place(placement('pending'))
  await embedded.store.backup(`${path}/backups`)
  const issued = new Set<string>()
  for (const [round, quantity] of ['0.5', '1', '1.5'].entries()) {
    const { orders } = embedded
    const { sequence } = await orders.fill({
      reportId: crypto.randomUUID(),
      instrument: 'BTC',
      id: pending.id,
      quantity,
    })
    await finishOrders(orders, `round ${round} `, 3)
    const unseen = await orders.place(placement('new instrument', { instrument: 'ETH' }))
    for (const name of [`BTC ${sequence}`, `ETH ${unseen.id}`]) assert.ok(!issued.has(name) && issued.add(name), name)
    await orders.archiveNow()
    assert.equal(await backlog(orders), 0)
    assert.equal((await listed()).length, 10)
    assert.equal((await orders.get({ instrument: 'BTC', id: pending.id }))?.filled, quantity)
    assert.equal((await orders.history({ instrument: 'BTC', after: pending.sequence })).events[0].sequence, sequence)
    if (round === 1) await assert.rejects(orders.history({ instrument: 'BTC', after: pending.sequence + 1 }), trimmed)
    await embedded.close()
    embedded.path = `${path}/restored-${round}`
    await restore(`${path}/backups`, embedded.path)
    await embedded.reopen({ ...manual, archive: await open() })
    await assert.rejects(embedded.orders.history({ instrument: 'BTC', after: sequence }), trimmed)
  }

  await embedded.reopen({ ...manual, archive: await openEmpty() })
  await embedded.orders.archiveNow()
  await assert.rejects(listed(), { code: 'orders.archive_missing' })
  await embedded.reopen({ ...manual, archive: await openEmpty(), archiveKeptMs: 3_600_000 })
  await assert.rejects(embedded.orders.orderHistory({ instrument, user: 'ann' }), { code: 'orders.archive_missing' })
  await embedded.reopen({ ...manual, archive: await openEmpty(), archiveKeptMs: 1 })
  assert.equal((await listed()).length, 3)
}

test('a restored store continues its Parquet archive', async (t) => {
  const { path } = temporaryFolder(t)
  const at = (name: string) => () => parquetArchive(`${path}/${name}`)
  await continueAfterRestores(t, at('archive'), at('empty'))
})

test('a restored store continues a Parquet archive whose files are merged', async (t) => {
  const { path } = temporaryFolder(t)
  const open = async (): Promise<Archive> => {
    const real = await parquetArchive(`${path}/archive`)
    const store: Archive['store'] = async (batches, signal) => {
      for (const batch of batches) {
        // Copies of the batch make its block worth merging.
        const ids = [0, 1, 2, 3].map((low) => batch.id - (batch.id % 10_000) + low)
        await real.store(
          ids.map((id) => ({ ...batch, id })),
          signal,
        )
        await real.mergeBatches!({ instrument: batch.instrument, after: 0, last: ids[3]! }, signal)
      }
    }
    return { ...real, store }
  }
  await continueAfterRestores(t, open, () => parquetArchive(`${path}/empty`))
})

test('a Parquet file is replaced by a longer batch of the same events', async (t) => {
  const archive = await parquetArchive(temporaryFolder(t).path)
  t.after(() => archive.close())
  const { orders } = await Embedded.open(t, manual)
  await finishOrders(orders, 'a', 3)
  const rows = (await orders.orderHistory({ instrument, user: 'ann' })).orders
  const { signal } = new AbortController()
  for (const some of [rows.slice(1), rows]) await archive.store([{ instrument, id: 4, orders: some }], signal)
  assert.deepEqual(await archive.find({ instrument, batch: 4, id: rows[0].id }, signal), rows[0])
})

test('Parquet holds each order once', async (t) => {
  const { path } = temporaryFolder(t)
  await archiveWithInterruption(t, () => parquetArchive(path))
  const keys = []
  for (const name of readdirSync(path, { recursive: true, encoding: 'utf8' }).filter(
    (one) => one.endsWith('.parquet') && !one.startsWith('executions'),
  )) {
    const rows = await parquetReadObjects({ file: new Uint8Array(readFileSync(join(path, name))).buffer })
    keys.push(...rows.map((row) => `${row.instrument} ${row.id}`))
  }
  assert.deepEqual([keys.length, new Set(keys).size], [6001, 6001])
})

test('ClickHouse holds each order once, and trading goes on while it is down', { skip: noClickHouse }, async (t) => {
  const server = await prepareClickHouse(t)
  await server.start()
  const orders = await archiveWithInterruption(t, async () => {
    // Merges would hide repeated rows.
    await server.query('SYSTEM STOP MERGES')
    return clickHouseArchive({ url: server.url, holdMs: 0 })
  })
  const counts = 'SELECT count(), uniqExact(instrument, id) FROM orders'
  assert.equal(await server.query(counts), '6001\t6001')
  assert.equal(await server.query('SELECT order_id, quantity * 2 = 1 FROM orders_executions'), '1\t1')

  await server.kill()
  await finishOrders(orders, 'd', 10)
  await assert.rejects(orders.archiveNow(), { code: 'orders.archive_unavailable', retry: 'later' })
  await assert.rejects(orders.get({ instrument, id: 1 }), { code: 'orders.archive_unavailable' })
  assert.equal((await orders.place(awkward)).duplicate, true)
  assert.equal(await backlog(orders), 10)
  await server.start()
  await orders.archiveNow()
  assert.equal(await server.query(counts), '6011\t6011')

  await t.test('a restored store continues its tables', async (t) => {
    const at = (table: string) => () => clickHouseArchive({ url: server.url, table, holdMs: 0 })
    await continueAfterRestores(t, at('continued'), at('unused'))
  })

  await t.test('orders stay in the store until an unsynced table has kept them through the hold', async (t) => {
    const holdMs = 600_000
    let skippedMs = 0
    const clock = { ...realClock, monotonic: () => realClock.monotonic() + skippedMs }
    const options = async () => ({
      ...manual,
      clock,
      archive: await clickHouseArchive({ url: server.url, table: 'held', holdMs }),
    })
    const embedded = await Embedded.open(t, await options())
    const afterHold = () => {
      skippedMs += holdMs
      return embedded.orders.archiveNow()
    }
    const counts = async () => [await backlog(embedded.orders), Number(await server.query('SELECT count() FROM held'))]
    await finishOrders(embedded.orders, 'a', 6)
    await embedded.orders.archiveNow()
    assert.deepEqual(await counts(), [6, 6])

    // What a power cut does to a part that was not synced.
    await server.query('ALTER TABLE held DROP PARTITION tuple()')
    await assert.rejects(afterHold(), /lacks rows that it had accepted/)
    await embedded.orders.archiveNow()
    assert.deepEqual(await counts(), [6, 6])

    // A restart begins the hold again, and younger orders are not released with older ones.
    await embedded.reopen(await options())
    await afterHold()
    assert.deepEqual(await counts(), [6, 6])
    await finishOrders(embedded.orders, 'b', 3)
    await afterHold()
    assert.deepEqual(await counts(), [3, 9])
    await afterHold()
    assert.deepEqual(await counts(), [0, 9])
    assert.equal((await embedded.orders.get({ instrument: 'BTC', id: 1 }))?.clientOrderId, 'a0')

    // The batches that are sent ahead skip the gap in the sequence numbers that a restore leaves.
    const { path } = temporaryFolder(t)
    await embedded.store.backup(`${path}/backups`)
    embedded.path = `${path}/restored`
    await restore(`${path}/backups`, embedded.path)
    await embedded.reopen(await options())
    await finishOrders(embedded.orders, 'c', 3)
    await afterHold()
    await afterHold()
    assert.deepEqual(await counts(), [0, 12])
  })
})

test('the Parquet files of version 2 are read, and written the same way', async (t) => {
  const golden = join(root, 'fixtures/orders-archive-v2')
  const batch = JSON.parse(readFileSync(join(golden, 'batch.json'), 'utf8'))
  const { signal } = new AbortController()
  const [old, fresh] = [temporaryFolder(t).path, temporaryFolder(t).path]
  cpSync(golden, old, { recursive: true })
  for (const path of [old, fresh]) {
    const archive = await parquetArchive(path)
    await archive.store([batch], signal)
    for (const order of batch.orders) assert.deepEqual(await archive.find({ ...order, batch: batch.id }, signal), order)
    await archive.close()
  }
  for (const name of ['WEI/000000000000005.parquet', 'executions/WEI/000000000000005.parquet']) {
    const rowsIn = (path: string) => parquetReadObjects({ file: new Uint8Array(readFileSync(join(path, name))).buffer })
    assert.deepEqual(await rowsIn(fresh), await rowsIn(golden))
  }
})

test('a Parquet file that was removed has no rows, but an empty directory is an outage', async (t) => {
  const { path } = temporaryFolder(t)
  const archive = await parquetArchive(path)
  const { orders } = await Embedded.open(t, { ...manual, archive, archiveKeptMs: 1 })
  for (const prefix of ['a', 'b']) {
    await finishOrders(orders, prefix, 1)
    await orders.archiveNow()
  }
  const { signal } = new AbortController()
  const findBoth = () => Promise.all([1, 3].map((id) => archive.find({ instrument: 'BTC', id, batch: id + 1 }, signal)))
  rmSync(join(path, 'BTC/000000000000002.parquet'))
  assert.deepEqual(
    (await findBoth()).map((order) => order?.clientOrderId),
    [undefined, 'b0'],
  )
  const page = await orders.orderHistory({ instrument: 'BTC', user: 'ann' })
  assert.deepEqual(
    page.orders.map(({ id }) => id),
    [3],
  )
  rmSync(join(path, 'BTC'), { recursive: true })
  await assert.rejects(findBoth(), { code: 'orders.archive_unavailable' })
})

test('a process exits with an idle archive, but not while it waits for one', async (t) => {
  const program = `const { parquetArchive } = await import('orbitkv/orders')
    const archive = await parquetArchive(process.argv[1])
    await archive.find({ instrument: 'X', batch: 1, id: 1 }, new AbortController().signal).catch((error) => console.log(error.code))`
  const command = [process.execPath, ...nodeFlags, '--input-type=module', '-e', program, temporaryFolder(t).path]
  const { code, stdout, stderr } = await new TestProcess(command, { folder: root }).finished
  assert.deepEqual([code, stdout], [0, 'orders.archive_unavailable\n'], stderr)
})
