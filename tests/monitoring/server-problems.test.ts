/**
 * Causes each condition of a single server that has an alert, checks what the operator is told, and applies the runbook's
 * remedy. cluster-problems.ts does the same for a cluster.
 */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, globSync, readFileSync, renameSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { makeAuthority } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, type RunOptions, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { nodeFlags } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { assertFires, firingAlerts, highest, noPromtool, scrape } from './prometheus.ts'
import { noSickDisk, sickDisk } from './sick-disk.ts'

preferThisProcess()

/** The `skip` option of tests that are too long for `test:system`. */
const longRunOnly = noPromtool || (process.env.TEST_ALERTS !== '1' && 'npm run test:alerts runs it')

async function serve(t: TestContext, args: readonly string[], options: RunOptions) {
  const server = await startServer(['--data', 'data', '--http-port', '0', ...args], options)
  const redis = new Redis(server.url, { retryStrategy: null }).on('error', () => undefined)
  t.after(() => server.stop('SIGKILL'))
  const { url } = server.listeners.http
  const metrics = () => scrape({ server: server.listeners.metrics })
  const status = async (): Promise<[health: string, problems: string]> => {
    const { health, nodes } = JSON.parse(await (await fetch(`${url}/v1/status`)).text())
    return [health, nodes[0].problems.map(({ text }: { text: string }) => text).join('; ')]
  }
  return {
    ...server,
    redis,
    http: url,
    metrics,
    status,
    readiness: async () => (await fetch(server.listeners.metrics.replace('/metrics', '/readyz'))).text(),
    logs: (pattern: RegExp) => server.run.says(pattern, 'stderr'),
    /** Scrapes until a matching series is above a value. */
    until: (pattern: RegExp, above = 0) =>
      eventually(() => metrics().then((series) => (highest(series, pattern) > above ? series : undefined))),
  }
}

