/** What an operator does to a running server: a debug bundle, SIGHUP, the log's level and format, and the process's metrics. */

import assert from 'node:assert/strict'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

test('a server with two workers gives a bundle without secrets or keys, and reloads its users on SIGHUP', async (t) => {
  const { path } = temporaryFolder(t)
  const acl = join(path, 'users.acl')
  const admin = 'user default on >sesame ~* &* +@all\n'
  writeFileSync(acl, admin)
  const env = { ORBIT_REDIS_ACL_FILE: acl, ORBIT_REDIS_PASSWORD: 'sesame', ORBIT_CLUSTER_SECRET: 'sesame' }
  const server = await startServer(['--data', join(path, 'data'), '--workers', '2', '--http-port', '0'], {
    env: { ...env, ORBIT_ACCESS_AUDIT_FILE: join(path, 'audit.log') },
  })
  t.after(() => server.stop())
  const redis = new Redis(server.port, '127.0.0.1', { password: 'sesame' })
  t.after(() => redis.disconnect())

  // Scripts choose the first word of their errors. Those words are no labels, and leave room for the server's own.
  for (let i = 0; i < 200; i++)
    await assert.rejects(redis.eval(`return redis.error_reply('customer${i} is locked')`, 0))
  await redis.set('text', 'a')
  await assert.rejects(redis.lpop('text'), /WRONGTYPE/)

  const bundle = join(path, 'bundle')
  const command = ['debug', 'bundle', '--url', server.listeners.http.url, '--to', bundle, '--seconds', '1', '--json']
  const { files } = JSON.parse((await orbitOk(command, { env })).stdout)
  const texts = Object.fromEntries(files.map((name: string) => [name, readFileSync(join(bundle, name), 'utf8')]))
  const names = 'metrics.txt settings.toml status.json versions.json worker-0.cpuprofile worker-1.cpuprofile'
  assert.equal(files.join(' '), names)
  assert.doesNotMatch(Object.values(texts).join(), /sesame|customer\d/)
  assert.ok(JSON.parse(texts['worker-1.cpuprofile']).samples.length > 0)
  assert.match(texts['settings.toml'], /workers = 2/)
  for (const line of [
    /^orbit_errors_total\{error="WRONGTYPE"\} 1$/m,
    /^orbit_errors_total\{error="OTHER"\} 200$/m,
    /^orbit_start_time_seconds \d{10}$/m,
    /^orbit_descriptors_free \d+$/m,
    /^orbit_watches \d+$/m,
  ])
    assert.match(texts['metrics.txt'], line)
  assert.match((await orbit(command, { env })).stderr, /cli\.bundle_exists/)

  writeFileSync(acl, `${admin}user ada on >x ~* +get\n`)
  process.kill(server.pid, 'SIGHUP')
  await server.run.says(/reloaded the users/, 'stderr')
  assert.deepEqual(await redis.acl('USERS'), ['ada', 'default'])
  await eventually(() => /"signal".*"created","target":"ada"/.test(readFileSync(join(path, 'audit.log'), 'utf8')))
  rmSync(acl)
  process.kill(server.pid, 'SIGHUP')
  await server.run.says(/cannot reload the users/, 'stderr')
  assert.deepEqual(await redis.acl('USERS'), ['ada', 'default'])
})

test('--log-level hides lesser lines, and an error at start-up follows --log-format', async (t) => {
  const data = temporaryFolder(t).path
  const server = await startServer(['--data', data, '--log-level', 'error'])
  const refused = await orbit(['serve', '--data', data, '--redis-port', '0', '--log-format', 'json'])
  assert.equal((await server.stop()).stderr, '')
  const { level, code, time } = JSON.parse(refused.stderr)
  assert.deepEqual([level, code, Number.isNaN(Date.parse(time))], ['error', 'disk.locked', false])

  const misconfigured = await orbit(['serve'], { env: { ORBIT_LOG_FORMAT: 'json', ORBIT_LOG_LEVEL: 'loud' } })
  assert.match(JSON.parse(misconfigured.stderr).message, /log\.level|ORBIT_LOG_LEVEL/)
  assert.equal(misconfigured.code, 3)
})

test('a bundle waits for a profile that is longer than the default timeout of the client', async (t) => {
  const { path } = temporaryFolder(t)
  const server = await startServer(['--data', join(path, 'data'), '--workers', '1', '--http-port', '0'])
  t.after(() => server.stop())
  const bundle = join(path, 'bundle')
  await orbitOk(['debug', 'bundle', '--url', server.listeners.http.url, '--to', bundle, '--seconds', '16'])
  assert.ok(JSON.parse(readFileSync(join(bundle, 'worker-0.cpuprofile'), 'utf8')).samples.length > 0)
})
