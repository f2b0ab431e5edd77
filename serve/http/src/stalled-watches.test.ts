/** Watches whose clients stop reading hold little memory, and lose nothing unless the budget of buffers closes them. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import http, { type IncomingMessage } from 'node:http'
import https from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { type TestContext, test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { createTlsNetwork } from '@orbitkv/runtime'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { openShards, serve, until } from './server-suite.ts'

const value = 'v'.repeat(100 * KiB)

async function stalledWatch(t: TestContext, url: string, ca = ''): Promise<IncomingMessage> {
  const request = (ca === '' ? http : https).get(`${url}/v1/watch?key=k`, { agent: false, ca }).on('error', () => {})
  t.after(() => request.destroy())
  return (await once(request, 'response'))[0].on('error', () => {})
}

test('over TLS, a stalled watch buffers a few pages, and then gets every change from the log', {
  skip: missingOpenssl(),
}, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-watch-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const authority = makeAuthority(folder, 'test')
  const network = createTlsNetwork({ ...authority.issue('server'), clients: 'none' })
  const shards = await openShards(t, 1, { historyMs: 0 })
  const { port, access } = await serve(t, shards, { network })
  const watch = await stalledWatch(t, `https://127.0.0.1:${port}`, authority.certificate)
  const count = 300
  for (let i = 0; i < count; i++) {
    await shards.stores[0].put('k', `${i}:${value}`)
    assert.ok(access.clients.bufferedBytes < 2 * MiB)
  }
  assert.ok(access.clients.bufferedBytes > 0, 'what waits for the client is counted')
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
