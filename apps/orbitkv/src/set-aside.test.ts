/** An old copy is copied over a newer store, or `contents` is lost. Opening must not destroy the newer files. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { type Backend, open, repairStore } from './index.ts'

function setUp(t: TestContext): { folder: string; path: string; codes: () => unknown[] } {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit-aside-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  const { mock } = t.mock.method(process, 'emitWarning', () => {})
  return { folder, path: join(folder, 'data'), codes: () => mock.calls.map((call) => Object(call.arguments[1]).code) }
}

/** Resolves to the store's keys. */
async function use(
  path: string,
  key?: string,
  { backend = 'mmap' as Backend, compacts = true } = {},
): Promise<string[]> {
  const store = await open(path, { backend, reserveBytes: 0 })
  if (key !== undefined) await store.put(key, key.repeat(5000))
  if (key !== undefined && compacts) await store.compact()
  const keys = Array.from(store.range(), (entry) => Buffer.from(entry.key).toString())
  await store.close()
  return keys
}

function namesIn(path: string, pattern: string): string[] {
  return fs
    .globSync(pattern, { cwd: path })
    .map((file) => basename(file))
    .sort()
}

for (const backend of ['mmap', 'lsm_tree', 'rocksdb'] as const) {
  test(`on ${backend}, an old copy over a newer store sets the newer files aside`, async (t) => {
    const { folder, path, codes } = setUp(t)
    const dataFiles = '{log-00/*.log,*/*.sorted,*/*.sst,*/*.blob}'
    await use(path, 'a', { backend })
    fs.cpSync(path, `${folder}/old`, { recursive: true })
    await use(path, 'b', { backend })
    await use(path, 'c', { backend, compacts: false })
    const newer = namesIn(path, dataFiles).filter((name) => !namesIn(`${folder}/old`, dataFiles).includes(name))
    assert.deepEqual(codes(), [])
    fs.cpSync(`${folder}/old`, path, { recursive: true })
    assert.deepEqual(await use(path, 'd', { backend }), ['a', 'd'])
    await use(path, undefined, { backend })
    assert.deepEqual([namesIn(path, 'set-aside/*/*'), codes()], [newer, ['ORBIT_FILES_SET_ASIDE']])
  })
}

test('an old log beside a lost manifest destroys nothing, and the steps of the manual bring the data back', async (t) => {
  const { folder, path, codes } = setUp(t)
  await use(path, 'a', { compacts: false })
  fs.cpSync(`${path}/log-00`, `${folder}/log`, { recursive: true })
  await use(path, 'b')
  await use(path, 'c', { compacts: false })
  fs.cpSync(`${folder}/log`, `${path}/log-00`, { recursive: true })
  fs.rmSync(`${path}/shard-000/contents`)
  assert.deepEqual([await use(path), codes()], [['a'], ['ORBIT_FILES_SET_ASIDE']])

  fs.cpSync(`${path}/orbit.json`, `${folder}/newer/orbit.json`)
  for (const name of fs.readdirSync(`${path}/set-aside/1`))
    fs.cpSync(
      `${path}/set-aside/1/${name}`,
      `${folder}/newer/${name.endsWith('.log') ? 'log-00' : 'shard-000'}/${name}`,
    )
  await repairStore(`${folder}/newer`, { target: `${folder}/repaired` })
  assert.deepEqual(await use(`${folder}/repaired`), ['a', 'b', 'c'])
})

test('leftovers that hold nothing newer are removed, and at most three sets of others are kept', async (t) => {
  const { folder, path, codes } = setUp(t)
  await use(path, 'a')
  fs.cpSync(path, `${folder}/old`, { recursive: true })
  await use(path, 'b')
  fs.cpSync(`${folder}/old`, path, { recursive: true, force: false })
  assert.deepEqual([await use(path), namesIn(path, '**/*.sorted').length, codes()], [['a', 'b'], 1, []])
  for (let round = 0; round < 5; round++) {
    fs.cpSync(`${folder}/old`, path, { recursive: true })
    await use(path, 'b')
  }
  assert.equal(namesIn(path, 'set-aside/*/*.sorted').length, 3)
})
