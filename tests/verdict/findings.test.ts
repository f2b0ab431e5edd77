/** What the check prints and how it exits, and the findings that generated setups seldom reach. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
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

test('the check ends with its findings, and only --strict fails for a note', async (t) => {
  const { run, write } = place(t)
  await run('put key value')
  for (const [toml, plainEnd, strictEnd] of [
    ['', /this machine\n\nok: orbit.toml\n$/, undefined],
    ['http.host = "127.0.0.1"', /has no effect.*\n\nok: orbit.toml\n$/, /\n1 note: orbit.toml\n$/],
    ['server.workers = 2', /single store.*\n\nok: orbit.toml .*will not start.*\n$/, /\nwill not start: orbit.toml\n$/],
  ] as const) {
    write('orbit.toml', toml)
    const [plain, strict] = [await run('config check'), await run('config check --strict')]
    assert.deepEqual([plain.code, strict.code], [0, strictEnd ? 3 : 0])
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

test('ACL SAVE is no consent to open access, and keeps the consent of a person', async (t) => {
  const settings = { ORBIT_REDIS_ACL_FILE: 'users.acl', ORBIT_SERVER_WORKERS: '2' }
  const { serve, run, write, read, folder } = place(t, settings)
  const marker = join(folder, 'users.acl.open')
  write('users.acl', 'user admin on >secret ~* +@all\n')
  let server = await serve()
  for (let save = 0; save < 2; save++) await server.redis.acl('SAVE')
  // Redis 6.2, Redis 7 and Valkey 9 refuse any other line, even a comment.
  assert.match(read('users.acl'), /^(user .*\n)+$/)
  await server.stop()
  assert.match((await run('config check')).stdout, /^note .*ACL SAVE wrote the default user.*users\.acl\.open/m)
  assert.deepEqual(JSON.parse((await run('config check --json')).stdout).notes, [])
  server = await serve({ username: 'admin', password: 'secret' })
  await server.warnsOf('open-default')
  fs.rmSync(marker)
  await server.warnsOf()
  await server.redis.acl('SAVE')
  assert.equal((await run('config check --strict')).code, 0)
  for (const [rule, isMarked] of [
    ['off', false],
    ['on', true],
    ['off', false],
  ] as const) {
    await server.redis.acl('SETUSER', 'default', rule)
    await server.redis.acl('SAVE')
    assert.equal(fs.existsSync(marker), isMarked)
  }
})

test('a leaked password that a start brings back is named until it is replaced, whatever else changes', async (t) => {
  const { serve, run, write } = place(t, { ORBIT_REDIS_ACL_FILE: 'users.acl' })
  const users = (shop: string): string => `user default on nopass ~* +@all\nuser shop on ${shop} +get\n`
  write('users.acl', users('>leaked ~a*'))
  const first = await serve()
  await first.redis.acl('SETUSER', 'shop', 'resetpass', '>fresh')
  await first.stop()
  write('users.acl', users('>leaked ~b*'))
  const second = await serve()
  await second.warnsOf('user-returned')
  await second.redis.acl('SETUSER', 'shop', '+set')
  await second.redis.acl('SAVE')
  await second.stop()
  assert.match((await run('config check')).stdout, /^note .*brings back.*: shop$/m)
  write('users.acl', users('>fresh ~b*'))
  assert.equal((await run('config check --strict')).code, 0)
})

test('a password that only a command has set is missed before and after the restart', async (t) => {
  const { serve, write, folder } = place(t)
  const first = await serve()
  await first.redis.config('SET', 'requirepass', 'secret')
  await first.warnsOf('users')
  await first.stop()
  const second = await serve()
  await second.warnsOf('user-returned')
  await second.stop()
  write('orbit.toml', 'redis.requirepass = "secret"')
  await (await serve({ password: 'secret' })).stop()
  assert.equal(fs.existsSync(join(folder, 'data/in-force')), false)
})

test('an edited setting is named by the status, by a reload and by the check, without its value', async (t) => {
  const { serve, run, write } = place(t, { ORBIT_SERVER_RELOAD_ON_SIGHUP: 'true' })
  write('orbit.toml', 'redis.requirepass = "hunter2"')
  const server = await serve({ password: 'hunter2' })
  write('orbit.toml', 'redis.requirepass = "hunter3"')
  await server.warnsOf('settings')
  assert.doesNotMatch(server.run.stderr, /warn .*requirepass/)
  server.run.child.kill('SIGHUP')
  await server.run.says(/warn .*restart the server.*redis\.requirepass/, 'stderr')
  const { code, stdout } = await run('config check --strict')
  assert.equal(code, 0)
  assert.match(stdout, /these settings: redis\.requirepass\n.*these users: default\n/)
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
  await server.run.says(/cannot record the users in force/, 'stderr')
  write('orbit.toml', 'persistence.mmap.data_dir = "a\\u0000b"')
  await server.warnsOf('next-start')
  write('orbit.toml', '')
  await server.warnsOf()
  assert.equal(await server.redis.get('key'), 'value')
})

test('the golden record, and the deleted users that release 0.9.0 recorded, name a user who returns', async (t) => {
  const { serve, run, write, read, folder } = place(t, { ORBIT_REDIS_ACL_FILE: 'users.acl' })
  await run('put key value')
  write('users.acl', 'user default on nopass ~* +@all\nuser ada on >hers\nuser shop on >leaked ~* +@all\n')
  fs.copyFileSync(join(root, 'fixtures/in-force-v1/in-force'), join(folder, 'data/in-force'))
  write('data/orbit-settings.json', '{"format":1,"options":{},"deletedUsers":["ada"]}')
  assert.match((await run('config check')).stdout, /these settings: redis\.clients_max.*brings back[^\n]*: ada shop\n/s)
  await (await serve()).stop()
  assert.doesNotMatch(read('data/orbit-settings.json'), /ada/)
  assert.match((await run('config check')).stdout, /brings back.*: ada shop$/m)
})

test('clear text on the etcd API beside tls_only is a finding', { skip: missingOpenssl() }, async (t) => {
  const { run, write, folder } = place(t)
  const { certificateFile, keyFile } = makeCertificates(folder).server
  const files = `tls_cert_file = "${certificateFile}"\ntls_key_file = "${keyFile}"\n`
  const redis = `[redis]\nrequirepass = "secret"\ntls_port = 7380\ntls_only = true\ntls_auth_clients = "no"\n${files}`
  for (const [etcd, isFound] of [
    ['host = "0.0.0.0"', true],
    ['host = "127.0.0.1"', false],
    [`host = "0.0.0.0"\n${files}`, false],
  ] as const) {
    write('orbit.toml', `${redis}[etcd]\nport = 2379\n${etcd}`)
    assert.equal(/^note .*etcd API takes passwords/m.test((await run('config check')).stdout), isFound, etcd)
  }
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

test('commands_may_create = false binds every command that would create the store', async (t) => {
  const { run, write, folder } = place(t)
  const binding = 'commands_may_create = false'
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
    write('orbit.toml', `[persistence]\nmmap.data_dir = "volume"\nmmap.${binding}\n${setting}`)
    for (const line of setting.startsWith('mmap') ? commands : commands.slice(0, 1)) {
      assert.match((await run(line)).stderr, /cli\.store_required/, line)
      assert.equal(fs.existsSync(join(folder, 'volume')), false, line)
    }
  }
  write('orbit.toml', `[persistence.mmap]\ndata_dir = "volume"\ncreate_if_missing = false\n${binding}`)
  for (const line of ['put key value --data scratch', 'restore --from backups', 'import prices.csv --key id'])
    await orbitOk(line.split(' '), { folder })
  await orbitOk(['put', 'key', 'value'], { folder, env: { ORBIT_DATA_DIR: 'by-variable' } })
  write('orbit.toml', `[persistence.mmap]\ncreate_if_missing = false\n${binding}`)
  assert.match((await run('put key value --data by-flag')).stderr, /cli\.store_required/)
  fs.renameSync(join(folder, 'volume'), join(folder, 'data'))
  await orbitOk(['put', 'key', 'value', '--data', 'by-flag'], { folder })
})
