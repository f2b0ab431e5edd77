/** `orbit config check`, a start and a reload agree on what is unusable. */

import assert from 'node:assert/strict'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from 'node:tls'
import { type Issued, makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { type Listeners, orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

const skip = missingOpenssl()
const ordersFile = '[instruments.X]\ntick = "1"\nlot = "1"\n'
const actors = `import { defineActor } from 'orbitkv/actors'
  export const Probe = defineActor({ name: 'probe', state: () => ({}), methods: { pid: () => process.pid } })`

async function actorsPid({ http }: Listeners): Promise<number> {
  const reply = await fetch(`${http.url}/v1/actors/probe/a/pid`, { method: 'POST', body: '{"args":[]}' })
  return JSON.parse(await reply.text()).result
}

/** Whether a TLS port answers a client that has this certificate. A refused one is disconnected without an answer. */
function admits(port: number, authority: Issued, { certificate, key }: Issued): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port, ca: authority.certificate, cert: certificate, key })
    socket.on('error', () => {}).on('close', () => resolve(false))
    socket.once('data', () => {
      resolve(true)
      socket.destroy()
    })
    socket.write('GET / HTTP/1.1\r\nhost: localhost\r\n\r\n')
  })
}

test('empty, cut and foreign files leave the old contents in use, and the status says so', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const [own, general] = ['own', 'general'].map((name) => makeAuthority(folder, name))
  const [server, app, stranger] = [own.issue('server'), own.issue('app'), general.issue('stranger')]
  const users = `user default on nopass ~* +@all\nuser ada on #${'ab'.repeat(32)} ~* +@all\n`
  const texts = { cert: server.certificate, key: server.key, ca_cert: own.certificate }
  const env: Record<string, string> = {
    NODE_EXTRA_CA_CERTS: general.certificateFile,
    ORBIT_HTTP_TLS: 'true',
    ORBIT_ORDERS_TLS: 'true',
    ORBIT_REDIS_ACL_FILE: 'users.acl',
  }
  const write = (name: string, text: string): void => writeFileSync(join(folder, name), text)
  for (const [name, text] of Object.entries(texts)) {
    write(name, text)
    for (const section of ['REDIS', 'ETCD']) env[`ORBIT_${section}_TLS_${name.toUpperCase()}_FILE`] = name
  }
  write('users.acl', users)
  write('orders.toml', ordersFile)
  const flags = ['--data=data', '--http-port=0', '--etcd-port=0', '--orders=orders.toml', '--orders-port=0']
  const start = async () => {
    const started = await startServer(flags, { folder, env })
    t.after(() => started.stop('SIGKILL'))
    const { http, etcd, orders, metrics } = started.listeners
    return {
      ...started,
      admitted: (client: Issued) => Promise.all([http, etcd, orders].map(({ port }) => admits(port, own, client))),
      has: async (kind: string) => (await (await fetch(metrics)).text()).includes(`{kind="${kind}"} 1`),
    }
  }
  const { run, url, stop, admitted, has } = await start()
  const redis = new Redis(url, { retryStrategy: null }).on('error', () => {})
  const lines = (text: string): number => run.output.split(text).length - 1
  const assertUnchanged = async (what: string): Promise<void> => {
    const found = [await admitted(app), await admitted(stranger), await redis.acl('USERS')]
    assert.deepEqual(found, [Array(3).fill(true), Array(3).fill(false), ['ada', 'default']], what)
  }
  await assertUnchanged('at the start')

  for (const [name, text] of Object.entries({ ...texts, 'users.acl': users })) {
    const foreign = name === 'key' ? server.certificate : server.key
    const refusal = name === 'users.acl' ? 'cannot reload the users' : 'cannot reload the etcd TLS'
    const kind = name === 'ca_cert' ? 'ca-bundle' : 'cannot-restart'
    for (const contents of ['', text.slice(0, -40), foreign]) {
      const before = lines(refusal)
      write(name, contents)
      run.child.kill('SIGHUP')
      await eventually(async () => lines(refusal) > before && (await has(kind)))
      // A start accepts any bundle, so the server stays healthy.
      if (name === 'ca_cert') assert.equal(await has('cannot-restart'), false)
      await assertUnchanged(`${name} with ${contents.length} bytes`)
    }
    write(name, text)
    run.child.kill('SIGHUP')
    await eventually(async () => !(await has(kind)))
  }

  write('ca_cert', general.certificate + own.certificate.slice(0, -40))
  await eventually(() => has('ca-bundle'))
  await assertUnchanged('a bundle that is cut in its second certificate')
  assert.equal(await has('cannot-restart'), false)
  assert.match((await orbitOk(['config', 'check'], { folder, env })).stdout, /^note .*is incomplete/m)

  const invalid = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n'
  const annotated = `# Our own\n${own.certificate.replaceAll('CERTIFICATE', 'TRUSTED CERTIFICATE')}# The end`
  for (const [bundle, client, isFaulty] of [
    [general.certificate + invalid, stranger, true],
    [annotated.replaceAll('\n', '\r\n'), app, false],
  ] as const) {
    write('ca_cert', bundle)
    run.child.kill('SIGHUP')
    await eventually(async () => (await admitted(client)).every(Boolean) && (await has('ca-bundle')) === isFaulty)
  }

  await stop()
  write('ca_cert', '')
  const second = await start()
  assert.deepEqual(await second.admitted(stranger), [false, false, false])
  await eventually(() => second.has('ca-bundle'))
  write('ca_cert', own.certificate)
  await eventually(async () => !(await second.has('ca-bundle')))
  assert.deepEqual(await second.admitted(app), [true, true, true])
})

