/** The reserve file, on a disk that another program has filled: deletes and compaction both get a part of it. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { hasCode, KiB, MiB, Random } from '@orbitkv/base'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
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
async function fullStore(t: TestContext, count: number, settings: OpenOptions = {}, disk = new SimulatedDisk()) {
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
    const disk = new SimulatedDisk({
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
  const [disk, clock] = [new SimulatedDisk(), new SimulatedClock()]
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
