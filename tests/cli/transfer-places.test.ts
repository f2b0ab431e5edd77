/** Every transfer in every place. A plain directory is the oracle for keys, values and expiry times. */

import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { runInProcess } from '@orbitkv/node/in-process'
import { open } from 'orbitkv'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { RawClient } from '../redis/resp.ts'
import { Run, startServer, workerPorts } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { startProxy, startTarget, withFolder } from './redis-servers.ts'

interface Exported {
  readonly key: string
  readonly value: string
  readonly expires_at?: number
}

/** The flags that select a place, one list for each way to reach it. */
type Entrances = readonly (readonly string[])[]

const folder = mkdtempSync(join(tmpdir(), 'orbit-places-'))
after(() => rmSync(folder, { recursive: true, force: true }))

const orbit = (...args: string[]) => runInProcess(args, { folder })
const directory = (name: string): string[] => [`--data=${join(folder, name)}`]
const server = (port: number): string[] => ['--url', `redis://127.0.0.1:${port}`]
const parse = (text: string): Exported[] => text.match(/.+/g)?.map((line) => JSON.parse(line)) ?? []
const write = (file: string, records: readonly Exported[]): void =>
  writeFileSync(join(folder, file), records.map((record) => `${JSON.stringify(record)}\n`).join(''))

async function succeed(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await orbit(...args)
  assert.equal(code, 0, `orbit ${args.join(' ')}: ${stderr}`)
  return stdout
}

const exportOf = async (place: readonly string[], ...range: string[]): Promise<Exported[]> =>
  parse(await succeed('export', '-', '--format', 'ndjson', '--plain', ...place, ...range))

async function omissionsOf(place: readonly string[]): Promise<string> {
  const { notes, advice } = JSON.parse(
    await succeed('export', 'none.csv', '--force', '--limit', '1', '--on-error', 'skip', '--json', ...place),
  )
  return [...notes, ...advice].join()
}

const tomorrow = Date.now() + 86_400_000
const many = (prefix: string, length: number): Exported[] =>
  Array.from({ length }, (_, id) => ({
    key: `${prefix}:${id}`,
    value: `value ${id}`,
    ...(id % 7 === 0 && { expires_at: tomorrow + id }),
  }))

const scans = [
  [],
  ['--keys-only'],
  ['--prefix', 'main:1', '--limit', '300'],
  ['--gt', 'main:4', '--lte', 'main:5', '--reverse'],
]
const oracle = { records: [] as Exported[], counts: [] as number[], rejects: '', scans: [] as string[] }

/** Runs into the oversized record, and then again as the error advises. */
async function importMain(place: readonly string[]): Promise<{ counts: number[]; rejects: string }> {
  assert.notEqual((await orbit('import', 'main.ndjson', '--replace', ...place)).code, 0)
  const summary = JSON.parse(
    await succeed('import', 'main.ndjson', '--replace', '--on-error', 'skip', '--json', ...place),
  )
  assert.ok(summary.replaced <= 2, 'a record that is written again does not count as replaced')
  const counts = [summary.records, summary.stored, summary.rejected, summary.expired]
  return { counts, rejects: readFileSync(summary.rejects_file, 'utf8') }
}

before(async () => {
  const records = many('main', 4500).with(1500, { key: 'large', value: 'x'.repeat(MiB + 1) })
  // Of two records with one key, the later wins, whichever has an expiry.
  records.push({ key: 'a', value: '1' }, { key: 'a', value: '2', expires_at: tomorrow })
  records.push({ key: 'b', value: '1', expires_at: tomorrow }, { key: 'b', value: '2' })
  write('main.ndjson', [...records, { key: 'expired', value: '', expires_at: 1e12 }])
  write('killed.ndjson', many('killed', 5000))
  Object.assign(oracle, await importMain(directory('oracle')))
  oracle.records = await exportOf(directory('oracle'))
  assert.deepEqual([oracle.records.length, ...oracle.counts], [4501, 4505, 4503, 1, 1])
  for (const flags of scans) oracle.scans.push(await succeed('scan', ...flags, ...directory('oracle')))
})

/** The owner of a shared directory takes a time to live, so there an expiry moves by the duration of the request. */
function assertSame(found: readonly Exported[], expected: readonly Exported[], toleranceMs = 0): void {
  const sorted = expected.toSorted((a, b) => (a.key < b.key ? -1 : 1))
  assert.equal(found.length, sorted.length)
  for (const [index, record] of found.entries()) {
    const { expires_at } = sorted[index]
    const isClose = Math.abs(record.expires_at! - expires_at!) <= toleranceMs
    assert.deepEqual(isClose ? { ...record, expires_at } : record, sorted[index])
  }
}

