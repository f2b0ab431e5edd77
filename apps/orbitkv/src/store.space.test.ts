/**
 * Disk space with default settings: history is dropped before writes are refused, a store recovers from a full disk,
 * and short-lived processes reclaim space.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { hasCode, hour, MiB } from '@orbitkv/base'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type OpenOptions, open, type Store, utf8 } from './index.ts'

const value = new Uint8Array(100_000).fill(1)

async function smallStore(t: TestContext, settings: OpenOptions = {}, capacityBytes = 32 * MiB) {
  const disk = new SimulatedDisk({ capacityBytes })
  const clock = new SimulatedClock()
  const store = await open('/store', { ...settings, disk, clock })
  t.after(() => store.close())
  return { store, disk, clock }
}

/** Returns how many of the puts fit. */
async function fill(store: Store, keyOf: (i: number) => string, count = 500): Promise<number> {
  for (let i = 0; i < count; i++) {
    try {
      await store.put(keyOf(i), value)
    } catch (error) {
      if (hasCode(error, 'engine.full') || hasCode(error, 'engine.store_full')) return i
      throw error
    }
  }
  return count
}

/** Runs background work until the store's size is at most that of the given number of values. */
async function reclaimed(store: Store, clock: SimulatedClock, values: number): Promise<void> {
  const targetBytes = values * value.length
  for (let steps = 0; store.stats().logBytes > targetBytes; steps++) {
    assert.ok(steps < 2000, 'space is reclaimed')
    await clock.advanceAwaiting(10)
  }
}

for (const [limit, settings, capacityBytes] of [
  ['the disk', {}, 32 * MiB],
  ['storedBytesMax', { storedBytesMax: 24 * MiB }, 2 ** 40],
] as const) {
  test(`old history yields before ${limit} refuses overwrites, and recent history stays`, async (t) => {
    const { store } = await smallStore(t, settings, capacityBytes)
    assert.equal(await fill(store, (i) => `doc${i % 10}`), 500)
    assert.ok(store.stats().historyRevisionsYielded > 200)
    assert.equal(store.get('doc0', { at: 490 })?.length, value.length)
  })
}

test('a full store still deletes records and drops indexes after a new index is declared', async (t) => {
  const { store } = await smallStore(t, { storedBytesMax: MiB, compaction: false })
  const texts = { key: utf8, value: utf8 }
  const index = { by: (text: string) => text }
  await store.keyspace('names', { ...texts, indexes: { old: index } }).put('a', 'Ada')
  for (const bytes of [100_000, 2000, 1]) {
    const fillUp = async (): Promise<void> => {
      for (let i = 0; i < 500; i++) await store.put(`${bytes}:${i}`, value.subarray(0, bytes))
    }
    await assert.rejects(fillUp, { code: 'engine.store_full' })
  }
  const names = store.keyspace('names', { ...texts, indexes: { old: index, added: index } })
  assert.equal(await names.delete('a'), true)
  await names.dropIndex('old')
  assert.throws(() => names.index('old').get('Ada'), { code: 'store.no_such_index' })
})

test('puts cannot use the space that a delete allocated beyond storedBytesMax', async (t) => {
  const { store } = await smallStore(t, { storedBytesMax: MiB, compaction: false })
  await fill(store, String)
  const batch = store.batch()
  for (let i = 0; i < 20; i++) batch.delete(`${i}`.padEnd(8000))
  await batch.commit()
  assert.ok(store.stats().logBytes > MiB)
  await assert.rejects(store.put('more', value), { code: 'engine.store_full' })
})

test('history stays while there is space', async (t) => {
  // The manual asks for a disk of four times the history, plus a margin that is mostly for data that awaits its flush, scaled down here.
  const { store } = await smallStore(t, { checkpointBytes: MiB, segmentBytes: MiB })
  assert.equal(await fill(store, () => 'doc', 60), 60)
  assert.equal(store.stats().oldestRevision, 0)
})

test('pinned history never yields', async (t) => {
  const { store } = await smallStore(t)
  await store.put('doc', 'first')
  const snapshot = store.snapshot()
  assert.ok((await fill(store, () => 'doc')) < 500)
  assert.equal(snapshot.get('doc')?.length, 5)
})

test('with historyYields off, writes are refused instead', async (t) => {
  const { store } = await smallStore(t, { historyYields: false })
  assert.ok((await fill(store, () => 'doc')) < 500)
  assert.equal(store.stats().oldestRevision, 0)
})

const deletions: Record<string, (i: number, count: number) => boolean> = {
  'every other key': (i) => i % 2 === 0,
  'the newest sixth': (i, count) => i > (count * 5) / 6,
}
for (const [which, isDeleted] of Object.entries(deletions)) {
  for (const how of ['with compact()', 'unaided']) {
    test(`a full disk recovers ${how} after deleting ${which}`, async (t) => {
      const { store, clock } = await smallStore(t)
      const count = await fill(store, (i) => `old${i}`)
      assert.ok(count > 240 && count < 500, `${count} fit`)
      const batch = store.batch()
      for (let i = 0; i < count; i++) if (isDeleted(i, count)) batch.delete(`old${i}`)
      await batch.commit()
      const wanted = Math.floor(batch.size / 5)
      if (how === 'unaided') await reclaimed(store, clock, count - batch.size / 3)
      else await store.compact()
      assert.equal(await fill(store, (i) => `new${i}`, wanted), wanted)
      assert.equal(store.owner.count(0), count - batch.size + wanted)
    })
  }
}

test('a store of one segment recovers on a disk that something else filled', async (t) => {
  const { store, disk, clock } = await smallStore(t, { reserveBytes: MiB }, 128 * MiB)
  await fill(store, (i) => `old${i}`, 50)
  disk.open('/other', 'create').allocate(0, disk.freeBytes('/'))
  assert.ok((await fill(store, (i) => `old${i}`, 20)) < 20)
  for (let i = 0; i < 50; i++) await store.delete(`old${i}`)
  await reclaimed(store, clock, 1)
  assert.equal(await fill(store, (i) => `new${i}`, 20), 20)
})

test('processes that exit before any timer fires still reclaim expired history', async () => {
  const disk = new SimulatedDisk()
  const clock = new SimulatedClock()
  for (let run = 0; run < 20; run++) {
    const store = await open('/store', { disk, clock, segmentBytes: MiB, garbageBytesMin: 2 * MiB })
    await fill(store, () => 'doc', 10)
    assert.ok(store.stats().logBytes < 6 * MiB, `run ${run}`)
    await store.close()
    clock.advance(2 * hour)
  }
})
