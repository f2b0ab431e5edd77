/** Tests which segments compaction picks, which records it keeps and drops, and which reads fail afterwards. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import {
  type Change,
  copyKey,
  copyValue,
  deleteChange,
  deleteRangeChange,
  type Engine,
  putChange,
  type RecordView,
} from '@orbitkv/engine'
import { Images } from '@orbitkv/log'
import { realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

type LogEngine = Engine & { validate(): void }

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }

function open(disk: SimulatedDisk): Promise<LogEngine> {
  return openLogEngine('/store', { disk, config })
}

function commit(engine: Engine, ...changes: Change[]): number {
  const revision = engine.appendedRevision + 1
  engine.append({ changes, revision, time: 1000 + revision })
  engine.write()
  engine.publish(engine.appendedPosition)
  return revision
}

function put(key: string, value: string): Change {
  return putChange(0, encodeText(key), encodeText(value))
}

function read(engine: Engine, key: string, at?: number): string | undefined {
  const bytes = encodeText(key)
  const record = engine.get(0, bytes, 0, bytes.length, at)
  return record === undefined ? undefined : decodeText(copyValue(record))
}

function keysAt(engine: Engine, at?: number): string[] {
  return Array.from(engine.range(0, at === undefined ? {} : { at }), (record) => decodeText(copyKey(record)))
}

/** Drops all history and compacts everything. */
async function compactAll(engine: Engine): Promise<number> {
  await engine.sync()
  while (!engine.retain(engine.publishedRevision));
  return engine.compact('all')
}

async function reopened(disk: SimulatedDisk, engine: Engine): Promise<LogEngine> {
  await engine.close()
  const again = await open(disk)
  assert.equal(again.stats().details.readOnly, '')
  again.validate()
  return again
}

