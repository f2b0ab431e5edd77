/** Malformed, oversized, slow and unauthorized requests get the right status and code, and change nothing. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import net from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { MiB } from '@orbitkv/base'
import { KvSession } from '@orbitkv/kv'
import { openShards, serve } from './server-suite.ts'

const put = { op: 'put', key: 'a', value: 'b' }

function basic(credentials: string): Record<string, string> {
  return { authorization: `Basic ${btoa(credentials)}` }
}

test('bad input', async (t) => {
  const shards = await openShards(t)
  const { send, internalErrors } = await serve(t, shards, { limits: { bodyBytesMax: 2 * MiB } })
  const cases: Record<string, Parameters<typeof send>[]> = {
    '400 http.bad_request': [
      ...['ttl=0', 'ttl=-1', 'ttl=1.5', 'ttl=', 'ttl=1&ttl=2', 'tll=5', 'ack=two', 'lease=x', '__proto__=1'].map(
        (query): [string] => [`PUT /v1/kv/a?${query}`],
      ),
      ...['bytes 6-9/10', 'bytes 0-3/10', 'bytes 6-9/*', 'bytes */10'].map(
        (range): Parameters<typeof send> => ['PUT /v1/kv/a', 'tail', { 'content-range': range }],
      ),
      ['PUT /v1/kv/%zz'],
      ['PUT /v1/kv/a', 'x', { 'if-none-match': 'r1' }],
      ['PUT /v1/kv/a', 'x', { 'idempotency-key': 'k'.repeat(257) }],
      ['PUT /v1/kv/a', 'x', { host: 'a b' }],
      ['GET /v1/kv?limit=10001'],
      ['GET /v1/kv/a?consistency=weak'],
      ['GET /v1/snapshot?time=yesterday'],
      ['PUT /v1/leases/0?ttl=1s'],
      ['PUT /v1/leases/1'],
      ['POST /v1/batch', '{'],
      ['POST /v1/batch', 'null'],
      ['POST /v1/batch', Buffer.from([0x22, 0xff, 0x22])],
      ['POST /v1/batch', { operations: [put, { op: 'constructor' }] }],
      ['POST /v1/batch', { operations: [put, { ...put, value: { base64: '!' } }] }],
      ['POST /v1/batch', { operations: [put, { ...put, key: '\ud800' }] }],
      ['POST /v1/txn', { operations: [put], conditions: [{ key: 'a' }] }],
      ['POST /v1/txn', { operations: [put], condition: [] }],
    ],
    '400 kv.bad_token': [
      ['GET /v1/kv?cursor=x'],
      ['GET /v1/kv?snapshot=x'],
      ['GET /v1/history/a?cursor=x'],
      ['GET /v1/watch?cursor=0-16383.99'],
      ['GET /v1/kv/a', undefined, { 'orbit-session': 'x' }],
    ],
    '400 store.bad_range': [['GET /v1/kv?prefix=a&lt=b'], ['GET /v1/watch?key=a&prefix=b']],
    '403 http.cross_origin': [
      ['PUT /v1/kv/a', 'x', { origin: 'http://other.example' }],
      ['POST /v1/txn', { operations: [put] }, { origin: 'null' }],
      ['GET /v1/kv/a', undefined, { 'sec-fetch-site': 'same-site' }],
    ],
    '403 http.not_local': [
      ['PUT /v1/kv/a', 'x', { host: 'other.example', origin: 'http://other.example' }],
      ['PUT /v1/kv/a', 'x', { host: '127.0.0.1.other.example', ...basic('default:anything') }],
    ],
    '404 http.no_such_route': [['GET /v2'], ['DELETE /v1/kv/']],
    '404 store.no_such_lease': [['PUT /v1/kv/a?lease=9'], ['POST /v1/leases/9/keepalive']],
    '405 http.method_not_allowed': [['POST /v1/kv/a'], ['OPTIONS /v1/txn']],
    '413 engine.key_too_large': [[`PUT /v1/kv/${'k'.repeat(9000)}`]],
    '413 engine.value_too_large': [
      ['POST /v1/txn', { operations: [put, { ...put, key: 'b', value: 'x'.repeat(MiB + 1) }] }],
    ],
    '413 http.body_too_large': [
      ['PUT /v1/kv/a', Buffer.alloc(3 * MiB)],
      ['PUT /v1/kv/a', Buffer.alloc(3 * MiB), { 'transfer-encoding': 'chunked' }],
      ['POST /v1/batch', '['.repeat(100)],
      ['POST /v1/batch', `[${'0,'.repeat(300_000)}0]`],
    ],
    '415 http.unsupported_encoding': [['PUT /v1/kv/a', 'x', { 'content-encoding': 'gzip' }]],
    '431 http.headers_too_large': [['PUT /v1/kv/a', 'x', { filler: 'x'.repeat(70_000) }]],
  }
  for (const [expected, requests] of Object.entries(cases)) {
    for (const request of requests) {
      const { status, json } = await send(...request)
      assert.equal(`${status} ${json?.error?.code}`, expected, JSON.stringify(request).slice(0, 200))
    }
  }
  assert.equal(shards.stores[0]!.owner.revision, 0)
  assert.deepEqual(internalErrors, [])
})

