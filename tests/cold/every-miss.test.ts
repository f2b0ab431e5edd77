/**
 * Every standard HTTP route has the same reply and effects whichever of its reads misses, on two shards and beside a
 * watch. The routes of actors and orders only send requests that those products test in the same way. Those
 * of the console read data only through Redis commands.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { compareEveryMiss, smallSegments } from '@orbitkv/engine/suite'
import { type Answer, openShards, serve } from '@orbitkv/http/suite'
import { ByteWriter, type PackedOperation, writeOperation } from '@orbitkv/wire'

/** The keys `a` and `d` are on one shard, and `b` and `c` on the other. */
const writes = [
  { op: 'put', key: 'a', value: 'new' },
  { op: 'delete', key: 'b' },
  { op: 'put', key: 'd', value: 'new', lease: 1 },
] as const
const reads = [...'abd'].map((key) => ({ op: 'get', key }) as const)
const once = { 'idempotency-key': 'k' }
const conditions = [
  { key: 'a', value: 'old' },
  { key: 'b', exists: true },
]

const samples: Readonly<Record<string, readonly [line: string, body?: unknown, headers?: Record<string, string>]>> = {
  get: ['GET /v1/kv/a'],
  put: ['PUT /v1/kv/a?ttl=1h', 'new', { ...once, 'if-match': '*' }],
  delete: ['DELETE /v1/kv/b', undefined, once],
  batch: ['POST /v1/batch', { operations: [...writes, ...reads] }],
  transaction: ['POST /v1/txn', { conditions, operations: writes }, once],
  range: ['GET /v1/kv?limit=2'],
  history: ['GET /v1/history/a'],
  snapshot: ['GET /v1/snapshot'],
  grantLease: ['PUT /v1/leases/2?ttl=1h'],
  getLease: ['GET /v1/leases/1'],
  keepLeaseAlive: ['POST /v1/leases/1/keepalive'],
  revokeLease: ['DELETE /v1/leases/1'],
  packedRead: ['POST /v1/packed/read', packed(reads)],
  packedWrite: ['POST /v1/packed/write', packed(writes), { 'orbit-sequence': 'aaaaaaaaaaaaaaaa.0.1' }],
  packedSpan: ['POST /v1/packed/span', packed(writes), { 'orbit-sequence': 'aaaaaaaaaaaaaaaa.1.1' }],
  packedScan: [
    'POST /v1/packed/scan',
    packed(
      [
        { gte: 'a', limit: 2 },
        { limit: 3, reverse: true },
      ].map((scan) => ({ op: 'scan', key: '', scan })),
    ),
  ],
  issueToken: ['POST /v1/tokens', { rules: ['~*', '+get'] }],
  revokeToken: ['POST /v1/tokens/revoke'],
  watch: ['GET /v1/watch?key=a'],
  streams: ['POST /v1/streams'],
  live: ['GET /livez'],
  ready: ['GET /readyz'],
  openApi: ['GET /v1/openapi.json'],
  cluster: ['GET /v1/cluster'],
  stats: ['GET /v1/stats'],
  listKeyspaces: ['GET /v1/keyspaces'],
  checkRights: ['POST /v1/rights', { checks: [{ command: 'get', key: 'a' }] }],
  keyspace: [
    'POST /v1/keyspace',
    {
      action: 'declare',
      keyspace: { name: 'users' },
      indexes: [{ name: 'byAge', version: 1, unique: false, source: 1 }],
    },
  ],
}

function packed(operations: readonly PackedOperation<string>[]): Uint8Array {
  const writer = new ByteWriter()
  for (const [index, operation] of operations.entries()) writeOperation(writer, index, operation)
  return writer.written()
}

/** Leaves out times and what is random. */
function comparable(text: string): string {
  return text.replace(/"(time|timeLeft|expiresAt|token|indexBytes)":[^,}]+/g, '$1')
}

/** Reads a watch until a text has occurred twice. The shards' changes interleave freely, so they are sorted. */
async function changesOf({ body }: Response, last: string): Promise<string[]> {
  let text = ''
  for await (const chunk of body!) {
    text += Buffer.from(chunk)
    if (text.split(last).length > 2 && text.endsWith('\n\n')) break
  }
  // Background work takes revisions at any time.
  return comparable(text.replace(/(?<=^data: )\[.*/gm, (part) => JSON.parse(part)[1].data))
    .replace(/"revision":\d+/g, '')
    .match(/^data: {"kind.*/gm)!
    .sort()
}

async function setUp(t: TestContext, name: string) {
  const shards = await openShards(t, 2, { log: smallSegments })
  const { send, url, internalErrors } = await serve(t, shards)
  const putAll = (keys: string, value: string, lease?: number) =>
    send('POST /v1/batch', { operations: [...keys].map((key) => ({ op: 'put', key, value, lease })) })
  const isOfTokens = name.endsWith('Token')
  await send('PUT /v1/leases/1?ttl=1h')
  const start = ['watch', 'streams'].includes(name) ? (await send('GET /v1/snapshot')).json.snapshot : ''
  await putAll('abca', 'old', 1)
  let token = isOfTokens ? (await send(...samples.issueToken)).json.token : undefined
  const watch = await fetch(`${url}/v1/watch`)

  async function act(): Promise<unknown> {
    const [line, body = token && { token }, headers] = samples[name]
    if (name === 'watch') return changesOf(await fetch(`${url}${line.slice(4)}&cursor=${start}`), '"old"')
    if (name === 'streams') {
      const requests = [['GET', '/v1/watch?key=a', { 'last-event-id': start }]]
      return changesOf(await fetch(`${url}/v1/streams`, { method: 'POST', body: JSON.stringify({ requests }) }), 'old')
    }
    const answer: Answer = await send(line, body, headers)
    assert.ok(
      answer.status < 300 && answer.json?.results?.some(({ error }: Answer['json']) => error) !== true,
      answer.text,
    )
    token = answer.json?.token ?? token
    return [answer.status, answer.headers.etag, comparable(answer.text)]
  }

  async function observe(): Promise<unknown> {
    // A token is stored on a random shard, whose revisions it shifts.
    if (isOfTokens) return (await send('GET /v1/kv/a', undefined, { authorization: `Bearer ${token}` })).status
    const repeated = samples[name][2] && (await act())
    const state = await Promise.all([send('GET /v1/kv'), send('GET /v1/leases/2')])
    await send('DELETE /v1/leases/1')
    await putAll('ab', 'end')
    return [repeated, state.map(({ text }) => comparable(text)), await changesOf(watch, '"end"'), internalErrors]
  }

  return { stores: shards.stores, act, observe }
}

test('no route depends on which of its reads miss', async (t) => {
  const { routes } = (await serve(t, await openShards(t))).api
  let misses = 0
  for (const { name } of routes) {
    await t.test(name, async (t) => {
      assert.ok(name in samples, `add a sample of ${name}`)
      misses += await compareEveryMiss(() => setUp(t, name))
    })
  }
  t.diagnostic(`${misses} misses`)
  assert.ok(misses > routes.length)
})
