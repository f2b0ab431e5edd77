/** Commands against the settings that a store records, and a start against what is stored. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { type TestContext, test } from 'node:test'
import { hour, KiB, MiB } from '@orbitkv/base'
import { runInProcess } from '@orbitkv/node/in-process'
import { realClock } from '@orbitkv/runtime'
import { ClassicLevel } from 'classic-level'
import { open as openLmdb } from 'lmdb'
import { type OpenOptions, open, restore } from 'orbitkv'
import { etcdctl, noEtcd, startReference } from '../etcd/reference.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

/** Each differs from its default. */
const recorded = {
  historyMs: 48 * hour,
  historyVersionsMax: 2_000_000,
  historyRevisionsMax: 5_000_000,
  historyBytesMax: 900 * MiB,
  historyYields: false,
  compression: 'zstd',
  lsmCompression: 'none',
  rocksdbCompression: 'none',
  storedBytesMax: 800 * MiB,
  valueBytesMax: 12 * MiB,
} as const
const garbage = { ORBIT_STORE_GARBAGE_BYTES_MIN: '1MiB' }

const optionsIn = (path: string) => JSON.parse(fs.readFileSync(`${path}/orbit-settings.json`, 'utf8')).options

/** A store whose program wrote its versions a day ago. */
async function programStore(t: TestContext, options: OpenOptions) {
  const folder = temporaryFolder(t).path
  const clock = { ...realClock, now: () => realClock.now() - 24 * hour }
  const store = await open(`${folder}/data`, { ...options, segmentBytes: MiB, clock })
  const first = await store.put('key', 'first')
  for (let i = 0; i < 8; i++) await store.put('key', new Uint8Array(MiB / 2))
  await store.close()
  fs.writeFileSync(`${folder}/rows.csv`, 'key,value\nb,2\n')
  fs.writeFileSync(`${folder}/rows.ndjson`, '{"id":"c"}\n')
  fs.writeFileSync(`${folder}/book.csv`, 'id,timestamp,price,volume,action,direction\n1,3,10,2,created,bid\n')
  const run = (line: string, env = {}) =>
    runInProcess([...line.replaceAll('@', `${folder}/`).split(' '), '--data', 'data'], {
      folder,
      env: { ...garbage, ...env },
    })
  const hasHistory = async (): Promise<boolean> => {
    const reopened = await open(store.path, options)
    const { oldestRevision } = reopened.stats()
    await reopened.close()
    return oldestRevision <= first
  }
  return { folder, run, hasHistory, record: `${folder}/data/orbit-settings.json` }
}

test('every writing command keeps the record, and the history unless it says otherwise', async (t) => {
  const { folder, run, hasHistory, record } = await programStore(t, recorded)
  const { ino, mtimeMs } = fs.statSync(record)
  const env = { ORBIT_DATA_TIERING_WARM_DIRECTORY: `${folder}/warm` }
  const lines = [
    'put a 1',
    'del a',
    'import @rows.csv',
    'import @rows.ndjson --key id',
    'backup --to @backups',
    'convert --shards 2 --into @two',
    'orders replay @book.csv',
    'tier status',
    'tier move --to warm',
  ]
  for (const line of lines) {
    const { code, stderr } = await run(line, line.startsWith('tier') ? env : {})
    assert.deepEqual([code, /warning/.test(stderr), await hasHistory()], [0, false, true], `${line}: ${stderr}`)
  }
  assert.deepEqual(optionsIn(`${folder}/two`), recorded)
  assert.equal((await run('compact', env)).code, 0)
  assert.match((await run('convert --to lsm_tree', env)).stderr, /convert\.drops_history/)
  assert.equal(await hasHistory(), true)
  assert.equal((await run('compact --drop-history', env)).code, 0)
  assert.equal(await hasHistory(), false)
  assert.equal((await run('convert --to lsm_tree --drop-history', env)).code, 0)
  assert.partialDeepStrictEqual(fs.statSync(record), { ino, mtimeMs }, 'nor does its program write it again')
})

