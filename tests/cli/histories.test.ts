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

test('an old copy is refused until it is adopted, and then hides no earlier backup', async (t) => {
  const { folder, data, run } = setUp(t)
  await run('put order old --data data')
  fs.cpSync(data, `${folder}/copy`, { recursive: true })
  await run('put order new --data data')
  const { finishedAt } = JSON.parse((await run('backup --data data --to backups --json')).stdout)
  assert.match((await run('backup --data copy --to backups', 4)).stderr, /orbit backup adopt.*backup\.behind/)
  assert.match((await run('backup adopt --data copy --to backups')).stdout, /old copy, and continues from revision 1,0/)
  await run('backup --data copy --to backups')
  await run('put order later --data data')
  await run('compact --drop-history --data data')
  assert.match((await run('backup --data data --to backups', 4)).stderr, /backup\.behind/)
  const list = await run('backup list --to backups')
  assert.match(list.stdout, /^store .*\n.*kind.*\n +1 +full.*\n *10000 +full.*\nup to .*\n$/)
  await run('restore --from backups --data newest')
  assert.equal((await run('get order --data newest')).stdout.trim(), 'old')
  for (const [index, flag] of [`--at ${finishedAt}`, '--backup 1'].entries()) {
    assert.equal((await run(`restore --from backups --data r${index} ${flag}`)).stderr, '')
    assert.equal((await run(`get order --data r${index}`)).stdout.trim(), 'new')
  }
  assert.match((await run('restore --from backups --data none --backup 2', 4)).stderr, /backup\.no_such_backup/)
  await run('restore --from backups --data none --backup 1 --at 1', 2)
})

const rewrites: Record<string, (data: string) => string[]> = {
  compacted: (data) => [
    ...['a', 'b', 'c'].map((key) => `put ${key} more --data ${data}`),
    `compact --drop-history --data ${data}`,
  ],
  converted: (data) => [`convert --data ${data} --to lsm_tree`],
  repaired: (data) => [`repair --data ${data}`],
}

for (const [how, linesFor] of Object.entries(rewrites)) {
  test(`after a backup by the command, a ${how} old copy is refused, and the ${how} store is not`, async (t) => {
    const { folder, data, run } = setUp(t)
    await run('put order old --data data')
    fs.cpSync(data, `${folder}/copy`, { recursive: true })
    await run('put order new --data data')
    await run('backup --data data --to backups')
    async function backUpRewritten(name: string, code: number): Promise<string> {
      if (how === 'repaired') fs.truncateSync(`${folder}/${name}/orbit.json`, 20)
      for (const line of linesFor(name)) await run(line)
      const rewritten = how === 'repaired' ? `${name}.repaired` : name
      return (await run(`backup --data ${rewritten} --to backups`, code)).stderr
    }
    assert.match(await backUpRewritten('copy', 4), /backup\.behind/)
    await backUpRewritten('data', 0)
  })
}

test('an old copy of a sharded directory writes nothing until it is adopted, and then a time selects it on every shard', async (t) => {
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
  const before = fs.globSync(`${folder}/backups/**`)
  await run('backup --data copy --to backups', 4)
  assert.deepEqual(fs.globSync(`${folder}/backups/**`), before)
  await run('backup adopt --data copy --to backups')
  await run('put a new --data copy')
  const time = new Date().toISOString()
  await run('backup --data copy --to backups')
  await run(`restore --from backups --data restored --at ${time}`)
  const values = []
  for (const key of keys) values.push((await run(`get ${key} --data restored`)).stdout.trim())
  assert.deepEqual(values, ['new', 'old', 'old', 'old'])
})

test('a conversion keeps the compression where it can, and backup jobs go on', async (t) => {
  const { data, run } = setUp(t)
  const store = await open(data, { compression: 'zstd' })
  await Promise.all(Array.from({ length: 2000 }, (_, i) => store.put(`key:${i}`, 'value '.repeat(100))))
  await store.close()
  const { store: id } = JSON.parse((await run('backup --data data --to backups --json')).stdout)
  assert.match((await run('convert --data data --to lsm_tree')).stderr, /does not use the store's zstd/)
  assert.doesNotMatch((await run('convert --data data --to mmap --keep-id')).stderr, /zstd/)
  const sizes = fs.globSync(`${data}/shard-000/*.sorted`).map((file) => fs.statSync(file).size)
  assert.ok(sizes.length === 1 && sizes[0] < 300_000, `${sizes}`)
  for (const action of ['now', 'verify', 'prune --keep 30d']) await run(`backup ${action} --data data --to backups`)
  assert.match((await run(`backup verify --to backups --store ${id}`)).stdout, /2 backups/)
})

test('a rehearsal is refused, and a restore that takes over displaces the original', async (t) => {
  const { run } = setUp(t)
  const newest = async (path: string): Promise<string> => {
    await run(`restore --from backups --data ${path}`)
    return (await run(`get owner --data ${path}`)).stdout.trim()
  }
  await run('put owner original --data data')
  await run('backup --data data --to backups')
  assert.match((await run('backup prune --to backups', 2)).stderr, /--keep 30d.*cli\.no_retention/)
  assert.equal(await newest('rehearsal'), 'original')
  await run('put owner rehearsal --data rehearsal')
  const { stderr } = await run('backup --data rehearsal --to backups', 4)
  await run('restore --from backups --data heir --take-over')
  await run('backup --data data --to backups', 4)
  assert.equal(await newest('before-its-backup'), 'original')
  await run('put owner heir --data heir')
  await run('backup --data heir --to backups')
  assert.equal(await newest('after-its-backup'), 'heir')
  await run(/orbit (backup adopt[^`]*)/.exec(stderr)![1].replace('TARGET', 'backups'))
  await run('backup --data rehearsal --to backups')
  assert.equal(await newest('adopted'), 'rehearsal')
  await run('backup adopt --to backups --store 12', 2)
  await run('restore --from backups --data none --at 2027-02-31T00:00:00Z', 2)
})

test('a divided copy is told that it has a new id', async (t) => {
  const { run } = setUp(t)
  await run('put owner original --data data')
  await run('convert --data data --shards 2 --into divided --keep-id', 2)
  const divided = await run('convert --data data --shards 2 --into divided')
  assert.match(divided.stdout, /^copied: .*\nserve it with: .*\n$/)
  assert.match(divided.stderr, /new id.*orbit backup adopt/)
})

for (const share of [false, true]) {
  test(`compact keeps the history of a ${share ? 'shared' : 'closed'} store`, async (t) => {
    const { data, run } = setUp(t)
    let store = await open(data, { historyMs: day, share })
    const at = await store.put('key', 'old')
    await store.put('key', 'new')
    if (!share) await store.close()
    assert.equal((await run('compact --data data')).stderr, '')
    if (!share) store = await open(data, { historyMs: day })
    await store.compact()
    assert.equal(new TextDecoder().decode(store.get('key', { at })), 'old')
    await store.close()
  })
}
