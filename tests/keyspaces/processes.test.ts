/** A directory that several processes use, and its data on the way to a server with several workers. */

import assert from 'node:assert/strict'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { collect } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import { asDatabase, type Database, open, restore, u64, utf8 } from 'orbitkv'
import { openActors } from 'orbitkv/actors'
import { actorsOf, connect } from 'orbitkv/client'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { Tally } from './actors.ts'
import { Program } from './programs.ts'

preferThisProcess()
const numbers = { key: utf8, value: u64 }
const indexed = { ...numbers, indexes: { all: { by: (value: number) => value } } }

test('a write takes effect once when its owner is killed before the reply, and another takes over', async (t) => {
  const path = join(temporaryFolder(t).path, 'longer than the address of a socket'.repeat(3))
  const program = `import { open, u64, utf8 } from 'orbitkv'
    import { Socket } from 'node:net'
    const store = await open(process.argv[1], { share: true })
    const counters = store.keyspace('counters', { key: utf8, value: u64 })
    const { write } = Socket.prototype
    Socket.prototype.write = function (...given) {
      if (counters.get('n') === 3) process.kill(process.pid, 'SIGKILL')
      return write.apply(this, given)
    }
    setInterval(() => {}, 1000)
    console.log('open')`
  const first = new TestProcess([process.execPath, ...nodeFlags, '--input-type=module', '-e', program, path], {
    folder: root,
  })
  await first.says(/open/)
  assert.equal(statSync(join(path, 'owner')).mode & 0o777, 0o700)
  await assert.rejects(open(path, { waitForLock: 50 }), { code: 'disk.locked' })
  const second = open(path, { share: true, waitForLock: 60_000 })
  const db = await connect(path, { timeout: 60_000 })
  for (let count = 1; count <= 5; count++) assert.equal(await db.keyspace('counters', indexed).increment('n'), count)
  assert.equal((await first.finished).signal, 'SIGKILL')
  assert.equal((await second).keyspace('counters', indexed).index('all').get(5)?.key, 'n')
  await db.close()
  await (await second).close()
  for (const unshared of [path, join(path, 'missing')]) {
    await assert.rejects(connect(unshared), { code: 'client.unreachable', message: /share: true/ })
  }
})

test('a reader of a table backend waits for the lock', async (t) => {
  const writer = await open(temporaryFolder(t).path, { backend: 'lsm_tree' })
  t.after(() => writer.close())
  await writer.put('a', '1')
  const [reader] = await Promise.all([
    open(writer.path, { readOnly: true, waitForLock: 60_000 }),
    assert
      .rejects(open(writer.path, { readOnly: true, waitForLock: 50 }), { code: 'engine.not_supported' })
      .then(() => writer.close()),
  ])
  assert.ok(reader.has('a'))
  await reader.close()
})

test('a reader awaits an index, and watches a keyspace, that the writer makes later', async (t) => {
  const writer = await open(temporaryFolder(t).path)
  await writer.keyspace('old', numbers).put('a', 1)
  const reader = asDatabase(await open(writer.path, { readOnly: true }))
  t.after(() => Promise.all([reader.close(), writer.close()]))
  const index = reader.keyspace('old', indexed).index('all')
  assert.throws(() => index.get(1), { code: 'store.index_building', message: /missing or declared differently/ })
  const waits = [index.ready(), collect(reader.keyspace('new', numbers).watch(), 1)] as const
  await writer.keyspace('old', indexed).index('all').ready()
  await writer.keyspace('new', numbers).put('b', 2)
  assert.equal((await Promise.all(waits))[1][0].value, 2)
  assert.equal(index.get(1)?.key, 'a')
})