test('a Content-Range that covers the whole value is accepted', async (t) => {
  const { send } = await serve(t, await openShards(t))
  for (const [body, range] of [
    ['whole', 'bytes 0-4/5'],
    ['whole', 'bytes 0-4/*'],
    ['', 'bytes */0'],
    ...['bytes 0-5/5', '0-4/5', 'bytes 0-4', 'bytes */5', ''].map((range) => ['whole', range]),
  ])
    assert.equal((await send('PUT /v1/kv/a', body, { 'content-range': range })).status, 200, range)
})

test('slow, truncated and malformed requests end their connection', async (t) => {
  const shards = await openShards(t)
  const { port, internalErrors } = await serve(t, shards, { limits: { requestMsMax: 300 } })
  const exchange = (request: string, how: 'write' | 'end' = 'write'): Promise<string> => {
    const socket = net.connect(port, '127.0.0.1')
    socket[how](request)
    return text(socket)
  }
  const head = 'PUT /v1/kv/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 5\r\n'
  assert.match(await exchange(head), /^HTTP\/1.1 408 .*http.request_timeout/s)
  assert.match(await exchange(`${head}\r\nab`), /^HTTP\/1.1 408 /)
  assert.match(await exchange(`${head}\r\nab`, 'end'), /^HTTP\/1.1 400 /)
  assert.match(await exchange(`${head}transfer-encoding: chunked\r\n\r\n0\r\n\r\n`), /^HTTP\/1.1 400 /)
  assert.match(await exchange('*1\r\n$4\r\nPING\r\n'), /^HTTP\/1.1 400 .*http.bad_request/s)
  assert.equal(await exchange(''), '')
  const get = 'GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n'
  assert.deepEqual((await exchange(get + get)).match(/HTTP\/1.1 \d+/g), ['HTTP/1.1 200', 'HTTP/1.1 200'])
  assert.equal(shards.stores[0]!.owner.revision, 0)
  assert.deepEqual(internalErrors, [])
})

test('a client that pipelines without reading holds a bounded number of replies, and is dropped', async (t) => {
  const shards = await openShards(t)
  const { port, api } = await serve(t, shards, { limits: { requestMsMax: 300 } })
  await shards.stores[0]!.put('big', new Uint8Array(MiB))
  const calls = t.mock.method(shards.router, 'call')
  const socket = net.connect(port, '127.0.0.1').on('error', () => {})
  t.after(() => socket.destroy())
  await once(socket, 'connect')
  socket.write('GET /v1/kv/big HTTP/1.1\r\nhost: localhost\r\n\r\n'.repeat(200))
  while (calls.mock.callCount() === 0 || api.connections > 0) await sleep(20)
  assert.ok(calls.mock.callCount() < 50)
})

