/** The rows of the ClickHouse archive as ClickHouse itself reads them: random ones, wide amounts, and many instruments. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { open as openStore, restore } from 'orbitkv'
import { type ClickHouseOptions, clickHouseArchive, openOrders } from 'orbitkv/orders'
import { temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { noChdb, noClickHouse, openChdb, prepareClickHouse, serveQueries } from './clickhouse.ts'
import { Embedded, placement } from './harness.ts'
import { randomRows, valuesOf } from './random-rows.ts'

type Query = (sql: string) => string | Promise<string>

const { signal } = new AbortController()
const hundredEther = `1${'0'.repeat(20)}`
const widest = String(2n ** 128n - 1n)

async function open(t: TestContext, options: ClickHouseOptions) {
  const archive = await clickHouseArchive({ holdMs: 0, ...options })
  t.after(() => archive.close())
  return archive
}

/** One instrument needs two queries of its own, and the pairs of the other 1,000 exceed the size of one. */
async function storesRandomRows(t: TestContext, query: Query, seed: number): Promise<void> {
  const selects: string[] = []
  const url = await serveQueries(t, (sql) => {
    if (/^SELECT.*FROM random/.test(sql)) selects.push(sql)
    return query(sql)
  })
  const archive = await open(t, { url, table: `random${seed}` })
  const random = new Random(seed)
  const batches = Array.from({ length: 1001 }, (_, index) => {
    const instrument = `${String(index).padStart(4, '0')}${"'\\".repeat(14)}`
    const { orders, executions } = randomRows(random, instrument, index === 0 ? 10_001 : 3)
    return { instrument, id: 1, orders, executions: executions.slice(0, 1) }
  })
  await archive.store(batches, signal)
  for (const [suffix, field] of [
    ['', 'orders'],
    ['_executions', 'executions'],
  ] as const) {
    const key = field === 'orders' ? 'id' : 'sequence'
    const text = await query(`SELECT * FROM random${seed}${suffix} ORDER BY instrument, ${key}`)
    const unescapes: Record<string, string> = { t: '\t', n: '\n', r: '\r' }
    const read = text
      .split('\n')
      .map((line) =>
        line
          .split('\t')
          .map((value) =>
            /^-?\d+\.\d+$/.test(value)
              ? value.replace(/\.?0*$/, '')
              : value.replace(/\\(.)/g, (_, char) => unescapes[char] ?? char),
          ),
      )
    const expected = batches.flatMap((batch) => batch[field].map(valuesOf))
    assert.equal(read.length, expected.length)
    // The reply is trimmed, so the last row is left out.
    for (const [index, values] of expected.slice(0, -1).entries()) assert.deepEqual(read[index], [...values, ''])
  }
  selects.length = 0
  const wanted = batches.map(({ orders }) => orders[1]!)
  assert.deepEqual(await Promise.all(wanted.map((order) => archive.find({ ...order, batch: 1 }, signal))), wanted)
  assert.deepEqual(
    selects.map((sql) => / OR /.test(sql)),
    [false],
  )
}

async function finishWideOrders(t: TestContext, options: ClickHouseOptions) {
  const archive = await clickHouseArchive({ holdMs: 0, ...options })
  const instruments = { '*': { tick: '1', lot: '1' } }
  const { orders } = await Embedded.open(t, { instruments, archive, archiveIntervalMs: 3_600_000 })
  const quantities = { ETH: hundredEther, BTC: '2', MAX: widest }
  for (const [instrument, quantity] of Object.entries(quantities)) {
    await orders.place(placement('a', { instrument, quantity, price: '1' }))
    await orders.fill({ reportId: crypto.randomUUID(), instrument, id: 1, quantity })
  }
  return orders
}

/** The backup has a trade that waits for the archive, and an open order that each history finishes differently. */
async function continuesAfterRestore(t: TestContext, url: string, query: Query): Promise<void> {
  const { path } = temporaryFolder(t)
  const instrument = 'ACME'
  async function start(directory: string) {
    const store = await openStore(`${path}/${directory}`)
    const archive = await clickHouseArchive({ url, table: 'restored', holdMs: 0 })
    const instruments = { '*': { tick: '1', lot: '1' } }
    const orders = await openOrders(store, { instruments, archive, archiveIntervalMs: 3_600_000 })
    const place = (name: string) => orders.place(placement(name, { instrument, quantity: '1', price: '1' }))
    const fill = ({ id }: { readonly id: number }) =>
      orders.fill({ reportId: crypto.randomUUID(), instrument, id, quantity: '1' })
    return { store, orders, place, fill, close: () => orders.close().then(() => store.close()) }
  }
  const original = await start('original')
  await original.fill(await original.place('waiting'))
  const { id } = await original.place('open')
  await original.store.backup(`${path}/backups`)
  await original.orders.cancel({ instrument, id })
  await original.fill(await original.place('lost'))
  await original.orders.archiveNow()
  await original.close()

  await restore(`${path}/backups`, `${path}/restored`)
  const { orders, place, fill, close } = await start('restored')
  await fill({ id })
  await fill(await place('new'))
  await orders.archiveNow()
  const found = await orders.get({ instrument, id })
  await close()
  assert.equal(found?.state, 'filled')
  assert.equal(await query('SELECT count(), uniqExact(order_id) FROM restored_executions'), '4\t4')
  const filled = await query("SELECT client_order_id FROM restored FINAL WHERE state = 'filled' ORDER BY id")
  assert.deepEqual(filled.split('\n'), ['waiting', 'open', 'lost', 'new'])
}

