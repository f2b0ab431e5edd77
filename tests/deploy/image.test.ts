/** The variables of the image beside an operator's file, and commands that share them with a server. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, Run } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { type Env, image, notLinux } from './containers.ts'

preferThisProcess()

function container(t: TestContext, variables: Env = {}) {
  const folder = temporaryFolder(t).path
  const own = join(folder, 'image')
  const options = { folder, env: { ...image.env, ORBIT_DATA_DIR: own, ORBIT_IMAGE_DATA_DIR: own, ...variables } }
  const run = async (line: string) => (await orbitOk(line.split(' '), options)).stdout
  const notes = async () => (await orbit(['config', 'check'], options)).stdout.match(/^note .*/gm) ?? []
  return {
    folder,
    own,
    options,
    run,
    notes,
    configure: (text: string) => writeFileSync(join(folder, 'orbit.toml'), text),
  }
}

for (const backend of ['mmap', 'lsm_tree']) {
  const file = `[persistence.${backend}]\ndata_dir = "volume"`

  test(`${backend}: the file's directory wins over the image's, and loses to the operator's variable`, async (t) => {
    for (const [expected, variables] of Object.entries({ volume: {}, other: { ORBIT_DATA_DIR: 'other' } })) {
      const { folder, run, configure } = container(t, { ...variables, ORBIT_PERSISTENCE_BACKEND: backend })
      configure(file)
      await run('put a 1')
      assert.deepEqual(
        ['image', 'volume', 'other'].filter((name) => existsSync(join(folder, name))),
        [expected],
      )
    }
  })

  test(`${backend}: a store in the image's directory stays in use until it is moved`, async (t) => {
    const { folder, own, run, notes, configure } = container(t, { ORBIT_PERSISTENCE_BACKEND: backend })
    await run('put a 1')
    configure(file)
    assert.equal(await run('get a'), '1')
    assert.match((await notes()).join(), /holds the store, and stays in use/)
    renameSync(own, join(folder, 'volume'))
    assert.equal(await run('get a'), '1')
    assert.deepEqual(await notes(), [])
  })
}

test("a command without the server's --config does not create a store that displaces the server's", async (t) => {
  const { folder, own, options, run } = container(t, { ORBIT_REDIS_HOST: '', ORBIT_MONITORING_METRICS_ENDPOINT: '' })
  writeFileSync(join(folder, 'mounted.toml'), 'persistence.mmap.data_dir = "volume"')
  await run('put a 1 --config=mounted.toml')
  const server = new Run(
    'serve --config=mounted.toml --redis-port=0 --http-port=0 --metrics-port=0'.split(' '),
    options,
  )
  await server.says(/serves/).finally(() => server.kill('SIGTERM'))
  await run('put b 2')
  assert.equal(await run('get a --config=mounted.toml'), '1')
  assert.equal(await run('get b --config=mounted.toml'), '2')
  assert.equal(existsSync(own), false)
})

test('nobody is told to move a store onto another', async (t) => {
  const { run, notes, configure } = container(t)
  await run('put a 1')
  await run('put a 2 --data=volume')
  configure('persistence.mmap.data_dir = "volume"')
  assert.match((await notes()).join(), /volume holds data too/)
})

test("the store stays on the image's volume if the file's directory is on none", { skip: notLinux }, async (t) => {
  const volume = mkdtempSync('/dev/shm/orbit-')
  t.after(() => rmSync(volume, { recursive: true }))
  const own = join(volume, 'orbit')
  const { folder, options, run, notes, configure } = container(t, { ORBIT_DATA_DIR: own, ORBIT_IMAGE_DATA_DIR: own })
  const [root, asked, kept] = ['/', folder, volume].map((path) => statSync(path).dev)
  if (asked !== root || kept === root)
    return t.skip('temporary files must be on the root file system, and /dev/shm on another')
  configure('persistence.mmap.data_dir = "writable"')
  assert.match((await notes()).join(), /no volume is mounted/)

  // Once a server has used that directory, a new store would displace its data.
  writeFileSync(`${own}.path`, join(folder, 'writable'))
  for (const file of ['persistence.mmap.data_dir = "writable"', '']) {
    configure(file)
    assert.match((await orbit(['put', 'a', '1'], options)).stderr, /mount its volume/)
  }
  assert.equal(existsSync(own), false)
  rmSync(`${own}.path`)
  await run('put a 1')
})

test('the remedy that turns eviction on says that keys are deleted', async (t) => {
  const { notes, configure } = container(t)
  configure('store.cache_policy = "lfu"')
  assert.match((await notes()).join(), /keys may be deleted/)
})

function markAsNode(directory: string): void {
  mkdirSync(join(directory, 'cluster'), { recursive: true })
  writeFileSync(join(directory, 'cluster/node.json'), '{}')
}

test("nobody is told to empty or repair a cluster node's directory", async (t) => {
  const { folder, own } = container(t)
  markAsNode(own)
  const { stderr } = await orbit(['get', 'a', '--data', own], { folder })
  assert.match(stderr, /of a cluster node; .*--url.*engine\.not_a_store/)
})

