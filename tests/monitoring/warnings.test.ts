/** Lasting troubles raise a warning, leave the server healthy, and end with the remedy that they name. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

function place(t: TestContext, env: Record<string, string> = {}) {
  const folder = temporaryFolder(t).path
  async function serve(...flags: string[]) {
    const server = await startServer(flags, { folder, env })
    t.after(() => server.stop('SIGKILL'))
    const metrics = async (): Promise<string> => (await fetch(server.listeners.metrics)).text()
    /** The kinds of warnings and problems, but for those of the machine's own disk. */
    const raised = async (): Promise<string[]> =>
      (await metrics()).match(/(?<=^orbit_node_\w+.kind=")(?!disk).*(?=". 1$)/gm) ?? []
    return {
      ...server,
      metrics,
      raised,
      client: (login = {}) => new Redis(server.url, { retryStrategy: null, ...login }).on('error', () => {}),
      warnsOf: (...kinds: string[]) => eventually(async () => assert.deepEqual(await raised(), kinds) ?? true),
    }
  }
  return {
    folder,
    serve,
    write: (name: string, text: string): void => writeFileSync(join(folder, name), text),
    notes: async () =>
      (await orbitOk(['config', 'check'], { folder, env })).stdout.match(/^note.*/gm)?.join('\n') ?? '',
  }
}

test('an ACL file may name the commands of Redis that are absent here, and a misspelt one is named', async (t) => {
  const env = { ORBIT_REDIS_ACL_FILE: 'users.acl' }
  const { folder, serve, write } = place(t, env)
  write(
    'users.acl',
    'user app on >one ~* +@all -migrate -failover -flushall\nuser replica on >two +psync +replconf +ping\n',
  )
  const { client, stop } = await serve()
  await assert.rejects(client({ username: 'app', password: 'one' }).flushall(), /NOPERM/)
  assert.match(String(await client({ username: 'app', password: 'one' }).acl('LIST')), /user replica .* -@all \+ping$/)
  await stop()
  write('users.acl', 'user app on >one -flushal\n')
  assert.match((await orbit(['config', 'check'], { folder, env })).stdout, /line 1: Unknown command.*'-flushal'/)
})

test('a certificate that names no user has no rights, and an authority that expires first', {
  skip: missingOpenssl(),
}, async (t) => {
  const env = {
    ORBIT_REDIS_REQUIREPASS: 'secret',
    ORBIT_ETCD_PORT: '0',
    ORBIT_ETCD_TLS_CERT_FILE: 'server.pem',
    ORBIT_ETCD_TLS_KEY_FILE: 'own-authority.key',
    ORBIT_ETCD_TLS_CA_CERT_FILE: 'clients.pem',
  }
  const { folder, serve, write, notes } = place(t, env)
  const authority = makeAuthority(folder, 'own')
  const forAYear = (name: string): string => {
    const words = `req -x509 -days 365 -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1 -key`.split(' ')
    return execFileSync('openssl', [...words, authority.keyFile], { encoding: 'utf8' })
  }
  const ca = forAYear('server')
  write('server.pem', ca)
  write('clients.pem', authority.certificate)
  assert.match(await notes(), /CN=own is valid only until/)
  const server = await serve()
  await server.warnsOf('certificate-expiring')
  const expiry = Number(/^orbit_certificate_expiry_seconds.* (\d+)$/m.exec(await server.metrics())?.[1])
  assert.ok(expiry < Date.now() / 1000 + 3 * 86_400)
  write('clients.pem', authority.certificate + forAYear('own'))
  await server.warnsOf()

  const { certificate: cert, key } = authority.issue('newsletter')
  const put = (): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      const options = { method: 'POST', ca, cert, key, agent: false }
      request(`${server.listeners.etcd.url}/v3/kv/put`, options, (reply) => resolve(reply.resume().statusCode))
        .on('error', reject)
        .end('{"key":"YQ=="}')
    })
  assert.equal(await put(), 403)
  await server.client({ password: 'secret' }).acl('SETUSER', 'newsletter', 'on', '>other', '~*', '+@all')
  assert.equal(await put(), 200)
})