test('the check names each setting with which a start fails', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const port = await freePort(2)
  const { certificateFile, keyFile } = makeAuthority(folder, 'own').issue('server')
  writeFileSync(join(folder, 'orders.toml'), ordersFile)
  const tls = { REDIS_TLS_CERT_FILE: certificateFile, REDIS_TLS_KEY_FILE: keyFile }
  const cases: [RegExp, Record<string, string | number>][] = [
    [/redis\.port and http\.port both use/, { REDIS_PORT: port, HTTP_PORT: port }],
    [/worker 0 and etcd\.port/, { REDIS_PORT: port, SERVER_SHARDS: 2, ETCD_PORT: port + 1 }],
    [/http\.port and monitoring/, { HTTP_PORT: port, MONITORING_METRICS_ENDPOINT: port }],
    [/requires a client CA bundle/, { HTTP_PORT: 0, HTTP_TLS: 'true', ...tls }],
    [/orders\.tls needs/, { ORDERS_FILE: 'orders.toml', ORDERS_PORT: 0, ORDERS_TLS: 'true' }],
    [/at most 2 workers/, { SERVER_SHARDS: 2, SERVER_WORKERS: 3 }],
    [/backup\.target = .*key/, { BACKUP_TARGET: 'backups', BACKUP_KEY: 'short' }],
    [/ENOTDIR/, { DATA_DIR: 'orders.toml' }],
  ]
  for (const [index, [reason, settings]] of cases.entries()) {
    const all = { REDIS_PORT: 0, MONITORING_METRICS_ENDPOINT: 0, DATA_DIR: `data-${index}`, ...settings }
    const env = Object.fromEntries(Object.entries(all).map(([name, value]) => [`ORBIT_${name}`, String(value)]))
    const { stdout, code } = await orbit(['config', 'check'], { folder, env })
    assert.match(stdout.match(/^error .*/m)?.[0] ?? assert.fail(stdout), reason)
    assert.equal(code, 3)
    assert.notEqual((await orbit(['serve'], { folder, env })).code, 0)
  }
  const apart = { ORBIT_HTTP_PORT: '7379', ORBIT_HTTP_HOST: '127.0.0.2', ORBIT_ETCD_PORT: '9090' }
  assert.doesNotMatch((await orbitOk(['config', 'check'], { folder, env: apart })).stdout, /^note/m)
})

