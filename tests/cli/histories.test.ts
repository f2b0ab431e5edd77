/** Commands on a store that is converted, compacted or put back from an old copy. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { type TestContext, test } from 'node:test'
import { day } from '@orbitkv/base'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbit, preferThisProcess } from '../support/orbit.ts'

preferThisProcess()

function setUp(t: TestContext) {
  const folder = temporaryFolder(t).path
  async function run(line: string, code = 0): Promise<{ stdout: string; stderr: string }> {
    const result = await orbit(line.split(' '), { folder })
    assert.equal(result.code, code, `${line}: ${result.stderr}`)
    return result
  }
  return { folder, data: `${folder}/data`, run }
}

test('the backups of an old copy hide no earlier backup', async (t) => {
  const { folder, data, run } = setUp(t)
  await run('put order old --data data')
  fs.cpSync(data, `${folder}/copy`, { recursive: true })
  await run('put order new --data data')
  const { finishedAt } = JSON.parse((await run('backup --data data --to backups --json')).stdout)
  await run('backup --data copy --to backups')
  const list = await run('backup list --to backups')
  assert.match(list.stderr, /backup 10000 does not continue the one before/)
  assert.match(list.stdout, /^store .*\n.*kind.*\n +1 +full.*\n *10000 +full.*\nup to .*\n$/)
  assert.match((await run('restore --from backups --data newest')).stderr, new RegExp(`lacks writes.*${finishedAt}`))
  for (const [index, flag] of [`--at ${finishedAt}`, '--backup 1'].entries()) {
    assert.equal((await run(`restore --from backups --data r${index} ${flag}`)).stderr, '')
    assert.equal((await run(`get order --data r${index}`)).stdout.trim(), 'new')
  }
  assert.match((await run('restore --from backups --data none --backup 2', 4)).stderr, /backup\.no_such_backup/)
  await run('restore --from backups --data none --backup 1 --at 1', 2)
})

test('once one shard of an old copy has taken a write, a time selects that copy on every shard', async (t) => {
  const { folder, run } = setUp(t)
  const keys = [...'abcd']
  const putAll = async (value: string): Promise<void> => {
    for (const key of keys) await run(`put ${key} ${value} --data data`)
  }
  await run('put a old --data single')
  await run('convert --data single --shards 2 --into data')
  await putAll('old')
  fs.cpSync(`${folder}/data`, `${folder}/copy`, { recursive: true })
  await putAll('abandoned')
  await run('backup --data data --to backups')
  await run('put a new --data copy')
  const time = new Date().toISOString()
  await run('backup --data copy --to backups')
  await run(`restore --from backups --data restored --at ${time}`)
  const values = []
  for (const key of keys) values.push((await run(`get ${key} --data restored`)).stdout.trim())
  assert.deepEqual(values, ['new', 'old', 'old', 'old'])
})

test('a conversion warns of lost compression, and with --keep-id backup jobs go on', async (t) => {
  const { data, run } = setUp(t)
  const store = await open(data, { compression: 'zstd' })
  await store.put('key', 'value')
  await store.close()
  const { store: id } = JSON.parse((await run('backup --data data --to backups --json')).stdout)
  assert.match((await run('convert --data data --to lsm_tree --keep-id')).stderr, /does not use the store's zstd/)
  assert.match((await run('convert --data data --to mmap --keep-id')).stderr, /run orbit compact --compression zstd/)
  for (const action of ['now', 'verify', 'prune']) await run(`backup ${action} --data data --to backups`)
  assert.match((await run(`backup verify --to backups --store ${id}`)).stdout, /2 backups/)
})

test('a converted copy and its original keep their backups apart in one target', async (t) => {
  const { folder, data, run } = setUp(t)
  await run('put owner original --data data')
  fs.cpSync(data, `${folder}/copy`, { recursive: true })
  const { stderr } = await run('convert --data copy --to lsm_tree')
  await run('put owner copy --data copy')
  const { store: id } = JSON.parse((await run('backup --data data --to backups --json')).stdout)
  await run('backup --data copy --to backups')
  await run(`restore --from backups --store ${id} --data restored`)
  assert.equal((await run('get owner --data restored')).stdout.trim(), 'original')
  assert.match(stderr, /new id.*--store ID/)
  await run('convert --data data --shards 2 --into divided --keep-id', 2)
  const divided = await run('convert --data data --shards 2 --into divided')
  assert.match(divided.stdout, /^copied: .*\nserve it with: .*\n$/)
  assert.match(divided.stderr, /new id.*--store ID/)
})

for (const share of [false, true]) {
  test(`compact --keep-history keeps the history of a ${share ? 'shared' : 'closed'} store`, async (t) => {
    const { data, run } = setUp(t)
    let store = await open(data, { historyMs: day, share })
    const at = await store.put('key', 'old')
    await store.put('key', 'new')
    if (!share) await store.close()
    assert.equal((await run('compact --data data --keep-history')).stderr, '')
    if (!share) store = await open(data, { historyMs: day })
    assert.equal(new TextDecoder().decode(store.get('key', { at })), 'old')
    await store.close()
  })
}
