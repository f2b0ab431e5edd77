/** The reserve file, on a disk that another program has filled: deletes and compaction both get a part of it. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { hasCode, KiB, MiB, Random } from '@orbitkv/base'
import { SimulatedClock, type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { type OpenOptions, open, type Store } from './index.ts'

const sizes = { segmentBytes: 1 * MiB, zeroAheadBytes: 64 * KiB, reserveBytes: 256 * KiB }
/** It does not compress. */
const value = new Random(1).bytes(10_000)

/** Puts values until one is refused, and returns their keys. */
async function fill(store: Store, prefix: string, countMax = Number.POSITIVE_INFINITY): Promise<string[]> {
  const keys: string[] = []
  try {
    while (keys.length < countMax) {
      await store.put(`${prefix}${keys.length}`, value)
      keys.push(`${prefix}${keys.length}`)
    }
  } catch (error) {
    assert.ok(hasCode(error, 'engine.full'), String(error))
  }
  return keys
}

async function deleteAll(store: Store, keys: readonly string[]): Promise<void> {
  for (const key of keys) assert.equal(await store.delete(key), true)
}

function takeRest(disk: SimulatedDisk): void {
  disk.capacityBytes -= disk.freeBytes('/')
}

/** A store with at least `count` values, on a full disk. */
async function fullStore(t: TestContext, count: number, settings: OpenOptions = {}, disk = simulatedServerDisk()) {
  const store = await open('/store', { ...sizes, ...settings, disk, clock: new SimulatedClock() })
  t.after(() => store.close())
  const keys = await fill(store, 'old', count)
  takeRest(disk)
  keys.push(...(await fill(store, 'more')))
  return { store, disk, keys }
}

for (const backend of ['mmap', 'lsm_tree'] as const) {
  for (const [outcome, count] of Object.entries({ fits: 10, 'does not fit': 50 })) {
    test(`${backend}: deletes work after a compaction that ${outcome} in the reserve`, async (t) => {
      const { store, disk, keys } = await fullStore(t, count, { backend })
      await store.compact().catch((error) => assert.equal(error.code, 'engine.full'))
      takeRest(disk)
      await deleteAll(store, keys)
    })
  }

  test(`${backend}: deletes work with a reserve smaller than a step of preallocation`, async (t) => {
    const { store, keys } = await fullStore(t, 10, { backend, zeroAheadBytes: 512 * KiB })
    // Together they exceed the space that was too small for another value.
    const longKeys = Array.from({ length: 50 }, (_, index) => `${index}`.padEnd(1000))
    for (const key of longKeys) await store.batch().delete(keys[0]).delete(key).commit()
    assert.equal(store.has(keys[0]), false)
  })
}

test('a delete works while the output of a compaction occupies the reserve', async (t) => {
  let outputs = 0
  for (let liveCount = 15; liveCount <= 30; liveCount++) {
    let beforeSync: (() => Promise<void>) | undefined
    const disk = simulatedServerDisk({
      schedule(run, operation, path) {
        const isOutput = operation === 'sync' && path.endsWith('.sorted')
        void Promise.resolve(isOutput && beforeSync?.()).then(run)
      },
    })
    const { store, keys } = await fullStore(t, 50, {}, disk)
    await deleteAll(store, keys.splice(liveCount))
    const failures: unknown[] = []
    beforeSync = async () => {
      outputs++
      await undefined
      await store.delete(keys.pop() as string).catch((error) => failures.push(error))
    }
    await store.compact().catch((error) => assert.equal(error.code, 'engine.full'))
    assert.deepEqual(failures, [], `with ${liveCount} live values`)
  }
  assert.ok(outputs > 0 && outputs < 16, `${outputs} of the outputs fit`)
})

test('a compaction that only drops a segment may use the reserve for its manifest', async (t) => {
  const [disk, clock] = [simulatedServerDisk(), new SimulatedClock()]
  const store = await open('/store', { ...sizes, garbageBytesMin: MiB / 2, disk, clock })
  t.after(() => store.close())
  await deleteAll(store, await fill(store, 'old', 110))
  await fill(store, 'new', 30)
  await store.compactTo(store.publishedRevision)
  takeRest(disk)
  for (let steps = 0; store.stats().logBytes > MiB / 2; steps++) {
    assert.ok(steps < 100, store.stats().compactionFailure)
    await clock.advanceAwaiting(100)
  }
})

const shared = { zeroAheadBytes: 1 * MiB, reserveBytes: 1 * MiB, reserveDirectory: '/node' }

async function openMany(t: TestContext, disk: SimulatedDisk, count: number, settings: OpenOptions): Promise<Store[]> {
  const stores: Store[] = []
  while (stores.length < count)
    stores.push(await open(`/node/${stores.length}`, { ...sizes, ...settings, disk, clock: new SimulatedClock() }))
  t.after(() => Promise.all(stores.map((store) => store.close())))
  return stores
}

/** Deletes more bytes of keys than a store has preallocated. */
async function deleteLongKeys(store: Store, key: string): Promise<void> {
  for (let index = 0; index < 30; index++) await store.batch().delete(key).delete(`${index}`.padEnd(1000)).commit()
  assert.equal(store.has(key), false)
}

test('stores that share a reserve take little space while they are nearly empty', async (t) => {
  const disk = simulatedServerDisk()
  const freeBytes = disk.freeBytes('/')
  for (const store of await openMany(t, disk, 10, shared)) await store.put('key', 'value')
  const eachBytes = (freeBytes - disk.freeBytes('/') - shared.reserveBytes) / 10
  assert.ok(eachBytes > 0 && eachBytes < 64 * KiB, `${eachBytes} bytes each`)
})

for (const backend of ['mmap', 'lsm_tree'] as const) {
  test(`${backend}: every store that shares a reserve can delete, whoever takes what the others free`, async (t) => {
    const disk = simulatedServerDisk()
    const stores = await openMany(t, disk, 8, { ...shared, backend })
    for (const store of stores) await store.put('key', 'value')
    await fill(stores[0], 'old', 80)
    takeRest(disk)
    await stores[0].compact().catch((error) => assert.equal(error.code, 'engine.full'))
    for (const store of stores) {
      takeRest(disk)
      await deleteLongKeys(store, 'key')
    }
    for (const store of stores) assert.deepEqual(await fill(store, 'refused', 100), [])
    disk.capacityBytes += 64 * MiB
    for (const store of stores) await store.put('key', value)
    const file = disk.open('/node/reserve', 'read')
    assert.equal(file.size(), shared.reserveBytes)
    file.close()
  })
}

test('puts leave alone the space that another store has released from a shared reserve', async (t) => {
  const disk = simulatedServerDisk()
  const [compacting, other] = await openMany(t, disk, 2, shared)
  await fill(compacting, 'old', 80)
  takeRest(disk)
  await assert.rejects(compacting.compact(), { code: 'engine.full' })
  assert.ok(disk.freeBytes('/') > 256 * KiB)
  assert.deepEqual(await fill(other, 'refused', 100), [])
})

test('the reserves of existing stores pass to a shared one, on a full disk too', async (t) => {
  const disk = simulatedServerDisk()
  for (const store of await openMany(t, disk, 3, { reserveBytes: shared.reserveBytes, zeroAheadBytes: 4 * KiB })) {
    await store.put('key', 'value')
    await store.close()
  }
  takeRest(disk)
  const stores = await openMany(t, disk, 3, shared)
  assert.equal(Math.round(disk.freeBytes('/') / shared.reserveBytes), 2)
  for (const store of stores) {
    takeRest(disk)
    await deleteLongKeys(store, 'key')
  }
})
