/** Behaviour specific to the table engine: bounded work and memory, log reclamation, power cuts and table failures. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB, Random, seedsFor } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import {
  type Change,
  copyKey,
  copyValue,
  deleteChange,
  deleteRangeChange,
  type Engine,
  engineErrors,
  Loads,
  latest,
  type OpenTable,
  putChange,
  retryCold,
} from '@orbitkv/engine'
import { diskErrors } from '@orbitkv/runtime'
import { simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { fileTable } from './file-table-suite.ts'
import { section, undoStart } from './keys.ts'
import { loadLibrary } from './library.ts'
import { openTableEngine } from './open.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
const keyOf = (index: number) => String(index).padStart(6, '0')
const put = (key: string, value: string) => putChange(0, encodeText(key), encodeText(value))
const puts = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => put(keyOf(from + i), 'v'))

/** While `table.isCold` is set, each key and each range is on the disk until an attempt has loaded it. */
function setUp(settings = {}) {
  const disk = simulatedServerDisk()
  const table = {
    gets: 0,
    steps: 0,
    starts: [] as Buffer[],
    blocked: 0,
    isCold: false,
    failure: undefined as Error | undefined,
  }
  const openTable: OpenTable = async (context) => {
    const inner = await fileTable(context)
    const loaded = new Set<string>()
    const require = (key: Uint8Array): void => {
      const id = key.join()
      if (!table.isCold || loaded.has(id)) return
      if (Loads.mayMiss) Loads.throwMiss(context.clock.turn().then(() => void loaded.add(id)))
      table.blocked++
    }
    return {
      ...inner,
      get(key, start, end) {
        table.gets++
        require(key.subarray(start, end))
        return inner.get(key, start, end)
      },
      cursor(range) {
        require(range.start)
        table.starts.push(Buffer.from(range.start))
        const cursor = inner.cursor(range)
        const next = cursor.next.bind(cursor)
        cursor.next = () => {
          table.steps++
          return next()
        }
        return cursor
      },
      flush: () => (table.failure === undefined ? inner.flush() : Promise.reject(table.failure)),
      write(batch) {
        if (table.failure !== undefined) throw table.failure
        inner.write(batch)
      },
    }
  }
  const open = () => openTableEngine('/store', { disk, backend: 'file', openTable, config: { ...config, ...settings } })
  /** The crashed engine must not save its table afterwards. */
  const cutPower = async (engine: Engine, options = {}, running: Promise<unknown>[] = []) => {
    disk.crash(options)
    table.failure = new Error('no power')
    await Promise.allSettled([engine.close(), ...running])
    table.failure = undefined
  }
  return { disk, table, open, cutPower }
}

function commit(engine: Engine, changes: Change[]): number {
  engine.append({ changes, revision: engine.appendedRevision + 1, time: engine.appendedRevision })
  engine.write()
  engine.publish(engine.appendedPosition)
  return engine.appendedRevision
}

function read(engine: Engine, key: string, at?: number): string | undefined {
  const record = engine.get(0, encodeText(key), 0, key.length, at)
  return record && decodeText(copyValue(record))
}

function stateOf(engine: Engine, at?: number): Map<string, string> {
  const records = engine.range(0, at === undefined ? {} : { at })
  return new Map(Array.from(records, (record) => [decodeText(copyKey(record)), decodeText(copyValue(record))]))
}

test('the overlay stays small without yielding to the event loop, even for a range delete of every key', async () => {
  const engine = await setUp().open()
  for (let i = 0; i < 5000; i += 50) {
    commit(engine, puts(i, i + 50))
    assert.ok(Number(engine.stats().details.overlayChanges) < 600)
  }
  const before = engine.publishedRevision
  commit(engine, [put('a', 'gone'), deleteRangeChange(0, encodeText(keyOf(10))), put(keyOf(20), 'new')])
  assert.ok(Number(engine.stats().details.overlayChanges) < 600)
  for (let pass = 0; pass < 2; pass++) {
    assert.deepEqual([engine.count(0, {}), engine.count(0, { at: before })], [11, 5000])
    assert.deepEqual(
      [read(engine, keyOf(20)), read(engine, keyOf(21)), read(engine, 'a')],
      ['new', undefined, undefined],
    )
    assert.equal(engine.get(0, encodeText(keyOf(20)), 0, 6)?.version, 1)
    await engine.compact()
  }
  assert.equal(engine.stats().details.overlayChanges, 0)
  assert.deepEqual((await engine.verify()).faults, [])
  await engine.close()
})

test('reads seek past the keys of a range delete in progress', async () => {
  const { table, open } = setUp()
  const engine = await open()
  commit(engine, puts(0, 5000))
  commit(engine, [deleteRangeChange(0, encodeText(keyOf(2)), encodeText(keyOf(4998))), put(keyOf(20), 'new')])
  const kept = [0, 1, 20, 4998, 4999].map(keyOf)
  const keysOf = (reverse: boolean) => Array.from(engine.range(0, { reverse }), (one) => decodeText(copyKey(one)))
  table.steps = 0
  assert.deepEqual([keysOf(false), keysOf(true).reverse(), engine.count(0, {})], [kept, kept, kept.length])
  assert.ok(table.steps < 500, `${table.steps} steps`)
  await engine.close()
})

