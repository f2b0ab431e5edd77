/** Ordinary procedures that must cause no outage, and the remedies of the refusals that they can meet. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type TestContext, test } from 'node:test'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

function place(t: TestContext, settings: Record<string, string> = { ORBIT_BACKUP_TARGET: 'backups' }) {
  const folder = temporaryFolder(t).path
  const at = (name: string): string => `${folder}/${name}`
  const optionsOf = (more: object) => {
    const env: Record<string, string> = { ORBIT_REDIS_PORT: '0', ...settings, ...more }
    if (env.ORBIT_BACKUP_TARGET === 'backups') env.ORBIT_BACKUP_TARGET = at('backups')
    return { folder, env }
  }
  return {
    at,
    run: (line: string, more = {}) => orbit(line.split(' '), optionsOf(more)),
    ok: (line: string) => orbitOk(line.split(' '), optionsOf({})),
    async serve(line = '--data data', more = {}) {
      const server = await startServer(line.split(' '), optionsOf(more))
      t.after(() => server.stop('SIGKILL'))
      const call = (login: object, name: string, ...args: string[]) => {
        const redis = new Redis(server.url, { retryStrategy: null, enableReadyCheck: false, ...login })
        return redis
          .on('error', () => {})
          .call(name, ...args)
          .finally(() => redis.disconnect())
      }
      return { ...server, call }
    },
  }
}

/** The settings of a target whose service answers in this way. */
async function bucket(t: TestContext, answer: RequestListener): Promise<Record<string, string>> {
  const service = createServer(answer).listen(0, '127.0.0.1')
  await once(service, 'listening')
  t.after(() => service.close().closeAllConnections())
  return {
    ORBIT_BACKUP_TARGET: `s3://bucket/orbit?endpoint=http://127.0.0.1:${(service.address() as AddressInfo).port}`,
    AWS_ACCESS_KEY_ID: 'none',
    AWS_SECRET_ACCESS_KEY: 'none',
  }
}

test('neither a clone nor a restore takes the target from a running server', async (t) => {
  const { at, run, ok, serve } = place(t)
  const production = await serve()
  await production.call({}, 'SET', 'order', 'real')
  await ok(`backup --url ${production.url}`)
  production.run.child.kill('SIGSTOP')
  fs.cpSync(at('data'), at('clone'), { recursive: true })
  production.run.child.kill('SIGCONT')
  const staging = await serve('--data clone')
  await staging.call({}, 'SET', 'order', 'anonymized')
  await staging.stop()
  assert.match((await run('backup --data clone')).stderr, /backup\.(in_use|copy)/)
  for (const line of ['restore --data look --take-over', 'backup adopt --data clone'])
    assert.match((await run(line)).stderr, /backup\.owner_alive/)
  assert.equal(fs.existsSync(at('look')), false)
  await production.stop('SIGKILL')

  // A crash on the same machine delays no backup.
  const restarted = await serve()
  await ok(`backup --url ${restarted.url}`)
  await ok('restore --data heir --take-over --force')
  assert.equal((await ok('get order --data heir')).stdout, 'real')
  assert.match((await run('config check --data data')).stdout, /^error .*belongs to store/m)
  await restarted.stop()
  await assert.rejects(serve(), /backup\.not_owner/)
  assert.equal(fs.existsSync(at('data/running')), false, 'a refused start is no crash')
})

test('a server without a store does not start while its target cannot be read', async (t) => {
  const { at, run, serve } = place(t, await bucket(t, (_, reply) => reply.writeHead(403).end()))
  assert.match((await run('config check')).stdout, /^not checked: the backup target.*denied/m)
  await assert.rejects(serve(), /cli\.target_unread/)
  assert.equal(fs.existsSync(at('data')), false)
  await (await serve('--data data --new')).stop()
  await (await serve()).stop()
  assert.equal((await run('serve --data data', { ORBIT_BACKUP_TARGET: 's3://Not_A_Bucket' })).code, 3)
})

