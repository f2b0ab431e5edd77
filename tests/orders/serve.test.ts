/** `orbit serve --orders`: HTTP, gRPC as a foreign client sees it through the published .proto, and who may do what. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { credentials, Metadata, makeClientConstructor, type ServiceDefinition, status } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { Redis } from 'ioredis'
import { connect } from 'orbitkv/client'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { basic, call } from './harness.ts'

preferThisProcess()

const protoFile = join(root, 'serve/orders/orders.proto')
const order = { instrument: 'BTC/USD', clientOrderId: 'a', side: 'buy', price: '100.50', quantity: '2' }

function clientOf(file: string, port: number) {
  const service = loadSync(file, { enums: String, longs: Number })['orbit.orders.v1.Orders'] as ServiceDefinition
  const Client = makeClientConstructor(service, 'Orders')
  return new Client(`127.0.0.1:${port}`, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 })
}

function metadataOf(user: string) {
  const metadata = new Metadata()
  metadata.set('authorization', basic(user))
  return metadata
}

test('a sharded server over HTTP and gRPC', async (t) => {
  const folder = temporaryFolder(t).path
  const rules = 'tick = "0.01"\nlot = "1"\n'
  const archive = '[archive]\nparquet = "archive"\ninterval = "100ms"\n'
  writeFileSync(
    join(folder, 'orders.toml'),
    `operators = ["matcher"]\n[instruments."BTC/USD"]\n${rules}[instruments."*"]\n${rules}[instruments.ZZZ]\ntick = "0"\n${archive}`,
  )
  const rights = {
    ann: '~* +@all',
    bob: '~* +@all',
    matcher: '~* +@all',
    viewer: '~* +@read',
    cache: '~cache:* +@all',
    narrow: '~orders:A +@all',
    most: '~orders:[^B]* +@all',
    lister: '~orders:[*] +@all',
    named: '~orders:?* +@all',
    broad: '~[^_]* +@all',
  }
  const users = Object.entries(rights).map(([name, allowed]) => `user ${name} on >${name}-password ${allowed}\n`)
  writeFileSync(join(folder, 'users.acl'), `user default off\n${users.join('')}`)
  const flags = ['--orders=orders.toml', '--orders-port=0', '--http-port=0', '--workers=2', '--data=data']
  const server = await startServer(flags, { folder, env: { ORBIT_REDIS_ACL_FILE: 'users.acl' } })
  const listeners = JSON.parse((await server.run.says(/^.*\n/))[0])
  const http = (user: string, path: string, body?: unknown) => call(`${listeners.http.url}/v1/${path}`, body, user)
  const refusal = async (...args: Parameters<typeof http>) =>
    http(...args).then(({ status, json }) => `${status} ${json.error?.code}`)
  const client = clientOf(protoFile, listeners.orders.port)
  const grpc = (user: string, method: string, request: object) =>
    promisify(client[method]!).call(client, request, metadataOf(user))
  const btc = 'instruments/BTC%2FUSD'

  await t.test('HTTP', async () => {
    assert.deepEqual((await http('ann', 'orders', order)).json, {
      id: 1,
      state: 'open',
      version: 1,
      sequence: 1,
      duplicate: false,
    })
    const commands = [...'ABCDEFGH', 'a b'].map((instrument) => ({ ...order, type: 'place', instrument }))
    const { results } = (await http('ann', 'orders/batch', { commands })).json
    assert.deepEqual(
      results.map((result: { id: number }) => result.id),
      [...Array(8).fill(1), undefined],
    )
    const page = (await http('ann', 'orders?limit=3&after=B:1')).json.orders
    assert.deepEqual(
      page.map((one: typeof order) => one.instrument),
      ['BTC/USD', 'C', 'D'],
    )
    assert.equal(
      (await http('matcher', `${btc}/orders/1/fill`, { quantity: '1', reportId: 'f' })).json.state,
      'partially_filled',
    )
    assert.deepEqual((await http('viewer', `${btc}/depth?levels=5`)).json, {
      sequence: 2,
      bids: [{ price: '100.5', quantity: '1', orders: 1 }],
      asks: [],
    })
    assert.equal((await http('ann', `${btc}/client-orders/a`)).json.filled, '1')
    assert.equal(await refusal('ann', 'orders', { ...order, price: 100.5 }), '400 http.bad_request')
    assert.equal(
      await refusal('ann', 'orders', { ...order, clientOrderId: 'b', price: '1.001' }),
      '422 orders.off_tick',
    )
    assert.equal(await refusal('ann', `${btc}/orders/1/amend`, { price: '1', version: 1 }), '412 orders.stale_version')
    assert.match(JSON.stringify((await http('ann', 'openapi.json')).json), /executeOrderCommands/)
  })

  await t.test('a user sees and changes only their own orders', async () => {
    assert.equal(await refusal('bob', `${btc}/orders/1`), '404 orders.not_found')
    assert.equal(await refusal('bob', `${btc}/orders/1/cancel`, {}), '404 orders.not_found')
    for (const path of ['orders', `${btc}/events`, `${btc}/client-orders/a`]) {
      assert.equal(await refusal('bob', `${path}?user=ann`), '403 orders.forbidden')
    }
    assert.equal(await refusal('bob', 'orders', { ...order, user: 'ann' }), '403 orders.forbidden')
    assert.equal(await refusal('ann', `${btc}/orders/1/fill`, { quantity: '1' }), '403 orders.forbidden')
    for (const user of ['viewer', 'cache']) assert.equal(await refusal(user, 'orders', order), '403 http.forbidden')
    assert.equal(await refusal('narrow', 'orders/cancel', {}), '403 http.forbidden')
    assert.equal(await refusal('narrow', 'instruments'), '403 http.forbidden')
    assert.equal(await refusal('most', 'orders/cancel', {}), '403 http.forbidden')
    assert.equal(await refusal('most', 'instruments'), '403 http.forbidden')
    for (const user of ['lister', 'named', 'broad']) assert.equal((await http(user, 'instruments')).status, 200, user)
    assert.equal(await refusal('ann', 'orders/cancel', []), '400 http.bad_request')
    const repeated = await fetch(`${listeners.http.url}/v1/${btc}/orders/1/fill`, {
      method: 'POST',
      headers: { authorization: basic('matcher'), 'content-type': 'application/json', 'idempotency-key': 'k' },
      body: '{"quantity":"1"}',
    })
    assert.match(await repeated.text(), /reportId or version/)
    assert.deepEqual((await http('bob', 'orders/cancel', { instrument: 'BTC/USD' })).json, { cancelled: 0 })
    const events = await fetch(`${listeners.http.url}/v1/${btc}/events?after=0`, {
      headers: { authorization: basic('bob') },
    })
    for await (const chunk of events.body!) {
      assert.equal(Buffer.from(chunk).toString(), 'event: progress\nid: 2\ndata: {}\n\n')
      break
    }
    await assert.rejects(grpc('nobody', 'getDepth', order), { code: status.UNAUTHENTICATED })
    await assert.rejects(grpc('bob', 'getOrder', { instrument: 'BTC/USD', id: 1 }), { code: status.NOT_FOUND })
  })

  await t.test('gRPC', async () => {
    const { instrument } = order
    const place = { ...order, type: 'COMMAND_TYPE_PLACE', side: 'SIDE_SELL', expiresAt: 2 ** 44 }
    const watch = client.watchEvents!({ instrument, after: 2 }, metadataOf('bob')).on('error', () => {})
    assert.deepEqual(await grpc('bob', 'submit', place), { id: 3, state: 'STATE_OPEN', version: 1, sequence: 3 })
    await assert.rejects(grpc('bob', 'submit', { ...place, side: undefined }), {
      code: status.INVALID_ARGUMENT,
      details: /^orders.bad_request: side/,
    })
    const stream = client.executeStream!(metadataOf('bob'))
    for (const [type, more] of Object.entries({
      AMEND: { quantity: '5', version: 1 },
      REDUCE: { quantity: '1', version: 2 },
    })) {
      stream.write({ commands: [{ type: `COMMAND_TYPE_${type}`, instrument, id: 3, ...more }] })
    }
    stream.end()
    assert.deepEqual(
      (await stream.toArray()).map(({ results }: { results: { version: number }[] }) => results[0]!.version),
      [2, 3],
    )
    const { results } = await grpc('matcher', 'execute', {
      commands: [
        { type: 'COMMAND_TYPE_FILL', instrument, id: 3, quantity: '1', price: '101', reportId: 'r' },
        { type: 'COMMAND_TYPE_EXPIRE', instrument, id: 99 },
      ],
    })
    assert.deepEqual([results[0].state, results[1].error.code], ['STATE_PARTIALLY_FILLED', 'orders.not_found'])
    const [found] = (await grpc('bob', 'listActive', { eventual: true })).orders
    assert.deepEqual(found, {
      ...(await http('bob', `${btc}/orders/3`)).json,
      side: 'SIDE_SELL',
      state: 'STATE_PARTIALLY_FILLED',
    })
    assert.deepEqual(await grpc('bob', 'getDepth', { instrument, levels: 1 }), (await http('bob', `${btc}/depth`)).json)
    assert.deepEqual(await grpc('matcher', 'cancelAll', { instrument, side: 'SIDE_SELL' }), { cancelled: 1 })
    const types: string[] = []
    for await (const { events = [] } of watch) {
      if (types.push(...events.map(({ type }: { type: string }) => type.slice('EVENT_TYPE_'.length))) === 5) break
    }
    watch.cancel()
    assert.deepEqual(types, ['PLACED', 'AMENDED', 'REDUCED', 'FILLED', 'CANCELLED'])
    assert.deepEqual((await grpc('bob', 'listInstruments', {})).instruments[0], {
      name: 'A',
      sequence: 1,
      openOrders: 1,
    })
    const refused = client.executeStream!(metadataOf('viewer'))
    refused.write({ commands: [place] })
    assert.equal((await once(refused, 'error'))[0].code, status.PERMISSION_DENIED)
  })

  await t.test('the archive runs by itself, and depth reads the running server', async () => {
    await eventually(async () =>
      /orbit_orders_archived_total\{shard="\d"\} 1/.test(await (await fetch(listeners.metrics)).text()),
    )
    assert.equal(
      (await grpc('bob', 'getOrder', { instrument: 'BTC/USD', clientOrderId: 'a' })).state,
      'STATE_CANCELLED',
    )
    const { stdout, stderr } = await orbit(['orders', 'depth', '--data', 'data', '--instrument=H', '--json'], {
      folder,
    })
    assert.equal(stdout, '{"bids":[{"price":"100.5","quantity":"2"}],"asks":[]}\n', stderr)
  })

  const cli = (user: string, ...args: string[]) =>
    orbit(['orders', ...args, `--url=${listeners.http.url.replace('//', `//${user}@`)}`], {
      env: { ORBIT_REDIS_PASSWORD: `${user}-password` },
    })
  const wei = { instrument: 'WEI', price: '-3.5', quantity: '1000.000000000000000001' }
  const [bid, ask] = ['SIDE_BUY', 'SIDE_SELL'].map((side) => ({
    ...wei,
    type: 'COMMAND_TYPE_PLACE',
    side,
    clientOrderId: 'w',
  }))

  await t.test('instruments are added, changed and halted, and an invalid one stops no other', async () => {
    assert.match(server.run.stderr, /ZZZ.*lot must be/)
    assert.equal(await refusal('ann', 'orders', { ...order, instrument: 'ZZZ' }), '400 orders.bad_config')
    assert.match(
      (await cli('matcher', 'configure', '--instrument=ZZZ', 'tick=0.5', 'lot=1')).stdout,
      /^tick +0.5\nlot +1\n$/,
    )
    assert.equal((await http('ann', 'orders', { ...order, instrument: 'ZZZ' })).status, 200)

    const rules = { tick: '1', lot: '0.000000000000000001', priceMin: '-10' }
    await assert.rejects(grpc('ann', 'configureInstrument', { ...wei, rules }), { code: status.PERMISSION_DENIED })
    await assert.rejects(grpc('matcher', 'configureInstrument', { ...wei, rules: { ...rules, lot: 'x' } }), {
      code: status.INVALID_ARGUMENT,
    })
    await grpc('matcher', 'configureInstrument', { ...wei, rules })
    await assert.rejects(grpc('ann', 'submit', bid!), /orders.off_tick/)
    const finer = await cli('matcher', 'configure', '--instrument=WEI', 'tick=0.1', 'open_orders_max=9', '--json')
    assert.deepEqual(JSON.parse(finer.stdout).rules, { ...rules, tick: '0.1', openOrdersMax: 9 })
    assert.deepEqual(await grpc('ann', 'getRules', wei), JSON.parse(finer.stdout).rules)

    assert.equal(await refusal('ann', 'instruments/WEI/halt', {}), '403 orders.forbidden')
    assert.equal((await cli('matcher', 'halt', '--instrument=WEI')).stdout, 'WEI is halted\n')
    await assert.rejects(grpc('ann', 'submit', bid!), { code: status.FAILED_PRECONDITION, details: /^orders.halted/ })
    assert.match((await cli('ann', 'instruments')).stdout, /^WEI .* halted$/m)
    await grpc('matcher', 'resumeInstrument', wei)

    await cli('matcher', 'configure', '--instrument=OLD', 'tick=0.5', 'lot=1')
    assert.equal(await refusal('ann', 'instruments/OLD/retire', {}), '403 orders.forbidden')
    assert.equal(await refusal('matcher', 'instruments/ZZZ/retire', {}), '409 orders.has_open_orders')
    assert.equal((await cli('matcher', 'retire', '--instrument=OLD')).stdout, 'OLD is retired\n')
    await grpc('matcher', 'retireInstrument', { instrument: 'OLD' })
    assert.equal(await refusal('ann', 'orders', { ...order, instrument: 'OLD' }), '409 orders.retired')
  })

  await t.test('trades, atomic batches and what a matcher and a gateway read', async () => {
    const viewer = await connect(listeners.http.url.replace('//', '//viewer@'), { password: 'viewer-password' })
    const sse = viewer.api.subscribe({ method: 'GET', path: '/v1/instruments/WEI/depth/changes' }, (depth) => depth)
    const feed = client.watchDepth!(wei, metadataOf('viewer')).on('error', () => {})
    const changes = feed[Symbol.asyncIterator]()
    assert.deepEqual((await sse.next()).value, { sequence: 0, bids: [], asks: [], isSnapshot: true })
    await changes.next()
    const user = `0x${'ab'.repeat(32)}`
    await grpc('matcher', 'execute', {
      atomic: true,
      commands: [
        { ...bid, user: 'ann', data: 'IOC' },
        { ...ask, user },
      ],
    })
    const levels = [{ price: wei.price, quantity: wei.quantity, orders: 1 }]
    assert.deepEqual((await sse.next()).value, { sequence: 2, bids: levels, asks: levels, isSnapshot: false })
    assert.deepEqual(await eventually(async () => (await changes.next()).value.bids), levels)
    feed.cancel()
    await viewer.close()

    assert.equal(await refusal('ann', 'instruments/WEI/snapshot'), '403 orders.forbidden')
    const first = await grpc('matcher', 'getSnapshot', { ...wei, limit: 1 })
    const second = (await http('matcher', `instruments/WEI/snapshot?cursor=${encodeURIComponent(first.next)}`)).json
    assert.deepEqual(
      [first.orders[0].data, second.orders[0].user, second.sequence, second.next],
      ['IOC', user, 2, undefined],
    )

    const terms = { tradeId: 't', buyId: 1, sellId: 2, price: wei.price, quantity: wei.quantity }
    const trade = { ...terms, type: 'COMMAND_TYPE_TRADE', instrument: 'WEI' }
    assert.equal(await refusal('ann', 'instruments/WEI/trades', terms), '403 orders.forbidden')
    await assert.rejects(grpc('ann', 'execute', { commands: [trade] }), { code: status.PERMISSION_DENIED })
    await assert.rejects(grpc('ann', 'execute', { commands: [{ ...bid, user }] }), { code: status.PERMISSION_DENIED })
    const foreign = await grpc('ann', 'execute', {
      commands: [{ type: 'COMMAND_TYPE_CANCEL', instrument: 'WEI', id: 2 }],
    })
    assert.equal(foreign.results[0].error.code, 'orders.not_found')
    const stream = client.executeStream!(metadataOf('matcher'))
    stream.write({ atomic: true, commands: [trade, { ...trade, tradeId: 'u' }] })
    stream.write({ atomic: true, commands: [...'ABCDEFGH'].map((instrument) => ({ ...bid, instrument })) })
    stream.end({ commands: [trade] })
    const [rejected, spread, traded] = await stream.toArray()
    assert.deepEqual(
      [rejected.error.code, rejected.errorIndex, spread.error.code],
      ['orders.illegal_transition', 1, 'orders.cross_shard'],
    )
    const sell = { id: 2, state: 'STATE_FILLED', version: 2 }
    assert.deepEqual(traded.results, [{ id: 1, state: 'STATE_FILLED', version: 2, sequence: 3, sell }])
    assert.equal((await http('matcher', 'instruments/WEI/trades', terms)).json.duplicate, true)
    const commands = [...'ABCDEFGH'].map((instrument) => ({ ...order, type: 'place', instrument }))
    assert.equal(await refusal('ann', 'orders/batch', { commands, atomic: true }), '400 orders.cross_shard')

    await eventually(async () =>
      (await http('ann', 'instruments')).json.instruments.every(
        (one: { archiveBacklog: number }) => one.archiveBacklog === 0,
      ),
    )
    const { orders } = (await http('ann', 'instruments/WEI/history')).json
    assert.deepEqual([orders.length, orders[0].filled, orders[0].data], [1, wei.quantity, 'IOC'])
    const { expiresAt: _, ...sent } = orders[0]
    assert.deepEqual((await grpc('ann', 'listOrderHistory', wei)).orders, [
      { ...sent, side: 'SIDE_BUY', state: 'STATE_FILLED' },
    ])
    const [execution] = (await http('ann', 'instruments/WEI/orders/1/executions')).json.executions
    assert.deepEqual([execution.price, execution.tradeId], [wei.price, 't'])
    assert.deepEqual((await grpc('ann', 'listExecutions', { ...wei, id: 1 })).executions, [
      { ...execution, side: 'SIDE_BUY' },
    ])
    assert.equal(await refusal('bob', 'instruments/WEI/orders/1/executions'), '404 orders.not_found')
    assert.equal(await refusal('bob', 'instruments/WEI/history?user=ann'), '403 orders.forbidden')
  })

  await t.test("a caller's order can be named by both of its ids, which must agree", async () => {
    for (const user of ['ann', 'matcher']) {
      const { id } = (await http(user, 'orders', { ...order, instrument: 'BOTH' })).json
      const both = { instrument: 'BOTH', id, clientOrderId: 'a' }
      const cancel = { ...both, type: 'COMMAND_TYPE_CANCEL' }
      assert.equal((await grpc(user, 'getOrder', both)).user, user)
      await assert.rejects(grpc(user, 'submit', { ...cancel, clientOrderId: 'b' }), { code: status.NOT_FOUND })
      assert.match(JSON.stringify(await grpc(user, 'execute', { commands: [cancel] })), /STATE_CANCELLED/)
    }
  })

  await t.test("only an operator reaches another user's order by both of its ids", async () => {
    const ways = {
      submit: (user: string, both: object) => grpc(user, 'submit', { ...both, type: 'COMMAND_TYPE_CANCEL' }),
      execute: (user: string, both: object) =>
        grpc(user, 'execute', { commands: [{ ...both, type: 'COMMAND_TYPE_CANCEL' }] }),
      http: (user: string, both: object) => http(user, 'orders/batch', { commands: [{ ...both, type: 'cancel' }] }),
    }
    for (const [clientOrderId, cancel] of Object.entries(ways)) {
      const { id } = (await http('ann', 'orders', { ...order, instrument: 'BOTH', clientOrderId })).json
      const both = { instrument: 'BOTH', id, clientOrderId }
      await assert.rejects(grpc('bob', 'getOrder', both), { code: status.NOT_FOUND })
      await cancel('bob', both).catch(() => {})
      await cancel('matcher', { ...both, clientOrderId: 'other' }).catch(() => {})
      assert.match((await grpc('matcher', 'getOrder', both)).state, /OPEN/, clientOrderId)
      await cancel('matcher', both)
      assert.match((await grpc('matcher', 'getOrder', both)).state, /CANCELLED/, clientOrderId)
    }
  })

  await t.test('a filter from a newer .proto is refused', async () => {
    const newer = join(folder, 'newer.proto')
    writeFileSync(
      newer,
      readFileSync(protoFile, 'utf8').replace('message CancelAllRequest {', '$& string account = 9;'),
    )
    const other = clientOf(newer, listeners.orders.port)
    const call = promisify(other.cancelAll!).call(other, { instrument: 'A', account: 'x' }, metadataOf('matcher'))
    await assert.rejects(call, { code: status.INVALID_ARGUMENT, details: /does not know the field/ })
    other.close()
  })

  await t.test('streams end when their user is disabled', async () => {
    const redis = new Redis({ host: '127.0.0.1', port: server.port, username: 'matcher', password: 'matcher-password' })
    await redis.call('ACL', 'SETUSER', 'leaver', 'on', '>leaver-password', '~*', '+@all')
    const streams = [client.watchEvents!(wei, metadataOf('leaver')), client.executeStream!(metadataOf('leaver'))]
    streams[1].write({ commands: [] })
    await Promise.all(streams.map((stream) => once(stream, 'data')))
    const ends = streams.map((stream) => once(stream, 'error'))
    await redis.call('ACL', 'SETUSER', 'leaver', 'off')
    redis.disconnect()
    for (const [error] of await Promise.all(ends)) assert.equal(error.code, status.UNAUTHENTICATED)
  })
  client.close()
  assert.equal((await server.stop()).code, 0)
})

test('gRPC requests and responses count towards the limit on bytes', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orders.toml'), '[instruments."*"]\ntick = "0.01"\nlot = "1"')
  const users = ['ann', 'bob', 'cem'].map((name) => `user ${name} on >${name}-password ~* +@all\n`)
  writeFileSync(join(folder, 'users.acl'), users.join(''))
  const env = { ORBIT_REDIS_ACL_FILE: 'users.acl', ORBIT_ACCESS_USER_BYTES_PER_SECOND_MAX: '100' }
  const server = await startServer(['--orders=orders.toml', '--orders-port=0', '--backend=memory'], { folder, env })
  const { port } = JSON.parse((await server.run.says(/^.*\n/))[0]).orders
  const client = clientOf(protoFile, port)
  const grpc = (user: string, method: string, request: object) =>
    promisify(client[method]!).call(client, request, metadataOf(user))
  const limited = { code: status.RESOURCE_EXHAUSTED, details: /^http.rate_limited: .*bytes/ }
  const place = { ...order, type: 'COMMAND_TYPE_PLACE', side: 'SIDE_BUY' }

  const stream = client.executeStream!(metadataOf('ann'))
  stream.write({
    commands: Array.from({ length: 1000 }, (_, i) => ({ ...place, price: String(i + 1), clientOrderId: `c${i}` })),
  })
  stream.end()
  await stream.toArray()
  await assert.rejects(grpc('ann', 'listInstruments', {}), limited)
  // A small request with a large response, and a large one that fails.
  assert.equal((await grpc('bob', 'getDepth', { ...order, levels: 1000 })).bids.length, 1000)
  await assert.rejects(grpc('bob', 'listInstruments', {}), limited)
  await assert.rejects(grpc('cem', 'submit', { ...place, price: '1'.repeat(20_000) }), {
    code: status.INVALID_ARGUMENT,
  })
  await assert.rejects(grpc('cem', 'listInstruments', {}), limited)
  client.close()
  assert.equal((await server.stop()).code, 0)
})

test('an orders file without a valid instrument stops the server and names the fault', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orders.toml'), '[instruments.X]\ntick = 0.01\nlot = "1"')
  const flags = ['--backend=memory', '--redis-port=0', '--metrics-port=0', '--orders-port=0']
  const { code, stderr } = await orbit(['serve', '--orders=orders.toml', ...flags], { folder })
  assert.deepEqual([code, /"X": tick must be a decimal in quotes/.test(stderr)], [3, true], stderr)
})

test('a value limit that is too low for orders stops the server', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orders.toml'), '[instruments.X]\ntick = "1"\nlot = "1"')
  writeFileSync(join(folder, 'small.toml'), '[store]\nvalue_bytes_max = 16384')
  const flags = ['--backend=memory', '--redis-port=0', '--metrics-port=0', '--orders-port=0']
  const { code, stderr } = await orbit(['serve', '--orders=orders.toml', '--config=small.toml', ...flags], { folder })
  assert.deepEqual([code, /store.value_bytes_max\) must be at least 65536/.test(stderr)], [3, true], stderr)
})

test('a stop during a call to the archive logs no failure', async (t) => {
  const folder = temporaryFolder(t).path
  const silent = createServer().listen(0, '127.0.0.1')
  t.after(() => silent.close().closeAllConnections())
  await once(silent, 'listening')
  const called = once(silent, 'request')
  const archive = `[archive]\nclickhouse = "http://127.0.0.1:${(silent.address() as AddressInfo).port}"\ninterval = "100ms"`
  writeFileSync(join(folder, 'orders.toml'), `[instruments."BTC/USD"]\ntick = "0.01"\nlot = "1"\n${archive}`)
  const flags = ['--orders=orders.toml', '--orders-port=0', '--http-port=0', '--data=data']
  const server = await startServer(flags, { folder, env: { ORBIT_BACKUP_TARGET: 'backups' } })
  const { url } = server.listeners.http
  assert.equal((await call(`${url}/v1/orders`, order)).json.id, 1)
  assert.equal((await call(`${url}/v1/instruments/BTC%2FUSD/orders/1/cancel`, {})).status, 200)
  await called
  const { code, stderr } = await server.stop()
  assert.equal(code, 0)
  assert.doesNotMatch(stderr, /archive is unavailable/)
})
