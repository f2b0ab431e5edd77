/** The files around a single server change. tests/cluster/surroundings.test.ts has what it shares with a cluster node. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { makeAuthority } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { root, temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess, type RunOptions, startServer } from '../support/orbit.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { assertFires, firingAlerts, noPromtool, scrape } from './prometheus.ts'

preferThisProcess()

async function serve(t: TestContext, options: RunOptions, data = 'data') {
  const server = await startServer(['--data', data], options)
  t.after(() => server.stop('SIGKILL'))
  return { ...server, redis: new Redis(server.url, { retryStrategy: null }).on('error', () => {}) }
}

test('a server names each lost file, and its remedy keeps the data', { skip: noPromtool }, async (t) => {
  const folder = temporaryFolder(t).path
  const files = {
    'backup.key': 'ab'.repeat(32),
    'audit.log': '',
    'orders.toml': '[instruments.X]\ntick = "1"\nlot = "1"\n',
    'actors.mjs': `export * from '${new URL('../ageing/actors.ts', import.meta.url)}'`,
  }
  const writeFiles = (): void => {
    for (const [name, text] of Object.entries(files)) fs.writeFileSync(join(folder, name), text)
  }
  writeFiles()
  const env = {
    ORBIT_SERVER_SHARDS: '2',
    ORBIT_BACKUP_TARGET: 'backups',
    ORBIT_BACKUP_KEY_FILE: 'backup.key',
    ORBIT_ACCESS_AUDIT_FILE: 'audit.log',
    ORBIT_ORDERS_FILE: 'orders.toml',
    ORBIT_ORDERS_PORT: '0',
    ORBIT_ACTORS_MODULE: 'actors.mjs',
  }
  const first = await serve(t, { folder, env })
  await first.redis.hset('order', 'state', 'paid')
  for (const file of fs.globSync(`${folder}/{*.{key,log},data/**/*.{log,json}}`)) fs.rmSync(file)
  await first.run.says(/restore backup\.key_file/, 'stderr')
  for (const name of ['orders.toml', 'actors.mjs']) fs.rmSync(join(folder, name))
  for (const text of [/restore orders\.file/, /restore actors\.module/]) await first.run.says(text, 'stderr')
  await first.run.says(/was removed, moved or replaced.*restart it/, 'stderr')
  await eventually(() => fs.globSync(`${folder}/data/**/*.{log,json}`).length >= 5)
  await assert.rejects(first.redis.set('refused', ''))
  assert.equal((await fetch(new URL('/readyz', first.listeners.metrics))).status, 503)
  assertFires(['OrbitStoreFailed', 'OrbitNodeProblem/cannot-restart'], await scrape({ one: first.listeners.metrics }))
  await assert.rejects(first.redis.acl('SETUSER', 'ada'), /was removed, moved or replaced/)
  await first.redis.config('SET', 'maxclients', '500')
  await eventually(() => fs.readFileSync(join(folder, 'audit.log'), 'utf8').includes('maxclients'))
  writeFiles()
  await first.stop('SIGKILL')

  const second = await serve(t, { folder, env })
  assert.equal(await second.redis.hget('order', 'state'), 'paid')

  const unsharded = await serve(t, { folder, env: { ORBIT_HTTP_PORT: '0' } }, 'single')
  for (const { redis } of [second, unsharded]) await redis.set('invoice', 'sent')
  for (const data of ['single', 'data']) fs.rmSync(join(folder, data), { recursive: true, maxRetries: 5 })
  const removedAt = Date.now()
  for (const { run } of [second, unsharded]) await run.says(/copy the data out/, 'stderr')
  const alerts = firingAlerts(await scrape({ one: unsharded.listeners.metrics }))
  assert.ok(alerts.includes('OrbitStoreFailed') && !alerts.includes('OrbitDiskHigh'), alerts.join())
  // The server holds the last copy of the data, so it must outlast the console's next sample of the metrics.
  await eventually(async () => {
    const activity = await fetch(`${unsharded.listeners.http.url}/v1/activity`)
    return JSON.parse(await activity.text()).nodes[0].samples.at(-1).time > removedAt
  })
  assert.match(
    (await orbitOk(['export', '-', '--format', 'ndjson', '--plain', '--url', second.url])).stdout,
    /invoice.*sent/,
  )
  await orbitOk(['import', unsharded.url, '--data', 'rescued'], { folder })
  assert.match((await orbitOk(['get', 'invoice', '--data', 'rescued'], { folder })).stdout, /sent/)
})

test('a restart is judged by the configuration that it would read', async (t) => {
  const folder = temporaryFolder(t).path
  const { certificateFile, keyFile } = makeAuthority(folder, 'ours').issue('localhost')
  const configure = (name: string): void => {
    const etcd = `port = 0\ntls_cert_file = "${name}.pem"\ntls_key_file = ${JSON.stringify(keyFile)}`
    fs.writeFileSync(join(folder, 'orbit.toml'), `[redis]\nacl_file = "${name}.acl"\n[etcd]\n${etcd}\n`)
  }
  const move = (from: string, to: string): void => {
    for (const type of ['acl', 'pem']) fs.renameSync(join(folder, `${from}.${type}`), join(folder, `${to}.${type}`))
  }
  fs.writeFileSync(join(folder, 'old.acl'), 'user default on nopass ~* +@all\n')
  fs.copyFileSync(certificateFile, join(folder, 'old.pem'))
  configure('old')
  const { run } = await serve(t, { folder })
  configure('new')
  await run.says(/cannot-restart.*new\.acl.*new\.pem/, 'stderr')
  move('old', 'new')
  await run.says(/cannot reload the/, 'stderr')
  await run.says(/has ended kind=cannot-restart/, 'stderr')
})

test('backups do not count as restorable while their key file holds another key', async (t) => {
  const folder = temporaryFolder(t).path
  const writeKey = (byte: string): void => fs.writeFileSync(join(folder, 'backup.key'), byte.repeat(32))
  writeKey('ab')
  const env = { ORBIT_BACKUP_TARGET: 'backups', ORBIT_BACKUP_KEY_FILE: 'backup.key', ORBIT_BACKUP_ARCHIVE_EVERY: '1s' }
  const { run, listeners } = await serve(t, { folder, env })
  const metrics = async (): Promise<string> => (await fetch(listeners.metrics)).text()
  writeKey('cd')
  await run.says(/backup\.key_file no longer holds the key/, 'stderr')
  assert.match(await metrics(), /^orbit_backup_incomplete\S* 1$/m)
  writeKey('AB')
  await eventually(async () => /^orbit_backup_incomplete\S* 0$/m.test(await metrics()))
})

const noStrace = spawnSync('strace', ['-V']).status !== 0 && 'strace is not installed'

test('the event loop makes no call at all on the backup volume, where any could hang', {
  skip: noStrace,
}, async (t) => {
  const folder = temporaryFolder(t).path
  const trace = join(folder, 'trace')
  const wrapper = ['strace', '-D', '-y', '-s', '0', '-o', trace, '-e', 'trace=%file,%desc']
  const { url, redis } = await serve(t, { folder, wrapper, env: { ORBIT_BACKUP_TARGET: join(folder, 'volume') } })
  const startupBytes = fs.statSync(trace).size
  for (const key of ['first', 'second']) {
    await redis.set(key, 'value')
    await orbitOk(['backup', 'now', '--url', url])
  }
  assert.notDeepEqual(fs.globSync(`${folder}/volume/**/*.object`), [])
  const calls = fs.readFileSync(trace, 'latin1').slice(startupBytes)
  assert.match(calls, /\/data\//)
  assert.equal(calls.match(/.*\/volume.*/g), null)
})

test('an idle embedded store looks its files up off the event loop, and writes nothing', {
  skip: noStrace,
}, async (t) => {
  const folder = temporaryFolder(t).path
  const trace = join(folder, 'trace')
  const script = `const store = await (await import('orbitkv')).open(${JSON.stringify(`${folder}/data`)}, { backend: 'mmap' })
    console.log('open')
    process.stdin.resume()`
  const strace = ['strace', '-D', '-f', '-y', '-s', '0', '-o', trace, '-e', 'trace=%file,%desc']
  const run = new TestProcess([...strace, process.execPath, ...nodeFlags, '--input-type=module', '-e', script], {
    folder: root,
    input: null,
  })
  t.after(() => run.kill())
  await run.says(/open/)
  const startupBytes = fs.statSync(trace).size
  const calls = (pattern: RegExp): string[] =>
    fs
      .readFileSync(trace, 'latin1')
      .slice(startupBytes)
      .split('\n')
      .filter((call) => call.includes(`${folder}/data`) && pattern.test(call))
  await eventually(() => calls(/stat.*\.log"/).length >= 3)
  assert.deepEqual(calls(new RegExp(`^${run.child.pid} .*\\.(log|json)`)), [])
  assert.deepEqual(calls(/^\d+ +\w*(write|sync|rename|unlink|alloc|trunc)|O_CREAT/), [])
})
