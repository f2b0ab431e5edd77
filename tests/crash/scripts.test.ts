/** Scripts that end without closing their store, or run as another user than its owner. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { open } from 'orbitkv'
import { root, temporaryFolder } from '../support/files.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'

const sizes = {
  backend: 'mmap',
  historyMs: 0,
  segmentBytes: MiB,
  garbageBytesMin: 4 * MiB,
  checkpointBytes: 16 * MiB,
} as const
const nobody = 65_534
const notRoot = (process.platform !== 'linux' || process.getuid?.() !== 0) && 'needs root'

async function run(script: string): Promise<string> {
  const command = [
    process.execPath,
    ...nodeFlags,
    '--input-type=module',
    '-e',
    `import { open } from 'orbitkv'\n${script}`,
  ]
  const { code, stdout, stderr } = await new TestProcess(command, { folder: root }).finished
  assert.equal(code, 0, stderr)
  return stdout.trim()
}

test('a script does not wait for paced compaction, and keeps the compaction that its write waited for', async (t) => {
  const { path } = temporaryFolder(t)
  {
    const store = await open(path, { ...sizes, durability: 'none', compaction: false })
    const value = Buffer.alloc(2000)
    for (let key = 0; key < 48_000; key++) await store.put(`k${key}`, value)
    for (let key = 0; key < 48_000; key += 3) await store.put(`k${key}`, value)
    await store.close()
  }
  const opening = `const store = await open(${JSON.stringify(path)}, ${JSON.stringify(sizes)})`
  const passesAfterEnd = await run(`${opening}
    const { readdirSync } = await import('node:fs')
    while (!readdirSync(store.path + '/shard-000').some((name) => name.endsWith('.sorted'))) await new Promise((end) => setTimeout(end, 2))
    const { compactions } = store.stats().details
    process.on('exit', () => console.log(store.stats().details.compactions - compactions))`)
  assert.equal(passesAfterEnd, '0')
  const kept = await run(`${opening}
    await store.put('last run', '')
    const { compactions, pendingCompactionBytes } = store.stats().details
    console.log(compactions > 0, pendingCompactionBytes)`)
  assert.equal(kept, 'true 0')
})

test("root leaves only files of the store's owner, on every backend", { skip: notRoot }, async (t) => {
  const { path } = temporaryFolder(t)
  fs.chownSync(path, nobody, nobody)
  await run(`for (const backend of ['mmap', 'lsm_tree', 'btree', 'rocksdb']) {
    const store = await open(${JSON.stringify(path)} + '/' + backend, { backend, share: true })
    await store.put('key', 'value')
    await store.compact()
    await store.close()
    await (await open(store.path, { readOnly: true })).close()
    await (await import('orbitkv')).verifyStore(store.path)
    const unclosed = await open(store.path, { share: true })
    await unclosed.put('key', 'later')
    await unclosed.compact()
    await unclosed.put('key', 'last')
  }`)
  assert.equal(execFileSync('find', [path, '-user', 'root'], { encoding: 'utf8' }), '')
})

test("a reader can tell that another user's file is not in memory", { skip: notRoot }, async (t) => {
  const { path } = temporaryFolder(t)
  if (![0xef53, 0x58465342].includes(fs.statfsSync(path).type)) return t.skip('needs ext4 or XFS')
  fs.chmodSync(path, 0o755)
  fs.writeFileSync(join(path, 'file'), Buffer.alloc(16 * MiB, 1), { mode: 0o644, flush: true })
  const answers = await run(`const { realDisk } = await import('@orbitkv/runtime')
    process.setuid(${nobody})
    const file = realDisk().open(${JSON.stringify(join(path, 'file'))}, 'read')
    const mapping = file.map(0, file.size())
    const isResident = () => Array.from({ length: 16 }, (_, piece) => mapping.isResident(piece * ${MiB}, 4096)).every(Boolean)
    const before = isResident()
    await file.dropCached(0, file.size())
    console.log(before, isResident())`)
  assert.equal(answers, 'true false')
})
