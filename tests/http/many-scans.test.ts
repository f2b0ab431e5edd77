/** Many scans at once fit a server's budget of memory, on every protocol, and each gets its answer. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { rpc } from '@orbitkv/etcd'
import { GrpcClient } from '@orbitkv/grpc'
import { Redis } from 'ioredis'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { nodeFlags } from '../support/process.ts'

/** Together, the replies of the default count exceed the budget of buffers. */
const scanCount = Number(process.env.TEST_SCANS ?? 70)
const keys = Array.from({ length: 300 }, (_, index) => `key${index}`)
const value = Buffer.alloc(6.5 * KiB, 'v')

const times = <Result>(length: number, run: (index: number) => Result): Result[] =>
  Array.from({ length }, (_, index) => run(index))

test('scans wait for room', async (t) => {
  const env = {
    ORBIT_STORE_MEMORY_BYTES_MAX: '512MiB',
    ORBIT_SERVER_BUFFERS_BYTES_MAX: '128MiB',
    ORBIT_REDIS_BUFFERS_BYTES_MAX: '256MiB',
  }
  // The server must size its own heap.
  const options = { env, nodeFlags: nodeFlags.filter((flag) => !flag.includes('semi-space')) }
  const server = await startServer(['--data', temporaryFolder(t).path, '--http-port=0', '--etcd-port=0'], options)
  t.after(() => server.stop('SIGKILL'))
  async function assertFit(scans: readonly Promise<number>[]): Promise<void> {
    assert.deepEqual(new Set(await Promise.all(scans)), new Set([keys.length]))
    assert.match(
      await (await fetch(server.listeners.metrics)).text(),
      /^orbit_clients_dropped_total\{reason="buffers"\} 0$/m,
    )
    if (process.platform !== 'linux') return
    const peakMiB = Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${server.pid}/status`, 'utf8'))?.[1]) / 1024
    t.diagnostic(`peak: ${Math.round(peakMiB)} MiB`)
    assert.ok(peakMiB < 512, `${peakMiB} MiB`)
  }

  await t.test('of the client', async (t) => {
    const clients = await Promise.all(
      times(10, () => connect(server.listeners.http.url, { timeout: 300_000, attemptTimeout: 300_000 })),
    )
    t.after(() => Promise.all(clients.map((client) => client.close())))
    await Promise.all(keys.map((key) => clients[0].put(key, value)))
    await assertFit(times(scanCount, async (index) => (await clients[index % 10].page({ limit: 1000 })).entries.length))
    await assertFit(times(scanCount, async (index) => (await clients[index % 10].getMany(keys)).length))
  })

  await t.test('of batches of gets', async () => {
    const body = JSON.stringify({ operations: keys.map((key) => ({ op: 'get', key })) })
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
    const read = async (): Promise<string> => (await fetch(`${server.listeners.http.url}/v1/batch`, request)).text()
    await assertFit(times(scanCount, async () => JSON.parse(await read()).results.length))
  })

  await t.test('of Redis', async (t) => {
    const clients = times(
      scanCount,
      () => new Redis(server.url, { retryStrategy: null, enableReadyCheck: false, connectTimeout: 120_000 }),
    )
    t.after(() => clients.map((client) => client.disconnect()))
    await Promise.all(clients.map((client) => client.ping()))
    await clients[0].rpush('list', ...keys.map(() => value.subarray(KiB)))
    await assertFit(clients.map(async (client) => (await client.lrangeBuffer('list', 0, -1)).length))
  })

  await t.test('of etcd', async (t) => {
    const clients = times(10, () => new GrpcClient(server.listeners.etcd.url))
    t.after(() => clients.map((client) => client.close()))
    await Promise.all(keys.map((key) => clients[0].call(rpc.put, { key: Buffer.from(key), value })))
    const range = { key: Buffer.from('k'), range_end: Buffer.from('l') }
    await assertFit(times(scanCount, async (index) => (await clients[index % 10].call(rpc.range, range)).kvs.length))
  })
})
