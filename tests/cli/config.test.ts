/** `orbit config` and the configuration's effect on other commands. */

import assert from 'node:assert/strict'
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { schemas } from '@orbitkv/node'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitJson, orbitOk, parseDocument, preferThisProcess } from '../support/orbit.ts'

preferThisProcess()

test('check prints every error with its origin, then the effective values, and exits with 3', async (context) => {
  const folder = temporaryFolder(context)
  writeFileSync(join(folder.path, 'orbit.toml'), '[persistence]\nbackend = "rockdb"\n[redis]\nprot = 1\n')
  const options = { folder: folder.path, env: { ORBIT_REDIS_PORT: '99999', ORBIT_MONITORING_EXPORT_INTERVAL: '5s' } }
  const { code, stdout } = await orbit(['config', 'check', '--redis-host', '0.0.0.0'], options)
  assert.equal(code, 3)
  assert.match(
    stdout,
    /^error {2}orbit\.toml:2: persistence\.backend = "rockdb": must be one of .*; did you mean rocksdb\?$/m,
  )
  assert.match(stdout, /^error {2}orbit\.toml:4: redis\.prot: unknown key; did you mean redis\.port\?$/m)
  assert.match(stdout, /^error {2}ORBIT_REDIS_PORT: redis\.port = "99999": must be at most 65535$/m)
  assert.match(stdout, /^error {2}--redis-host: redis\.host = "0\.0\.0\.0": must be a loopback address/m)
  assert.match(
    stdout,
    /^note {3}ORBIT_MONITORING_EXPORT_INTERVAL: monitoring\.export_interval: has no effect: Prometheus/m,
  )
  assert.match(stdout, /^persistence\.mmap\.data_dir +\.\/data +default$/m)
  assert.match(stdout, /4 errors: orbit\.toml\n$/)
  const json = await orbit(['config', 'check', '--json', '--redis-host', '0.0.0.0'], options)
  assert.equal(json.code, 3)
  const document = parseDocument(json.stdout, schemas.config.fields) as {
    ok: boolean
    faults: unknown[]
    notes: unknown[]
  }
  assert.equal(document.ok, false)
  assert.equal(document.faults.length, 4)
  assert.equal(document.notes.length, 1)
})

test('a command with an invalid configuration prints all errors on one line and does nothing', async (context) => {
  const folder = temporaryFolder(context)
  writeFileSync(join(folder.path, 'orbit.toml'), '[redis]\nport = "x"\nhost = "example.org"\n')
  const { code, stderr, stdout } = await orbit(['serve'], { folder: folder.path })
  assert.equal(code, 3)
  assert.equal(stdout, '')
  assert.match(
    stderr,
    /^orbit: orbit\.toml:2: redis\.port = "x": must be a whole number; orbit\.toml:3: redis\.host = [^\n]* \(cli\.config_faults\)\n$/,
  )
})

test('show prints a file that gives the same configuration', async (context) => {
  const folder = temporaryFolder(context)
  const env = {
    ORBIT_DATA_DIR: './elsewhere',
    ORBIT_STORE_SEGMENT_BYTES: '1MiB',
    ORBIT_PERSISTENCE_MMAP_SYNC_MODE: 'async',
  }
  const { stdout } = await orbitOk(['config', 'show'], { folder: folder.path, env })
  writeFileSync(join(folder.path, 'copy.toml'), stdout)
  type Values = { values: { key: string; value: unknown }[] }
  const values = ({ values }: Values) => values.map(({ key, value }) => [key, value])
  const wanted = await orbitJson<Values>(['config', 'check'], schemas.config.fields, { folder: folder.path, env })
  const found = await orbitJson<Values>(['config', 'check', '--config', 'copy.toml'], schemas.config.fields, {
    folder: folder.path,
  })
  assert.deepEqual(values(found), values(wanted))
})

test('a missing or invalid configuration file gives one line and exit code 3', async (context) => {
  const folder = temporaryFolder(context)
  const missing = await orbit(['get', 'x', '--config', 'none.toml'], { folder: folder.path })
  assert.equal(missing.code, 3)
  assert.match(
    missing.stderr,
    /^orbit: the configuration file none\.toml cannot be read \(ENOENT\); [^\n]*\(cli\.no_config_file\)\n$/,
  )
  writeFileSync(join(folder.path, 'orbit.toml'), '[redis\n')
  const broken = await orbit(['config', 'check'], { folder: folder.path })
  assert.equal(broken.code, 3)
  assert.match(broken.stderr, /^orbit: orbit\.toml:1:\d+ is not TOML: [^\n]*\(cli\.config_syntax\)\n$/)
})

