/**
 * When records are not in memory, `getAsync` and `rangeAsync` return the same results as `get` and `range`, without
 * blocking on the disk.
 */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { mock, test } from 'node:test'
import { KiB, Random } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import {
  copyKey,
  copyValue,
  type Engine,
  Loads,
  latest,
  load,
  missed,
  putChange,
  type RecordView,
} from '@orbitkv/engine'
import { Segment } from '@orbitkv/log'
import { realDisk } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import type { LogEngine } from './engine.ts'
import { openLogEngine } from './open.ts'
import { Prefetch } from './versions/prefetch.ts'
import { Records } from './versions/records.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, imageBytesMax: 0 }

test('getAsync finds long keys, large values and old versions that are not in memory', async () => {
  const disk = new SimulatedDisk()
  const engine = await openLogEngine('/store', { disk, config })
  const longKey = new Uint8Array(5000).fill(107)
  const largeValue = new Uint8Array(9000).fill(118)
  engine.append({ changes: [putChange(0, longKey, largeValue)], revision: 1, time: 1 })
  engine.append({ changes: [putChange(0, longKey, encodeText('new'))], revision: 2, time: 2 })
  for (let i = 3; i < 60; i++) {
    engine.append({ changes: [putChange(0, encodeText(`k${i}`), new Uint8Array(1000))], revision: i, time: i })
  }
  await engine.sync()
  engine.publish(59)
  disk.readsAreResident = false
  disk.counts.reads = 0

  const old = await engine.getAsync(0, longKey, 1)
  assert.deepEqual(old && copyValue(old), largeValue)
  const newest = await engine.getAsync(0, longKey)
  assert.deepEqual(newest && copyValue(newest), encodeText('new'))
  assert.equal(await engine.getAsync(0, encodeText('nothing')), undefined)
  assert.ok(disk.counts.reads > 0, 'the read used the disk')

  disk.readsAreResident = true
  disk.counts.reads = 0
  assert.equal((await engine.getAsync(0, longKey, 1))?.valueBytes, largeValue.length)
  await engine.close()
})

test('rangeAsync scans non-resident records, also at old revisions, without blocking reads', async () => {
  const disk = new SimulatedDisk()
  const engine = await openLogEngine('/store', { disk, config })
  const keys = Array.from({ length: 120 }, (_, i) => encodeText(`key-${String(i).padStart(4, '0')}`))
  for (const [i, key] of keys.entries()) {
    engine.append({ changes: [putChange(0, key, new Uint8Array(700).fill(i))], revision: i + 1, time: i })
  }
  for (const [i, key] of keys.entries()) {
    engine.append({ changes: [putChange(0, key, encodeText(`new ${i}`))], revision: 121 + i, time: 200 + i })
  }
  await engine.sync()
  engine.publish(240)
  for (const at of [120, 240]) {
    for (const reverse of [false, true]) {
      const range = { at, reverse, gt: keys[3], lte: keys[100] }
      const expected = Array.from(engine.range(0, range), (record) => [copyKey(record), copyValue(record)])
      disk.readsAreResident = false
      disk.counts.reads = 0
      const found: Uint8Array[][] = []
      for await (const record of engine.rangeAsync(0, range)) found.push([copyKey(record), copyValue(record)])
      assert.ok(disk.counts.reads > 0, 'the read used the disk')
      disk.readsAreResident = true
      assert.deepEqual(found, expected)
      assert.equal(found.length, 97)
    }
  }
  await engine.close()
})

function nthKey(i: number): Uint8Array {
  return encodeText(`key-${String(i).padStart(4, '0')}`)
}

/** Appends records `from` to `to`. Each record's key, revision and 1000-byte value derive from its number. */
function appendNumbered(engine: Engine, from: number, to: number): void {
  for (let i = from; i <= to; i++) {
    engine.append({ changes: [putChange(0, nthKey(i), new Uint8Array(1000).fill(i))], revision: i, time: i })
  }
}

test('rangeAsync does not prefetch records, which would block on the disk', async () => {
  const disk = new SimulatedDisk()
  const engine = await openLogEngine('/store', { disk, config })
  appendNumbered(engine, 1, 99)
  await engine.sync()
  engine.publish(99)
  disk.readsAreResident = false
  const touch = mock.method(Prefetch.prototype, 'records')
  try {
    let records = 0
    for await (const { valueBytes } of engine.rangeAsync(0, {})) records += Number(valueBytes === 1000)
    assert.equal(records, 99)
    assert.equal(touch.mock.callCount(), 0)
    assert.equal([...engine.range(0, {})].length, 99)
    assert.ok(touch.mock.callCount() > 0, 'a synchronous range does prefetch')
  } finally {
    touch.mock.restore()
  }
  await engine.close()
})

