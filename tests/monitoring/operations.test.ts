/** Every request counts in the series of throughput, latency and errors. The lists come from the tables of routes and commands. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { rpc } from '@orbitkv/etcd'
import { GrpcClient, type Method } from '@orbitkv/grpc'
import { ordersMethods } from '@orbitkv/orders-api'
import { Redis } from 'ioredis'
import { connect } from 'orbitkv/client'
import { root, temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { assertFires, noPromtool, type Scrape, scrape } from './prometheus.ts'
import { noSickDisk, sickDisk } from './sick-disk.ts'

const actors = `import { defineActor } from '${import.meta.resolve('orbitkv/actors')}'
  const methods = { eat: (ctx) => ++ctx.state.meals, grow: () => void (globalThis.fat = Buffer.alloc(${128 * MiB}, 1)) }
  export const Cat = defineActor({ name: 'cat', state: () => ({ meals: 0 }), methods })`
const ten = Array.from({ length: 10 }, (_, index) => `key${index}`)
const key = Buffer.from('a')
const terms = { instrument: 'ACME', side: 'buy', price: '1', quantity: '1' } as const

function sumOf(series: Scrape, name: string): number {
  return [...series].reduce((sum, [one, value]) => (one.startsWith(`orbit_${name}{`) ? sum + value : sum), 0)
}

test('every request counts', { skip: noSickDisk || noPromtool }, async (t) => {
  const folder = temporaryFolder(t).path
  const disk = sickDisk(folder)
  writeFileSync(join(folder, 'orders.toml'), '[instruments."*"]\ntick = "1"\nlot = "1"\n')
  writeFileSync(join(folder, 'actors.mjs'), actors)
  const flags = ['--orders=orders.toml', '--orders-port=0', '--http-port=0', '--etcd-port=0', '--actors=actors.mjs']
  const server = await startServer([...flags, '--workers=2', '--data=data'], { folder, env: disk.env })
  const { listeners } = server
  const redis = new Redis(server.url)
  const db = await connect(listeners.http.url)
  const etcd = new GrpcClient(listeners.etcd.url)
  const orders = new GrpcClient(listeners.orders.url)
  t.after(() => Promise.all([redis.disconnect(), db.close(), etcd.close(), orders.close(), server.stop('SIGKILL')]))
  await redis.ping()

  const metrics = (): Promise<Scrape> => scrape({ server: listeners.metrics })
  const send = (method: string, path: string, body?: unknown): Promise<Response> =>
    fetch(listeners.http.url + path, { method, body: JSON.stringify(body) })
  async function rise(names: readonly string[], run: () => Promise<unknown>): Promise<number[]> {
    const before = await metrics()
    await run()
    const after = await metrics()
    return names.map((name) => sumOf(after, name) - sumOf(before, name))
  }
  let serial = 0
  const placements = () => ten.map(() => ({ ...terms, type: 'place', clientOrderId: `c${serial++}` }) as const)
  /** Each has its number of operations. */
  const writes: [number, () => Promise<unknown>][] = [
    [1, () => send('PUT', '/v1/kv/a', 1)],
    [10, () => send('POST', '/v1/batch', { operations: ten.map((key) => ({ op: 'put', key, value: 'v' })) })],
    [10, () => Promise.allSettled(ten.map((key) => db.put(key, 'v')))],
    [1, () => etcd.call(rpc.put, { key })],
    [1, () => etcd.call(rpc.txn, { success: [{ request_put: { key } }] })],
    [10, () => orders.call(ordersMethods.execute, { commands: placements() })],
    [10, () => send('POST', '/v1/orders/batch', { commands: placements() })],
    [1, () => send('POST', '/v1/actors/cat/tom/eat', { args: [] })],
  ]

  await t.test('each operation counts once, as a write, a point read or neither', async () => {
    const names = [
      'operations_total',
      'write_duration_seconds_count',
      'read_duration_seconds_count',
      'operation_failures_total',
    ]
    for (const [count, write] of writes) assert.deepEqual(await rise(names, write), [count, count, 0, 0], String(write))
    assert.deepEqual(await rise(names, () => db.getMany(ten)), [10, 0, 10, 0])
    assert.deepEqual(await rise(names, () => send('GET', '/v1/kv/absent')), [1, 0, 1, 0])
    assert.deepEqual(await rise(names, () => etcd.call(rpc.range, { key })), [1, 0, 1, 0])
    assert.deepEqual(await rise(names, () => db.page()), [1, 0, 0, 0])
    assert.deepEqual(await rise(names, () => send('GET', '/v1/kv?limit=x')), [1, 0, 0, 1])
  })

  await t.test("memory includes the actors' processes", async () => {
    await send('POST', '/v1/actors/cat/tom/grow', { args: [] })
    const ownBytes = 1024 * Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${server.pid}/status`, 'utf8'))?.[1])
    assert.ok(sumOf(await metrics(), 'memory_usage_bytes') > ownBytes + 128 * MiB)
  })

  await t.test('every route, method and command of keys has its series, except for monitoring', async () => {
    const sent: string[] = []
    // Some calls, such as that of a lock, wait for ever.
    const waiting = new AbortController()
    const { paths } = JSON.parse(await (await send('GET', '/v1/openapi.json')).text())
    for (const [path, methods] of Object.entries<Record<string, { operationId: string }>>(paths)) {
      for (const [method, { operationId }] of Object.entries(methods)) {
        const reply = await send(method.toUpperCase(), path.replace(/\{.*?\}/g, '1'), method === 'get' ? undefined : 0)
        await reply.body?.cancel()
        sent.push(`http|${operationId}`)
      }
    }
    for (const [protocol, client, methods] of [
      ['etcd', etcd, rpc],
      ['orders', orders, ordersMethods],
    ] as const) {
      for (const method of Object.values(methods) as Method<object, unknown>[]) {
        client.call(method, {}, waiting.signal).catch(() => {})
        sent.push(`${protocol}|${method.path.split('/').at(-1)?.replace('ExecuteStream', 'Execute')}`)
      }
    }
    for (const [name, arity, flags, firstKey] of (await redis.call('command')) as [
      string,
      number,
      string[],
      number,
    ][]) {
      if (firstKey === 0 || flags.includes('blocking') || flags.includes('pubsub')) continue
      await redis.call(name, ...Array(Math.abs(arity) - 1).fill('1')).catch(() => {})
      sent.push(name)
    }
    await eventually(async () => {
      const counted = [...(await metrics()).keys()].map(
        (name) => /^orbit_operations_total.*command="(.*)"/.exec(name)?.[1],
      )
      const missing = sent.filter((name) => !counted.includes(name) && !name.startsWith('http|console'))
      assert.deepEqual(missing.sort(), ['http|live', 'http|metrics', 'http|ready', 'http|stats', 'http|status'])
      return true
    })
    waiting.abort()
  })

  await t.test('the reference has every series, with its type and labels', async () => {
    const reference = readFileSync(join(root, 'docs/operating/metrics.md'), 'utf8')
    const page = await (await fetch(listeners.metrics)).text()
    const rows = Array.from(page.matchAll(/^# TYPE (\w+) (\w+)\n(.*)/gm), ([, name, type, sample]) => {
      const labels = (sample.match(/\w+(?==")/g) ?? []).filter((label) => label !== 'le').sort()
      return `| \`${name}\` | ${type} | ${labels.map((label) => `\`${label}\``).join(', ')} |`
    })
    assert.deepEqual(
      rows.filter((row) => !reference.includes(row)),
      [],
    )
  })

  await t.test("the client's slow writes raise the alert", async () => {
    const before = await metrics()
    disk.set({ delayMs: 300 })
    await db.put('a', 'b')
    disk.set()
    assertFires(['OrbitWriteLatencyHigh'], await metrics(), before)
  })

  await t.test('each write that a failed disk refuses is a fault, also within a batch', async () => {
    const before = await metrics()
    disk.set({ fails: true })
    for (const [count, write] of writes) {
      const [faults] = await rise(['operation_faults_total'], () => write().catch(() => {}))
      assert.equal(faults, count, String(write))
    }
    assertFires(['OrbitErrorRateHigh'], await metrics(), before)
  })
})