test('a recorded limit refuses no command, and one that exceeds the quota says so', async (t) => {
  const { folder, run, record } = await programStore(t, { valueBytesMax: MiB / 2 })
  const put = async (bytes: number) => (await run(`put a ${'x'.repeat(bytes)}`)).stderr
  assert.equal(await put(513 * KiB), '')
  assert.match(await put(2 * MiB), /value_too_large/)
  fs.writeFileSync(record, `{"format":1,"options":{"storedBytesMax":${64 * KiB},"valueBytesMax":${12 * MiB}}}`)
  assert.match((await orbitOk(['import', 'rows.csv'], { folder })).stderr, /ORBIT_QUOTA_EXCEEDED.*64.0 KiB/)
  for (const line of ['del key', 'del a', 'compact --drop-history']) assert.equal((await run(line)).code, 0, line)
  assert.doesNotMatch((await orbitOk(['put', 'a', '1'], { folder })).stderr, /QUOTA/)
  assert.equal(await put(9 * MiB), '')
})

test("a program's own settings.json in its store's directory stays as it is", async (t) => {
  const { folder, hasHistory } = await programStore(t, { historyMs: 48 * hour })
  fs.writeFileSync(`${folder}/data/settings.json`, '{"theme":"dark"}')
  assert.ok(await hasHistory())
  assert.equal(fs.readFileSync(`${folder}/data/settings.json`, 'utf8'), '{"theme":"dark"}')
})

test('backups, restores, conversions and repairs carry the record', async (t) => {
  const { folder, run } = await programStore(t, recorded)
  const ok = async (line: string): Promise<void> => {
    const { code, stderr } = await runInProcess(line.replaceAll('@', `${folder}/`).split(' '), { folder })
    assert.equal(code, 0, `${line}: ${stderr}`)
  }
  const store = await open(`${folder}/data`, recorded)
  await store.backup(`${folder}/by-program`).finally(() => store.close())
  await restore(`${folder}/by-program`, `${folder}/restored`)
  await run('convert --shards 2 --into @two')
  for (const name of ['data', 'two']) {
    await ok(`backup --data ${name} --to @${name}-backups`)
    await ok(`restore --data ${name}-restored --from @${name}-backups`)
  }
  const log = `${folder}/data/log-00/${fs.readdirSync(`${folder}/data/log-00`).filter((name) => name.endsWith('.log'))[1]}`
  fs.writeFileSync(log, fs.readFileSync(log).fill(1, 8 * KiB, 9 * KiB))
  await ok('repair --data data --to @repaired')
  await ok('convert --data restored --to lsm_tree --drop-history')
  for (const name of ['restored', 'data-restored', 'two-restored', 'repaired'])
    assert.deepEqual(optionsIn(`${folder}/${name}`), recorded, name)
})

test('config show names what comes from the record, and sets none of it', async (t) => {
  const { folder, run, hasHistory } = await programStore(t, { historyMs: 48 * hour })
  const { stdout } = await run('config show')
  assert.match(
    stdout,
    /^# Unless it is set, historyMs = 172800000 comes from the record.*\n.*\nhistory_ms = "3600000ms"$/m,
  )
  assert.doesNotMatch((await run('config show', { ORBIT_STORE_HISTORY_MS: '2h' })).stdout, /Unless it is set/)
  const inJson = async (env = {}) =>
    JSON.parse((await run('config show --json', env)).stdout)
      .values.filter((entry: object) => 'recorded' in entry)
      .map(({ key, value, origin, recorded }: Record<string, unknown>) => [key, value, origin, recorded])
  const fromRecord = { option: 'historyMs', value: 48 * hour, origin: `the record of settings in ${folder}/data` }
  assert.deepEqual(await inJson(), [['store.history_ms', hour, 'default', fromRecord]])
  assert.deepEqual(await inJson({ ORBIT_STORE_HISTORY_MS: '2h' }), [])
  fs.writeFileSync(`${folder}/orbit.toml`, stdout)
  assert.deepEqual([(await run('put a 1', garbage)).code, await hasHistory()], [0, true])
})

