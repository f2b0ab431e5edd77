/** Watches whose clients stop reading hold little memory, and lose nothing unless the budget of buffers closes them. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { createInterface } from 'node:readline'
import { type TestContext, test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { openShards, serve, until } from './server-suite.ts'

const value = 'v'.repeat(100 * KiB)

async function stalledWatch(t: TestContext, url: string): Promise<IncomingMessage> {
  const request = get(`${url}/v1/watch?key=k`, { agent: false }).on('error', () => {})
  t.after(() => request.destroy())
  return (await once(request, 'response'))[0].on('error', () => {})
}

test('a stalled watch buffers a few pages, and then gets every change from the log', async (t) => {
  const shards = await openShards(t, 1, { historyMs: 0 })
  const { url, access } = await serve(t, shards)
  const watch = await stalledWatch(t, url)
  const count = 300
  for (let i = 0; i < count; i++) {
    await shards.stores[0].put('k', `${i}:${value}`)
    assert.ok(access.clients.bufferedBytes < 2 * MiB)
  }
  let expected = 0
  const lines = createInterface({ input: watch }).on('error', () => {})
  for await (const line of lines) {
    assert.notEqual(line, 'event: error')
    if (!line.startsWith('data: {"kind"')) continue
    assert.equal(Number.parseInt(JSON.parse(line.slice(6)).value, 10), expected)
    if (++expected === count) break
  }
  assert.equal(expected, count)
  await until(() => access.clients.bufferedBytes === 0)
})

test('over the budget some stalled watches are closed, and requests are still served', async (t) => {
  const shards = await openShards(t)
  const { url, access, send } = await serve(t, shards, { access: { clients: { buffersBytesMax: 2 * MiB } } })
  const watches = await Promise.all(Array.from({ length: 8 }, () => stalledWatch(t, url)))
  const { clients } = access
  while (clients.dropped.buffers === 0) {
    await shards.stores[0].put('k', value)
    assert.ok(clients.bufferedBytes <= 2 * MiB)
  }
  assert.ok(clients.entries.size > 0)
  assert.equal((await send('PUT /v1/kv/other', 'served')).status, 200)
  for (const watch of watches) watch.destroy()
  await until(() => clients.entries.size === 0)
  assert.equal(clients.bufferedBytes, 0)
})
