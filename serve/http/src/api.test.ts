/** The routes as a plain HTTP client sees them, and their agreement with the OpenAPI document. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { defineErrors } from '@orbitkv/base'
import { copyKey, copyValue, putChange } from '@orbitkv/engine'
import { Validator } from '@seriousme/openapi-schema-validator'
import { Ajv2020 } from 'ajv/dist/2020.js'
import * as v from 'valibot'
import { route } from './index.ts'
import { openShards, serve, textOf } from './server-suite.ts'

test('a key is a resource with an ETag and conditional requests', async (t) => {
  const { send } = await serve(t, await openShards(t))
  assert.equal((await send('PUT /v1/kv/a', 'x', { 'if-match': '*' })).status, 412)
  const etag = (await send('PUT /v1/kv/a', 'one', { 'if-none-match': '*' })).headers.etag!
  const read = await send('GET /v1/kv/a')
  assert.deepEqual(
    [read.text, read.headers.etag, read.headers['content-type']],
    ['one', etag, 'application/octet-stream'],
  )
  const head = await send('HEAD /v1/kv/a')
  assert.deepEqual([head.text, head.headers['content-length'], head.headers.etag], ['', '3', etag])
  assert.equal((await send('GET /v1/kv/a', undefined, { 'if-none-match': `"x", W/${etag}` })).status, 304)
  assert.equal((await send('PUT /v1/kv/a', 'x', { 'if-none-match': '*' })).status, 412)
  assert.equal((await send('PUT /v1/kv/a', 'x', { 'if-match': `W/${etag}` })).status, 412)
  const racing = await Promise.all([1, 2, 3].map(() => send('PUT /v1/kv/a', '', { 'if-match': etag })))
  assert.deepEqual(racing.map(({ status }) => status).sort(), [200, 412, 412])
  assert.equal((await send('DELETE /v1/kv/a', undefined, { 'if-match': etag })).json.error.code, 'store.conflict')
  assert.deepEqual((await send('DELETE /v1/kv/a')).json, { deleted: true })
  assert.deepEqual((await send('DELETE /v1/kv/a')).json, { deleted: false })
  assert.equal((await send('GET /v1/kv/a')).json.error.code, 'kv.not_found')
})

test('a path names exactly the bytes of its key', async (t) => {
  const shards = await openShards(t)
  const { send } = await serve(t, shards)
  const keys = { 'a/../b': 'a/../b', '..': '..', '/x//': '/x//', 'a+b%20%25%3f': 'a+b %?', '%ff%00%0a': '\xff\0\n' }
  for (const [path, key] of Object.entries(keys)) {
    await send(`PUT /v1/kv/${path}`, path)
    assert.equal(textOf(shards.stores[0]!.get(Buffer.from(key, 'latin1'))), path)
  }
  assert.deepEqual((await send('GET /v1/kv?prefix=%ff')).json.entries[0].key, { base64: '/wAK' })
})

test('an ETag changes even if the next write could join the batch that was read', async (t) => {
  const shards = await openShards(t)
  const { owner } = shards.stores[0]!
  const key = Buffer.from('a')
  owner.write([putChange(0, key, key)], true)
  const read = shards.router.call<{ revision: number }>(0, 'kv', { kind: 'get', key })
  owner.write([putChange(0, key, Buffer.from('b'))], true)
  assert.ok((await read).value.revision < owner.get(0, key, 0, 1)!.revision)
})

test('a transaction writes all or nothing', async (t) => {
  const { send } = await serve(t, await openShards(t, 2))
  const { headers, json } = await send('PUT /v1/kv/%7Bu%7Da', '1')
  const key = '{u}a'
  const operations = [
    { op: 'delete', key },
    { op: 'put', key: '{u}b', value: '2' },
  ]
  const holding = [
    { key, value: '1' },
    { key, etag: headers.etag },
    { key, revision: json.revision },
    { key, exists: true },
  ]
  for (const failing of [{ value: '2' }, { etag: '"x"' }, { revision: 0 }, { exists: false }]) {
    const { error } = (await send('POST /v1/txn', { conditions: [...holding, { key, ...failing }], operations })).json
    assert.deepEqual([error.status, error.code, error.details.index], [412, 'kv.condition_failed', 4])
  }
  const spread = ['a', 'b'].map((key) => ({ op: 'put', key, value: '' }))
  const unversioned = { conditions: [{ range: {}, count: 1, revisionMax: 9 }], operations: spread }
  assert.equal((await send('POST /v1/txn', unversioned)).json.error.code, 'kv.cross_shard')
  for (const bad of [{ value: 'x'.repeat(1024 * 1024 + 1) }, { lease: 7 }]) {
    const { status } = await send('POST /v1/txn', { operations: [spread[0], { ...spread[1], ...bad }] })
    assert.equal(status, 'lease' in bad ? 404 : 413)
  }
  const done = await send('POST /v1/txn', { conditions: holding, operations })
  assert.deepEqual(done.json, { revision: json.revision + 1, deleted: 1 })
  assert.equal((await send('GET /v1/kv')).json.entries.length, 1)
})

test('an idempotency key replays the first result, a refusal too, in the documented format', async (t) => {
  const shards = await openShards(t)
  const { send } = await serve(t, shards)
  const once = { 'idempotency-key': 'k' }
  await send('PUT /v1/kv/a', 'one', once)
  const stored = Array.from(shards.stores[0]!.owner.range(288, {}), (record) => [copyKey(record), copyValue(record)])
  assert.deepEqual(
    stored.flat().map((bytes) => Buffer.from(bytes).toString('hex')),
    ['3c87a93e437f8b2dc9e2b8cdf1c862168745', '01abadcbeebfeb0c9b000000000000000100000000ffffffff'],
  )
  await send('PUT /v1/kv/a', 'two')
  assert.deepEqual((await send('PUT /v1/kv/a', 'one', once)).json, { revision: 1 })
  assert.equal((await send('PUT /v1/kv/a', 'other', once)).status, 422)
  assert.equal((await send('GET /v1/kv/a')).text, 'two')
  const create = { 'idempotency-key': 'c', 'if-none-match': '*' }
  assert.equal((await send('PUT /v1/kv/a', 'x', create)).status, 412)
  await send('DELETE /v1/kv/a')
  assert.equal((await send('PUT /v1/kv/a', 'x', create)).status, 412)
})

test('an added route gets validation, its own statuses and documentation; its bugs stay private', async (t) => {
  const errors = defineErrors('stock', { empty: { retry: 'no', text: 'none left' } })
  const take = route({
    method: 'POST',
    path: '/v1/stock/{item}/take',
    name: 'take',
    summary: 'Take items',
    body: v.strictObject({ count: v.number() }),
    reply: v.string(),
    statuses: { 409: ['stock.empty'] },
    handle(request) {
      if (request.body.count === 1) return { json: request.param('item').toString() }
      throw request.body.count > 1 ? errors.empty() : new Error('secret')
    },
  })
  const { send, internalErrors } = await serve(t, await openShards(t), { routes: [take] })
  const line = 'POST /v1/stock/a%2fb/take'
  assert.equal((await send(line, { count: 1 })).json, 'a/b')
  assert.equal((await send(line, { count: 2 })).status, 409)
  assert.match((await send(line, {})).text, /body.count is required/)
  assert.doesNotMatch((await send(line, { count: 0 })).text, /secret/)
  assert.match(String(internalErrors), /secret/)
  assert.ok(take.path in (await send('GET /v1/openapi.json')).json.paths)
})

test('the OpenAPI document is valid, and every operation replies as it says', async (t) => {
  const { send, url } = await serve(t, await openShards(t))
  const document = (await send('GET /v1/openapi.json')).json
  assert.deepEqual(await new Validator().validate(document), { valid: true })
  const ajv = new Ajv2020()
  const put = { op: 'put', key: 'a', value: { base64: '/w==' }, ttl: 60_000 }
  const bodies: Record<string, unknown> = {
    batch: { operations: [put, { op: 'get', key: 'a' }, { ...put, ifRevision: 0 }, { op: 'delete', key: 'b' }] },
    checkRights: { checks: [{ command: 'set', key: 'a', write: true }] },
    issueToken: { rules: ['+get'] },
    keyspace: { action: 'describe', keyspace: { name: 'users' } },
    revokeToken: { token: `orbit-token-${'x'.repeat(43)}` },
    streams: { requests: [['GET', '/v1/watch?key=a', {}]] },
    transaction: { conditions: [{ key: 'b', exists: false }], operations: [put] },
  }
  for (const path of Object.keys(document.paths)) {
    for (const method of Object.keys(document.paths[path])) {
      await send('PUT /v1/kv/a', 'x')
      await send('PUT /v1/leases/7?ttl=1h')
      const { operationId, requestBody, responses } = document.paths[path][method]
      const body = bodies[operationId]
      if (body !== undefined) assert.ok(ajv.validate(requestBody.content['application/json'].schema, body))
      const target = path.replace('{key}', 'a').replace('{id}', '7') + (operationId === 'grantLease' ? '?ttl=1h' : '')
      const response = await fetch(url + target, { method, body: JSON.stringify(body) })
      const content = responses[response.status]?.content[response.headers.get('content-type')!]
      assert.ok(content, `${operationId}: ${response.status}`)
      if (content.schema === undefined) await response.body?.cancel()
      else assert.ok(ajv.validate(content.schema, await response.json()), `${operationId}: ${ajv.errorsText()}`)
    }
  }
  const { schema } = document.components.responses.Error.content['application/json']
  assert.ok(ajv.validate(schema, (await send('GET /v1/kv/none')).json))
})

test('expired receipts leave nothing behind', async (t) => {
  const shards = await openShards(t)
  const { send } = await serve(t, shards)
  const operations = Array(5000).fill({ op: 'put', key: 'a', value: '' })
  const { json } = await send('POST /v1/batch?idempotencyTtl=1', { operations }, { 'idempotency-key': 'k' })
  assert.equal(new Set(json.results.map(({ revision }: { revision: number }) => revision)).size, 5000)
  const store = shards.stores[0]!
  while (store.owner.count(288) > 0) await sleep(20)
  assert.equal(store.stats().keysLive, 1)
})

test('a pattern pages through more keys than one request reads, in both directions', async (t) => {
  const { send } = await serve(t, await openShards(t))
  const keys = Array.from({ length: 12_000 }, (_, i) => `k${String(i).padStart(5, '0')}`)
  for (let start = 0; start < keys.length; start += 1000) {
    const operations = keys.slice(start, start + 1000).map((key) => ({ op: 'put', key, value: '' }))
    assert.equal((await send('POST /v1/batch', { operations })).status, 200)
  }
  for (const [match, expected] of [
    ['*[09]99', keys.filter((key) => /[09]99$/.test(key))],
    ['k11999', ['k11999']],
    ['k00000', ['k00000']],
  ] as const) {
    for (const reverse of [false, true]) {
      const found: string[] = []
      for (let cursor = ''; ; ) {
        const query = `keysOnly&limit=10&reverse=${reverse}&match=${encodeURIComponent(match)}`
        const { json } = await send(`GET /v1/kv?${query}${cursor}`)
        found.push(...json.entries.map(({ key }: { key: string }) => key))
        if (json.cursor === null) break
        cursor = `&cursor=${json.cursor}`
      }
      assert.deepEqual(reverse ? found.reverse() : found, expected)
    }
  }
  assert.equal((await send('GET /v1/kv?match=*')).status, 400)
})
