/** An old copy is copied over a newer store, or `contents` is lost. The store must not serve its old state. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { type Backend, open, repairStore, verifyStore } from './index.ts'

function setUp(t: TestContext): { folder: string; path: string } {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit-aside-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  return { folder, path: join(folder, 'data') }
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

const refusal = { code: 'engine.corrupt', message: /newer than the files that the store lists/ }

for (const backend of ['mmap', 'lsm_tree', 'rocksdb'] as const) {
  test(`on ${backend}, a store under an old copy refuses to open, and keeps its files`, async (t) => {
    const { folder, path } = setUp(t)
    const dataFiles = '{log-00/*.log,*/*.sorted,*/*.sst,*/*.blob}'
    await use(path, 'a', { backend })
    fs.cpSync(path, `${folder}/old`, { recursive: true })
    await use(path, 'b', { backend })
    await use(path, 'c', { backend, compacts: false })
    fs.cpSync(`${folder}/old`, path, { recursive: true })
    const before = namesIn(path, dataFiles)
    await assert.rejects(use(path, 'd', { backend }), refusal)
    await assert.rejects(open(path, { backend, readOnly: true }), refusal)
    assert.match((await verifyStore(path)).faults[0].problem, refusal.message)
    const { unused = [] } = await repairStore(path, { target: `${folder}/repaired` })
    assert.deepEqual(namesIn(path, dataFiles), before)
    const keys = await use(`${folder}/repaired`, undefined, { backend })
    if (backend === 'mmap') assert.deepEqual([keys, unused], [['a', 'b', 'c'], []])
    else assert.ok(keys.includes('a') && unused.length > 0)
  })
}

test('a table that has crashed in a compaction, before any write since its opening, still opens', async (t) => {
  const { folder, path } = setUp(t)
  const backend = 'lsm_tree'
  await use(path, 'a', { backend })
  await use(path, 'b', { backend, compacts: false })
  fs.cpSync(path, `${folder}/crashed`, { recursive: true })
  const store = await open(path, { backend, reserveBytes: 0 })
  await store.compact()
  await store.close()
  // The compaction has written its files, and has not yet listed them.
  for (const file of fs.globSync('{log-00/*.log,table/*.sst}', { cwd: path }))
    fs.cpSync(`${path}/${file}`, `${folder}/crashed/${file}`, { force: false })
  assert.deepEqual(await use(`${folder}/crashed`, 'c', { backend }), ['a', 'b', 'c'])
})

for (const hasLaterLog of [true, false]) {
  test(`a repair finds the data beside an old log and a lost manifest, ${hasLaterLog ? 'with' : 'without'} a later log`, async (t) => {
    const { folder, path } = setUp(t)
    await use(path, 'a', { compacts: false })
    fs.cpSync(`${path}/log-00`, `${folder}/log`, { recursive: true })
    await use(path, 'b')
    await use(path, 'c', { compacts: !hasLaterLog })
    fs.cpSync(`${folder}/log`, `${path}/log-00`, { recursive: true })
    fs.rmSync(`${path}/shard-000/contents`)
    await assert.rejects(use(path), refusal)
    await repairStore(path, { target: `${folder}/repaired` })
    assert.deepEqual(await use(`${folder}/repaired`, 'd'), ['a', 'b', 'c', 'd'])
  })
}

test('leftovers that hold nothing newer are removed', async (t) => {
  const { folder, path } = setUp(t)
  await use(path, 'a')
  fs.cpSync(path, `${folder}/old`, { recursive: true })
  await use(path, 'b')
  fs.cpSync(`${folder}/old`, path, { recursive: true, force: false })
  assert.deepEqual([await use(path), namesIn(path, '**/*.sorted').length], [['a', 'b'], 1])
})