test('an import from Redis stores values up to the recorded limit', async (t) => {
  const { folder, run, hasHistory } = await programStore(t, { historyMs: 48 * hour, valueBytesMax: 4 * MiB })
  const source = await startServer([], {
    folder: temporaryFolder(t).path,
    env: { ORBIT_STORE_VALUE_BYTES_MAX: '4MiB' },
  })
  t.after(() => source.stop('SIGKILL'))
  const value = 'x'.repeat(2 * MiB)
  await runInProcess(['put', 'large', value, '--url', source.url], { folder })
  const { code, stderr } = await run(`import ${source.url} --replace`)
  assert.equal(code, 0, stderr)
  assert.deepEqual([(await run('get large')).stdout.trim().length, await hasHistory()], [value.length, true])
})

for (const format of ['leveldb', 'lmdb']) {
  test(`an import from ${format} keeps the history, and stores values up to the recorded limit`, async (t) => {
    const { folder, run, hasHistory, record } = await programStore(t, recorded)
    const { ino, mtimeMs } = fs.statSync(record)
    const path = `${folder}/source`
    const source = format === 'lmdb' ? openLmdb({ path, encoding: 'string' }) : new ClassicLevel(path)
    const value = 'x'.repeat(2 * MiB)
    await source.put('large', value)
    await source.close()
    const { code, stderr } = await run('import @source')
    assert.deepEqual([code, /warning/.test(stderr), await hasHistory()], [0, false, true], stderr)
    assert.equal((await run('get large')).stdout.trim().length, value.length)
    assert.partialDeepStrictEqual(fs.statSync(record), { ino, mtimeMs })
  })
}

test('an import from etcd keeps the history, and no recorded limit refuses it', { skip: noEtcd }, async (t) => {
  const { folder, run, hasHistory, record } = await programStore(t, recorded)
  const text = JSON.stringify({ format: 1, options: { ...recorded, storedBytesMax: 64 * KiB, valueBytesMax: KiB } })
  fs.writeFileSync(record, text)
  const source = await startReference()
  t.after(() => source.stop())
  await etcdctl(source.url, 'put', 'large', 'x'.repeat(100 * KiB))
  const { code, stdout, stderr } = await run(`import ${source.url.replace('http', 'etcd')}`)
  assert.equal(code, 0, stderr)
  assert.match(stdout, /imported 1 of 1 key/)
  assert.equal(fs.readFileSync(record, 'utf8'), text)
  assert.equal(fs.existsSync(`${folder}/data/etcd/orbit-settings.json`), false)
  assert.ok(await hasHistory())
})

test('a server keeps the recorded history and the record, until a setting says otherwise', async (t) => {
  const { folder, hasHistory } = await programStore(t, { historyMs: 48 * hour })
  const server = await startServer([], { folder, env: garbage })
  t.after(() => server.stop('SIGKILL'))
  await orbitOk(['put', 'other', 'value', '--url', server.url])
  await server.stop()
  assert.deepEqual([optionsIn(`${folder}/data`), await hasHistory()], [{ historyMs: 48 * hour }, true])
  await (await startServer([], { folder, env: { ORBIT_STORE_HISTORY_MS: '1h' } })).stop()
  assert.deepEqual(optionsIn(`${folder}/data`), { historyMs: hour })
})

test('a store without chosen settings has no record, and one that drops them records that', async (t) => {
  const path = `${temporaryFolder(t).path}/data`
  const recordAfter = async (options: OpenOptions) => {
    await (await open(path, options)).close()
    return fs.existsSync(`${path}/orbit-settings.json`) && optionsIn(path)
  }
  assert.equal(await recordAfter({ durability: 'none' }), false)
  assert.deepEqual(await recordAfter({ historyMs: 5 }), { historyMs: 5 })
  assert.deepEqual(await recordAfter({ readOnly: true }), { historyMs: 5 })
  assert.deepEqual(await recordAfter({}), {})
})

