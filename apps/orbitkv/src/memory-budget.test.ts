/** The memory budget: how it sizes buffers, and how they shrink when more stores share it. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { beforeEach, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { GiB, KiB, MiB } from '@orbitkv/base'
import { largeBufferPlacement } from '@orbitkv/bytes'
import { indexBudgetBytes } from '@orbitkv/engine-log'
import { comfortBytes, IndexTotal, MemoryShare, memoryLeftBytes } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openConfig } from './config.ts'
import { type OpenOptions, open, type Store } from './index.ts'
import { fitDefaults, fitToShare } from './memory-budget.ts'
import { smallSegments } from './store-suite.ts'

const value = new Uint8Array(1 * KiB)
const detail = (store: Store, name: string) => Number(store.stats().details[name])

// The size of a container that one test has mocked would otherwise be remembered for a second.
beforeEach(() => void comfortBytes(0))

function openSmall(options: OpenOptions, clock = new SimulatedClock()): Promise<Store> {
  return open('/db', { ...smallSegments, durability: 'none', disk: new SimulatedDisk(), clock, ...options })
}

test('a small share lowers default and smaller sizes, keeps raised ones, and a large share changes nothing', () => {
  const values = openConfig.parse({ backend: 'lsm_tree', lsmMemtableBytes: 64 * MiB, lsmCacheBytes: 1 * GiB })
  const { segmentBytes, lsmMemtableBytes, lsmCacheBytes } = fitToShare(values, 160 * MiB, 6)
  assert.deepEqual([segmentBytes, lsmMemtableBytes, lsmCacheBytes], [16 * MiB, 32 * MiB, 1 * GiB])
  assert.deepEqual(fitToShare(values, 16 * GiB, 6), values)
  assert.doesNotThrow(() => openConfig.parse(fitToShare({ ...values, zeroAheadBytes: 32 * MiB }, 1, 6)))
})

test('without a budget, a container lowers the default sizes and keeps the chosen ones', (t) => {
  t.mock.method(process, 'constrainedMemory', () => 384 * MiB)
  const chosen = { backend: 'lsm_tree', lsmCacheBytes: 100 * MiB } as const
  const { segmentBytes, lsmMemtableBytes, lsmCacheBytes } = fitDefaults(openConfig.parse(chosen), chosen, 1)
  assert.deepEqual([segmentBytes, lsmMemtableBytes, lsmCacheBytes], [20 * MiB, 40 * MiB, 100 * MiB])
})

test('without a budget, the buffers in a small container leave room for Node itself', (t) => {
  t.mock.method(process, 'constrainedMemory', () => 256 * MiB)
  const chosen = { backend: 'lsm_tree' } as const
  const { segmentBytes, lsmMemtableBytes, lsmCacheBytes } = fitDefaults(openConfig.parse(chosen), chosen, 1)
  assert.deepEqual([segmentBytes, lsmMemtableBytes, lsmCacheBytes], [8 * MiB, 8 * MiB, 8 * MiB])
})

test('a store that is opened in a container without a budget gets the lowered sizes', async (t) => {
  t.mock.method(process, 'constrainedMemory', () => 384 * MiB)
  const store = await open('/store', { disk: new SimulatedDisk(), clock: new SimulatedClock() })
  t.after(() => store.close())
  await store.put('key', value)
  const imageBytes = store.view('key', (image) => image.length)
  assert.equal(imageBytes, 24 * MiB)
})

test('stores share an index budget, refuse only new keys beyond it when memory runs out, and open when they are over it', async (t) => {
  const container = t.mock.method(process, 'constrainedMemory', () => 1 * MiB)
  if (memoryLeftBytes() > 0) return t.skip('this system has swap, or does not report private memory')
  // Waits until the store sees the container's size.
  while (indexBudgetBytes() > 56 * MiB) await setTimeout(50)
  // Stands for the indexes of other shards, which leave 2 MiB.
  const others = new IndexTotal()
  t.after(() => {
    others.ownBytes = 0
  })
  others.ownBytes = indexBudgetBytes() - others.othersBytes - 2 * MiB
  const options = { disk: new SimulatedDisk(), memoryBytesMax: 64 * MiB, segmentBytes: 1 * MiB }
  const store = await openSmall(options)
  const fill = async (): Promise<void> => {
    for (let from = 0; from < 100_000; from += 1000) {
      const batch = store.batch()
      for (let key = from; key < from + 1000; key++) batch.put(`key${key}`, '')
      await batch.commit()
    }
  }
  await assert.rejects(fill(), { code: 'engine.index_full', message: /lsm_tree/ })
  await store.put('key0', value)
  await store.close()
  assert.ok(others.othersBytes < 1 * MiB, 'a closed store gives its part back')

  others.ownBytes = indexBudgetBytes()
  const over = await openSmall(options)
  assert.deepEqual([over.get('key0'), over.stats().details.indexFull], [value, true])
  await assert.rejects(over.put('new', value), { code: 'engine.index_full' })
  await over.close()
  for (const remedy of [{ indexBytesMax: 0 }, { indexBytesMax: 16 * MiB }]) {
    const raised = await openSmall({ ...options, ...remedy })
    await raised.put(JSON.stringify(remedy), value)
    await raised.close()
  }

  // Indexes far above their budget and `memoryBytesMax` are no reason to refuse a key while there is memory.
  others.ownBytes = 2 * options.memoryBytesMax
  const budgeted = await openSmall(options)
  await assert.rejects(budgeted.put('another', value), { code: 'engine.index_full' })
  container.mock.restore()
  await budgeted.put('another', value)
  assert.deepEqual([budgeted.stats().details.indexFull, budgeted.stats().details.indexBytesMax], [false, 0])
  await budgeted.close()
})

test('closing frees the log images without waiting for a garbage collection', async () => {
  const store = await openSmall({})
  for (let key = 0; key < 40; key++) await store.put(`key${key}`, value)
  const images = ['key0', 'key39'].map((key) => store.view(key, (bytes) => bytes) as Uint8Array)
  assert.notEqual(images[0], images[1])
  await store.close()
  assert.deepEqual([images[0].length, images[1].length], [0, 0])
})

/** Discarded pages read as zeros on Linux. */
const skip = (!largeBufferPlacement().isPossible || process.platform !== 'linux') && 'needs the addon on Linux'
const pagesWith = (bytes: Uint8Array, byte: number) => bytes.filter((each) => each === byte).length / (4 * KiB)