test('a failing audit log, a lost backup target and a new store beside old backups', async (t) => {
  const env = { ORBIT_ACCESS_AUDIT_FILE: 'logs/audit.log', ORBIT_BACKUP_TARGET: 'backups' }
  const { folder, serve, notes } = place(t, env)
  mkdirSync(join(folder, 'logs'))
  let server = await serve()
  assert.deepEqual(await server.raised(), [])
  rmSync(join(folder, 'logs'), { recursive: true })
  await server.client().acl('SETUSER', 'ada')
  await server.warnsOf('audit-failing')
  mkdirSync(join(folder, 'logs'))
  await server.client().acl('SETUSER', 'bob')
  await server.warnsOf()
  assert.match(readFileSync(join(folder, 'logs/audit.log'), 'utf8'), /"lost":/)
  await orbitOk(['backup', '--url', server.url])
  await server.stop()
  assert.equal(await notes(), '')

  renameSync(join(folder, 'data'), join(folder, 'volume'))
  assert.match((await orbit(['config', 'check'], { folder, env })).stdout, /^error .*holds backups/m)
  await assert.rejects(serve(), /cli\.store_elsewhere/)
  const refusal = await serve('--new').then(() => 'it started', String)
  assert.match(refusal, /backup\.not_owner/)
  await orbitOk(['backup', 'adopt', '--to', 'backups', '--store', /--store (\w{32})/.exec(refusal)![1]], { folder })
  server = await serve()
  await server.stop()
  rmSync(join(folder, 'data'), { recursive: true })
  renameSync(join(folder, 'volume'), join(folder, 'data'))

  env.ORBIT_BACKUP_TARGET = ''
  await assert.rejects(serve('--workers=2'), /cli\.not_sharded/)
  server = await serve()
  await server.warnsOf('backups-failing')
  await server.stop()
  assert.match(await notes(), /backup\.target is no longer set/)
  env.ORBIT_BACKUP_TARGET = 'off'
  await (await serve()).stop()
  env.ORBIT_BACKUP_TARGET = ''
  assert.equal(await notes(), '')
})

test('a new sharded directory is refused beside the backups of an earlier one', async (t) => {
  const { folder, serve } = place(t, { ORBIT_BACKUP_TARGET: 'backups' })
  const first = await serve('--shards=2')
  await orbitOk(['backup', '--url', first.url])
  await first.stop()
  rmSync(join(folder, 'data'), { recursive: true })
  await assert.rejects(serve('--workers=2'), /cli\.store_elsewhere/)
})

test('a first start with --new does not wait for its backup target', async (t) => {
  const sockets: Socket[] = []
  let abandoned = 0
  const silent = createServer((socket) => {
    sockets.push(socket.on('error', () => {}).on('close', () => abandoned++))
    socket.resume()
  })
  await once(silent.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    silent.close()
    for (const socket of sockets) socket.destroy()
  })
  const { serve } = place(t, {
    ORBIT_BACKUP_TARGET: 's3://bucket/orbit',
    ORBIT_PERSISTENCE_S3_ENDPOINT: `http://127.0.0.1:${(silent.address() as AddressInfo).port}`,
    ORBIT_PERSISTENCE_S3_ENABLE_SSL: 'false',
    AWS_ACCESS_KEY_ID: 'id',
    AWS_SECRET_ACCESS_KEY: 'secret',
  })
  assert.equal(await (await serve('--new')).client().set('key', 'value'), 'OK')
  await eventually(async () => sockets.length > 0)
  assert.equal(abandoned, 0)
})

test('a store that cannot write its checkpoint', async (t) => {
  const { folder, serve } = place(t, { ORBIT_STORE_CHECKPOINT_BYTES: '65536' })
  const { client, raised } = await serve()
  const redis = client()
  let key = 0
  const writeUntil = (...kinds: string[]) =>
    eventually(async () => {
      await redis.set(`key-${key++}`, 'v'.repeat(10_000))
      return assert.deepEqual(await raised(), kinds) ?? true
    })
  const obstacle = join(folder, 'data/shard-000/checkpoint.new')
  mkdirSync(obstacle, { recursive: true })
  await writeUntil('upkeep-failing')
  rmSync(obstacle, { recursive: true })
  await writeUntil()
})

test('appendfsync always syncs the writes of HTTP on every worker, and a weaker value does not weaken them', async (t) => {
  for (const [mode, values] of [
    ['none', { always: true, no: false }],
    ['always', { no: true }],
  ] as const) {
    const { serve } = place(t, { ORBIT_PERSISTENCE_MMAP_SYNC_MODE: mode })
    const { client, metrics, listeners } = await serve('--http-port=0', `--workers=${mode === 'none' ? 2 : 1}`)
    const syncs = async (): Promise<number> => Number(/^orbit_syncs_total (\d+)/m.exec(await metrics())?.[1])
    for (const [value, isSynced] of Object.entries(values)) {
      await client().config('SET', 'appendfsync', value)
      const before = await syncs()
      for (let key = 0; key < 20; key++)
        await (await fetch(`${listeners.http.url}/v1/kv/${key}`, { method: 'PUT', body: 'v' })).text()
      assert.equal((await syncs()) - before >= 20, isSynced, `${mode} and ${value}`)
    }
  }
})