async function firstOf(records: AsyncIterable<RecordView>): Promise<RecordView | undefined> {
  for await (const record of records) return record
  return undefined
}

test('a record truncated during a fetch is not confused with the data that replaces it', async () => {
  const disk = new SimulatedDisk()
  const engine = await openLogEngine('/store', { disk, config })
  appendNumbered(engine, 1, 59)
  await engine.sync()
  engine.publish(5)
  disk.readsAreResident = false
  // Each iteration lets the reads run one microtask further before it truncates the log.
  for (let steps = 0; steps < 12; steps++) {
    const reading = engine.getAsync(0, nthKey(10), latest)
    const walking = firstOf(engine.rangeAsync(0, { at: latest, gte: nthKey(10), limit: 1 }))
    for (let left = steps; left > 0; left--) await undefined
    await engine.truncateAfter(5)
    for (const record of [await reading, await walking]) {
      if (record !== undefined) assert.deepEqual(copyValue(record), new Uint8Array(1000).fill(10))
    }
    appendNumbered(engine, 6, 59)
    await engine.sync()
  }
  await engine.close()
})

test('a read that waits for the disk until the engine has closed fails, instead of finding no key', async () => {
  const reads: (() => void)[] = []
  const disk = new SimulatedDisk({
    schedule: (run, operation) => (operation === 'read' ? reads.push(run) : queueMicrotask(run)),
  })
  const engine = await openLogEngine('/store', { disk, config })
  const key = nthKey(1)
  appendNumbered(engine, 1, 59)
  // Once the record is verified, a single read fetches it.
  engine.get(0, key, 0, key.length, latest)
  disk.readsAreResident = false
  const reading = engine.getAsync(0, key, latest)
  engine.append({ changes: [putChange(0, key, encodeText('new'))], revision: 60, time: 60 })
  await engine.close()
  for (const run of reads) run()
  await assert.rejects(reading, { code: 'engine.closed' })
})

test('a verified read completes while compaction removes its segment', async () => {
  const disk = new SimulatedDisk()
  const engine = await openLogEngine('/store', { disk, config: { ...config, checksums: 'always' } })
  appendNumbered(engine, 1, 59)
  await engine.sync()
  engine.publish(59)
  while (!engine.retain(59));
  disk.readsAreResident = false
  let isCompacting = true
  const compacting = engine
    .compact('all', async () => {})
    .finally(() => {
      isCompacting = false
    })
  // Start a read at every step of the compaction, so that some are in progress when it removes the old segments.
  const reads: Promise<unknown>[] = []
  while (isCompacting) {
    const number = (reads.length % 59) + 1
    const read = engine.getAsync(0, nthKey(number))
    reads.push(read.then((record) => assert.deepEqual(record && copyValue(record), new Uint8Array(1000).fill(number))))
    await undefined
  }
  await compacting
  await Promise.all(reads)
  await engine.close()
})

test('load reads a record that was paged out, and returns nothing for one in memory', async (t) => {
  const path = mkdtempSync(`${tmpdir()}/orbit-load-`)
  const mapFile = t.mock.method(Segment.prototype, 'mapFile')
  const engine = (await openLogEngine(path, { disk: realDisk(), config })) as LogEngine
  t.after(() => engine.close().then(() => rmSync(path, { recursive: true })))
  for (let i = 1; i <= 3; i++) {
    engine.append({ changes: [putChange(0, Uint8Array.of(i), new Uint8Array(12_000))], revision: i, time: 0 })
  }
  engine.publish(await engine.sync())
  const key = Uint8Array.of(1)
  copyValue(engine.get(0, key, 0, 1) as RecordView)
  assert.equal(
    load(1, () => engine.get(0, key, 0, 1)),
    undefined,
  )

  const mapping = (mapFile.mock.calls[0]?.this as Segment | undefined)?.mapping
  mapping?.advise('page-out')
  if (mapping?.residentBytes() !== 0) return t.skip('this disk does not page out')
  const loading = load(1, () => engine.get(0, key, 0, 1))
  assert.ok(loading instanceof Promise)
  await loading
  assert.equal(
    load(1, () => engine.get(0, key, 0, 1)),
    undefined,
  )
})