async function checkPlace(t: TestContext, entrances: Entrances, toleranceMs = 0): Promise<void> {
  const [first] = entrances
  const last = entrances.at(-1)!

  await t.test('an import with a refused record stores and rejects what a directory does', async () => {
    assert.deepEqual(await importMain(first), { counts: oracle.counts, rejects: oracle.rejects })
  })

  await t.test('an export, a resumed export and a scan have every record, through every entrance', async () => {
    for (const place of entrances) {
      await succeed('export', 'out.ndjson', '--plain', '--force', ...place)
      const whole = readFileSync(join(folder, 'out.ndjson'), 'utf8')
      assertSame(parse(whole), oracle.records, toleranceMs)
      truncateSync(join(folder, 'out.ndjson'), 100_001)
      await succeed('export', 'out.ndjson', '--plain', '--resume', ...place)
      assert.ok(readFileSync(join(folder, 'out.ndjson'), 'utf8') === whole)
      for (const [index, flags] of scans.entries())
        assert.ok((await succeed('scan', ...flags, ...place)) === oracle.scans[index], `scan ${flags}`)
    }
  })

  await t.test('a killed import is complete after the next run', async () => {
    const env = { NODE_OPTIONS: `--import=${import.meta.resolve('./held-import.mjs')}` }
    const run = new Run(['import', 'killed.ndjson', ...last], { folder, env })
    await run.says(/^held$/m)
    await run.kill('SIGKILL')
    await succeed('import', 'killed.ndjson', ...first)
    assertSame(await exportOf(last, '--prefix', 'killed:'), many('killed', 5000), toleranceMs)
  })

  await t.test('a key that expires during an export is left out or keeps its expiry', async () => {
    const start = Date.now() + 300
    write(
      'brief.ndjson',
      many('brief', 1500).map((record, id) => ({ ...record, expires_at: start + (id >> 1) })),
    )
    await succeed('import', 'brief.ndjson', ...last)
    await eventually(async () => {
      const summary = await succeed('export', 'brief.out.ndjson', '--force', '--prefix', 'brief:', '--json', ...first)
      const records = parse(readFileSync(join(folder, 'brief.out.ndjson'), 'utf8'))
      const isWrong = JSON.parse(summary).left_out > 0 || records.some(({ expires_at }) => expires_at === undefined)
      return isWrong ? 'a key lost its expiry or was counted as skipped' : records.length === 0 ? 'gone' : undefined
    }).then((end) => assert.equal(end, 'gone'))
  })
}

/** Replaces the keys of a server with those of another, and reads a typed keyspace back through each HTTP port. */
async function checkOtherTransfers(t: TestContext, place: readonly string[], urls: readonly string[]): Promise<void> {
  const keyspace = (url: string): string[] => ['--keyspace', 'typed', '--url', url]
  write('typed.ndjson', [...many('typed', 1200), { key: 'large', value: 'x'.repeat(MiB + 1) }])
  const flags = ['--value-codec', 'utf8', '--on-error', 'skip', ...keyspace(urls[0])]
  assert.match(await succeed('import', 'typed.ndjson', ...flags), /1,200 of 1,201.*1 rejected/s)
  assert.match(await omissionsOf(place), /typed keyspaces/)
  assert.match((await orbit('export', 'none.csv', '--force', ...place)).stderr, /typed keyspaces.*http:.*cli\.left_out/)
  for (const url of urls) {
    const text = await succeed('export', '-', '--format', 'ndjson', ...keyspace(url))
    const records = parse(text.replace(/"definitions":.*?\}\},/, ''))
    const wanted = many('typed', 1200).map((record) => ({ keyspace: 'typed', ...record }))
    assertSame(records, wanted, 60_000)
  }
  const source = await startTarget(t)
  write('source.ndjson', many('source', 300))
  await succeed('import', 'source.ndjson', '--url', source.url)
  assert.match((await orbit('import', source.url, ...place)).stderr, /cli\.target_not_empty/)
  assert.match(await succeed('import', source.url, '--replace', ...place), /^verified: 300 keys/m)
  assertSame(await exportOf(place), many('source', 300))
}