test("a reader's range fails or keeps its revision if the writer rebuilds its index meanwhile", async (t) => {
  const writer = await open(temporaryFolder(t).path)
  await writer.keyspace('scores', indexed).batch().put('a', 1).put('b', 2).commit()
  const reader = await open(writer.path, { readOnly: true })
  t.after(() => Promise.all([reader.close(), writer.close()]))
  const index = reader.keyspace('scores', indexed).index('all')
  await index.ready()
  const ranges = [index.range()[Symbol.iterator](), index.rangeAsync()[Symbol.asyncIterator]()]
  for (const range of ranges) await range.next()
  await writer.keyspace('scores', indexed).dropIndex('all')
  await writer.keyspace('scores', indexed).index('all').ready()
  await realClock.turn()
  assert.throws(() => ranges[0].next(), { code: 'store.index_building' })
  // It has read its page before the change.
  assert.equal((await ranges[1].next()).value.key, 'b')
  assert.equal([...index.range()].length, 2)
})

test('a reader does not take a dropped index for one whose function has changed', async (t) => {
  const writer = await open(temporaryFolder(t).path, { durability: 'none' })
  await writer.keyspace('dropped', indexed).put('a', 1)
  const reader = await open(writer.path, { readOnly: true })
  t.after(() => Promise.all([reader.close(), writer.close()]))
  const warn = t.mock.method(process, 'emitWarning')
  reader.keyspace('dropped', indexed)
  await writer.keyspace('dropped', indexed).dropIndex('all')
  await writer.keyspace('dropped', indexed).index('all').ready()
  assert.equal(warn.mock.callCount(), 0)
})

test('a writer rebuilds an index that an earlier program has dropped, before its first put', async (t) => {
  const unique = { ...numbers, indexes: { all: { ...indexed.indexes.all, unique: true } } }
  const earlier = await open(temporaryFolder(t).path, { durability: 'none' })
  await earlier.keyspace('scores', unique).put('a', 1)
  await earlier.keyspace('scores', unique).dropIndex('all')
  await earlier.close()
  const writer = await open(earlier.path, { durability: 'none' })
  t.after(() => writer.close())
  const scores = writer.keyspace('scores', unique)
  await eventually(() => scores.index('all').get(1))
  await assert.rejects(scores.put('b', 1), { code: 'store.not_unique' })
})

test("a client's duplicate has its key without quotes in the details", async (t) => {
  const owner = await open(temporaryFolder(t).path, { share: true, durability: 'none' })
  const script = asDatabase(await connect(owner.path))
  t.after(() => script.close().then(() => owner.close()))
  const scores = script.keyspace('scores', { ...numbers, indexes: { all: { ...indexed.indexes.all, unique: true } } })
  await scores.put('a', 1)
  await assert.rejects(scores.put('b', 1), { details: { keyspace: 'scores', index: 'all', key: 'b', other: '"a"' } })
})

test('an owner warns of an index that a script has dropped, and brings it back in ready', async (t) => {
  const owner = await open(temporaryFolder(t).path, { share: true })
  const script = asDatabase(await connect(owner.path))
  t.after(() => script.close().then(() => owner.close()))
  const scores = owner.keyspace('scores', { ...numbers, indexes: { all: { ...indexed.indexes.all, unique: true } } })
  const index = scores.index('all')
  await scores.put('a', 1)
  await script.keyspace('scores', numbers).dropIndex('all')
  await script.keyspace('scores', numbers).put('b', 2)
  assert.throws(() => index.get(1), { code: 'store.no_such_index' })
  await index.ready()
  await assert.rejects(scores.put('c', 2), { code: 'store.not_unique' })
  await script.keyspace('scores', numbers).dropIndex('all')
  const warn = t.mock.method(process, 'emitWarning', () => {})
  await scores.put('c', 3)
  await scores.put('d', 3)
  assert.equal(warn.mock.callCount(), 1)
  assert.match(String(warn.mock.calls[0].arguments[0]), /all of scores was dropped/)
})