test('reads cost the same after many overwrites and deletes', async () => {
  const { table, open } = setUp()
  const engine = await open()
  for (let i = 1; i <= 6000; i++) {
    commit(engine, [put('hot', String(i)), put(keyOf(i), 'v'), deleteChange(0, encodeText(keyOf(i - 1)))])
  }
  await engine.compact()
  table.gets = table.steps = 0
  assert.equal(stateOf(engine).size, 2)
  assert.ok(table.gets + table.steps < 10, `a scan took ${table.gets} reads and ${table.steps} steps`)
  for (const at of [1, 63, 64, 4095, 4096, 5999]) {
    table.gets = 0
    assert.equal(read(engine, 'hot', at), String(at))
    assert.ok(table.gets < 140, `revision ${at} took ${table.gets} reads`)
  }
  await engine.close()
})

test('applied segments are not read on open, and are deleted once history releases them', async () => {
  const { disk, open } = setUp()
  let engine = await open()
  for (let i = 0; i < 100; i++) commit(engine, [put(keyOf(i), 'v'.repeat(4000))])
  const segments = () => disk.list('/store/log-00').filter((name) => name.endsWith('.log'))
  const { length } = segments()
  assert.equal(await engine.compact(), 0)
  await engine.close()
  const file = disk.open(`/store/log-00/${segments()[1]}`, 'write')
  file.write(Uint8Array.of(1), 0, 1, 1000)
  file.close()
  engine = await open()
  assert.equal(engine.health?.status, 'ok')
  assert.equal([...engine.changes(50)].length, 50)
  assert.throws(() => [...engine.changes(0)], { code: 'engine.corrupt' })
  while (!engine.retain(100));
  assert.equal(engine.reclaimableBytes, await engine.compact())
  assert.deepEqual([length > 20, segments().length], [true, 1])
  await engine.close()
  engine = await open()
  assert.deepEqual([stateOf(engine).size, engine.oldestRevision], [100, 100])
  assert.throws(() => engine.changes(0), { code: 'engine.compacted' })
  await engine.close()
})

test('a table on a full disk refuses puts and loses nothing; another failure poisons the engine', async () => {
  const { table, open } = setUp()
  let engine = await open()
  table.failure = engineErrors.full({ path: '/store' })
  commit(engine, puts(0, 600))
  assert.throws(() => commit(engine, puts(600, 601)), { code: 'engine.full' })
  commit(engine, [deleteChange(0, encodeText(keyOf(0)))])
  table.failure = undefined
  commit(engine, puts(600, 601))
  table.failure = new Error('broken')
  commit(engine, puts(601, 1201))
  assert.deepEqual([engine.health?.status, engine.count(0, { at: latest })], ['failed', 1200])
  assert.throws(() => commit(engine, puts(0, 1)), { code: 'engine.poisoned' })
  await engine.close()
  table.failure = undefined
  engine = await open()
  assert.equal(stateOf(engine).size, 1200)
  await engine.close()
})

test('corruption in unapplied log fails the reads that it may affect', async () => {
  const { disk, open, cutPower } = setUp()
  const first = await open()
  for (let i = 1; i <= 4; i++) {
    commit(first, [put('k', String(i).repeat(1000))])
    await first.sync()
  }
  await cutPower(first)
  const file = disk.open('/store/log-00/0000000001.log', 'write')
  file.write(Uint8Array.of(0), 0, 1, 1800)
  file.close()
  const engine = await open()
  assert.equal(engine.health?.status, 'damaged')
  for (const attempt of [() => read(engine, 'k'), () => read(engine, 'k', 1), () => engine.count(0, {})]) {
    assert.throws(attempt, { code: 'engine.corrupt', message: /0000000001\.log/ })
  }
  assert.throws(() => commit(engine, puts(0, 1)), { code: 'engine.read_only', message: /0000000001\.log/ })
  await engine.close()
})

test('replay leaves the records that it replaces to be loaded after opening', async () => {
  const { open, cutPower, table } = setUp({ segmentBytes: 1024 * KiB, checkpointBytes: 0 })
  const first = await open()
  const before = commit(first, puts(0, 5000))
  await first.close()
  const second = await open()
  for (let i = 0; i < 5000; i += 100) {
    const overwrites = puts(i, i + 90).map((change) => putChange(0, change.key, encodeText('new')))
    commit(second, [
      ...overwrites,
      deleteChange(0, encodeText(keyOf(i + 90))),
      put(`added${i}`, 'v'),
      put('hot', `${i}`),
    ])
  }
  await second.sync()
  await cutPower(second)

  Object.assign(table, { isCold: true, gets: 0 })
  const engine = await open()
  assert.ok(table.gets < 1100, `opening looked up ${table.gets} keys`)
  table.blocked = 0
  const check = () => [
    engine.count(0, {}),
    read(engine, keyOf(4901)),
    read(engine, keyOf(4901), before),
    read(engine, 'hot', before + 7),
  ]
  assert.equal(engine.stats().keysLive, 5001)
  assert.deepEqual(await retryCold(check), [5001, 'new', 'v', '600'])
  while (engine.stats().details.overlayChanges !== 0) await new Promise(setImmediate)
  assert.deepEqual(await retryCold(check), [5001, 'new', 'v', '600'])
  while (!(await retryCold(() => engine.retain(engine.publishedRevision))));
  assert.deepEqual([engine.versionsRetained, table.blocked], [0, 0])
  await engine.close()
})

