/** The work and memory of an operation depend on the amount of live data, not on how much history is retained. */

import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import {
  type Change,
  copyKey,
  deleteChange,
  deleteRangeChange,
  type Engine,
  published,
  putChange,
  type Range,
} from '@orbitkv/engine'
import { LogRecord } from '@orbitkv/log'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from './open.ts'
import { LearnedIndex } from './ordered/learned-index.ts'
import { linksPerSample } from './versions/link-samples.ts'
import { VersionReader } from './versions/version-reader.ts'
import { Versions } from './versions/versions.ts'

const keyOf = (i: number): Uint8Array => encodeText(String(i).padStart(9, '0'))
const put = (i: number, bytes = 4): Change => putChange(0, keyOf(i), new Uint8Array(bytes))
const remove = (i: number): Change => deleteChange(0, keyOf(i))
const numbers = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i)
const append = (engine: Engine, changes: Change[]): number =>
  engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 })
const commit = (engine: Engine, changes: Change[]): void => engine.publish(append(engine, changes))

function first(engine: Engine, range: Range): number | undefined {
  return Array.from(engine.range(0, { ...range, limit: 1 }), (record) => Number(decodeText(copyKey(record))))[0]
}

/** Asserts the result of an operation, and that it visits few records, index entries, leaves and old versions. */
function assertCheap(operation: () => unknown, expected: unknown): void {
  const spies = [
    mock.method(LogRecord.prototype, 'moveTo'),
    mock.method(VersionReader.prototype, 'resolve'),
    mock.method(LearnedIndex.prototype, 'entriesBetween'),
    mock.method(LearnedIndex.prototype, 'load'),
    mock.method(Versions.prototype, 'load'),
  ]
  try {
    assert.equal(operation(), expected)
    const steps = spies.reduce((sum, spy) => sum + spy.mock.callCount(), 0)
    assert.ok(steps < 100, `${steps} steps for ${operation}`)
  } finally {
    mock.restoreAll()
  }
}

for (const size of [3000, 30_000]) {
  test(`seek, count, select and sample skip ${size} deleted keys on either side`, async () => {
    const engine = await openLogEngine('/store', { disk: new MemoryDisk() })
    commit(
      engine,
      numbers(0, 3 * size).map((i) => put(i)),
    )
    commit(engine, numbers(0, size).map(remove))
    commit(engine, [deleteRangeChange(0, keyOf(2 * size), keyOf(3 * size))])
    const check = (at: number): void => {
      assertCheap(() => first(engine, { at }), size)
      assertCheap(() => first(engine, { at, reverse: true }), 2 * size - 1)
      assertCheap(() => engine.count(0, { at, lt: keyOf(1.5 * size) }), size / 2)
      assertCheap(() => first(engine, { at, offset: size / 2 }), 1.5 * size)
      assertCheap(() => first(engine, { at, offset: size / 2, reverse: true }), 1.5 * size - 1)
      assertCheap(() => first(engine, { at, offset: size }), undefined)
    }
    check(published)
    for (const fraction of [0, 0.25, 0.75]) {
      const sample = (): number => Number(decodeText(copyKey(engine.sample(0, fraction) ?? assert.fail())))
      assertCheap(sample, size + fraction * size)
    }

    const position = append(engine, [remove(size), remove(2 * size - 1), put(5), put(size + 7), remove(size + 9)])
    check(published)
    engine.publish(position)
    check(3)

    // The first scan at an old revision sorts the keys deleted since then. Later scans reuse the result.
    assert.equal(first(engine, { at: 1 }), 0)
    assertCheap(() => first(engine, { at: 1, gt: keyOf(100) }), 101)
    assertCheap(() => append(engine, [deleteRangeChange(0, keyOf(0), keyOf(size + 2))]), position + 1)
    await engine.close()
  })
}

test('a read at an old revision passes few of the newer versions of its key', async () => {
  const engine = await openLogEngine('/store', { disk: new MemoryDisk() })
  // Every revision overwrites key 0. Key 1 is alternately created and deleted, like a lock.
  for (let i = 0; i < 20_000; i++) commit(engine, [put(0), i % 2 === 0 ? put(1) : remove(1)])
  const { mock: links } = mock.method(Versions.prototype, 'find')
  for (let at = 1; at < 20_000; at += 202) {
    for (const key of [keyOf(0), keyOf(1)]) assert.equal(engine.get(0, key, 0, key.length, at)?.revision, at)
  }
  assert.ok(links.callCount() < 200 * 2 * linksPerSample, `${links.callCount()} links for 200 reads`)
  mock.restoreAll()
  await engine.close()
})

const workloads: Record<string, (i: number) => Change> = {
  'hot keys': (i) => put(i % 10, 200),
  'a queue': (i) => (i % 2 === 0 ? put(i) : remove(i - 1)),
  'a range delete': (i) => (i < 3999 ? put(i, 200) : deleteRangeChange(0, keyOf(0), keyOf(i))),
}

for (const [name, changeOf] of Object.entries(workloads)) {
  test(`the history of ${name} keeps no segment images`, async () => {
    const clock = new SimulatedClock()
    const config = { segmentBytes: 32 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
    const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), clock, config })
    for (let i = 0; i < 4000; i++) commit(engine, [changeOf(i)])
    clock.advance(1000)
    assert.ok(engine.stats().segments > 10)
    assert.equal(engine.stats().details.imageBytes, config.segmentBytes, 'only the spare is left')
    assert.equal(first(engine, { at: 1 }), 0)
    await engine.close()
  })
}