test("Debian's ClickHouse", { skip: noClickHouse }, async (t) => {
  const { url, query, start } = await prepareClickHouse(t)
  await start()

  for (const seed of seedsFor('clickhouse rows', { kept: [], fresh: 1 }))
    await t.test(`random rows of 1,001 instruments, seed ${seed}`, (t) => storesRandomRows(t, query, seed))

  await t.test('a restored store continues its archive', (t) => continuesAfterRestore(t, url, query))

  await t.test('instruments whose amounts it cannot hold are refused, and the others are archived', async (t) => {
    const orders = await finishWideOrders(t, { url })
    const message = /of (ETH, MAX|MAX, ETH) stay in the store.* orders\.quantity .*upgrade ClickHouse/
    await assert.rejects(orders.archiveNow(), { code: 'orders.archive_too_narrow', message })
    const backlogs = (await orders.instruments()).map(({ name, archiveBacklog }) => `${name} ${archiveBacklog}`)
    assert.deepEqual(backlogs, ['BTC 0', 'ETH 1', 'MAX 1'])
    for (const table of ['orders', 'orders_executions'])
      assert.equal(await query(`SELECT instrument FROM ${table}`), 'BTC')
  })

  await t.test('a row with its amounts in the overflow column is read, and a deleted row is absent', async (t) => {
    await query(
      `INSERT INTO orders (instrument, id, side, state, wide_amounts) VALUES ('OLD', 1, 'buy', 'filled', '1 ${widest} 0')`,
    )
    const archive = await open(t, { url })
    const found = await Promise.all([1, 2].map((id) => archive.find({ instrument: 'OLD', id, batch: 1 }, signal)))
    assert.deepEqual(
      found.map((order) => order?.quantity),
      [widest, undefined],
    )
  })
})

test('the current ClickHouse', { skip: noChdb }, async (t) => {
  const query = openChdb(t)

  for (const seed of seedsFor('clickhouse rows', { kept: [], fresh: 1 }))
    await t.test(`random rows of 1,001 instruments, seed ${seed}`, (t) => storesRandomRows(t, query, seed))

  for (const mayAlter of [true, false]) {
    await t.test(
      `wide amounts are summed exactly once ${mayAlter ? 'the store' : 'an administrator'} has widened the tables`,
      async (t) => {
        const table = `wide_${mayAlter}`
        const url = await serveQueries(t, (sql) =>
          mayAlter || !sql.startsWith('ALTER') ? query(sql) : assert.fail('denied'),
        )
        const orders = await finishWideOrders(t, { url, table })
        await (await open(t, { url, table })).holdMs!(signal)
        query(`INSERT INTO ${table} (instrument, id, wide_amounts) VALUES ('ETH', 9, '1 ${hundredEther}.5 0')`)
        for (const _ of mayAlter ? [] : ['orders', 'executions']) {
          const { message } = await orders.archiveNow().then(assert.fail as () => never, (error) => error)
          for (const statement of message.split('administrator run: ')[1].split('; ')) query(statement)
        }
        await orders.archiveNow()
        await eventually(
          () => query(`SELECT sum(quantity) FROM ${table} WHERE instrument = 'ETH'`) === `2${'0'.repeat(20)}.5`,
        )
        assert.equal(query(`SELECT max(quantity) FROM ${table}_executions`), widest)
        assert.equal((await orders.get({ instrument: 'MAX', id: 1 }))?.filled, widest)
      },
    )
  }

  await t.test('earlier rows are corrected although the request that widened their table got no reply', async (t) => {
    const url = await serveQueries(t, (sql) => {
      const reply = query(sql)
      return sql.startsWith('ALTER TABLE slow MODIFY COLUMN') ? assert.fail('timed out') : reply
    })
    const orders = await finishWideOrders(t, { url, table: 'slow' })
    await (await open(t, { url, table: 'slow' })).holdMs!(signal)
    query(`INSERT INTO slow (instrument, id, wide_amounts) VALUES ('OLD', 9, '1 ${hundredEther} 0')`)
    await assert.rejects(orders.archiveNow(), { code: 'orders.archive_too_narrow' })
    await orders.archiveNow()
    await eventually(() => query("SELECT quantity FROM slow WHERE instrument = 'OLD'") === hundredEther)
  })
})
