/** Which batches of the client's gets wait for memory. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, request } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { ByteWriter, packedReadPath, writeOperation } from '@orbitkv/wire'
import { openShards, serve } from './server-suite.ts'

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