test('a slow, hung or failed disk', { skip: noPromtool || noSickDisk }, async (t) => {
  const folder = temporaryFolder(t).path
  const disk = sickDisk(folder)
  const start = () => serve(t, ['--workers', '2', '--drain-timeout', '1s'], { folder, env: disk.env })
  let server = await start()
  await server.redis.set('acknowledged', 'v')

  await t.test('a sound server raises no alert', async () => {
    // The machine's own disk may well be nearly full.
    assert.deepEqual(
      firingAlerts(await server.metrics()).filter((alert) => alert !== 'OrbitDiskHigh'),
      [],
    )
    assert.deepEqual(await server.status(), ['healthy', ''])
  })

  await t.test('a slow disk is reported, and the server stays ready', async () => {
    const before = await server.metrics()
    disk.set({ delayMs: 1100 })
    const slow = await eventually(async () => {
      await Promise.all(['a', 'b'].map((key) => server.redis.set(key, 'v')))
      const series = await server.metrics()
      // A scrape can see the problem before the periodic check has logged it.
      const isLogged = server.run.stderr.includes('kind=disk-slow')
      return isLogged && highest(series, /^orbit_node_problem.*disk-slow/) > 0 ? series : undefined
    })
    assert.match((await server.status()).join(': '), /^degraded: its disk is slow: a sync takes/)
    assert.equal(await server.readiness(), 'ok\n')
    assertFires(['OrbitNodeProblem/disk-slow', 'OrbitWriteLatencyHigh'], slow, before)
    disk.set()
    await server.logs(/warn .* kind=disk-slow.*the problem has ended kind=disk-slow/s)
  })

  await t.test('a hung disk is reported although no write completes', async () => {
    disk.set({ hangs: true })
    const put = fetch(`${server.http}/v1/kv/waiting`, { method: 'PUT', body: 'v' }).catch(() => undefined)
    assertFires(['OrbitWriteLatencyHigh'], await server.until(/^orbit_disk_sync_pending_seconds/, 0.5))
    await server.logs(/warn .* kind=disk-hung problem="its disk hangs: a sync has been pending for/)
    assert.match(await server.readiness(), /^not ready: its disk hangs/)
    assert.match((await server.status()).join(': '), /^failed: its disk hangs/)
    assertFires(['OrbitDiskFailing/disk-hung'], await server.metrics())

    const { signal, stderr } = await server.stop('SIGTERM')
    assert.equal(signal, 'SIGKILL')
    assert.match(stderr, /error cannot stop cleanly: the disk hangs/)
    assert.notEqual((await put)?.ok, true)
    assertFires(['OrbitNodeDown', 'OrbitAllNodesDown'], await server.metrics())
  })

  await t.test('a failed sync is reported until the server is restarted', async () => {
    disk.set()
    server = await start()
    disk.set({ fails: true })
    await assert.rejects(server.redis.set('refused', 'v'))
    disk.set()
    await server.logs(/warn .* kind=disk-failed problem="its disk fails: (sync|write) of .*EIO/)
    await eventually(async () => /^failed: a write to its disk failed/.test((await server.status()).join(': ')))
    assert.match(await server.readiness(), /^not ready: shard \d cannot write/)
    const series = await server.metrics()
    assert.equal(highest(series, /^orbit_disk_errors_total/), 1)
    assertFires(['OrbitStoreFailed', 'OrbitDiskFailing/disk-failed'], series)

    assert.doesNotMatch((await server.stop()).stderr, /has ended kind=disk-failed/)
    await orbitOk(['verify', '--data', 'data'], { folder })
    server = await start()
    assert.deepEqual(await server.status(), ['healthy', ''])
    assert.deepEqual([await server.redis.get('acknowledged'), await server.redis.set('refused', 'v')], ['v', 'OK'])
  })

  await t.test('a second signal ends a server whose disk hangs', async () => {
    disk.set({ hangs: true })
    server.redis.set('waiting', 'v').catch(() => undefined)
    await server.until(/^orbit_disk_sync_pending_seconds/, 1)
    server.run.child.kill('SIGTERM')
    await server.logs(/info {2}stopping/)
    assert.equal((await server.stop('SIGTERM')).signal, 'SIGKILL')
  })
})

test('a crash loop, a full quota and damage', { skip: longRunOnly }, async (t) => {
  const folder = temporaryFolder(t).path
  // Each of the 32 stores gets 32 MiB of the quota.
  const start = (quotaGb: string) =>
    serve(t, [], { folder, env: { ORBIT_SERVER_SHARDS: '32', ORBIT_PERSISTENCE_MMAP_FILE_SIZE_GB: quotaGb } })
  let server = await start('1')

  await t.test('a store at its quota is reported while the disk has room', async () => {
    const value = Buffer.alloc(MiB / 2, 'v')
    await assert.rejects(async () => {
      for (let key = 0; key < 100; key++) await server.redis.set(`{one}${key}`, value)
    }, /file_size_gb/)
    await server.logs(/warn .* kind=quota problem=".*raise persistence.mmap.file_size_gb/)
    assert.match((await server.status()).join(': '), /^degraded: a store has used up its quota/)
    assertFires(['OrbitQuotaHigh', 'OrbitNodeProblem/quota'], await server.metrics())
    await server.stop('SIGKILL')
    server = await start('2')
    assert.deepEqual([await server.redis.set('{one}more', value), await server.status()], ['OK', ['healthy', '']])
  })

  await t.test('the third crash is reported, and a clean stop ends the report', async () => {
    await server.stop('SIGKILL')
    server = await start('2')
    assert.deepEqual(await server.status(), ['healthy', ''])
    await server.stop('SIGKILL')
    server = await start('2')
    await server.logs(/warn .* kind=crash-loop/)
    assert.match((await server.status()).join(': '), /^degraded: it was restarted after a crash 3 times/)
    assertFires(['OrbitNodeProblem/crash-loop'], await server.metrics())
  })

  await t.test('damage is reported', async () => {
    const segments = globSync(join(folder, 'data/shard-*/*/*.log'))
    const file = segments.find((path) => readFileSync(path).includes('{one}0'))!
    writeFileSync(file, readFileSync(file).subarray(0, 4096).fill(0, 1024), { flag: 'r+' })
    assert.equal((await orbit(['verify', '--url', server.url], { folder })).code, 5)
    await server.logs(/warn .* kind=damaged/)
    assertFires(['OrbitStoreDamaged', 'OrbitNodeProblem/damaged'], await server.metrics())
    await server.stop()
    assert.equal(existsSync(join(folder, 'data/running')), false)
  })
})

test('a full disk is reported until it has room again', { skip: noPromtool }, async (t) => {
  const folder = temporaryFolder(t).path
  if (spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=64m', 'tmpfs', folder]).status !== 0) {
    return t.skip('mounting a tmpfs needs root')
  }
  t.after(() => spawnSync('umount', ['--lazy', folder]))
  const server = await serve(t, [], { folder })
  assert.deepEqual(await server.status(), ['healthy', ''])
  writeFileSync(join(folder, 'other'), Buffer.alloc(statfsSync(folder).bavail * statfsSync(folder).bsize - 7 * MiB))
  await server.logs(/warn .* is more than 85% full/)
  assertFires(['OrbitDiskHigh'], await server.metrics())
  assert.throws(() => writeFileSync(join(folder, 'other'), Buffer.alloc(64 * MiB)), { code: 'ENOSPC' })
  await server.logs(/warn .* kind=disk-full/)
  assertFires(['OrbitDiskHigh', 'OrbitNodeProblem/disk-full'], await server.metrics())
  rmSync(join(folder, 'other'))
  await server.logs(/the problem has ended kind=disk-full/)
})

test('handshakes raise no alert, but refused writes do', {
  skip: noPromtool,
}, async (t) => {
  const folder = temporaryFolder(t).path
  const env = { ORBIT_STORE_INDEX_BYTES_MAX: '1MiB' }
  const server = await serve(t, [], { folder, env })
  const before = await server.metrics()
  await assert.rejects(server.redis.call('CLIENT', 'MAINT_NOTIFICATIONS', 'ON'))
  const alerts = firingAlerts(await server.metrics(), before).filter((alert) => !/DiskHigh|Latency/.test(alert))
  assert.deepEqual(alerts, [])

  await assert.rejects(async () => {
    for (let round = 0; ; round++) await server.redis.mset(Array.from({ length: 4000 }, (_, key) => `${round}:${key}`))
  }, /index_bytes_max/)
  await server.logs(/warn .*refused writes with engine\.index_full.*index_bytes_max/)
  assert.match(await (await fetch(`${server.http}/v1/status`)).text(), /"healthy".*refused writes/)
  assertFires(['OrbitWritesRefused/writes-refused'], await server.metrics())
})

test('load beyond the thresholds, and copies that fail', { skip: longRunOnly }, async (t) => {
  const folder = temporaryFolder(t).path
  const path = (name: string): string => join(folder, name)
  const thresholds = { read_latency_p95: '"1ms"', memory_usage: '"0.01%"', disk_usage: '"0%"', archive_backlog: 1 }
  const settings = Object.entries(thresholds).map(([signal, value]) => `${signal}_threshold = ${value}\n`)
  writeFileSync(path('orbit.toml'), `[monitoring.alerts]\n${settings.join('')}`)
  const archive = `[archive]\nclickhouse = "http://127.0.0.1:${await freePort()}"\n`
  writeFileSync(path('orders.toml'), `[instruments."*"]\ntick = "1"\nlot = "1"\n${archive}`)
  writeFileSync(path('days'), '0')
  const server = await serve(t, ['--orders=orders.toml', '--orders-port=0'], {
    folder,
    env: {
      ORBIT_BACKUP_TARGET: path('copies/backups'),
      ORBIT_DATA_TIERING_ENABLED: 'true',
      ORBIT_DATA_TIERING_WARM_DIRECTORY: path('copies/warm'),
      DAYS_AHEAD_FILE: path('days'),
    },
    nodeFlags: [...nodeFlags, `--import=${import.meta.resolve('../tiering/fast-forward.ts')}`],
  })

  await t.test('slow reads, errors, memory and disk use', async () => {
    await server.redis.set('key', 'v')
    const before = await server.metrics()
    const keys = Array.from({ length: 50_000 }, (_, index) => `key:${index}`)
    for (let count = 0; count < 3; count++) await server.redis.mget(keys)
    await assert.rejects(server.redis.incr('key'))
    const alerts = ['OrbitReadLatencyHigh', 'OrbitErrorRateHigh', 'OrbitMemoryHigh', 'OrbitDiskHigh']
    assertFires(alerts, await server.metrics(), before)
  })

  await t.test('an archive that does not answer', async () => {
    const order = { type: 'place', instrument: 'X', user: 'ann', side: 'buy', price: '1', quantity: '1' }
    const commands = [1, 2].flatMap((id) => [
      { ...order, clientOrderId: `order-${id}` },
      { type: 'cancel', instrument: 'X', user: 'ann', clientOrderId: `order-${id}` },
    ])
    const reply = await fetch(`${server.http}/v1/orders/batch`, { method: 'POST', body: JSON.stringify({ commands }) })
    assert.match(await reply.text(), /cancelled.*cancelled/)
    assertFires(['OrbitArchiveBacklog'], await server.until(/^orbit_orders_archive_backlog/, 1))
    assertFires(['OrbitNodeWarning/archive-failing'], await server.until(/^orbit_node_warning.*archive-failing/))
  })

  await t.test('a volume for backups and the warm tier that goes away and returns', async () => {
    await orbitOk(['backup', '--url', server.url, '--full'], { folder })
    renameSync(path('copies'), path('away'))
    writeFileSync(path('copies'), '')
    await server.redis.set('unsaved', 'v')
    let days = 0
    const failing = await eventually(async () => {
      writeFileSync(path('days'), String(++days))
      const series = await server.metrics()
      return highest(series, /^orbit_tier_failing/) > 0 ? series : undefined
    })
    assertFires(['OrbitBackupStale', 'OrbitTierFailing'], failing)
    rmSync(path('copies'))
    renameSync(path('away'), path('copies'))
    await eventually(async () => {
      await server.redis.set('saved', 'v')
      return highest(await server.metrics(), /^orbit_backup_age_seconds/) < 60
    })
  })
})

test('clients that keep being rejected', { skip: longRunOnly }, async (t) => {
  const server = await serve(t, [], { folder: temporaryFolder(t).path, env: { ORBIT_REDIS_CLIENTS_MAX: '1' } })
  await server.redis.ping()
  const series = await eventually(async () => {
    await orbit(['get', 'key', '--url', server.url])
    const now = await server.metrics()
    return highest(now, /^orbit_node_warning.*clients-refused/) > 0 ? now : undefined
  })
  assertFires(['OrbitNodeWarning/clients-refused'], series)
  assert.deepEqual(await server.status(), ['healthy', ''])
})

test('a certificate that is about to expire', { skip: longRunOnly }, async (t) => {
  const folder = temporaryFolder(t).path
  const { certificateFile, keyFile } = makeAuthority(folder, 'ours').issue('localhost')
  const env = { ORBIT_ETCD_TLS_CERT_FILE: certificateFile, ORBIT_ETCD_TLS_KEY_FILE: keyFile }
  const server = await serve(t, ['--etcd-port=0'], { folder, env })
  assertFires(['OrbitCertificateExpiring'], await server.metrics())
  spawnSync('openssl', [
    'req',
    '-x509',
    '-key',
    keyFile,
    '-subj',
    '/CN=localhost',
    '-days',
    '90',
    '-out',
    certificateFile,
  ])
  const renewed = await server.until(/^orbit_certificate_expiry/, Date.now() / 1000 + 80 * 86_400)
  assert.ok(!firingAlerts(renewed).includes('OrbitCertificateExpiring'))
})