test('every route needs credentials, and every data route needs rights', async (t) => {
  const shards = await openShards(t)
  const { send, api, access } = await serve(t, shards, { access: { password: 'secret' } })
  await access.update((users) => users.set('none', ['on', '>pw', '~*']))
  for (const { method, path, name, isPublic, body } of api.routes) {
    const line = `${method} ${path.replace(/\{.*\}/, '1')}${name === 'grantLease' ? '?ttl=1s' : ''}`
    const bodies: Record<string, unknown> = {
      issueToken: { rules: [] },
      keyspace: { action: 'drop', keyspace: { name: 'users' }, name: 'byAge' },
      revokeToken: { token: '' },
      streams: { requests: [['GET', '/v1/watch?key=a', {}]] },
      packedRead: Buffer.from('0100000000000161', 'hex'),
      packedScan: Buffer.from('060000000000000000000001000000000000000000', 'hex'),
      packedSpan: Buffer.from('0300000000000161', 'hex'),
      packedWrite: Buffer.from('0300000000000161', 'hex'),
    }
    const json = body && (bodies[name] ?? { operations: [put] })
    assert.equal((await send(line, json)).status, name === 'live' || name === 'ready' ? 200 : 401, line)
    if (isPublic === true || ['cluster', 'openApi', 'checkRights'].includes(name)) continue
    assert.match((await send(line, json, basic('none:pw'))).text.replaceAll('\\', ''), /"code":"http.forbidden"/, line)
  }
  assert.equal(shards.stores[0]!.owner.revision, 0)
  assert.equal((await send('PUT /v1/kv/a', 'x', { authorization: 'Bearer secret', host: 'db.example' })).status, 200)
})

test('wrong passwords and the operations of a batch count against the shared limits', async (t) => {
  const limits = { loginFailuresMax: 2, loginDelayMs: 600_000, userCommandsPerSecondMax: 2 }
  const { send } = await serve(t, await openShards(t), { access: { limits } })
  const { results } = (await send('POST /v1/batch', { operations: Array(100).fill(put) })).json
  assert.deepEqual(results[0], { revision: 1 })
  assert.ok(results.filter((result: { error?: { status: number } }) => result.error?.status === 429).length > 50)
  for (const [guess, status] of [401, 401, 429].entries()) {
    const reply = await send('GET /v1/kv/a', undefined, basic(`who:guess-${guess}`))
    assert.equal(reply.status, status)
    assert.ok(reply.headers[status === 401 ? 'www-authenticate' : 'retry-after'])
  }
})

test('a transaction whose expiry records would overflow a batch changes no shard', async (t) => {
  const { router, stores } = await openShards(t, 2)
  const keyOf = (tag: string, index: number) => Buffer.from(`{${tag}}${index}`.padEnd(8000, 'x'))
  const value = Buffer.from('v')
  const mutations = Array.from({ length: 3000 }, (_, i) => ({
    op: 'put',
    key: keyOf(i ? 'a' : 'b', i),
    value,
    ttl: 1e6,
  }))
  const write = new KvSession(router).write({ kind: 'write', conditions: [], mutations } as never)
  await assert.rejects(write, { code: 'engine.batch_too_large' })
  assert.deepEqual(
    stores.map((store) => store.owner.count(0)),
    [0, 0],
  )
})

test('a batch takes an idempotency key of the greatest length', async (t) => {
  const { send } = await serve(t, await openShards(t))
  const { json } = await send('POST /v1/batch', { operations: [put, put] }, { 'idempotency-key': 'k'.repeat(256) })
  assert.deepEqual(
    json.results.map((result: { error?: unknown }) => result.error),
    [undefined, undefined],
  )
})
