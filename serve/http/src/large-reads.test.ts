/** Which batches of the client's gets wait for memory. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, request } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { ByteWriter, packedReadPath, writeOperation } from '@orbitkv/wire'
import { openShards, serve, until } from './server-suite.ts'

test('many gets reserve room, unless the last batch of their connection was small', async (t) => {
  const shards = await openShards(t)
  const { url, access } = await serve(t, shards)
  await shards.stores[0].put('large', Buffer.alloc(8 * KiB))
  const { mock } = t.mock.method(access.clients.room, 'reserve')
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  const batches = [
    { key: 'large', count: 16, reservations: 0 },
    { key: 'missing', count: 100, reservations: 1 },
    { key: 'large', count: 100, reservations: 1 },
    { key: 'large', count: 100, reservations: 2 },
  ]
  for (const { key, count, reservations } of batches) {
    const writer = new ByteWriter(KiB)
    for (let index = 0; index < count; index++) writeOperation(writer, index, { op: 'get', key })
    const [reply] = await once(
      request(url + packedReadPath, { method: 'POST', agent }).end(writer.written()),
      'response',
    )
    await buffer(reply)
    assert.deepEqual([reply.statusCode, mock.callCount(), access.clients.room.reservedBytes], [200, reservations, 0])
  }
  agent.destroy()
})

test('even a few gets wait while the room is overfull, but a single one does not', async (t) => {
  const { send, access } = await serve(t, await openShards(t))
  const read = (count: number) => {
    const writer = new ByteWriter(KiB)
    for (let index = 0; index < count; index++) writeOperation(writer, index, { op: 'get', key: 'a' })
    const operations = Array(count).fill({ op: 'get', key: 'a' })
    return Promise.all([send(`POST ${packedReadPath}`, writer.written()), send('POST /v1/batch', { operations })])
  }
  const slow = access.clients.open('websocket', { host: '127.0.0.1', port: 1 }, () => {})
  for (const _ of [1, 2]) slow.hold(400 * MiB)
  const waiting = read(2)
  await until(() => access.clients.room.waiterCount === 2)
  const { mock } = t.mock.method(access.clients.room, 'reserve')
  await read(1)
  assert.equal(mock.callCount(), 0)
  slow.hold(-800 * MiB)
  for (const { status } of await waiting) assert.equal(status, 200)
})