test('an idle log frees the unused end of a reused image, and goes on writing in it', { skip }, async () => {
  const clock = new SimulatedClock()
  const store = await openSmall({ segmentBytes: 1 * MiB, imageBytesMax: 0 }, clock)
  const put = (key: number, byte: number) => store.put(`key${key}`, new Uint8Array(100 * KiB).fill(byte))
  for (let key = 0; key < 20; key++) await put(key, 1)
  await put(20, 2)
  const image = store.view('key20', (bytes) => bytes) as Uint8Array
  assert.ok(pagesWith(image, 1) > 200, 'the image holds what its previous segment left')
  await clock.advanceAwaiting(4000)
  assert.ok(pagesWith(image, 1) < 33)
  await put(21, 3)
  for (const byte of [1, 2, 3]) assert.deepEqual(store.get(`key${18 + byte}`), new Uint8Array(100 * KiB).fill(byte))
  assert.deepEqual((await store.verify()).faults, [])
  await store.close()
})

test('stores of all threads share the budget, until they close or fail to open', async () => {
  const share = new MemoryShare(12 * MiB)
  const store = await openSmall({ memoryBytesMax: 12 * MiB })
  await assert.rejects(openSmall({ memoryBytesMax: 12 * MiB, createIfMissing: false }))
  assert.equal(share.bytes, 3 * MiB)
  const code = `import('${import.meta.resolve('@orbitkv/runtime')}').then(({ MemoryShare }) => {
    const share = new MemoryShare(${12 * MiB})
    const { bytes } = share
    share.release()
    require('node:worker_threads').parentPort.postMessage(bytes)
  })`
  assert.deepEqual(await once(new Worker(code, { eval: true }), 'message'), [2 * MiB])
  await store.close()
  assert.equal(share.bytes, 6 * MiB)
  share.release()
})

/** Writes and reads 3 MiB, which is more than the smallest memtable and cache hold. */
async function fillCache(store: Store, round: number): Promise<void> {
  const keys = Array.from({ length: 1024 }, (_, key) => `key${key}`)
  const large = new Uint8Array(3 * KiB)
  await Promise.all(keys.map((key, index) => store.put(key, large.fill(round + index))))
  await store.compact()
  for (const [index, key] of keys.entries()) assert.deepEqual(store.get(key), large.fill(round + index))
}

test('memtables and the block cache shrink when more stores open, but only to what the share requires', async () => {
  const sizes = { lsmMemtableBytes: 2.5 * MiB, lsmCacheBytes: 2.5 * MiB, segmentBytes: 1 * MiB }
  const store = await openSmall({ backend: 'lsm_tree', memoryBytesMax: 1 * GiB, ...sizes })
  const others: MemoryShare[] = []
  const sizesAmong = async (stores: number) => {
    while (others.length < stores - 1) others.push(new MemoryShare(1 * GiB))
    await fillCache(store, stores)
    return [detail(store, 'blockCacheBytes'), detail(store, 'memtableBytes')]
  }
  try {
    assert.equal((await sizesAmong(4))[0], 2.5 * MiB)
    const [cacheBytes, memtableBytes] = await sizesAmong(100)
    assert.equal(cacheBytes, 2 * MiB)
    assert.ok(memtableBytes <= 2 * 2 * MiB, `${memtableBytes} bytes of memtables`)
  } finally {
    for (const other of others) other.release()
    await store.close()
  }
})

test('a budget of one byte gives the smallest sizes', async () => {
  const store = await openSmall({ backend: 'lsm_tree', memoryBytesMax: 1, segmentBytes: 1 * MiB })
  await fillCache(store, 0)
  assert.equal(detail(store, 'blockCacheBytes'), 2 * MiB)
  await store.close()
})

test('log images shrink to fit the budget, and a spare one is freed when the log is idle', async () => {
  const clock = new SimulatedClock()
  const store = await openSmall({ memoryBytesMax: 1 * GiB }, clock)
  for (let key = 0; key < 400; key++) await store.put(`key${key}`, value.fill(key))
  assert.ok(detail(store, 'imageBytes') >= 300 * KiB)
  const others = Array.from({ length: 20_000 }, () => new MemoryShare(1 * GiB))
  for (let second = 0; second < 4; second++) clock.advance(1000)
  assert.equal(detail(store, 'imageBytes'), 0)
  for (let key = 0; key < 400; key++) assert.deepEqual(store.get(`key${key}`), value.fill(key))
  for (const other of others) other.release()
  await store.close()
})
