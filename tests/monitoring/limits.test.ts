/** A limit can be seen before it is met, and whoever it turns away is counted. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { missingOpenssl } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { makeCertificates } from '../verdict/setups.ts'
import { firingAlerts, highest, noPromtool, scrape } from './prometheus.ts'

async function serve(t: TestContext, flags: readonly string[], env = {}) {
  const server = await startServer(['--data=data', ...flags], { folder: temporaryFolder(t).path, env })
  const redis = new Redis(server.url, { retryStrategy: null }).on('error', () => {})
  t.after(() => server.stop('SIGKILL'))
  const info = async (name: string): Promise<string> => new RegExp(`^${name}:(.*)`, 'm').exec(await redis.info())![1]
  return { ...server, redis, info, metrics: () => scrape({ server: server.listeners.metrics }) }
}

for (const workers of [1, 2]) {
  test(`INFO and an alert show that maxmemory is nearly used up, on ${workers} workers`, {
    skip: noPromtool,
  }, async (t) => {
    const { redis, info, metrics } = await serve(t, [`--workers=${workers}`])
    const isFiring = async (): Promise<boolean> => firingAlerts(await metrics()).includes('OrbitMemoryHigh/maxmemory')
    await redis.config('SET', 'maxmemory', 4 * MiB)
    assert.deepEqual([await info('maxmemory_used'), await isFiring()], ['0', false])
    // These measure the process, whose heap is larger than the limit even without any key.
    for (const name of ['used_memory', 'used_memory_peak']) assert.ok(Number(await info(name)) > 4 * MiB, name)
    // The keys of each tag go to one shard, and the two tags to different ones.
    for (const tag of ['a', 'b']) {
      let count = 0
      await assert.rejects(async () => {
        for (; ; count++) await redis.set(`{${tag}}${1000 + count}`, 'v'.repeat(50_000))
      }, /OOM/)
      const bytes = count * (7 + 50_000 + 128)
      assert.equal(Number(await info('maxmemory_used')), bytes)
      assert.equal(highest(await metrics(), /^orbit_maxmemory_used_bytes/), bytes)
      assert.ok(workers * bytes > 0.95 * 4 * MiB && (await isFiring()))
      if (tag === 'b') break
      await redis.flushall()
      await eventually(async () => (await info('maxmemory_used')) === '0')
    }
    await redis.config('SET', 'maxmemory-policy', 'allkeys-lru')
    await eventually(async () => !(await isFiring()))
  })

  test(`used_memory is at least the data that counts against maxmemory, on ${workers} workers`, async (t) => {
    const { redis, info } = await serve(t, [`--workers=${workers}`])
    await redis.config('SET', 'appendfsync', 'no')
    await redis.config('SET', 'maxmemory', 512 * MiB)
    const value = Buffer.alloc(MiB / 2)
    for (let index = 0; index < 600; index++) await redis.set(`page:${index}`, value)
    assert.ok(Number(await info('used_memory')) >= 300 * MiB)
    await redis.flushall()
    await eventually(async () => (await info('maxmemory_used')) === '0')
    assert.ok(Number(await info('used_memory_peak')) >= 300 * MiB)
  })
}

test('INFO reports the durability that CONFIG SET has put in force', async (t) => {
  const { redis, info } = await serve(t, [])
  for (const [appendfsync, expected] of Object.entries({ no: 'none 0', everysec: 'interval 1', always: 'always 1' })) {
    await redis.config('SET', 'appendfsync', appendfsync)
    assert.equal(`${await info('durability')} ${await info('aof_enabled')}`, expected)
  }
})

test('a full listener counts the connections that it drops', async (t) => {
  const env = { ORBIT_REDIS_CLIENTS_MAX: '3', ORBIT_HTTP_CONNECTIONS_MAX: '2' }
  const { redis, listeners, metrics } = await serve(t, ['--http-port=0'], env)
  await redis.ping()
  for (const [listener, port, room] of [
    ['redis', listeners.redis.port, 2],
    ['http', listeners.http.port, 2],
    ['metrics', Number(new URL(listeners.metrics).port), 64],
  ] as const) {
    const sockets: Socket[] = Array.from({ length: room + 5 }, () =>
      connect(port, '127.0.0.1')
        .on('error', () => {})
        .resume(),
    )
    await eventually(() => sockets.filter(({ destroyed }) => destroyed).length >= 5)
    const dropped = sockets.filter(({ destroyed }) => destroyed).length
    await Promise.all(sockets.map((socket) => socket.destroyed || once(socket.end(), 'close')))
    assert.equal(highest(await metrics(), new RegExp(`^orbit_listener_dropped_total.*"${listener}"`)), dropped)
  }
})

test('a TLS port counts the connections that find no room for a handshake', { skip: missingOpenssl() }, async (t) => {
  const { certificateFile, keyFile } = makeCertificates(temporaryFolder(t).path).server
  const port = await freePort()
  const { metrics } = await serve(t, [], {
    ORBIT_REDIS_TLS_PORT: String(port),
    ORBIT_REDIS_TLS_CERT_FILE: certificateFile,
    ORBIT_REDIS_TLS_KEY_FILE: keyFile,
    ORBIT_REDIS_TLS_AUTH_CLIENTS: 'no',
  })
  const sockets: Socket[] = []
  t.after(() => sockets.map((socket) => socket.destroy()))
  // Clients that say nothing each keep one of the 1,024 places.
  while (sockets.length < 1024 + 5) {
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    sockets.push(socket.resume())
    await once(socket, 'connect')
  }
  await eventually(() => sockets.filter(({ destroyed }) => destroyed).length >= 5)
  assert.equal(highest(await metrics(), /^orbit_listener_dropped_total.*"tls"/), 5)
})
