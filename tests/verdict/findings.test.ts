/** What the check prints and how it exits, and the findings that generated setups seldom reach. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { encodeCheckedJson } from '@orbitkv/engine'
import { missingOpenssl } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { makeCertificates } from './setups.ts'

preferThisProcess()

const ports = { ORBIT_REDIS_PORT: '0', ORBIT_MONITORING_METRICS_ENDPOINT: '0' }

function place(t: TestContext, settings: Record<string, string> = {}) {
  const folder = temporaryFolder(t).path
  const options = { folder, env: { ...ports, ...settings } }
  async function serve(login = {}) {
    const server = await startServer([], options)
    const redis = new Redis(server.url, { retryStrategy: null, ...login }).on('error', () => {})
    t.after(() => server.stop('SIGKILL'))
    const raised = async (): Promise<string[]> =>
      (await (await fetch(server.listeners.metrics)).text()).match(
        /(?<=^orbit_node_\w+.kind=")(?!disk).*(?=". 1$)/gm,
      ) ?? []
    return {
      ...server,
      redis,
      warnsOf: (...kinds: string[]) => eventually(async () => assert.deepEqual(await raised(), kinds) ?? true),
    }
  }
  return {
    folder,
    serve,
    run: (line: string) => orbit(line.split(' '), options),
    write: (name: string, text: string): void => fs.writeFileSync(join(folder, name), text),
    read: (name: string): string => fs.readFileSync(join(folder, name), 'utf8'),
  }
}

test('the check ends with its findings, fails if a start would, and with --strict also for a note', async (t) => {
  const { run, write } = place(t)
  await run('put key value')
  for (const [toml, plainEnd, strictEnd] of [
    ['', /this machine\n\nok: orbit.toml\n$/, undefined],
    ['http.host = "127.0.0.1"', /has no effect.*\n\nok: orbit.toml\n$/, /\n1 note: orbit.toml\n$/],
    ['server.workers = 2', /single store.*\n\n1 error: orbit.toml\n$/, /\n1 error: orbit.toml\n$/],
  ] as const) {
    write('orbit.toml', toml)
    const [plain, strict] = [await run('config check'), await run('config check --strict')]
    assert.deepEqual([plain.code, strict.code], [toml.includes('workers') ? 3 : 0, strictEnd ? 3 : 0])
    assert.match(plain.stdout, plainEnd)
    assert.match(strict.stdout, strictEnd ?? plainEnd)
    assert.deepEqual(Object.keys(JSON.parse((await run('config check --json')).stdout)), [
      'ok',
      'file',
      'faults',
      'notes',
      'values',
    ])
  }
  assert.equal((await run('config show --strict')).code, 2)
})

test('the check counts every user without a password, and refuses two declarations of the default user', async (t) => {
  const { run, write } = place(t, { ORBIT_REDIS_ACL_FILE: 'users.acl' })
  assert.match((await run('config check')).stdout, /^error .*it does not exist/m)
  for (const [line, admitted] of [
    ['user test on nopass', 'this machine'],
    ['user test off nopass', 'nobody'],
    ['user test on >secret', 'nobody'],
  ]) {
    write('users.acl', `user admin on >secret\n${line}`)
    assert.match((await run('config check')).stdout, new RegExp(`^Redis .* ${admitted}$`, 'm'))
  }
  write('users.acl', 'user default off')
  write('orbit.toml', 'redis.requirepass = "secret"')
  assert.match((await run('config check')).stdout, /^error .*both redis.requirepass and the ACL file/m)
  assert.match((await run('serve')).stderr, /access\.two_defaults/)
})

test('a store that has had a password stays closed without the setting, until a line opens it', async (t) => {
  const { run, serve, write } = place(t)
  write('orbit.toml', 'redis.requirepass = "secret"')
  await (await serve({ password: 'secret' })).stop('SIGKILL')
  write('orbit.toml', '')
  assert.match((await run('config check')).stdout, /^error .*no user could log in/m)
  await assert.rejects(serve(), /cli\.no_login/)
  write('orbit.toml', 'redis.acl_file = "users.acl"')
  write('users.acl', 'user default on nopass ~* +@all')
  assert.equal(await (await serve()).redis.get('key'), null)
})

test('an edit of the ACL file applies by itself on every worker, and an invalid one does not', async (t) => {
  const { serve, write } = place(t, { ORBIT_REDIS_ACL_FILE: 'users.acl', ORBIT_SERVER_WORKERS: '2' })
  const open = 'user default on nopass ~* +@all\n'
  write('users.acl', `${open}user leaver on >secret +@all`)
  const server = await serve()
  write('users.acl', 'user default nonsense')
  await server.run.says(/cannot reload the users/, 'stderr')
  assert.deepEqual(await server.redis.acl('USERS'), ['default', 'leaver'])
  write('users.acl', open)
  await server.run.says(/reloaded the users/, 'stderr')
  for (const { port } of server.listeners.workers) {
    const worker = new Redis(port, '127.0.0.1')
    assert.deepEqual(await worker.acl('USERS').finally(() => worker.disconnect()), ['default'])
  }
})

test('a grant is refused while the audit log cannot be written, and a revocation is not', async (t) => {
  const { serve, folder, read } = place(t, { ORBIT_ACCESS_AUDIT_FILE: 'logs/audit.log' })
  fs.mkdirSync(join(folder, 'logs'))
  const { redis } = await serve()
  await redis.acl('SETUSER', 'ada', 'on', '>secret', '~*', '+@all')
  fs.renameSync(join(folder, 'logs'), join(folder, 'away'))
  await assert.rejects(redis.acl('SETUSER', 'eve', 'on', '>secret'), /audit log cannot be written/)
  await redis.acl('SETUSER', 'ada', '-flushall')
  await assert.rejects(redis.acl('SETUSER', 'ada', '+flushall'), /audit log cannot be written/)
  assert.equal(await redis.acl('DELUSER', 'ada'), 1)
  fs.renameSync(join(folder, 'away'), join(folder, 'logs'))
  await redis.acl('SETUSER', 'eve', 'on', '>secret')
  assert.match(read('logs/audit.log'), /"target":"eve"/)
})

test('a user with key patterns lists only its keys and cannot flush, on several shards', async (t) => {
  const server = await place(t, { ORBIT_SERVER_WORKERS: '2' }).serve()
  const own = ['app:1', 'app:2', 'app:3', 'app:4']
  for (const key of [...own, 'a', 'b', 'c', 'd']) await server.redis.set(key, 'value')
  await server.redis.acl('SETUSER', 'app', 'on', '>secret', '~app:*', '+@all')
  await server.redis.auth('app', 'secret')
  assert.deepEqual((await server.redis.keys('*')).sort(), own)
  assert.deepEqual((await server.redis.scanStream().toArray()).flat().sort(), own)
  for (const line of ['FLUSHALL', 'FLUSHDB', 'SWAPDB 0 1', 'RANDOMKEY'])
    await assert.rejects(server.redis.call(...(line.split(' ') as [string])), /NOPERM/)
})

test('a start from another folder uses the paths of its file, and refuses what only the folder has', async (t) => {
  const { run, write, folder } = place(t)
  const dataOf = async (): Promise<string> =>
    JSON.parse((await run('config check --json --config etc/orbit.toml')).stdout).values.find(
      ({ key }: { key: string }) => key === 'persistence.mmap.data_dir',
    ).value
  fs.mkdirSync(join(folder, 'etc'))
  write('etc/orbit.toml', 'persistence.mmap.data_dir = "store"')
  assert.equal(await dataOf(), join(fs.realpathSync(folder), 'etc/store'))
  await run('put key value --data store')
  assert.match((await run('serve --config etc/orbit.toml')).stderr, /relative to the file.*store, which exists/)
  write('etc/orbit.toml', 'persistence.mmap.data_dir = "~/orbit-absent"')
  assert.equal(await dataOf(), join(homedir(), 'orbit-absent'))
  write('etc/orbit.toml', '')
  assert.match((await run('serve --config etc/orbit.toml')).stderr, /only the default for this folder.*store_elsewhere/)
  await run('put key value --data etc/data')
  assert.match((await run('serve --config etc/orbit.toml')).stderr, /beside the configuration file.*store_elsewhere/)
})

test('a duration needs an unambiguous unit, unless its name has one', async (t) => {
  const { run, write } = place(t)
  for (const [line, code] of [
    ['server.drain_timeout = 30', 3],
    ['server.drain_timeout = "30"', 3],
    ['server.drain_timeout = "6M"', 3],
    ['server.drain_timeout = "6m"', 0],
    ['server.drain_timeout = 0', 0],
    ['store.history_ms = 5000', 0],
  ] as const) {
    write('orbit.toml', line)
    assert.equal((await run('config check')).code, code, line)
  }
  assert.match((await run('put key value --ttl 30')).stderr, /must be a duration/)
})

test('an edited setting is named by the status, by a reload and by the check, without its value', async (t) => {
  const { serve, run, write } = place(t)
  write('orbit.toml', 'redis.requirepass = "hunter2"')
  const server = await serve({ password: 'hunter2' })
  write('orbit.toml', 'redis.requirepass = "hunter3"')
  await server.warnsOf('settings')
  assert.doesNotMatch(server.run.stderr, /warn .*requirepass/)
  server.run.child.kill('SIGHUP')
  await server.run.says(/warn .*restart the server.*redis\.requirepass/, 'stderr')
  const { code, stdout } = await run('config check --strict')
  assert.equal(code, 0)
  assert.match(stdout, /these settings: redis\.requirepass\n/)
  assert.doesNotMatch(stdout + server.run.output, /hunter/)
  write('orbit.toml', 'redis.requirepass = "hunter2"')
  await server.warnsOf()
})

test('neither an unusable record nor a senseless edit stops a server', async (t) => {
  const { serve, run, write, folder } = place(t)
  await run('put key value')
  fs.mkdirSync(join(folder, 'data/in-force/other'), { recursive: true })
  write('orbit.toml', '')
  const server = await serve()
  await server.run.says(/cannot record the settings in force/, 'stderr')
  write('orbit.toml', 'persistence.mmap.data_dir = "a\\u0000b"')
  await server.warnsOf('next-start')
  write('orbit.toml', '')
  await server.warnsOf()
  assert.equal(await server.redis.get('key'), 'value')
})

test('the golden record, and the deleted users that release 0.9.0 recorded, refuse a user who would return', async (t) => {
  const { serve, run, write, read, folder } = place(t, { ORBIT_REDIS_ACL_FILE: 'users.acl' })
  await run('put key value')
  write('users.acl', 'user default on nopass ~* +@all\nuser ada on >hers\nuser shop on >leaked ~* +@all\n')
  fs.copyFileSync(join(root, 'fixtures/in-force-v1/in-force'), join(folder, 'data/in-force'))
  write('data/orbit-settings.json', '{"format":1,"options":{},"deletedUsers":["ada"]}')
  assert.match((await run('config check')).stdout, /^error .*would give back.*: ada shop;/m)
  assert.match((await run('serve')).stderr, /cli\.users_revoked/)
  write('users.acl', 'user default on nopass ~* +@all\nuser shop on >fresh ~* +@all\n')
  assert.match((await run('config check')).stdout, /these settings: redis\.clients_max/)
  await (await serve()).stop()
  assert.doesNotMatch(read('data/orbit-settings.json'), /ada/)
  assert.equal(fs.existsSync(join(folder, 'data/in-force')), false)
})

test('beside a server of release 0.10.0, the check names a relative path only if it was edited', async (t) => {
  const { run, write, folder } = place(t)
  await run('put key value')
  const digestOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 16)
  const settings = [
    ['redis.port', ''],
    ['monitoring.metrics_endpoint', ''],
    ['persistence.mmap.data_dir', digestOf('"./data"')],
    ['access.audit_file', digestOf('"audit.log"')],
  ]
  const record = encodeCheckedJson({ format: 1, running: { settings, ports: [] }, revoked: [] })
  fs.writeFileSync(join(folder, 'data/in-force'), record)
  write('orbit.toml', '[persistence.mmap]\ndata_dir = "./data"\n[access]\naudit_file = "other.log"')
  assert.match((await run('config check')).stdout, /^A restart changes these settings: access\.audit_file$/m)
})

test('tls_only covers the etcd API, and refuses a remote peer port without TLS', {
  skip: missingOpenssl(),
}, async (t) => {
  const { run, write, folder } = place(t)
  const { certificateFile, keyFile } = makeCertificates(folder).server
  const files = `tls_cert_file = "${certificateFile}"\ntls_key_file = "${keyFile}"\n`
  const redis = `[redis]\nrequirepass = "secret"\ntls_port = 7380\ntls_only = true\ntls_auth_clients = "no"\n${files}`
  write('orbit.toml', `${redis}[etcd]\nport = 2379`)
  assert.match((await run('config check')).stdout, /^etcd API .* TLS /m)
  write('orbit.toml', `${redis}[cluster]\ncoordinator = "http://127.0.0.1:1"\nhost = "0.0.0.0"`)
  assert.match((await run('config check')).stdout, /^error .*cluster\.tls_cert_file.*clear text/m)
})

test('a key with a passphrase gets an error whose remedy works', { skip: missingOpenssl() }, async (t) => {
  const { run, write, folder, serve } = place(t)
  const { server, lockedKeyFile } = makeCertificates(folder)
  const files = (key: string): string => `tls_cert_file = "${server.certificateFile}"\ntls_key_file = "${key}"\n`
  const redis = `[redis]\ntls_port = ${await freePort()}\ntls_auth_clients = "no"\n`
  const cluster = `[cluster]\ncoordinator = "http://127.0.0.1:1"\ntls_ca_cert_file = "${server.certificateFile}"\n`
  let remedy = ''
  for (const section of [redis, '[etcd]\nport = 0\n', cluster]) {
    write('orbit.toml', section + files(lockedKeyFile))
    assert.match((await run('config check')).stdout, /^error .*tls_key_file.*has a passphrase/m)
    const { stderr } = await run(`serve --data data-${section.length}`)
    remedy = (/has a passphrase; .*`(.*)`.*network\.tls_unusable/.exec(stderr) ?? assert.fail(stderr))[1]
  }
  assert.equal(spawnSync('sh', ['-c', `${remedy} -passin pass:phrase`], { cwd: folder }).status, 0)
  write('orbit.toml', redis + files('NEW_FILE'))
  await serve()
})

test('an ACL file that Valkey 9.1 has saved loads, or the error names the rule', async (t) => {
  const { serve, run, write } = place(t, { ORBIT_REDIS_ACL_FILE: 'users.acl' })
  const hash = '#2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881'
  write(
    'users.acl',
    `user default on nopass sanitize-payload ~* &* alldbs +@all
user shop on sanitize-payload ${hash} ~shop:* resetchannels alldbs +@all -@dangerous -commandlog -client|capa (%R~a* resetchannels alldbs -@all +get)\n`,
  )
  const { redis } = await serve({ username: 'shop', password: 'x' })
  assert.deepEqual([await redis.set('shop:a', '1'), await redis.get('a')], ['OK', null])
  await assert.rejects(redis.set('a', '1'), /NOPERM/)
  for (const rule of ['db=0,1', 'resetdbs']) {
    write('users.acl', `user shop on sanitize-payload ${hash} ~* resetchannels ${rule} -@all +get\n`)
    assert.match((await run('config check')).stdout, new RegExp(`^error .*line 1: The rule '${rule}' limits`, 'm'))
  }
})

test('create_if_missing = false binds every command that would create the store', async (t) => {
  const { run, write, folder } = place(t)
  write('prices.csv', 'id,price\ntea,3\n')
  write('feed.csv', '')
  write('snapshot.db', '')
  await run('put key value --data source')
  await run('backup --data source --to backups')
  const source = await startServer(['--data=source'], { folder })
  t.after(() => source.stop('SIGKILL'))
  const commands = [
    'put key value',
    'put key value --data volume',
    'import prices.csv --key id',
    `import ${source.url}`,
    'import snapshot.db --format etcd',
    'orders replay feed.csv',
    'bench --data volume',
  ]
  for (const setting of ['mmap.create_if_missing = false', 'rocksdb.create_if_missing = false\nbackend = "rocksdb"']) {
    write('orbit.toml', `[persistence]\nmmap.data_dir = "volume"\n${setting}`)
    for (const line of setting.startsWith('mmap') ? commands : commands.slice(0, 1)) {
      assert.match((await run(line)).stderr, /cli\.store_required/, line)
      assert.equal(fs.existsSync(join(folder, 'volume')), false, line)
    }
  }
  write('orbit.toml', `[persistence.mmap]\ndata_dir = "volume"\ncreate_if_missing = false`)
  for (const line of ['put key value --data scratch', 'restore --from backups', 'import prices.csv --key id'])
    await orbitOk(line.split(' '), { folder })
  await orbitOk(['put', 'key', 'value'], { folder, env: { ORBIT_DATA_DIR: 'by-variable' } })
  write('orbit.toml', `[persistence.mmap]\ncreate_if_missing = false`)
  assert.match((await run('put key value --data by-flag')).stderr, /cli\.store_required/)
  fs.renameSync(join(folder, 'volume'), join(folder, 'data'))
  await orbitOk(['put', 'key', 'value', '--data', 'by-flag'], { folder })
})
