/** The work of every HTTP route, on every backend, while unrelated keys, deleted keys and a key's versions grow tenfold. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hostShards, serve, type TestServer } from '@orbitkv/http/suite'
import {
  ByteWriter,
  type PackedOperation,
  packedReadPath,
  packedScanPath,
  packedSpanPath,
  packedWritePath,
  writeOperation,
} from '@orbitkv/wire'
import { assertNoGrowth, type Requests, uncovered } from './requests.ts'
import { backends, openCounted } from './work.ts'

function packed(operation: PackedOperation<string>): Uint8Array {
  const writer = new ByteWriter(64)
  writeOperation(writer, 0, operation)
  return writer.written()
}

function requestsOf({ send: sendAny, url }: TestServer): Requests {
  async function send(line: string, body?: unknown) {
    const { status, text, json } = await sendAny(line, body)
    assert.ok(status < 300, `${line}: ${text}`)
    return json
  }
  const snapshot = async (): Promise<string> => (await send('GET /v1/snapshot')).snapshot
  const inOrder =
    (...lines: string[]) =>
    async () => {
      for (const line of lines) await send(line)
    }
  const put = { op: 'put', key: 'own/3', value: 'v' }
  return {
    'put+get+delete': inOrder('PUT /v1/kv/own/new', 'GET /v1/kv/own/new', 'DELETE /v1/kv/own/new'),
    range: inOrder(
      'GET /v1/kv?prefix=own/',
      'GET /v1/kv?gte=own/5&limit=2',
      'GET /v1/kv?lt=own/6&limit=2&reverse=true',
    ),
    async 'snapshot and reads at it'() {
      const token = await snapshot()
      await inOrder(
        'PUT /v1/kv/own/3',
        `GET /v1/kv?prefix=own/&snapshot=${token}`,
        `GET /v1/kv/own/3?snapshot=${token}`,
      )()
    },
    'history of the newest versions': inOrder('GET /v1/history/hot?limit=10'),
    'history of the oldest versions': inOrder('GET /v1/history/hot?limit=10&cursor=h.100'),
    batch: () => send('POST /v1/batch', { operations: [put, { op: 'get', key: 'hot' }] }),
    async transaction() {
      const conditions = [
        { key: 'hot', exists: true },
        { range: { prefix: 'own/' }, count: 10, snapshot: await snapshot() },
      ]
      await send('POST /v1/txn', { conditions, operations: [put] })
    },
    async keyspace() {
      const keyspace = { name: 'users' }
      const indexes = [{ name: 'byAge', version: 1, unique: false, source: 1 }]
      await send('POST /v1/keyspace', { action: 'declare', keyspace, indexes })
      await send('POST /v1/keyspace', { action: 'describe', keyspace })
    },
    listKeyspaces: inOrder('GET /v1/keyspaces'),
    checkRights: () => send('POST /v1/rights', { checks: [{ command: 'get', key: 'hot' }] }),
    packedRead: () => send(`POST ${packedReadPath}`, packed({ op: 'get', key: 'hot' })),
    packedScan: () =>
      send(`POST ${packedScanPath}`, packed({ op: 'scan', key: '', scan: { prefix: 'own/', limit: 8 } })),
    packedSpan: () => send(`POST ${packedSpanPath}`, packed({ op: 'put', key: 'own/3', value: 'v' })),
    packedWrite: () => send(`POST ${packedWritePath}`, packed({ op: 'put', key: 'own/3', value: 'v' })),
    'grantLease+getLease+keepLeaseAlive+revokeLease': inOrder(
      'PUT /v1/leases/7?ttl=600000',
      'PUT /v1/kv/own/leased?lease=7',
      'GET /v1/leases/7',
      'POST /v1/leases/7/keepalive',
      'DELETE /v1/leases/7',
    ),
    async 'watch from a recent cursor'() {
      const cursor = await snapshot()
      await send('PUT /v1/kv/hot')
      const { body } = await fetch(`${url}/v1/watch?key=hot&cursor=${cursor}`)
      for await (const chunk of body!) if (Buffer.from(chunk).includes('event: put')) break
    },
    async 'streams from a recent cursor'() {
      const requests = [['GET', `/v1/watch?key=hot&cursor=${await snapshot()}`, {}]]
      await send('PUT /v1/kv/hot')
      const { body } = await fetch(`${url}/v1/streams`, { method: 'POST', body: JSON.stringify({ requests }) })
      for await (const chunk of body!) if (Buffer.from(chunk).includes('"event":"put"')) break
    },
    'issueToken+revokeToken': async () =>
      send('POST /v1/tokens/revoke', { token: (await send('POST /v1/tokens', { rules: ['+@read'] })).token }),
    'live+ready+cluster+stats': inOrder('GET /livez', 'GET /readyz', 'GET /v1/cluster', 'GET /v1/stats'),
  }
}

for (const backend of backends) {
  test(`no route's work grows with data that it does not return on ${backend}`, async (t) => {
    const store = await openCounted(backend)
    const server = await serve(t, hostShards(t, [store]))
    const requests = requestsOf(server)
    const names = server.api.routes.map(({ name }) => name)
    // The document is generated from the routes alone.
    assert.deepEqual(uncovered(names, requests), ['openApi'])
    const keys = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`)
    const putAll = (all: string[]) => Promise.all(all.map((key) => store.put(key, 'v')))
    await putAll(keys('own/', 10))
    let round = 0
    await assertNoGrowth(requests, async (units) => {
      await putAll(Array(400 * units).fill('hot'))
      const dead = keys(`own/5/dead${++round}/`, 500 * units)
      await putAll(dead)
      await Promise.all(dead.map((key) => store.delete(key)))
      await putAll([...keys(`before${round}/`, 500 * units), ...keys(`past${round}/`, 500 * units)])
    })
  })
}