test('a write does not block on the records that a long replay has left to be loaded', async () => {
  const { open, cutPower, table } = setUp({ segmentBytes: 64 * MiB, checkpointBytes: 0 })
  const first = await open()
  commit(first, puts(0, 1))
  await first.close()
  const second = await open()
  second.append({ changes: puts(0, 70_000), revision: 2, time: 0 })
  await second.sync()
  await cutPower(second)

  table.isCold = true
  const engine = await open()
  table.blocked = 0
  commit(engine, puts(0, 1))
  assert.deepEqual([engine.stats().details.overlayChanges, table.blocked], [70_001, 0])
  await cutPower(engine)
})

test('opening does not scan the history that was already dropped', async () => {
  const { open, table } = setUp()
  const first = await open()
  const revisions = [1, 2, 3, 4].map(() => commit(first, puts(0, 600)))
  while (!first.retain(revisions[2]));
  await first.close()
  table.starts.length = 0
  const engine = await open()
  const undoStarts = table.starts.filter((start) => start[0] === section.undo)
  assert.deepEqual(
    undoStarts.filter((start) => Buffer.compare(start, undoStart(revisions[2])) < 0),
    [],
  )
  while (!engine.retain(revisions[3]));
  assert.equal(engine.versionsRetained, 0)
  await engine.close()
})

test('the error for a missing library includes its install command', async () => {
  const name = 'no-such-library'
  await assert.rejects(
    loadLibrary('btree', name, () => import(name)),
    { code: 'engine.package_missing', message: /not installed.*npm install no-such-library/ },
  )
})

for (const seed of seedsFor('engine-table-power-cuts', { kept: [1, 2], fresh: 2 })) {
  test(`power cuts keep what was synced, and every retained state, seed ${seed}`, async () => {
    const random = new Random(seed)
    const { open, cutPower, table } = setUp({ checkpointBytes: 32 * KiB })
    const states = [new Map<string, string>()]
    let synced = 0
    for (let cut = 0; cut < 8; cut++) {
      table.isCold = cut % 2 === 1
      const engine = await open()
      const revision = engine.publishedRevision
      assert.ok(revision >= synced)
      assert.equal(engine.health?.status, 'ok')
      states.length = revision + 1
      for (const at of [revision, random.between(engine.oldestRevision, revision)]) {
        assert.deepEqual(stateOf(engine, at), states[at])
      }
      assert.equal(engine.count(0, {}), states[revision]?.size)
      synced = revision
      const background: Promise<unknown>[] = []
      for (let step = random.between(1, 10); step > 0; step--) {
        const state = new Map(states.at(-1))
        const changes: Change[] = []
        for (let part = 0; part < 3; part++) {
          const from = random.below(1000)
          if (random.chance(5)) {
            changes.push(deleteRangeChange(0, encodeText(keyOf(from))))
            for (const key of state.keys()) if (key >= keyOf(from)) state.delete(key)
            continue
          }
          for (let i = from + random.pick([2, 50, 1400]); i > from; i--) {
            changes.push(put(keyOf(i), `${cut}.${step}`))
            state.set(keyOf(i), `${cut}.${step}`)
          }
        }
        states[commit(engine, changes)] = state
        if (random.chance(3)) synced = await engine.sync()
        if (random.chance(3)) engine.retain(random.between(engine.oldestRevision, engine.publishedRevision))
        if (random.chance(3)) background.push(engine.compact(random.pick(['garbage', 'all'] as const)).catch(() => 0))
        for (let turns = random.below(3); turns > 0; turns--) await new Promise(setImmediate)
        for (let ticks = random.below(40); ticks > 0; ticks--) await undefined
      }
      await cutPower(engine, { mode: random.pick(['random', 'prefix', 'drop-all', 'keep-all']), random }, background)
    }
  })
}

test('a store at its quota still measures its garbage after its directory has gone', async (t) => {
  const { disk, open } = setUp({ storedBytesMax: MiB })
  const engine = await open()
  for (let i = 0; i < 200; i++) commit(engine, [put('hot', 'v'.repeat(4000))])
  while (!engine.retain(200));
  const { reclaimableBytes } = engine
  const freeBytes = t.mock.method(disk, 'freeBytes', (path: string) => {
    throw diskErrors.not_found({ path })
  })
  assert.equal(engine.reclaimableBytes, reclaimableBytes)
  freeBytes.mock.restore()
  await engine.close()
})