test('check finds files that would prevent startup', async (context) => {
  const folder = temporaryFolder(context).path
  const path = (name: string) => join(folder, name)
  writeFileSync(path('broken'), 'user ada on >top-secret +no-such-command\n')
  const env = {
    ORBIT_REDIS_TLS_PORT: '7380',
    ORBIT_REDIS_TLS_CERT_FILE: path('broken'),
    ORBIT_REDIS_TLS_KEY_FILE: path('broken'),
    ORBIT_REDIS_TLS_CA_CERT_FILE: path('missing'),
    ORBIT_REDIS_ACL_FILE: path('broken'),
    ORBIT_ACCESS_AUDIT_FILE: path('missing/audit'),
    ORBIT_BACKUP_TARGET: path('backups'),
    ORBIT_BACKUP_KEY_FILE: path('broken'),
    ORBIT_ORDERS_FILE: path('broken'),
    ORBIT_ACTORS_MODULE: path('missing.ts'),
  }
  const { code, stdout } = await orbit(['config', 'check', '--json'], { folder, env })
  assert.equal(code, 3)
  assert.deepEqual(
    JSON.parse(stdout).faults.map(({ key }: { key: string }) => key),
    [
      'redis.tls_ca_cert_file',
      'redis.tls_cert_file',
      'redis.acl_file',
      'access.audit_file',
      'backup.key_file',
      'orders.file',
      'actors.module',
    ],
  )
  assert.doesNotMatch(stdout, /top-secret/)
})

test('check finds unusable settings that look valid, and creates nothing', async (context) => {
  const folder = temporaryFolder(context).path
  writeFileSync(join(folder, 'users.acl'), 'user default on nopass\n')
  writeFileSync(join(folder, 'ca.pem'), '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n')
  const cases: [Record<string, string>, string | undefined][] = [
    [{ ORBIT_REDIS_HOST: '0.0.0.0', ORBIT_REDIS_ACL_FILE: 'users.acl' }, 'redis.host'],
    [{ ORBIT_HTTP_HOST: '0.0.0.0', ORBIT_HTTP_PORT: '8080' }, 'http.host'],
    [{ ORBIT_HTTP_HOST: '0.0.0.0', ORBIT_HTTP_PORT: '8080', ORBIT_REDIS_REQUIREPASS: 'pw' }, undefined],
    [{ ORBIT_REDIS_TLS_PORT: '7380', ORBIT_REDIS_TLS_CA_CERT_FILE: 'ca.pem' }, 'redis.tls_ca_cert_file'],
    [{ ORBIT_ACCESS_AUDIT_FILE: '.' }, 'access.audit_file'],
    [{ ORBIT_BACKUP_TARGET: 's4://bucket' }, 'backup.target'],
    [{ ORBIT_BACKUP_TARGET: 'backups', ORBIT_ACCESS_AUDIT_FILE: 'audit' }, undefined],
  ]
  for (const [env, key] of cases) {
    const { faults } = JSON.parse((await orbit(['config', 'check', '--json'], { folder, env })).stdout)
    assert.equal(faults.at(-1)?.key, key, JSON.stringify(env))
  }
  assert.deepEqual(readdirSync(folder).sort(), ['ca.pem', 'users.acl'])
})

test('no command prints a secret that is mistyped, invalid or inside a URL', async (context) => {
  const folder = temporaryFolder(context).path
  const files = [
    '[redis]\nrequirepas = "hunter2"\n',
    '[redis]\nrequirepass = ["hunter2"]\n',
    '[redis]\nrequirepass = hunter2\n',
    '[cluster]\nsecret = "hunter2"\ncoordinator = "http://root:hunter2@127.0.0.1:1"\n',
    '[cluster]\ncoordinator = "root:hunter2@127.0.0.1:1"\n',
    '[cluster]\ncoordinator = "http://hunter2@127.0.0.1:1"\n',
    '[backup]\ntarget = "s3://hunter2@bucket/a?endpoint=http://127.0.0.1:1"\n',
    '[backup]\ntarget = "s3://key:hunter2/b@bucket/a?endpoint=http://127.0.0.1:1"\n',
    '[backup]\ntarget = "s3://key:hunter2@bucket/a?endpoint=http://127.0.0.1:1"\n',
    '[backup]\ntarget = "s3://key:hunter2@bucket/a?endpoint=http://127.0.0.1:1&secret_access_key=hunter2"\n',
  ]
  for (const text of files) {
    writeFileSync(join(folder, 'orbit.toml'), text)
    for (const line of ['config check', 'config check --json', 'config show', 'backup list']) {
      for (const env of [{}, { ORBIT_REDIS_REQUIREPAS: 'hunter2' }]) {
        const { stdout, stderr } = await orbit(line.split(' '), { folder, env })
        assert.doesNotMatch(stdout + stderr, /hunter2/, `${line}: ${text}`)
      }
    }
  }
  rmSync(join(folder, 'orbit.toml'))
  for (const start of ['redis://', 'redis:/', 'redis//', '']) {
    const { code, stderr } = await orbit(['get', 'a', '--url', `${start}ada:hunter2@127.0.0.1:1`], { folder })
    assert.equal(code, 2)
    assert.doesNotMatch(stderr, /hunter2/)
  }
})
