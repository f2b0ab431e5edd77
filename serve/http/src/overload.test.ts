/** Requests for a shard that is down keep nothing from the others, and do not run once their client has cancelled them. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { type TestContext, test } from 'node:test'
import { ByteWriter, frameTypes, subprotocol, writeFrame } from '@orbitkv/wire'
import { WebSocket } from 'ws'
import { openShards, serve, until } from './server-suite.ts'

async function start(t: TestContext) {
  const shards = await openShards(t, 2)
  const { router, host } = shards
  const down = new Set([1])
  router.locator = { slots: router.slots, locate: (shard) => (down.has(shard) ? undefined : host) }
  const tags = [0, 1].map((shard) => ['{a}', '{b}'].find((tag) => router.slots.shardOfKey(Buffer.from(tag)) === shard)!)
  return { ...(await serve(t, shards)), router, host, down, tags: tags.map(encodeURIComponent) }
}

for (const reach of ['one shard', 'all shards']) {
  test(`ranges of ${reach} hold no memory while a shard is down, and reserve it again afterwards`, async (t) => {
    const { send, access, router, down, tags } = await start(t)
    const { room } = access.clients
    const list = (prefix: string) => send(`GET /v1/kv?limit=1000&timeout=1m&prefix=${prefix}`)
    await send(`GET /v1/kv/${tags[1]}?timeout=1`)
    assert.deepEqual([...router.down], [1])
    const reserved = t.mock.method(room, 'reserve').mock
    const stuck = Array.from({ length: 200 }, () => list(reach === 'one shard' ? tags[1] : 'any'))
    await until(() => reserved.callCount() === stuck.length)
    assert.deepEqual([room.reservedBytes, room.waiterCount], [0, 0])
    assert.equal((await list(tags[0])).status, 200)
    down.clear()
    assert.deepEqual(new Set((await Promise.all(stuck)).map(({ status }) => status)), new Set([200]))
    assert.deepEqual([reserved.callCount(), room.reservedBytes, router.down.size], [2 * stuck.length + 1, 0, 0])
  })
}

test('a large batch of gets still reads the healthy shard once it has given up on the other', async (t) => {
  const { send, tags } = await start(t)
  await send(`GET /v1/kv/${tags[1]}?timeout=1`)
  const operations = Array.from({ length: 100 }, (_, i) => ({ op: 'get', key: decodeURIComponent(tags[i % 2]) }))
  const { json } = await send('POST /v1/batch?timeout=50', { operations })
  assert.deepEqual(
    json.results.map(({ error }: { error?: { code: string } }) => error?.code),
    operations.map((_, i) => (i % 2 === 0 ? undefined : 'routing.unavailable')),
  )
})

/** Sends a request and does not await its reply. Returns the ways in which its client can leave. */
async function sendOver(protocol: string, port: number, method: string, url: string, body: string) {
  const tcp = connect(port, '127.0.0.1').on('error', () => {})
  const ways = { close: () => tcp.destroy(), reset: () => tcp.resetAndDestroy() }
  if (protocol === 'HTTP') {
    tcp.write(`${method} ${url} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: ${body.length}\r\n\r\n${body}`)
    return { ...ways, cancel: assert.fail }
  }
  const socket = new WebSocket(`ws://127.0.0.1:${port}/v1/connect`, subprotocol, { createConnection: () => tcp })
  await once(socket, 'open')
  const writer = new ByteWriter()
  writeFrame(writer, frameTypes.request, 1, [method, url, {}], body)
  socket.send(writer.written())
  function cancel(): void {
    const writer = new ByteWriter()
    writeFrame(writer, frameTypes.cancel, 1, undefined)
    socket.send(writer.written())
    socket.close()
  }
  return { ...ways, cancel }
}

for (const [protocol, way] of [
  ['HTTP', 'close'],
  ['HTTP', 'reset'],
  ['a WebSocket', 'close'],
  ['a WebSocket', 'reset'],
  ['a WebSocket', 'cancel'],
] as const) {
  const outcome = `${way === 'cancel' ? 'does not run' : 'runs'} after a ${way}`
  const status = way === 'cancel' ? 404 : 200

  test(`a put over ${protocol} that waits for a leader ${outcome}`, async (t) => {
    const { send, port, api, router, down, tags, replies } = await start(t)
    const path = `/v1/kv/${tags[1]}`
    const client = await sendOver(protocol, port, 'PUT', `${path}?timeout=1m`, 'last')
    await until(() => router.down.has(1))
    client[way]()
    await until(() => api.connections === 0)
    down.clear()
    await until(() => replies.length === 1)
    assert.equal((await send(`GET ${path}`)).status, status)
  })

  test(`a write across shards over ${protocol} that waits for a lock ${outcome}`, async (t) => {
    const { send, port, api, router, host, down, tags, replies } = await start(t)
    const write = (...keys: string[]) => ({
      operations: keys.map((key) => ({ op: 'put', key: decodeURIComponent(key), value: 'last' })),
    })
    // The first write keeps its lock on shard 0 while it waits for shard 1.
    const first = send('POST /v1/txn?timeout=1m', write(tags[0], tags[1]))
    await until(() => router.down.has(1))
    const calls = t.mock.method(host, 'call').mock
    const body = JSON.stringify(write(tags[0], `${tags[1]}own`))
    const client = await sendOver(protocol, port, 'POST', '/v1/txn?timeout=1m', body)
    await until(() => calls.callCount() > 0)
    client[way]()
    await until(() => api.connections === 1)
    down.clear()
    assert.equal((await first).status, 200)
    await until(() => replies.length === 2)
    assert.equal((await send(`GET /v1/kv/${tags[1]}own`)).status, status)
  })
}

test('a put that waits for a lock keeps its turn after a reset, ahead of a newer put', async (t) => {
  const { send, port, api, host, tags } = await start(t)
  const { locks } = host.shard(0)!
  const unlock = locks.take('all')
  const queued = t.mock.method(locks, 'acquire').mock
  const path = `/v1/kv/${tags[0]}`
  const client = await sendOver('HTTP', port, 'PUT', path, 'old')
  await until(() => queued.callCount() === 1)
  client.reset()
  await until(() => api.connections === 0)
  const newer = send(`PUT ${path}`, 'new')
  await until(() => queued.callCount() === 2)
  unlock()
  await Promise.all([newer, queued.calls[0].result])
  assert.equal((await send(`GET ${path}`)).text, 'new')
})
