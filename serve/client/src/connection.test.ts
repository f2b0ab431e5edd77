/**
 * Tests of the WebSocket transport: slow calls, pings, cancellation, flow control, HTTP fallback and leader routing.
 */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { type ClusterNode, fields, route } from '@orbitkv/http'
import { collect, openShards, serve, textOf, until } from '@orbitkv/http/suite'
import { routingErrors } from '@orbitkv/routing'
import * as v from 'valibot'
import { clientOf, proxyTo, testBoth } from './client-suite.ts'
import { createClient } from './index.ts'

const slowCall = { method: 'POST', path: '/v1/slow' } as const

/** A route that replies when the test says so. */
function slowRoute() {
  const calls: { readonly timeout: number | undefined; finish(): void }[] = []
  const slow = route({
    ...slowCall,
    name: 'slow',
    summary: 'Wait',
    query: v.strictObject(fields.writeQuery),
    reply: v.string(),
    handle: ({ query }) =>
      new Promise((resolve) => calls.push({ timeout: query.timeout, finish: () => resolve({ json: 'done' }) })),
  })
  return { calls, routes: [slow] }
}

test('slow calls share one connection, delay no other call and are sent once', async (t) => {
  const { calls, routes } = slowRoute()
  const { url, api } = await serve(t, await openShards(t), { routes, limits: { requestMsMax: 400 } })
  const db = await clientOf(t, url, { attemptTimeout: 2000 })
  const slow = Array.from({ length: 100 }, () => db.api.write(slowCall))
  await until(() => calls.length >= 100)
  await db.put('a', '1')
  await sleep(2500)
  assert.deepEqual([calls.length, api.webSockets], [100, 1])
  assert.ok(calls.every(({ timeout = 0 }) => timeout > 30_000))
  for (const call of calls) call.finish()
  assert.deepEqual(await Promise.all(slow), Array(100).fill('done'))
})

test('a slow call leaves a node that says that it is not ready', async (t) => {
  const shards = await openShards(t)
  const [stuck, healthy] = [slowRoute(), slowRoute()]
  const first = await serve(t, shards, { routes: stuck.routes, info: { notReady: () => 'it is cut off' } })
  const second = await serve(t, shards, { routes: healthy.routes })
  const db = await clientOf(t, [first.url, second.url], { attemptTimeout: 400 })
  const slow = db.api.write(slowCall)
  await until(() => healthy.calls.length === 1)
  healthy.calls[0]!.finish()
  assert.deepEqual([await slow, stuck.calls.length], ['done', 1])
})

test('a client stays with a node that asks for a pause, and leaves one that refuses without naming one', async (t) => {
  const shards = await openShards(t)
  const refusals = [{ max: 1, waitMs: 1 }, { max: 1, waitMs: 1 }, { max: 1 }]
  const tried: string[] = []
  function serveAs(name: string) {
    function handle() {
      tried.push(name)
      if (refusals.length > 0) throw routingErrors.overloaded(refusals.shift())
      return { json: 'done' }
    }
    return serve(t, shards, {
      routes: [route({ ...slowCall, name: 'slow', summary: 'Refuse', reply: v.string(), handle })],
    })
  }
  const db = await clientOf(t, [(await serveAs('first')).url, (await serveAs('second')).url])
  assert.equal(await db.api.call(slowCall), 'done')
  assert.deepEqual(tried, ['first', 'first', 'first', 'second'])
})

test('a server that stops answers its calls first, and refuses the others as not run', async (t) => {
  const { calls, routes } = slowRoute()
  const shards = await openShards(t)
  const [first, second] = [await serve(t, shards, { routes }), await serve(t, shards)]
  const db = await clientOf(t, [first.url, second.url], { retryWrites: false })
  const slow = db.api.write(slowCall)
  await until(() => calls.length === 1)
  const closing = first.api.close(60_000)
  assert.equal(await db.put('a', ''), 1)
  calls[0]!.finish()
  assert.equal(await slow, 'done')
  await closing
})

test('a stream that is not read stops at its credit, and ends on the server when it is closed', async (t) => {
  let [produced, isEnded] = [0, false]
  async function* events() {
    try {
      for (;;) yield { event: 'tick', id: String(++produced), data: 'x'.repeat(1024) }
    } finally {
      isEnded = true
    }
  }
  const endless = route({
    method: 'GET',
    path: '/v1/ticks',
    name: 'ticks',
    summary: 'Tick',
    reply: 'events',
    handle: () => ({ events }),
  })
  const db = await clientOf(t, (await serve(t, await openShards(t), { routes: [endless] })).url)
  const stream = db.api.subscribe({ method: 'GET', path: '/v1/ticks' }, String)
  await stream.ready
  await db.put('a', '')
  assert.equal(produced, 256)
  assert.equal((await collect(stream, 1000)).length, 1000)
  await until(() => isEnded)
  assert.ok(produced < 1300)
})

test('an aborted call ends at once, and the connection goes on', async (t) => {
  const { calls, routes } = slowRoute()
  const db = await clientOf(t, (await serve(t, await openShards(t), { routes })).url)
  const controller = new AbortController()
  const slow = db.api.write(slowCall, { signal: controller.signal })
  await until(() => calls.length === 1)
  const unsent = db.put('a', '', { signal: controller.signal })
  const other = db.put('b', '')
  controller.abort(new Error('enough'))
  await Promise.all([assert.rejects(slow, /enough/), assert.rejects(unsent, /enough/), other])
  calls[0]!.finish()
  assert.deepEqual([await db.has('a'), await db.has('b')], [false, true])
})

