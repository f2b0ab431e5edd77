/** What released scripts expect of the `orbit` command. */

import assert from 'node:assert/strict'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'

preferThisProcess()

function folderWith(t: TestContext, files: Record<string, string>): string {
  const { path } = temporaryFolder(t)
  for (const [name, text] of Object.entries(files)) writeFileSync(join(path, name), text)
  return path
}

test('import --exact-keys keeps the spaces around a key, and an empty key', async (t) => {
  const folder = folderWith(t, {
    'pairs.csv': 'key,value\n a ,1\na,2\n',
    'rows.csv': 'id,name\n b ,3\n,4\n',
    'rows.ndjson': '{"id":" c ","name":"5"}\n',
  })
  const columns = ['--key', 'id', '--value', 'name']
  for (const args of [['pairs.csv'], ['rows.csv', ...columns], ['rows.ndjson', ...columns]])
    await orbitOk(['import', ...args, '--exact-keys'], { folder })
  const lines = (await orbit(['export', '-', '--format', 'ndjson'], { folder })).stdout.trim().split('\n')
  const pairs = lines.map((line) => JSON.parse(line)).map(({ key, value }) => `${key}=${value}`)
  assert.deepEqual(pairs, ['=4', ' a =1', ' b =3', ' c =5', 'a=2'])
})

test('an import that omits nothing has no notes, and prints one line', async (t) => {
  const files = {
    'numbers.csv': 'id,price,2026\na,3,4\n',
    'order.json': '{"id":"a","items":[{"id":"b"}]}',
  }
  const folder = folderWith(t, files)
  for (const name of Object.keys(files)) {
    const { stdout } = await orbitOk(['import', name, '--key', 'id', '--json'], { folder })
    assert.deepEqual(JSON.parse(stdout).notes, [], name)
  }
  const { stdout } = await orbitOk(['import', 'numbers.csv', '--key', 'id', '--data', 'other'], { folder })
  assert.match(stdout, /^imported [^\n]*\n$/)
})

test('config check --skip-files checks the settings of another machine', async (t) => {
  const folder = folderWith(t, { 'orbit.toml': '[actors]\nmodule = "elsewhere/actors.ts"\n' })
  assert.equal((await orbit(['config', 'check'], { folder })).code, 3)
  assert.equal((await orbit(['config', 'check', '--skip-files'], { folder })).code, 0)
})

test('an actor module runs an import whose names it never mentions, but none of types', async (t) => {
  const marking = `import { writeFileSync } from 'node:fs'
    writeFileSync(new URL(import.meta.url + '.ran'), '')
    export class Value {}`
  const folder = folderWith(t, {
    'orbit.toml': '[actors]\nmodule = "actors.ts"\n',
    'setup.ts': marking,
    'shapes.ts': marking,
    'actors.ts': `import { defineActor } from 'orbitkv/actors'
      import {
        Value as setup,
      } from './setup.ts'
      import { Value as Shape } from './shapes.ts'
      import { Leftover } from './deleted.ts'
      export const A = defineActor({ name: 'a', state: (): Shape => ({}), methods: {} })`,
  })
  await orbitOk(['config', 'check'], { folder })
  const ran = ['setup', 'shapes'].filter((name) => existsSync(join(folder, `${name}.ts.ran`)))
  assert.deepEqual(ran, ['setup'])
})

test('a server outlives SIGHUP', async (t) => {
  const server = await startServer(['--data', temporaryFolder(t).path])
  server.run.child.kill('SIGHUP')
  assert.equal((await fetch(server.listeners.metrics)).status, 200)
  assert.equal((await server.stop()).code, 0)
})
