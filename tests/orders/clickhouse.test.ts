/** The ClickHouse archive by itself, as it is deployed: restricted users, balancers, old tables and the current engine. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type ClickHouseOptions, clickHouseArchive, type Execution, type Order } from 'orbitkv/orders'
import { recipesOf } from '../hosts/recipes.ts'
import { noChdb, noClickHouse, openChdb, prepareClickHouse, serveQueries } from './clickhouse.ts'

const instrument = `O'\\{x}`
const { signal } = new AbortController()
const widest = '99999999999999999999.374607431768211455'
const user = `0x${'é'.repeat(60)}`

function order(id: number, more: Partial<Order> = {}): Order {
  return {
    ...{ instrument, id, clientOrderId: `a'b\\\t\n\r"😀${id}`, user, side: 'buy', state: 'cancelled' },
    ...{ price: '-37.63', quantity: '99999999999999999999.000000000000000001', filled: '0', remaining: '0' },
    ...{ version: 2, createdAt: 1e12, updatedAt: 1e12 + 1, expiresAt: 0, ...more },
  }
}

const execution: Execution = {
  ...{ instrument, sequence: 9, orderId: 2, user, side: 'buy' },
  ...{ price: `-${widest}`, quantity: '0.5', executedAt: 1e12, tradeId: 't\t1' },
}
const wide = order(2, { quantity: widest, filled: '0.5', data: '{"tif":"IOC"}' })
const batch = { instrument, id: 10, orders: [order(1), wide], executions: [execution] }
const batchOf = (id: number) => ({ instrument, id, orders: [order(id)] })

/** The table that the first release created, and a row of it. */
const version1 = [
  `CREATE TABLE old (instrument String, id UInt64, client_order_id String, user String, side String, state String,
    price Decimal(38, 18), quantity Decimal(38, 18), filled Decimal(38, 18), version UInt64, created_at_ms UInt64,
    updated_at_ms UInt64, expires_at_ms UInt64) ENGINE = ReplacingMergeTree ORDER BY (instrument, id)`,
  'INSERT INTO old FORMAT TabSeparated\nBTC\t7\ta\tann\tbuy\tcancelled\t100.5\t2\t0\t2\t1000000000000\t1000000000001\t0\n',
]
const oldOrder = order(7, { instrument: 'BTC', clientOrderId: 'a', user: 'ann', price: '100.5', quantity: '2' })

async function open(t: TestContext, options: ClickHouseOptions) {
  const archive = await clickHouseArchive(options)
  t.after(() => archive.close())
  return { ...archive, get: ({ instrument, id }: Order) => archive.find({ instrument, id, batch: 0 }, signal) }
}

async function extendsVersion1(t: TestContext, url: string, query: (sql: string) => string | Promise<string>) {
  for (const statement of version1) await query(statement)
  const archive = await open(t, { url, table: 'old' })
  assert.deepEqual(await archive.get(oldOrder), oldOrder)
  for (const _ of [1, 2]) await archive.store([batch], signal)
  assert.deepEqual(await Promise.all([oldOrder, ...batch.orders].map(archive.get)), [oldOrder, ...batch.orders])
  assert.equal(await query('SELECT count() FROM old'), '3')
  assert.equal(await query('SELECT order_id, price FROM old_executions'), `2\t-${widest}`)
  const other = { ...batch, executions: [{ ...execution, quantity: '1' }] }
  await assert.rejects(archive.store([other], signal), { code: 'orders.archive_mismatch' })
  return archive
}

/** A late fill, and an order that finishes with a lower version after a restore. The outdated rows of both arrive last. */
async function keepsNewestRows(t: TestContext, url: string, query: (sql: string) => string | Promise<string>) {
  const outdated = [order(1), order(2, { version: 7 })]
  const newest = [order(1, { version: 3, filled: '3' }), order(2, { updatedAt: 1e12 + 2 })]
  await query(version1[0].replace('old', 'orders'))
  const migrated = await open(t, { url })
  await migrated.store([{ instrument, id: 1, orders: newest }], signal)
  const recipe = recipesOf('operating/upgrading.md', 'sql').find((text) => text.includes('orders_ranked'))!
  for (const statement of recipe.split(';').slice(0, -1)) await query(statement)
  const created = await open(t, { url, table: 'created' })
  await created.store([{ instrument, id: 1, orders: newest }], signal)
  await (await open(t, { url, table: 'delayed' })).store([{ instrument, id: 1, orders: outdated }], signal)
  for (const [table, archive] of Object.entries({ orders: migrated, created })) {
    await query(`INSERT INTO ${table} SELECT * FROM delayed`)
    assert.equal(await query(`SELECT version FROM ${table} FINAL ORDER BY id`), '3\n2')
    await query(`OPTIMIZE TABLE ${table} FINAL`)
    await archive.store([batchOf(3)], signal)
    assert.deepEqual(await Promise.all([...newest, order(3)].map(archive.get)), [...newest, order(3)])
  }
}