test('behind a proxy that refuses the upgrade, the client uses HTTP until it stops refusing', async (t) => {
  const server = await serve(t, await openShards(t))
  const proxy = await proxyTo(t, server)
  proxy.refusesUpgrades = true
  const db = await clientOf(t, proxy.url)
  const watching = collect(db.watch(), 1)
  await db.put('a', '1')
  assert.deepEqual([textOf((await watching)[0]?.value), server.api.webSockets], ['1', 0])
  proxy.refusesUpgrades = false
  await until(async () => (await db.has('a')) && server.api.webSockets === 1)
})

test('on a slow network, a large value is not taken for silence in either direction', async (t) => {
  const server = await serve(t, await openShards(t))
  const proxy = await proxyTo(t, server)
  const db = await clientOf(t, proxy.url, { attemptTimeout: 1000, retryWrites: false })
  proxy.pauseMs = 100
  await db.put('a', new Uint8Array(1_000_000).fill(7))
  assert.equal((await db.get('a'))?.filter((byte) => byte === 7).length, 1_000_000)
})

test('a request that is too large for a frame gets its own refusal', async (t) => {
  const { url, api } = await serve(t, await openShards(t), { limits: { bodyBytesMax: 2 ** 22 } })
  const db = await clientOf(t, url)
  const results = await Promise.allSettled(
    [3, 5, 0].map((mebibytes) => db.put('a', new Uint8Array(mebibytes * 2 ** 20))),
  )
  assert.deepEqual(
    results.map((result) => (result.status === 'rejected' ? result.reason.code : 'written')),
    ['engine.value_too_large', 'http.body_too_large', 'written'],
  )
  assert.equal(api.webSockets, 1)
})

test('an idle client lets its program exit, and a busy one does not', async (t) => {
  const { url } = await serve(t, await openShards(t))
  const script = `const db = await (await import('${import.meta.resolve('./index.ts')}')).connect('${url}'); db.put('a', '').then(console.log)`
  const { stdout } = await promisify(execFile)(process.execPath, [
    '--conditions=orbit-source',
    '--input-type=module',
    '-e',
    script,
  ])
  assert.equal(stdout, '1\n')
})

test('a server before 0.11.0 gets one clear error, from connect and from the first call of a lazy client', async (t) => {
  const server = createServer(({ url }, response) => {
    const error = { status: 404, code: 'http.no_such_route', message: 'no such route', retry: 'no', details: {} }
    const isKnown = url === '/v1/cluster'
    response.writeHead(isKnown ? 200 : 404).end(JSON.stringify(isKnown ? { nodes: [], clusterVersion: 8 } : { error }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const refusal = { code: 'client.unsupported', message: /release 0\.11\.0 or later/ }
  await assert.rejects(clientOf(t, url), refusal)
  const lazy = createClient(url, { transport: 'http' })
  t.after(() => lazy.close())
  await assert.rejects(lazy.put('a', ''), refusal)
})

/** Starts three nodes. Node n1 leads the shard that owns key `b`, and n2 leads the shard that owns key `a`. */
async function startCluster(t: TestContext, idOf: (node: string) => string = () => 'cluster') {
  const shards = await openShards(t, 2)
  const nodes: ClusterNode[] = []
  const leaders = ['n1', 'n2']
  const ids = ['n0', 'n1', 'n2']
  const servers = await Promise.all(
    ids.map((self) => {
      const cluster = () => ({ id: idOf(self), self, shards: leaders.map((leader, id) => ({ id, leader })) })
      return serve(t, shards, { nodes, info: { cluster } })
    }),
  )
  nodes.push(...servers.map(({ url }, index) => ({ id: ids[index]!, url })))
  const db = await clientOf(t, servers[0]!.url)
  const nodeThatServes = async (call: () => Promise<unknown>): Promise<number> => {
    for (const { replies } of servers) replies.length = 0
    await call()
    return servers.findIndex(({ replies }) => replies.some((name) => name !== 'cluster'))
  }
  return { db, servers, leaders, nodeThatServes }
}

testBoth('requests go to the leader of their slot, and follow a failover', async (t) => {
  const { db, servers, leaders, nodeThatServes } = await startCluster(t)
  await until(async () => (await nodeThatServes(() => db.put('a', ''))) === 2)
  await until(async () => (await nodeThatServes(() => db.get('b'))) === 1)
  assert.equal(await nodeThatServes(() => db.batch().put('a', '').commit()), 2)
  assert.equal(await nodeThatServes(() => db.get('a', { consistency: 'eventual' })), 0)
  leaders[1] = 'n1'
  await servers[2]!.api.close()
  await until(async () => (await nodeThatServes(() => db.put('a', ''))) === 1)
})

test('an advertised address that is dead, or of another cluster, gets no request', async (t) => {
  const { db, servers, nodeThatServes } = await startCluster(t, (node) => (node === 'n2' ? 'other' : 'cluster'))
  await servers[1]!.api.close()
  await db.put('a', '')
  await until(() => servers[2]!.replies.includes('cluster'))
  for (const key of 'abab') assert.equal(await nodeThatServes(() => db.put(key, '')), 0)
})
