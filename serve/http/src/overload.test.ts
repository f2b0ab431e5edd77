/** Requests for a shard that is down keep nothing from the others, and do not run once their client has gone. */

import assert from 'node:assert/strict'
import { request } from 'node:http'
import { type TestContext, test } from 'node:test'
import { openShards, serve, until } from './server-suite.ts'

async function start(t: TestContext) {
  const shards = await openShards(t, 2)
  const { router, host } = shards
  const down = new Set([1])
  router.locator = { slots: router.slots, locate: (shard) => (down.has(shard) ? undefined : host) }
  const tags = [0, 1].map((shard) => ['{a}', '{b}'].find((tag) => router.slots.shardOfKey(Buffer.from(tag)) === shard)!)
  return { ...(await serve(t, shards)), router, down, tags: tags.map(encodeURIComponent) }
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

test('a put that waits for a leader does not run once its client has gone', async (t) => {
  const { send, port, router, down, tags, replies } = await start(t)
  const path = `/v1/kv/${tags[1]}`
  const old = request({ host: '127.0.0.1', port, method: 'PUT', path: `${path}?timeout=1m` }).on('error', () => {})
  old.end('old')
  await until(() => router.down.has(1))
  old.destroy()
  await until(() => replies.length === 1)
  down.clear()
  assert.equal((await send(`GET ${path}`)).status, 404)
})
