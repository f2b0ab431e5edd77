/** The variables of the image beside an operator's file, and commands that share them with a server. */

import assert from 'node:assert/strict'
import { existsSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, Run } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { type Env, image } from './containers.ts'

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

test("each of the image's addresses stays, and is reported with a remedy that works", async (t) => {
  const { options, notes, configure } = container(t)
  configure('redis.host = "127.0.0.1"\nhttp.port = 8443\nmonitoring.metrics_endpoint = "127.0.0.1:9479"')
  const variables = (await notes()).map((note) => /set (\w+) to an empty string/.exec(note)![1])
  assert.deepEqual(
    variables.sort(),
    Object.keys(image.env)
      .filter((name) => !name.endsWith('_DIR'))
      .sort(),
  )
  for (const name of variables) Object.assign(options.env, { [name]: '' })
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
  const { options, run } = container(t, {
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
  } finally {
    await server.kill('SIGTERM')
  }
})