for (const backend of ['mmap', 'lsm_tree'] as const) {
  test(`commands work beside the program that shares a directory (${backend})`, async (t) => {
    const folder = temporaryFolder(t).path
    const run = async (line: string): Promise<string> => (await orbitOk(line.split(' '), { folder })).stdout
    const refusal = async (line: string): Promise<string> => (await orbit(line.split(' '), { folder })).stderr
    const store = await open(join(folder, 'data'), { share: true, backend })
    t.after(() => store.close())
    await store.keyspace('scores', indexed).put('ann', 200, { ttl: 600_000 })
    for (const line of [
      'put a 1',
      'put b 2',
      'del b',
      'compact',
      'verify',
      'stats',
      'export raw.csv --plain',
      'backup --to backups',
    ])
      await run(line)
    assert.deepEqual(
      [await run('get a'), await run('scan'), await run('scan --keyspace scores --keys-only')],
      ['1', 'a\t1\n', 'ann\n'],
    )
    assert.match(await run('import raw.csv'), /1 replaced an earlier value\n/)
    await run('export scores.ndjson --keyspace scores')
    assert.match(await refusal('import scores.ndjson --keyspace scores'), /cli\.function_index/)
    assert.match(await refusal('scan --keyspace copy'), /no keyspace copy/)
    await run('import scores.ndjson --keyspace copy --key-codec utf8')
    assert.equal(store.keyspace('copy', numbers).get('ann'), 200)

    await restore(join(folder, 'backups'), join(folder, 'restored'))
    await run('import scores.ndjson --keyspace copy --key-codec utf8 --data restored')
    assert.equal(
      (await run('export - --format ndjson --keyspace copy --data restored')).replaceAll('copy', 'scores'),
      await run('export - --format ndjson --keyspace scores'),
    )
    assert.equal(await run('scan --data restored'), 'a\t1\n')
  })
}

for (const seed of seedsFor('moving up', { kept: [], fresh: 1 })) {
  test(`a program and its actors move from a directory to one worker, and to two, seed ${seed}`, async (t) => {
    const folder = temporaryFolder(t).path
    const data = join(folder, 'data')
    const program = new Program(seed, realClock)
    const runOn = (db: Database): Promise<void> => program.run(db, 25)
    const ids = ['a', 'b', 'c', 'd']
    const actors = await openActors(data, { actors: [Tally], store: { share: true, backend: 'lsm_tree' } })
    for (const id of ids) await actors.get(Tally, id).add()
    const lease = await actors.store.leases.grant(600_000)
    for (const id of ids) await actors.store.put(id, 'leased', { lease })
    await runOn(asDatabase(actors.store))
    const second = asDatabase(await connect(data))
    await runOn(second).finally(() => second.close())
    await actors.close()

    for (const workers of [1, 2]) {
      if (workers === 2) await orbitOk(['convert', '--shards', '2', '--into', 'divided'], { folder })
      const flags = ['--http-port=0', `--workers=${workers}`, `--actors=${join(import.meta.dirname, 'actors.ts')}`]
      const server = await startServer(['--data', workers === 1 ? data : join(folder, 'divided'), ...flags])
      t.after(() => server.stop('SIGKILL'))
      const { url } = server.listeners.http
      const db = asDatabase(await connect(url))
      await runOn(db)
      const listed = await db.api.call<{ actors: { id: string }[] }>({ method: 'GET', path: '/v1/actors/tally' })
      assert.deepEqual(
        listed.actors.map(({ id }) => id),
        ids,
      )
      for (const id of ids) assert.equal(await actorsOf(db).get(Tally, id).add(), workers + 1)
      if (workers === 2) await db.leases.revoke(lease)
      assert.equal((await collect(db.range())).length, workers === 2 ? 0 : ids.length)
      const scan = async (...where: string[]) =>
        (await orbitOk(['scan', '--keyspace', `users ${seed}`, ...where], { folder })).stdout
      const served = await scan('--url', url)
      await db.close()
      await server.stop()
      assert.equal(await scan('--data', workers === 1 ? 'data' : 'divided'), served)
    }
  })
}