test('a load that fails gives its readers the error of the disk', async (t) => {
  const disk = new SimulatedDisk()
  const mapFile = t.mock.method(Segment.prototype, 'mapFile')
  const engine = await openLogEngine('/store', { disk, config })
  appendNumbered(engine, 1, 59)
  engine.publish(await engine.sync())
  disk.readsAreResident = false
  const failure = new Error('unreadable sector')
  t.mock.method((mapFile.mock.calls[0].this as Segment).file, 'readAsync', () => Promise.reject(failure))
  await Promise.all(Array.from({ length: 40 }, () => assert.rejects(engine.getAsync(0, nthKey(1)), failure)))
  await assert.rejects(firstOf(engine.rangeAsync(0, {})), failure)
  assert.equal((await engine.getAsync(0, nthKey(30)))?.revision, 30)
  await engine.close()
})

test('a scan loads adjacent records in few reads, and no further than its limit', async () => {
  const disk = new SimulatedDisk()
  const engine = await openLogEngine('/store', { disk, config: { ...config, segmentBytes: 1024 * KiB } })
  appendNumbered(engine, 1, 2000)
  engine.publish(await engine.sync())
  for (const [limit, readsMax] of [
    [10, 3],
    [900, 20],
  ]) {
    disk.readsAreResident = false
    disk.counts.reads = disk.counts.readBytes = 0
    let count = 0
    for await (const _ of engine.rangeAsync(0, { limit })) count++
    assert.equal(count, limit)
    assert.ok(disk.counts.reads <= readsMax, `${disk.counts.reads} reads`)
    assert.ok(disk.counts.readBytes <= limit * 1200 + 8 * KiB, `${disk.counts.readBytes} bytes`)
  }
  await engine.close()
})

test('a cached record of the usual size costs one question to the kernel, even if it lies on two pages', async (t) => {
  const mapFile = t.mock.method(Segment.prototype, 'mapFile')
  const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), config })
  appendNumbered(engine, 1, 220)
  engine.publish(await engine.sync())
  const { mapping } = mapFile.mock.calls[0].this as Segment
  const questions = t.mock.method(Object.getPrototypeOf(mapping), 'isResident')
  for (let round = 0; round < 2; round++) {
    questions.mock.resetCalls()
    for (let i = 1; i <= 200; i++) assert.equal((await engine.getAsync(0, nthKey(i)))?.revision, i)
  }
  assert.equal(questions.mock.callCount(), 200)
  await engine.close()
})

test('a record misses if only its second page is on the disk', async () => {
  const disk = new SimulatedDisk()
  const engine = await openLogEngine('/store', { disk, config })
  appendNumbered(engine, 1, 220)
  engine.publish(await engine.sync())
  let spanningCount = 0
  for (let i = 1; i <= 200; i++) {
    const key = nthKey(i)
    disk.readsAreResident = false
    await engine.getAsync(0, key)
    const { keyStart, valueStart, valueBytes } = engine.get(0, key, 0, key.length) as RecordView
    if (keyStart >> 12 === (valueStart + valueBytes - 1) >> 12) continue
    spanningCount++
    disk.loadedPages.delete([...disk.loadedPages][1])
    const loads = new Loads()
    assert.equal(
      loads.attempt(() => engine.get(0, key, 0, key.length)),
      missed,
    )
    await loads.wait()
  }
  assert.ok(spanningCount > 20, `${spanningCount} records lie on two pages`)
  await engine.close()
})

for (const prefix of ['user:', 'users:'])
  test(`inserts of ${prefix}HEX load the keys that they read to lengthen a leaf's prefix`, async (t) => {
    const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), config: { reserveBytes: 0 } })
    const random = new Random(1)
    const { keyAt } = Records.prototype
    let read = new Set<string>()
    Records.prototype.keyAt = function (segment, offset8, into) {
      read.add(`${segment}/${offset8}`)
      return keyAt.call(this, segment, offset8, into)
    }
    t.after(() => Object.assign(Records.prototype, { keyAt }))
    const inserts = 12_000
    let [loadedCount, unloadedMax] = [0, 0]
    for (let revision = 1; revision <= inserts; revision++) {
      const change = putChange(0, encodeText(prefix + Buffer.from(random.bytes(8)).toString('hex')), Uint8Array.of(1))
      read = new Set()
      await load(1, () => engine.readForWrite(change))
      const loaded = read
      read = new Set()
      engine.append({ changes: [change], revision, time: 0 })
      loadedCount += loaded.size
      unloadedMax = Math.max(unloadedMax, [...read].filter((location) => !loaded.has(location)).length)
    }
    assert.ok(unloadedMax <= 2, `an insert read ${unloadedMax} keys, of which a split needs two`)
    assert.ok(loadedCount < 2 * inserts, `${loadedCount} keys were loaded`)
    await engine.close()
  })
