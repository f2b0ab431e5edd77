/** A broker's day, embedded and on a cluster, with kills; its reports over HTTP and gRPC; and the token of a depth chart. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Random, seedsFor } from '@orbitkv/base'
import { open } from 'orbitkv'
import { clickHouseArchive, connectOrders, openOrders, parquetArchive } from 'orbitkv/orders'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { assertDay, dayRules, generateDay, runStep } from './broker-day.ts'
import { noClickHouse, prepareClickHouse } from './clickhouse.ts'
import { call, closeAtEnd, Embedded, placement } from './harness.ts'

const rulesFile = '[instruments."*"]\ntick = "1"\nlot = "1"\n'

for (const seed of seedsFor('broker day', { kept: [], fresh: 1 })) {
  test(`an embedded broker is killed, and replays its reports, seed ${seed}`, async (t) => {
    const keep = closeAtEnd(t)
    const random = new Random(seed)
    const day = generateDay(random, 150)
    const { path } = temporaryFolder(t)
    writeFileSync(join(path, 'day.json'), JSON.stringify(day))
    const start = (step: number) =>
      new TestProcess([process.execPath, ...nodeFlags, join(root, 'tests/orders/broker-child.ts'), path, String(step)])
    let step = 0
    for (const killAt of [random.between(10, 20), random.between(25, 35)]) {
      const broker = start(step)
      await broker.says(new RegExp(`step ${killAt}\\.`))
      await sleep(random.between(0, 10))
      await broker.kill()
      step = killAt - 5
    }
    const { code, stderr } = await start(step).finished
    assert.deepEqual([code, stderr], [0, ''])

    const store = keep(await open(join(path, 'store'), { readOnly: true }))
    const orders = keep(
      await openOrders(store, {
        instruments: dayRules,
        archive: await parquetArchive(join(path, 'archive')),
      }),
    )
    assert.deepEqual(JSON.parse(Buffer.from(store.get('balances')!).toString()), day.balances)
    await assertDay(orders, day)
  })

  test(`a broker's day outlasts the leader of a cluster, seed ${seed}`, { skip: missingEtcd }, async (t) => {
    const day = generateDay(new Random(seed), 100)
    const { path } = temporaryFolder(t)
    const archive = `[archive]\nparquet = "${join(path, 'archive')}"\ninterval = "1h"\nmerge_interval = "200ms"\n`
    writeFileSync(join(path, 'orders.toml'), rulesFile + archive)
    const ports = [await freePort(), await freePort(), await freePort()]
    const cluster = new TestCluster(t, {
      args: [`--orders=${join(path, 'orders.toml')}`],
      env: { ORBIT_CLUSTER_SHARDS: '1' },
    })
    await cluster.start((index) => ({ args: [`--orders-port=${ports[index]}`] }))
    const orders = await connectOrders(
      ports.map((port) => `http://127.0.0.1:${port}`),
      { timeout: 120_000 },
    )
    t.after(() => orders.close())
    const leader = await cluster.leaderOf(0)
    for (const [index, step] of day.steps.entries()) {
      const run = eventually(() => runStep(orders, step).then(() => true))
      if (index === 25) await leader.kill()
      await run
    }
    for (const step of day.steps) if (Array.isArray(step)) await runStep(orders, step)
    await assertDay(orders, day)
  })

  test(`ClickHouse ends a broker's day with the last row of each order, seed ${seed}`, {
    skip: noClickHouse,
  }, async (t) => {
    const day = generateDay(new Random(seed), 30)
    const { url, query, start } = await prepareClickHouse(t)
    await start()
    const archive = await clickHouseArchive({ url, holdMs: 1 })
    const { orders } = await Embedded.open(t, { instruments: dayRules, archive, archiveIntervalMs: 3_600_000 })
    // ClickHouse takes one insert a second.
    for (const [index, step] of day.steps.entries()) if (step !== 'archive' || index > 35) await runStep(orders, step)
    await eventually(async () => {
      await orders.archiveNow()
      return (await orders.instruments()).every(({ archiveBacklog }) => archiveBacklog === 0)
    })
    await assertDay(orders, day)
    const rows = (await query('SELECT client_order_id, toUInt64(filled) FROM orders FINAL')).split('\n')
    assert.deepEqual(
      rows.sort(),
      Object.entries(day.filled)
        .map((row) => row.join('\t'))
        .sort(),
    )

    // A batch is checked again after a late fill has replaced its row.
    const order = (await orders.listFinished({ user: 'ann' })).orders.find(({ state }) => state !== 'filled')!
    const { signal } = new AbortController()
    const batchOf = (row: typeof order) => [{ instrument: order.instrument, id: 1, orders: [row] }]
    await archive.store(
      batchOf({ ...order, filled: order.quantity, state: 'filled', version: order.version + 1 }),
      signal,
    )
    await query('OPTIMIZE TABLE orders FINAL')
    assert.equal(await archive.contains!(batchOf(order), signal), true)
  })
}

test('a server', async (t) => {
  const keep = closeAtEnd(t)
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orders.toml'), `operators = ["backend"]\n${rulesFile}[archive]\nparquet = "archive"\n`)
  const users = {
    backend: '~orders:* +get +set +orbit.operator',
    blind: '~* +@all -get',
    typed: '~* +@string',
    chart: '~orders:BTC +orbit.depth',
  }
  const lines = Object.entries(users).map(([name, rules]) => `user ${name} on >${name}-password ${rules}\n`)
  writeFileSync(join(folder, 'users.acl'), `user default off\n${lines.join('')}`)
  const flags = ['--orders=orders.toml', '--orders-port=0', '--http-port=0', '--data=data', '--acl-file=users.acl']
  const server = await startServer(flags, { folder })
  t.after(() => server.run.kill())
  const listeners = JSON.parse((await server.run.says(/^.*\n/))[0])
  const base = `${listeners.http.url}/v1`
  const connectAs = (username: string) =>
    connectOrders(`http://127.0.0.1:${listeners.orders.port}`, { username, password: `${username}-password` })
  const orders = keep(await connectAs('backend'))
  await orders.execute([placement('a', { quantity: '10' }), placement('b')])

  await t.test('takes reports over HTTP and gRPC', async () => {
    const post = (type: string, body: object) => call(`${base}/instruments/BTC/orders/1/${type}`, body, 'backend')
    const first = { instrument: 'BTC', id: 1 }
    assert.equal((await post('reduce', { quantity: '1', reportId: 'r1' })).json.duplicate, false)
    assert.equal((await orders.reduce({ ...first, quantity: '1', reportId: 'r1' })).duplicate, true)
    const own: object = { reportId: 7, allowLate: 'no' }
    await assert.rejects(orders.fill({ ...first, quantity: '99', ...own }), { code: 'orders.bad_request' })
    await orders.cancel({ ...first, ...own })
    await orders.archiveNow()
    const late = { quantity: '2', reportId: 'r2', allowLate: true }
    const results = await orders.execute([
      placement('c'),
      { type: 'fill', ...first, ...late },
      { type: 'cancel', ...first },
    ])
    assert.partialDeepStrictEqual(results, [
      { state: 'open' },
      { state: 'cancelled', duplicate: false },
      { error: { code: 'orders.illegal_transition' } },
    ])
    assert.equal((await post('fill', late)).json.duplicate, true)
    const { status, json } = await post('fill', { ...late, quantity: '3' })
    assert.deepEqual([status, json.error.code], [409, 'orders.report_id_reused'])
    assert.equal((await post('fill', { ...late, reportId: 'r3' })).json.duplicate, false)
    assert.deepEqual(
      (await orders.executions(first)).map(({ reportId }) => reportId),
      ['r2', 'r3'],
    )
    assert.equal((await orders.history({ instrument: 'BTC', after: 0 })).events.at(-1)!.reportId, 'r3')
  })

  await t.test("gives an operator's token the depth alone", async () => {
    const statusesOf = async (rules: string[], paths: string[]) => {
      const { token } = (await call(`${base}/tokens`, { rules }, 'backend')).json
      const statuses = []
      for (const path of paths) {
        const response = await fetch(`${base}/${path}`, { headers: { authorization: `Bearer ${token}` } })
        statuses.push(response.status)
        await response.body!.cancel()
      }
      return statuses
    }
    const under = (...paths: string[]) => paths.map((path) => `instruments/BTC/${path}`)
    const market = under('depth', 'top', 'depth/changes')
    const others = [
      ...under('snapshot', 'events?after=0', 'orders/1', 'orders/1/executions', 'rules'),
      'orders?user=ann&instrument=BTC',
    ]
    const depthOnly = ['~orders:BTC', '+orbit.depth']
    assert.deepEqual(await statusesOf(depthOnly, market), [200, 200, 200])
    const refused = [...others, 'instruments', 'instruments/ETH/depth']
    assert.deepEqual(
      await statusesOf(depthOnly, refused),
      refused.map(() => 403),
    )
    const all = [...market, ...others]
    // Without the right of an operator, the token finds only the orders of its own user.
    assert.deepEqual(await statusesOf(['~orders:BTC', '+get'], others), [403, 200, 404, 404, 200, 403])
    assert.deepEqual(
      await statusesOf(['~orders:BTC', '+get', '+orbit.operator'], all),
      all.map(() => 200),
    )
  })

  await t.test('applies the rules for get to the depth, as it always has', async () => {
    for (const [user, status] of Object.entries({ blind: 403, typed: 200, chart: 200 }))
      assert.equal((await call(`${base}/instruments/BTC/depth`, undefined, user)).status, status)
    const chart = keep(await connectAs('chart'))
    assert.equal((await chart.top('BTC')).bid?.price, '100')
    await assert.rejects(chart.active({ user: 'chart', instrument: 'BTC' }), { code: 'http.forbidden' })
  })
})