test('the check foretells each start that the directory would refuse', async (t) => {
  const { folder, run } = await programStore(t, { historyMs: 48 * hour })
  await run('convert --shards 2 --into @two')
  fs.mkdirSync(`${folder}/node/cluster`, { recursive: true })
  fs.writeFileSync(`${folder}/node/cluster/node.json`, '')
  const refused = [
    ['data', { ORBIT_SERVER_WORKERS: '2' }],
    ['data', { ORBIT_SERVER_SHARDS: '2' }],
    ['data', { ORBIT_PERSISTENCE_BACKEND: 'lsm_tree' }],
    ['two', { ORBIT_SERVER_WORKERS: '3' }],
    ['two', { ORBIT_SERVER_SHARDS: '3' }],
    ['node', {}],
  ] as const
  for (const [data, settings] of refused) {
    const ports = { ORBIT_REDIS_PORT: '0', ORBIT_MONITORING_ENABLED: 'false' }
    const options = { folder, env: { ...ports, ...settings, ORBIT_DATA_DIR: `${folder}/${data}` } }
    const check = await runInProcess(['config', 'check'], options)
    const [, cause] = /^error .*? = \S+: (.*)/m.exec(check.stdout) ?? assert.fail(check.stdout)
    assert.equal(check.code, 3)
    assert.ok((await runInProcess(['serve'], options)).stderr.includes(cause), cause)
  }
  const notes = async (toml: string, env = {}) => {
    fs.writeFileSync(`${folder}/orbit.toml`, toml)
    return (
      (await runInProcess(['config', 'check'], { folder, env })).stdout.match(/^(note|error) .*/gm)?.join('\n') ?? ''
    )
  }
  const inFile = `persistence.mmap.data_dir = "${folder}/two"\n`
  assert.equal(await notes(`${inFile}server.workers = 2\nstore.history_ms = "1h"`), '')
  assert.equal(await notes(inFile), '')
  assert.match(await notes(inFile, { ORBIT_DATA_DIR: `${folder}/new` }), /no store in \S+new, but .*two has one/)
  const ofBackend = `persistence.backend = "lsm_tree"\npersistence.lsm_tree.data_dir = "${folder}/new"`
  assert.match(await notes(inFile + ofBackend), /no store in \S+new, but .*two has one/)
})

test('a server records its settings, its address in a container and its backups', async (t) => {
  const folder = temporaryFolder(t).path
  const image = { ORBIT_IMAGE_DATA_DIR: `${folder}/data`, ORBIT_DATA_DIR: `${folder}/data` }
  const env = { ...image, ORBIT_BACKUP_TARGET: 'backups', ORBIT_STORE_COMPRESSION: 'zstd' }
  fs.writeFileSync(`${folder}/orbit.toml`, '')
  const first = await startServer([], { folder, env })
  t.after(() => first.stop('SIGKILL'))
  await orbitOk(['put', 'a', '1'], { folder, env: image })
  await orbitOk(['backup', '--url', first.url])
  fs.writeFileSync(`${folder}/orbit.toml`, 'server.workers = 2')
  await first.run.says(/cannot-restart.*server\.workers: .*single store/, 'stderr')
  assert.doesNotMatch((await first.stop()).stderr, /backups-lost/)
  const { options, redisUrl } = JSON.parse(fs.readFileSync(`${folder}/data/orbit-settings.json`, 'utf8'))
  assert.deepEqual([options, redisUrl], [{ compression: 'zstd' }, first.url])

  fs.rmSync(`${folder}/orbit.toml`)
  await restore(`${folder}/backups`, `${folder}/restored`)
  assert.deepEqual(optionsIn(`${folder}/restored`), options)
  const check = async () => (await orbitOk(['config', 'check'], { folder, env })).stdout
  assert.doesNotMatch(await check(), /^note/m)
  fs.renameSync(`${folder}/backups`, `${folder}/elsewhere`)
  fs.mkdirSync(`${folder}/backups/lost+found`, { recursive: true })
  assert.match(await check(), /^note .*held backups of this store/m)
  const second = await startServer([], { folder, env })
  t.after(() => second.stop('SIGKILL'))
  await second.run.says(/warn .*held backups of this store/, 'stderr')
  const metrics = async () => (await fetch(second.listeners.metrics)).text()
  await eventually(async () => (await metrics()).includes('orbit_node_warning{kind="backups-lost"} 1'))
})