test('an edit with which the next start would fail is a warning until it is undone', async (t) => {
  const folder = temporaryFolder(t).path
  const configure = (text: string): void => writeFileSync(join(folder, 'orbit.toml'), text)
  configure('')
  const { run, listeners, stop } = await startServer(['--data=data'], { folder })
  t.after(() => stop('SIGKILL'))
  const raised = async () =>
    (await (await fetch(listeners.metrics)).text()).match(/(?<=^orbit_node_\w+.kind=")(?!disk).*(?=". 1$)/gm)
  const noCertificate = 'etcd.tls_cert_file = "orbit.toml"\netcd.tls_key_file = "orbit.toml"'
  configure(`http.port = 8080\netcd.port = 8080\naccess.audit_file = "missing/audit.log"\n${noCertificate}\n`)
  for (const cause of ['both use port 8080', 'tls_cert_file', 'audit_file'])
    await run.says(new RegExp(`next start would fail: .*${cause}`), 'stderr')
  assert.deepEqual(await raised(), ['next-start'])
  configure('')
  await eventually(async () => (await raised()) === null)
})

test('create_if_missing = false refuses an empty start on every backend, and creates nothing', async (t) => {
  const folder = temporaryFolder(t).path
  const env = { ORBIT_PERSISTENCE_MMAP_CREATE_IF_MISSING: 'false', ORBIT_REDIS_PORT: '0' }
  for (const backend of ['mmap', 'lsm_tree', 'btree', 'rocksdb']) {
    const options = { folder, env: { ...env, ORBIT_PERSISTENCE_BACKEND: backend } }
    assert.match((await orbit(['config', 'check'], options)).stdout, /^error .*there is no store/m)
  }
  assert.match((await orbit(['serve', '--metrics-port=0'], { folder, env })).stderr, /cli\.store_required/)
  assert.equal(existsSync(join(folder, 'data')), false)
  await (await startServer(['--new'], { folder, env })).stop()
  await (await startServer(['--etcd-port=0'], { folder, env })).stop()
})

test('an empty, cut or foreign actor module or backup key leaves the old one in use, and the status says so', async (t) => {
  const folder = temporaryFolder(t).path
  const key = 'ab'.repeat(32)
  const write = (module: string, backupKey: string): void => {
    writeFileSync(join(folder, 'actors.mjs'), module)
    writeFileSync(join(folder, 'backup.key'), backupKey)
  }
  write(actors, key)
  const env = { ORBIT_ACTORS_MODULE: 'actors.mjs', ORBIT_BACKUP_TARGET: 'backups', ORBIT_BACKUP_KEY_FILE: 'backup.key' }
  const { listeners, url, stop } = await startServer(['--data=data', '--http-port=0'], { folder, env })
  t.after(() => stop('SIGKILL'))
  const reload = async () => (await orbit(['actors', 'reload', '--url', listeners.http.url])).code
  const raised = async () => (await (await fetch(listeners.metrics)).text()).match(/"(old-actors|cannot-restart)". 1/g)
  const child = await actorsPid(listeners)
  for (const [module, backupKey] of [
    ['', ''],
    [actors.slice(0, -20), key.slice(0, -20)],
    [key, actors],
  ]) {
    write(module, backupKey)
    assert.notEqual(await reload(), 0)
    await eventually(async () => (await raised())?.length === 2)
    assert.equal(await actorsPid(listeners), child)
  }
  await orbitOk(['backup', '--url', url])
  write(actors, key)
  await orbitOk(['backup', 'verify'], { folder, env })
  assert.equal(await reload(), 0)
  await eventually(async () => (await raised()) === null)
})

test('SIGUSR1 opens no debugger in a server or in the process of its actors', {
  skip: process.platform === 'win32' && 'this system has no such signal',
}, async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'actors.mjs'), actors)
  const env = { ORBIT_ACTORS_MODULE: 'actors.mjs', NODE_OPTIONS: '--inspect-port=127.0.0.1:0' }
  const { listeners, pid, stop } = await startServer(['--data=data', '--http-port=0'], { folder, env })
  t.after(() => stop('SIGKILL'))
  const child = await actorsPid(listeners)
  assert.notEqual(child, pid)
  for (const one of [pid, child]) process.kill(one, 'SIGUSR1')
  for (let call = 0; call < 20; call++) assert.equal(await actorsPid(listeners), child)
  assert.doesNotMatch((await stop()).stderr, /Debugger/)
})
