/** Large replies are built in slices. These tests check their content, order, snapshot, memory use and cleanup. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { KiB, MiB, minute } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { startTestWorkers } from '../workers/workers-suite.ts'
import type { Server } from './server.ts'
import { encode, startTestServer } from './server-suite.ts'

const count = 3000
const numbers = Array.from({ length: count }, (_, i) => i)
const large = 'x'.repeat(200_000)

async function start(t: TestContext) {
  const server = await startTestServer({ windowBytes: MiB, historyMs: 0 })
  t.after(() => server.close())
  const [client, other] = [await server.connect(), await server.connect()]
  await client.call('SET', 'large', large)
  return { server, client, other, pins: () => server.store.stats().snapshotsOpen }
}

test('a sliced reply equals the one built synchronously in a transaction', async (t) => {
  const { server, client, pins } = await start(t)
  await client.call('SELECT', 3)
  await client.call('MSET', ...numbers.flatMap((i) => [`k${i}`, i]))
  await client.call('HSET', 'hash', ...numbers.flatMap((i) => [i === 2500 ? large : `f${i}`, i]))
  await client.call('SADD', 'set', ...numbers)
  await client.call('RPUSH', 'list', ...numbers)
  await client.call('ZADD', 'zset', ...numbers.flatMap((i) => [i / 2, `m${i}`]))
  await client.say(numbers.map((i) => encode(['XADD', 'stream', `${i + 1}-0`, 'f', i])).join(''))
  // This key expires after the last write, so a plain snapshot of the latest revision would wrongly still show it.
  await client.call('SET', 'k7', 'expired', 'PX', 150)
  const { mock: snapshots } = t.mock.method(server.store, 'snapshot')
  const commands = [
    ...['KEYS k*', 'HGETALL hash', 'HKEYS hash', 'HVALS hash', 'SMEMBERS set', 'LRANGE list 5 -5'],
    ...['ZRANGE zset 0 -1 WITHSCORES', 'ZREVRANGEBYSCORE zset +inf 1', 'XRANGE stream - +', 'XREVRANGE stream + -'],
    `MGET hash ${numbers.map((i) => `k${i}`).join(' ')}`,
  ].map((line) => encode(line.split(' ')))
  for (const protocol of [2, 3]) {
    await client.call('HELLO', protocol)
    for (const command of commands) {
      const atOnce = await client.say(`MULTI\r\n${command}EXEC\r\n`)
      assert.ok(atOnce === `+OK\r\n+QUEUED\r\n*1\r\n${await client.say(command)}`, command.slice(0, 40))
    }
  }
  assert.deepEqual([snapshots.callCount(), pins()], [2 * commands.length, 0])
})

test('a client that does not read holds one slice, and later gets the old state followed by its messages', async (t) => {
  const { server, client, other, pins } = await start(t)
  await client.call('HELLO', 3)
  await client.call('SUBSCRIBE', 'news')
  client.connection.pause()
  await client.say(`SET small 1\r\n${encode(['MGET', ...Array(20).fill('large'), 'small'])}GET small\r\n`)
  assert.equal(
    await other.say('SET small 2\r\nPUBLISH news hi\r\nSWAPDB 0 1\r\nFLUSHALL\r\n', 3000),
    '+OK\r\n:1\r\n+OK\r\n+OK\r\n',
  )
  await server.store.compact()
  assert.ok(Number(/omem=(\d+)/.exec(await other.call('CLIENT', 'LIST'))?.[1]) < MiB)
  client.connection.resume()
  await server.pass(1000)
  const values = `$${large.length}\r\n${large}\r\n`.repeat(20)
  const message = '>3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n'
  assert.ok(client.received === `+OK\r\n*21\r\n${values}$1\r\n1\r\n${message}_\r\n`, client.received.slice(-80))
  assert.equal(pins(), 0)
})

test('the snapshot is released when a client stops reading or disconnects', async (t) => {
  const { server, client, other, pins } = await start(t)
  for (const reader of [client, other]) {
    reader.connection.pause()
    await reader.call('MGET', ...Array(20).fill('large'))
  }
  assert.equal(pins(), 2)
  assert.equal(await (await server.connect()).call('CLIENT', 'KILL', 'ID', 2), ':1\r\n')
  await server.pass(1000)
  assert.equal(pins(), 1)
  await server.pass(minute)
  assert.deepEqual([pins(), server.server.connections], [0, 1])
  assert.match(server.log.at(-1)!.message, /stopped reading/)
})

test('no part of a reply is sent if its state does not commit', async (t) => {
  const { server, client, pins } = await start(t)
  t.mock.method(server.store.owner, 'settle', (done: (error: Error) => void) => done(new Error('no disk')))
  assert.equal(await client.say(`SET small 1\r\n${encode(['MGET', 'small', ...Array(20).fill('large')])}`), '')
  assert.deepEqual([client.isClosed, pins()], [true, 0])
})

test("a reply from another worker is complete or an error, and other clients' commands continue", async (t) => {
  const workers = await startTestWorkers({ limits: { outputPauseBytes: 64 * KiB, outputBytesMax: 200 * KiB } })
  t.after(() => workers.close())
  const [client, other, key] = [await workers.connect(0), await workers.connect(0), workers.keyOf(1)]
  await client.call('SET', key, 'x'.repeat(40))
  const value = `$40\r\n${'x'.repeat(40)}\r\n`
  for (const [count, reply] of [
    [2500, `*2500\r\n${value.repeat(2500)}`],
    [7000, '-ERR the reply exceeds the limit (outputBytesMax)\r\n'],
  ] as const) {
    other.received = ''
    other.send(encode(['STRLEN', key]))
    const received = await client.say(`${encode(['MGET', ...Array(count).fill(key)])}PING\r\n`, 1000)
    assert.ok(received === `${reply}+PONG\r\n`, `${received.length} bytes: ${received.slice(0, 80)}`)
    assert.equal(other.received, ':40\r\n')
  }
})

test('the slices of a reply are charged to one record, which the histogram and both views of the slow log show', async (t) => {
  const { server, client } = await start(t)
  await client.call('MSET', ...numbers.flatMap((i) => [`k${i}`, i]))
  const { clock, store } = server
  const monotonic = clock.monotonic.bind(clock)
  const get = store.owner.get.bind(store.owner)
  let spentMs = 0
  clock.monotonic = () => monotonic() + spentMs
  store.owner.get = (keyspace, bytes, start, end, at) => {
    const isSlice = Loads.running === undefined
    if (isSlice && /^k2[59]00$/.test(String(Buffer.from(bytes.subarray(start, end))))) spentMs += 100
    return get(keyspace, bytes, start, end, at)
  }
  await client.say(encode(['MGET', ...numbers.map((i) => `k${i}`)]), 1000)
  assert.match(await client.call('SLOWLOG', 'GET'), /^\*1\r\n.*:2\d{5}\r\n\*32\r\n\$4\r\nMGET/s)
  assert.match(await client.call('LATENCY', 'HISTOGRAM', 'mget'), /\*2\r\n:2\d{5}\r\n:1\r\n$/)
  const { slow } = (server.server as Server).access.registry.requests
  assert.deepEqual(
    slow.map((one) => [one.operation, one.keys?.key, Math.round(one.runningMs)]),
    [['mget', 'k0', 200]],
  )
})