test('a stop does not wait for a silent bucket', async (t) => {
  const times = { ORBIT_PERSISTENCE_S3_CONNECTION_TIMEOUT: '600', ORBIT_SERVER_DRAIN_TIMEOUT: '1s' }
  const { serve } = place(t, { ...(await bucket(t, () => {})), ...times })
  const server = await serve('--data data --new')
  await server.call({}, 'SET', 'order', '1')
  // No request times out within the time that a test may take.
  const { code, stderr } = await server.stop()
  assert.equal(code, 0)
  assert.match(stderr, /were not archived/)
})

test('a target that is behind the mark of its store raises a warning, unless another target got that backup', async (t) => {
  const { at, run, ok, serve } = place(t)
  const first = await serve()
  await first.call({}, 'SET', 'a', '1')
  await ok(`backup --url ${first.url}`)
  await first.stop()
  fs.cpSync(at('backups'), at('stale'), { recursive: true })
  await ok('put b 2')
  await ok('backup')
  assert.doesNotMatch((await run('config check')).stdout, /^(note|not checked)/m)
  fs.rmSync(at('backups'), { recursive: true })
  fs.renameSync(at('stale'), at('backups'))
  assert.match((await run('config check')).stdout, /^note .*held backups of this store/m)
  await ok('put c 3')
  await ok('backup --to elsewhere')
  assert.doesNotMatch((await run('config check')).stdout, /^note/m)
})

test('verify reads the backups of a former owner, and a plain restore says that the server will refuse it', async (t) => {
  const { at, run, ok } = place(t)
  await ok('put order 1 --data first')
  await ok('backup --data first')
  const [piece] = fs.globSync(at('backups/*/data/*'))
  const [, remedy] = /will not start.*`orbit (.*)`/.exec((await ok('restore')).stderr)!
  await ok(remedy)
  await ok('backup')
  assert.match((await ok('backup verify')).stdout, /^valid: .* 2 backups/)
  fs.truncateSync(piece, 10)
  assert.equal((await run('backup verify')).code, 5)
})

test('the password is replaced, and the last line of the ACL file deleted, without an outage', async (t) => {
  const env = {
    ORBIT_REDIS_REQUIREPASS: 'new',
    ORBIT_REDIS_PREVIOUS_REQUIREPASS: 'old',
    ORBIT_REDIS_ACL_FILE: 'users.acl',
  }
  const { at, run, serve } = place(t, env)
  fs.writeFileSync(at('users.acl'), 'user leaver on >secret +@all')
  const server = await serve()
  const logins = [{ password: 'old' }, { password: 'new' }, { username: 'leaver', password: 'secret' }]
  for (const login of logins) assert.equal(await server.call(login, 'PING'), 'PONG')
  fs.writeFileSync(at('users.acl'), '# nobody\n')
  await server.call(logins[1], 'ACL', 'LOAD')
  assert.deepEqual(await server.call(logins[0], 'ACL', 'USERS'), ['default'])
  const { code, stdout } = await run('config check')
  assert.equal(code, 0)
  assert.match(stdout, /^redis\.previous_requirepass +\*\*\*/m)
})

test('stored users alone may guard an address beyond loopback, and the check reads them', async (t) => {
  const { run, serve } = place(t, { ORBIT_PERSISTENCE_BACKEND: 'lsm_tree' })
  const exposed = { ORBIT_REDIS_HOST: '0.0.0.0' }
  const server = await serve()
  assert.match((await run('config check', exposed)).stdout, /^error .*must be a loopback address/m)
  await server.call({}, 'CONFIG', 'SET', 'requirepass', 'secret')
  await eventually(async () => (await run('config check', exposed)).code === 0)
  await server.stop()
  assert.match((await run('config check', exposed)).stdout, /^Redis +0\.0\.0\.0.* nobody$/m)
  assert.equal(await (await serve('--data data', exposed)).call({ password: 'secret' }, 'PING'), 'PONG')
})