describe('compaction', () => {
  test('takes more segments at once if they are mostly garbage', async () => {
    /** The number of segments that one compaction removes, when one in `oneOf` records is live. */
    const taken = async (oneOf: number): Promise<number> => {
      const disk = new SimulatedDisk()
      const engine = await open(disk)
      for (let i = 0; i < 600; i++) commit(engine, put(i % oneOf === 0 ? `kept ${i}` : 'again', '.'.repeat(1000)))
      while (!engine.retain(engine.publishedRevision));
      const before = disk.list('/store/log-00').length
      await engine.compact('garbage')
      const after = disk.list('/store/log-00').length
      await engine.close()
      return before - after
    }
    assert.equal(await taken(2), 8)
    assert.ok((await taken(10)) >= 24)
  })

  test('retained versions stay readable, also after reopening', async () => {
    const disk = new SimulatedDisk()
    let engine = await open(disk)
    commit(engine, put('k', 'one'), put('gone', 'x'), put('range', 'x'))
    const kept = commit(engine, put('k', 'two'))
    commit(engine, put('filler', '.'.repeat(20_000)))
    await engine.sync()
    engine.retain(kept)
    // These writes turn the records at revision `kept` into old versions, which the compaction must keep.
    commit(engine, put('k', 'three'))
    commit(engine, deleteChange(0, encodeText('gone')))
    commit(engine, deleteRangeChange(0, encodeText('r'), encodeText('s')))
    await engine.sync()
    await engine.compact('all')
    for (let life = 0; life < 2; life++) {
      assert.equal(read(engine, 'k', kept), 'two')
      assert.deepEqual(keysAt(engine, kept), ['gone', 'k', 'range'])
      assert.equal(read(engine, 'k'), 'three')
      assert.deepEqual(keysAt(engine), ['filler', 'k'])
      assert.throws(() => read(engine, 'k', kept - 1), { code: 'engine.compacted' })
      engine = await reopened(disk, engine)
    }
    await engine.close()
  })

  for (const [what, gone] of [
    ['a delete', deleteChange(0, encodeText('k'))],
    ['a range delete', deleteRangeChange(0, encodeText('a'), encodeText('z'))],
  ] as const) {
    test(`${what} is kept while another segment may hold an older record, and then dropped`, async () => {
      const disk = new SimulatedDisk()
      let engine = await open(disk)
      // `k` will be the only garbage in the first sorted segment, too little for `compact('garbage')` to rewrite it.
      const others = Array.from({ length: 20 }, (_, i) => put(`zz${i}`, '.'.repeat(600)))
      commit(engine, put('k', 'old'), ...others)
      await compactAll(engine)
      const [first] = disk.list('/store/shard-000').filter((name) => name.endsWith('.sorted'))
      commit(engine, gone)
      for (let i = 0; i < 60; i++) commit(engine, put('zzz', `${i}`.padEnd(600, '.')))
      await engine.sync()
      engine.retain(engine.publishedRevision)
      assert.ok((await engine.compact('garbage')) > 0)
      assert.ok(disk.exists(`/store/shard-000/${first}`), 'the older record is still there')
      engine = await reopened(disk, engine)
      assert.equal(read(engine, 'k'), undefined, 'the key stays deleted')
      const withDelete = engine.stats().logBytes
      await compactAll(engine)
      assert.ok(engine.stats().logBytes < withDelete)
      engine = await reopened(disk, engine)
      assert.equal(read(engine, 'k'), undefined)
      const report = await engine.verify()
      assert.equal(report.recordsChecked, 21, 'neither the delete nor the deleted record is left')
      await engine.close()
    })
  }

  test('changes from before the log base are refused, and times come from the base', async () => {
    const disk = new SimulatedDisk()
    let engine = await open(disk)
    for (let i = 0; i < 5; i++) commit(engine, put('k', `${i}`))
    const base = engine.appendedPosition
    await compactAll(engine)
    commit(engine, put('k', 'new'))
    await engine.sync()
    for (let life = 0; life < 2; life++) {
      assert.throws(() => [...engine.changes(base - 1)], { code: 'engine.compacted' })
      assert.deepEqual(
        Array.from(engine.changes(base), ({ position }) => position),
        [base + 1],
      )
      assert.equal(engine.timeAt(5), 1005)
      assert.equal(engine.timeAt(6), 1006)
      assert.throws(() => engine.timeAt(4), { code: 'engine.compacted' })
      engine = await reopened(disk, engine)
    }
    await engine.close()
  })

  test('a record keeps its lineage', async () => {
    const disk = new SimulatedDisk()
    let engine = await open(disk)
    commit(engine, put('k', 'one'))
    commit(engine, put('k', 'two'))
    await compactAll(engine)
    engine = await reopened(disk, engine)
    commit(engine, put('k', 'three'))
    const key = encodeText('k')
    const record = engine.get(0, key, 0, key.length)
    assert.deepEqual([record?.version, record?.createRevision, record?.previousRevision], [3, 1, 2])
    await engine.close()
  })

  test('an open scan continues across a compaction and the removal of its inputs', async () => {
    const disk = new SimulatedDisk()
    const engine = await open(disk)
    for (let i = 0; i < 100; i++) commit(engine, put(`k${String(i).padStart(3, '0')}`, '.'.repeat(600)))
    await engine.sync()
    engine.retain(engine.publishedRevision)
    const seen: string[] = []
    for (const record of engine.range(0, {})) {
      seen.push(decodeText(copyKey(record)))
      if (seen.length === 30 || seen.length === 31) assert.notEqual(await engine.compact('all'), undefined)
      if (seen.length === 40) commit(engine, put('k000-new', 'x'), put('k099-new', 'x'))
    }
    const all = Array.from({ length: 100 }, (_, i) => `k${String(i).padStart(3, '0')}`)
    assert.deepEqual(seen.slice(0, 100), all)
    await engine.close()
  })

  test('an open scan sees writes made while records move', async () => {
    const keys = Array.from({ length: 200 }, (_, i) => `k${String(i).padStart(3, '0')}`)
    let hour = 0
    // This clock jumps an hour on every reading, so compaction pauses at every opportunity.
    const clock = { ...realClock, monotonic: () => (hour += 3_600_000) }
    let pauses = 0
    for (let chosen = 0; chosen <= pauses; chosen++) {
      const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), clock, config })
      for (const key of keys) commit(engine, put(key, 'old'.repeat(50)))
      await engine.sync()
      while (!engine.retain(engine.publishedRevision));
      const ranges: Iterator<RecordView>[] = []
      pauses = 0
      await engine.compact('all', async () => {
        pauses++
        if (pauses === chosen) {
          for (let i = 0; i < keys.length; i += 5) {
            const range = engine.range(0, { gte: encodeText(keys[i]) })[Symbol.iterator]()
            range.next()
            ranges.push(range)
          }
        }
        if (pauses !== chosen + 1 || ranges.length === 0) return
        commit(engine, ...keys.map((key) => put(key, 'new')))
        for (const range of ranges) {
          for (let i = 1; i < 5; i++) assert.equal(decodeText(copyValue(range.next().value)), 'new')
        }
      })
      await engine.close()
    }
  })

  test('a write that is truncated and repeated while records move keeps its version chain', async () => {
    const disk = new SimulatedDisk()
    let monotonicMs = 0
    // This clock jumps a second on every reading, so compaction pauses at every opportunity.
    const clock = { ...realClock, monotonic: () => (monotonicMs += 1000) }
    const engine = await openLogEngine('/store', { disk, config, clock })
    commit(engine, put('k', 'one'), put('other', 'x'))
    commit(engine, put('filler', '.'.repeat(20_000)))
    await engine.sync()
    while (!engine.retain(engine.publishedRevision));
    const again = { changes: [put('k', 'two')], revision: engine.appendedRevision + 1, time: 2000 }
    engine.append(again)
    let isTakenBack = false
    await engine.compact('all', async () => {
      // Truncate at the first pause after the new sorted segment appears in the manifest. By then all records have been
      // copied, but the indexes do not point to the copies yet.
      if (isTakenBack || engine.stats().details.sortedSegments === 0) return
      isTakenBack = true
      await engine.truncateAfter(engine.publishedPosition)
      engine.append(again)
    })
    assert.ok(isTakenBack)
    engine.validate()
    assert.deepEqual(keysAt(engine), ['filler', 'k', 'other'])
    assert.equal(read(engine, 'k'), 'one')
    engine.publish(engine.appendedPosition)
    assert.equal(read(engine, 'k'), 'two')
    await reopened(disk, engine).then((opened) => opened.close())
  })

  test('an empty last input segment does not reset the log base', async () => {
    const disk = new SimulatedDisk()
    let engine = await open(disk)
    const kept = commit(engine, put('k', 'one'))
    // Each of the next two values is too large for the existing segments, so it starts a new one. Truncating the first
    // write leaves its segment empty.
    engine.append({ changes: [put('k', '.'.repeat(20_000))], revision: kept + 1, time: 2000 })
    await engine.truncateAfter(engine.publishedPosition)
    commit(engine, put('k', '.'.repeat(40_000)))
    engine = await reopened(disk, engine)
    await engine.sync()
    while (!engine.retain(kept));
    await engine.compact('all')
    assert.equal(engine.stats().details.sortedSegments, 1)
    engine = await reopened(disk, engine)
    assert.equal(read(engine, 'k', kept), 'one')
    assert.equal(read(engine, 'k')?.length, 40_000)
    assert.deepEqual(
      Array.from(engine.changes(1), ({ position }) => position),
      [2],
    )
    await engine.close()
  })

  test('retained and unpublished batches are not compacted', async () => {
    const disk = new SimulatedDisk()
    const engine = await open(disk)
    for (let i = 0; i < 100; i++) commit(engine, put('k', `${i}`.padEnd(600, '.')))
    await engine.sync()
    assert.equal(await engine.compact('all'), 0, 'all of it is retained')
    assert.equal(engine.stats().details.sortedSegments, 0)
    engine.retain(engine.publishedRevision)
    assert.ok((await engine.compact('all')) > 0)
    await engine.close()
  })

  test('takes no segment image from the log, and returns its windows', async (t) => {
    const engine = await openLogEngine('/store', {
      disk: new SimulatedDisk(),
      config: { ...config, segmentBytes: 256 * KiB, imageBytesMax: 0 },
    })
    for (let i = 0; i < 1000; i++) commit(engine, put(`k${i % 700}`, `${i}`.padEnd(600, '.')))
    await engine.sync()
    engine.retain(engine.publishedRevision)
    const taken: Uint8Array[] = []
    const { take } = Images.prototype
    t.mock.method(Images.prototype, 'take', function (this: Images, bytes: number) {
      const image = take.call(this, bytes)
      taken.push(image)
      return image
    })
    assert.ok((await engine.compact('garbage')) > 0)
    assert.equal(new Set(taken).size, 1, 'one window is reused for each segment that is checked or written')
    assert.equal(taken[0]?.length, 16 * KiB)
    await engine.close()
  })

  test('a full compaction first drops versions that expired while it was waiting', async () => {
    const engine = await open(new SimulatedDisk())
    const keys = Array.from({ length: 5000 }, (_, i) => `k${i}`)
    commit(engine, ...keys.map((key) => put(key, '.')))
    commit(engine, ...keys.map((key) => deleteChange(0, encodeText(key))))
    await engine.sync()
    const compacting = engine.compact('all')
    assert.equal(engine.retain(engine.publishedRevision), false, 'one call does not drop all of them')
    await compacting
    while (!engine.retain(engine.publishedRevision));
    engine.validate()
    assert.equal(engine.keyspaces().length, 0)
    await engine.close()
  })

  test('the time of the oldest state is available throughout a compaction', async () => {
    let monotonicMs = 0
    // This clock jumps a second on every reading, so compaction pauses at every opportunity.
    const clock = { ...realClock, monotonic: () => (monotonicMs += 1000) }
    const larger = { ...config, segmentBytes: 256 * KiB }
    const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), clock, config: larger })
    for (let i = 0; i < 300; i++) commit(engine, put(`k${i}`, '.'.repeat(600)))
    await engine.sync()
    const oldest = engine.publishedRevision
    while (!engine.retain(oldest));
    const asking: Promise<void>[] = []
    // Reads the time of the oldest revision in successive microtasks, interleaved with the compaction's own steps.
    const ask = async (): Promise<void> => {
      for (let i = 0; i < 100; i++) {
        await undefined
        assert.equal(engine.timeAt(oldest), 1000 + oldest)
      }
    }
    await engine.compact('all', async () => {
      if (asking.length === 0) for (let i = 0; i < 400; i++) commit(engine, put('new', '.'.repeat(500)))
      asking.push(ask())
    })
    await Promise.all(asking)
    await engine.close()
  })

  test('does nothing without garbage', async () => {
    const engine = await open(new SimulatedDisk())
    for (let i = 0; i < 100; i++) commit(engine, put(`k${i}`, '.'.repeat(600)))
    await engine.sync()
    engine.retain(engine.publishedRevision)
    assert.equal(engine.reclaimableBytes, 0)
    assert.equal(await engine.compact('garbage'), 0)
    assert.equal(engine.stats().details.sortedSegments, 0)
    await engine.close()
  })
})

test('under steady overwrites, the number of sorted segments follows the live data, and few bytes are rewritten', async () => {
  const disk = new SimulatedDisk()
  const engine = await open(disk)
  const passes = 300
  let countMax = 0
  for (let pass = 0; pass < passes; pass++) {
    commit(engine, put(`invoice:${pass}`, 'stays'))
    for (let i = 0; i < 8; i++) commit(engine, put('status', 'x'.repeat(4 * KiB)))
    commit(engine, deleteChange(0, encodeText('status')))
    await engine.sync()
    while (!engine.retain(engine.publishedRevision));
    await engine.compact('garbage')
    countMax = Math.max(countMax, Number(engine.stats().details.sortedSegments))
  }
  assert.ok(countMax <= 20, `${countMax} sorted segments`)
  const { compactedBytes } = engine.stats().details
  assert.ok(Number(compactedBytes) < passes * 2 * KiB, `${compactedBytes} bytes were rewritten`)
  assert.equal(keysAt(await reopened(disk, engine)).length, passes)
})