const backupsOf = (name: string) => ({ ORBIT_BACKUP_TARGET: join(folder, `${name}-backups`) })

async function checkBackup(name: string, place: readonly string[]): Promise<void> {
  await succeed('backup', ...place)
  await succeed('restore', '--from', backupsOf(name).ORBIT_BACKUP_TARGET, ...directory(`${name}-restored`))
  assertSame(await exportOf(directory(`${name}-restored`)), await exportOf(place))
}

async function serve(t: TestContext, name: string, flags: readonly string[], env = {}) {
  const started = await startServer([...directory(name), ...flags], { env })
  t.after(() => started.stop())
  return started
}

test('a directory', (t) => checkPlace(t, [directory('plain')]))

test('a directory with several shards', async (t) => {
  await (await open(join(folder, 'empty'))).close()
  await succeed('convert', ...directory('empty'), '--shards', '3', '--into', join(folder, 'sharded'))
  await checkPlace(t, [directory('sharded')])
})

test('a shared directory', async (t) => {
  const store = await open(join(folder, 'shared'), { share: true })
  t.after(() => store.close())
  await checkPlace(t, [directory('shared')], 60_000)
})

test('one worker', async (t) => {
  const { port, url } = await serve(t, 'one', [])
  await checkPlace(t, [server(port)])
  assert.match(await succeed('import', url, ...directory('copy')), /^verified: 9,501 keys/m)
  assertSame(await exportOf(directory('copy')), await exportOf(server(port)))
})

test('several workers', async (t) => {
  const started = await serve(t, 'two', ['--workers', '2', '--shards', '3', '--http-port', '0'], backupsOf('two'))
  await checkPlace(t, [server(started.port)])
  assert.match((await orbit('stats', ...server(started.port))).stdout, /keys=9501,/)
  await succeed('verify', ...server(started.port))
  await checkBackup('two', server(started.port))
  assert.equal(await omissionsOf(server(started.port)), '')
  await checkOtherTransfers(t, server(started.port), [started.listeners.http.url])
})

test('growing values that may be too large are sent in batches, with the result of a directory', async (t) => {
  const started = await serve(t, 'growing', ['--workers', '1', '--shards', '1'], {
    ORBIT_STORE_VALUE_BYTES_MAX: '2990',
  })
  const lines = Array.from({ length: 3000 }, (_, id) => {
    // The largest value of the first batch is replaced within it, and that of the second replaces another.
    const key = id === 998 ? 'key:999' : id === 1999 ? 'key:1500' : `key:${id}`
    const bytes = id === 998 ? 1000 : id === 999 ? 1 : id + 1
    return id === 2995 ? '{' : JSON.stringify({ key, value: 'x'.repeat(bytes) })
  })
  writeFileSync(join(folder, 'growing.ndjson'), lines.join('\n'))
  const results = []
  for (const place of [directory('growing-oracle'), server(started.port)]) {
    const args = ['import', 'growing.ndjson', '--replace', '--on-error', 'skip', '--json', ...place]
    const { stdout } = await runInProcess(args, { folder, env: { ORBIT_STORE_VALUE_BYTES_MAX: '2990' } })
    const { stored, rejected, replaced, rejects_file } = JSON.parse(stdout)
    const rejects = readFileSync(rejects_file, 'utf8')
    const { stats } = JSON.parse(await succeed('stats', '--json', ...server(started.port)))
    assert.ok(Number(stats.stats.total_commands_processed) < 100)
    results.push({ counts: [stored, rejected, replaced], rejects, records: await exportOf(place) })
  }
  assert.deepEqual(results[0].counts, [2990, 10, 2])
  assert.deepEqual(results[1], results[0])
})

test('a port that lists only the shards of one worker is named by an export and a scan', async (t) => {
  const started = await serve(t, 'scoped', ['--workers', '2', '--shards', '2'])
  await importMain(server(started.port))
  assertSame(await exportOf(server(started.port)), oracle.records)
  const keys: string[] = []
  const records: Exported[] = []
  for (const port of workerPorts(started)) {
    assert.match(await omissionsOf(server(port)), /only a part of the keys.*redis\.port/)
    assert.match((await orbit('export', 'part.csv', '--plain', ...server(port))).stderr, /cli\.server_partial/)
    records.push(...(await exportOf(server(port), '--on-error', 'skip')))
    const { code, stdout, stderr } = await orbit('scan', '--keys-only', ...server(port))
    assert.deepEqual([code, /only a part of the keys.*redis\.port/.test(stderr)], [0, true])
    keys.push(...stdout.trimEnd().split('\n'))
  }
  assertSame(oracle.records, records)
  assert.deepEqual(
    keys.sort(),
    oracle.records.map(({ key }) => key),
  )
})