test("the file's addresses win over the image's", async (t) => {
  const { run, notes, configure } = container(t)
  const wanted = { 'redis.host': '127.0.0.1', 'http.port': 8443, 'monitoring.metrics_endpoint': '127.0.0.1:9479' }
  configure(
    Object.entries(wanted)
      .map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`)
      .join(''),
  )
  const { values } = JSON.parse(await run('config check --json'))
  assert.partialDeepStrictEqual(
    Object.fromEntries(values.map(({ key, value }: Record<string, unknown>) => [key, value])),
    wanted,
  )
  assert.deepEqual(await notes(), [])
})

test('neither the image nor the output of `config show` causes a warning', async (t) => {
  const { folder, notes, configure } = container(t)
  configure('persistence.backend = "memory"\nmonitoring.enabled = false')
  assert.deepEqual(await notes(), [])
  configure('')
  configure((await orbitOk(['config', 'show'], { folder })).stdout)
  assert.doesNotMatch((await orbitOk(['config', 'check'], { folder })).stdout, /^note /m)
})

test("commands reach the container's server, whose password no other address gets", async (t) => {
  const port = String(await freePort())
  const { folder, options, run } = container(t, {
    ORBIT_REDIS_HOST: '127.0.0.1',
    ORBIT_REDIS_PORT: port,
    ORBIT_HTTP_PORT: String(await freePort()),
    ORBIT_MONITORING_METRICS_ENDPOINT: '',
    ORBIT_REDIS_REQUIREPASS: 'secret',
    ORBIT_BACKUP_TARGET: 'backups',
  })
  const server = new Run(['serve', '--metrics-port=0'], options)
  try {
    await server.says(/serves/)
    for (const line of ['put a 1', 'clients', 'backup', 'verify']) await run(line)
    assert.equal(await run('get a'), '1')
    assert.match((await orbit(['get', 'a', `--url=redis://localhost:${port}`], options)).stderr, /NOAUTH/)

    // The first node of a cluster keeps the outdated store that the cluster was created from.
    await run('put a outdated --data=first')
    markAsNode(join(folder, 'first'))
    Object.assign(options.env, { ORBIT_DATA_DIR: 'first', ORBIT_CLUSTER_COORDINATOR: 'http://127.0.0.1:1' })
    assert.equal(await run('get a'), '1')
    assert.equal(await run('get a --data=first'), 'outdated')
    assert.doesNotMatch(await run('verify'), /first/)
    await run('backup')
    assert.equal((await run('backup list')).match(/^store /gm)?.length, 1)
  } finally {
    await server.kill('SIGTERM')
  }
})

test('a command follows the golden record of version 1', async (t) => {
  const { folder, own, run } = container(t)
  await run('put a 1 --data volume')
  const golden = readFileSync(join(root, 'fixtures/image-path-v1/orbit.path'), 'utf8')
  writeFileSync(`${own}.path`, golden.replace('/var/lib/orbitkv/data', join(folder, 'volume')))
  assert.equal(await run('get a'), '1')
})

test("commands reach the container's server if it has several shards", async (t) => {
  const port = String(await freePort())
  const { options, run } = container(t, {
    ORBIT_REDIS_HOST: '',
    ORBIT_REDIS_PORT: port,
    ORBIT_MONITORING_METRICS_ENDPOINT: '',
  })
  const server = new Run('serve --shards=2 --backend=lsm_tree --http-port=0 --metrics-port=0'.split(' '), options)
  try {
    await server.says(/serves/)
    await run('put a 1')
    assert.equal(await run('get a'), '1')
  } finally {
    await server.kill('SIGTERM')
  }
})

test('the kernel kills a command before the server when memory runs out', { skip: notLinux }, async (t) => {
  const { folder, options } = container(t)
  // The command waits for a writer of this pipe.
  execFileSync('mkfifo', [join(folder, 'rows.ndjson')])
  const command = new Run(['import', 'rows.ndjson'], options)
  t.after(() => command.kill('SIGKILL'))
  await eventually(async () => readFileSync(`/proc/${command.child.pid}/oom_score_adj`, 'utf8') === '1000\n')
})

test("commands accept the certificate of the container's server under any name, and no other", async (t) => {
  const { folder, options, run } = container(t, {
    ORBIT_REDIS_HOST: '127.0.0.1',
    ORBIT_REDIS_TLS_PORT: String(await freePort()),
    ORBIT_HTTP_PORT: String(await freePort()),
    ORBIT_MONITORING_METRICS_ENDPOINT: '',
    ORBIT_REDIS_TLS_ONLY: 'true',
    ORBIT_REDIS_TLS_CERT_FILE: 'own.crt',
    ORBIT_REDIS_TLS_KEY_FILE: 'own.key',
    ORBIT_REDIS_TLS_CA_CERT_FILE: 'own.crt',
  })
  for (const name of ['own', 'other']) {
    const create = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
    const line = `${create} -subj /CN=${name}.example -keyout ${name}.key -out ${name}.crt`
    execFileSync('openssl', line.split(' '), { cwd: folder, stdio: 'pipe' })
  }
  const server = new Run(['serve', '--metrics-port=0'], options)
  try {
    await server.says(/serves/)
    const lines = ['put a 1', 'clients']
    for (const line of lines) await run(line)
    Object.assign(options.env, { ORBIT_REDIS_TLS_CERT_FILE: 'other.crt', ORBIT_REDIS_TLS_KEY_FILE: 'other.key' })
    for (const line of lines) assert.match((await orbit(line.split(' '), options)).stderr, /altname/i)
  } finally {
    await server.kill('SIGTERM')
  }
})