test("Debian's ClickHouse", { skip: noClickHouse }, async (t) => {
  const { url, query, start } = await prepareClickHouse(t)
  await start()

  await t.test('a table of version 1 stays readable and is extended, but does not sync', async (t) => {
    assert.equal(await (await extendsVersion1(t, url, query)).holdMs!(signal), 480_000)
  })

  await t.test('a user who may not create tables is told what an administrator must run', async (t) => {
    const archive = await open(t, { url, username: 'writer', table: 'granted' })
    for (const table of ['granted', 'granted_executions']) {
      const { message } = await archive.store([batch], signal).then(assert.fail as () => never, (error) => error)
      assert.match(message, new RegExp(`the table ${table} is missing`))
      await query(message.split('administrator run: ')[1])
    }
    await archive.store([batch], signal)
    assert.deepEqual(await archive.get(wide), wide)
  })

  await t.test('shards share an insert, and look-ups a query', async (t) => {
    const statements: string[] = []
    const proxy = await serveQueries(t, (sql) => {
      statements.push(sql)
      return query(sql)
    })
    const count = (pattern: RegExp) => statements.filter((sql) => pattern.test(sql)).length
    const archive = await open(t, { url: proxy, table: 'shared' })
    const ids = Array.from({ length: 12 }, (_, index) => index + 1)
    await archive.holdMs!(signal)
    await Promise.all(ids.map((id) => archive.store([batchOf(id)], signal)))
    assert.ok(count(/^INSERT/) < ids.length / 2)
    statements.length = 0
    assert.deepEqual(
      await Promise.all(ids.map((id) => archive.get(order(id)))),
      ids.map((id) => order(id)),
    )
    assert.equal(count(/FROM shared/), 1)
  })

  await t.test('the newest row of an order wins in a new or migrated table', (t) => keepsNewestRows(t, url, query))

  await t.test('an exception in a reply with status 200 fails every kind of query', async (t) => {
    const exception = 'Code: 241. DB::Exception: Memory limit exceeded'
    const kinds = [
      /^SELECT host/,
      /system.tables/,
      /version\(\)/,
      /^CREATE/,
      /system.settings/,
      /^SELECT toS/,
      /^INSERT/,
    ]
    for (const [index, failing] of kinds.entries()) {
      const proxy = await serveQueries(t, async (sql) => {
        const reply = await query(sql)
        if (!failing.test(sql)) return reply
        return sql.startsWith('SELECT') ? JSON.stringify({ data: [], rows: 0, exception }) : exception
      })
      const archive = await open(t, { url: proxy, table: `failing${index}` })
      const failure = { code: 'orders.archive_unavailable', message: /Memory limit/ }
      await assert.rejects(archive.store([batch], signal), failure, String(failing))
      if (failing.test('SELECT toString')) await assert.rejects(archive.get(wide), failure)
    }
  })

  // Two databases stand for two servers.
  await query('CREATE DATABASE other')

  await t.test('servers behind a balancer that do not replicate are refused', async (t) => {
    let requests = 0
    const proxy = await serveQueries(t, (sql) => query(sql, requests++ % 2 ? 'other' : 'default'))
    const archive = await open(t, { url: proxy, table: 'scattered' })
    await assert.rejects(archive.store([batch], signal), /several ClickHouse servers.*replicated/)
    assert.equal(await query("SELECT count() FROM system.tables WHERE name = 'scattered'"), '0')
  })

  await t.test('a replica that is behind is no mismatch', async (t) => {
    let staleReads = 0
    const proxy = await serveQueries(t, (sql) =>
      query(sql, /FROM behind /.test(sql) && staleReads-- > 0 ? 'other' : 'default'),
    )
    const archive = await open(t, { url: proxy, table: 'behind' })
    await archive.holdMs!(signal)
    await query('CREATE TABLE other.behind AS default.behind')
    staleReads = 3
    await archive.store([batch], signal)
    staleReads = 2
    assert.deepEqual(await archive.get(wide), wide)
    staleReads = Number.POSITIVE_INFINITY
    await assert.rejects(archive.store([batchOf(5)], signal), { code: 'orders.archive_unavailable', retry: 'later' })
  })
})

test('the current ClickHouse syncs new and old tables, and inserts synchronously', { skip: noChdb }, async (t) => {
  const query = openChdb(t)
  const asyncSettings = new Set<string | null>()
  const url = await serveQueries(t, (sql, parameters) => {
    if (sql.startsWith('INSERT')) asyncSettings.add(parameters.get('async_insert'))
    return query(sql)
  })
  assert.equal(await (await extendsVersion1(t, url, query)).holdMs!(signal), 0)
  for (const table of ['old', 'old_executions']) assert.match(query(`SHOW CREATE ${table}`), /fsync_after_insert = 1/)
  assert.deepEqual([...asyncSettings], ['0'])
})

test('the newest row of an order wins in the current ClickHouse', { skip: noChdb }, async (t) => {
  const query = openChdb(t)
  await keepsNewestRows(t, await serveQueries(t, query), query)
})