test('an import into a directory saves no progress behind a refused batch', async () => {
  const place = directory('refusing')
  await succeed('put', 'killed:0', 'x', ...place)
  await withFolder(join(folder, 'refusing'), async (client) => void (await client.call('HSET', 'killed:1200', 'a', 1)))
  assert.match((await orbit('import', 'killed.ndjson', ...place)).stderr, /cli\.collection/)
  await withFolder(join(folder, 'refusing'), async (client) => void (await client.call('DEL', 'killed:1200')))
  await succeed('import', 'killed.ndjson', ...place)
  assertSame(await exportOf(place), many('killed', 5000))
})

test('a cluster', { skip: missingEtcd }, async (t) => {
  const cluster = await new TestCluster(t, { env: { ORBIT_CLUSTER_SHARDS: '3', ...backupsOf('cluster') } }).start()
  const entrances = cluster.nodes.map(({ ports }) => server(ports.redis))
  await checkPlace(t, entrances)
  const [entrance, , victim] = cluster.nodes
  const proxy = await startProxy(t, entrance.ports.redis)
  /** Runs a command, and holds its first request that has `word` until `event` has happened. */
  const during = (word: string, event: () => Promise<unknown>, ...args: string[]) => {
    proxy.before = async (commands) => {
      if (!commands.includes(word)) return
      proxy.before = async () => {}
      await event()
    }
    return orbit(...args, '--url', proxy.url)
  }
  const all = await exportOf(entrances[0])

  await t.test('the other commands cover every shard, say what they cover, or refuse', async () => {
    for (const place of entrances) {
      assert.match((await orbit('stats', ...place)).stderr, /cover the 1 of 3 shards/)
      assert.ok(JSON.parse(await succeed('verify', '--json', ...place)).recordsChecked >= all.length)
      assert.match((await orbit('import', place[1], ...directory('none'))).stderr, /cli\.source_cluster/)
    }
    await checkBackup('cluster', entrances[1])
  })

  await t.test('a limit counts only plain values, and a scan says what it has skipped', async () => {
    const client = await RawClient.connect(entrance.ports.redis)
    await client.call('HSET', 'A', 'field', 1)
    const { stdout, stderr } = await orbit('scan', '--limit', '2', ...entrances[1])
    assert.deepEqual([stdout, stderr], ['a\t2\nb\t2\n', '1 key without a plain value skipped\n'])
    await client.call('DEL', 'A')
    client.close()
  })

  await t.test('an export is complete or fails when a shard is split', async () => {
    const split = async () => assert.equal((await cluster.command('split', '0')).code, 0)
    const { stderr } = await during('MGET', split, 'export', 'split.ndjson', '--plain')
    assert.match(stderr, /--force.*cli\.shards_changed/)
    await cluster.untilHealthy()
    await succeed('export', 'split.ndjson', '--plain', '--force', ...entrances[0])
    assertSame(parse(readFileSync(join(folder, 'split.ndjson'), 'utf8')), all)
  })

  await t.test('an export and an import that lose a leader are complete once they succeed', async () => {
    const resume = (...args: string[]) => eventually(() => succeed(...args, ...entrances[1]))
    const exported = await during('main:2', () => victim.kill(), 'export', 'failover.ndjson', '--plain')
    if (exported.code !== 0) await resume('export', 'failover.ndjson', '--plain', '--resume')
    assertSame(parse(readFileSync(join(folder, 'failover.ndjson'), 'utf8')), all)
    await victim.start()
    await cluster.untilHealthy()
    write('failover.in.ndjson', many('failover', 6000))
    const imported = await during('failover:2500', () => victim.kill(), 'import', 'failover.in.ndjson')
    if (imported.code !== 0) await resume('import', 'failover.in.ndjson')
    assertSame(await exportOf(entrances[1], '--prefix', 'failover:'), many('failover', 6000))
  })

  await t.test('a typed keyspace and an import from Redis cover every shard', () =>
    checkOtherTransfers(t, entrances[0], [entrance.url, cluster.nodes[1].url]),
  )
})
