/** Background work on data that is not in memory: it loads what it needs together, and writers make way for it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { loadCounts } from '@orbitkv/engine'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type OpenOptions, open } from './index.ts'
import { smallSegments } from './store-suite.ts'

const keys = 400

/** Opens a store whose sealed segments leave memory when `evict` is called. `waits` counts the rounds of loading since. */
async function coldStore(options: OpenOptions) {
  const [disk, clock] = [new SimulatedDisk(), new SimulatedClock()]
  const settings = { ...smallSegments, durability: 'none', imageBytesMax: 0, compaction: false } as const
  const store = await open('/db', { ...settings, disk, clock, ...options })
  const loading = { waits: 0 }
  const evict = (): void => {
    disk.readsAreResident = false
    disk.loadedPages.clear()
    loadCounts.observeWait = () => loading.waits++
  }
  const runUntil = async (isDone: () => boolean): Promise<void> => {
    for (let steps = 0; !isDone(); steps++) {
      assert.ok(steps < 500, 'the work ends')
      await clock.advanceAwaiting(50)
    }
    loadCounts.observeWait = undefined
  }
  return { store, loading, evict, runUntil }
}

test('keys on disk expire in a few rounds of loading', async () => {
  const { store, loading, evict, runUntil } = await coldStore({})
  const batch = store.batch()
  for (let key = 0; key < keys; key++) batch.put(`key${key}`, new Uint8Array(1 * KiB), { ttl: 500 })
  await batch.commit()
  await store.put('seals the segment', new Uint8Array(64 * KiB))
  evict()
  await runUntil(() => store.stats().keysExpired === keys)
  assert.ok(loading.waits > 0 && loading.waits < 20, `${loading.waits} rounds`)
  await store.close()
})

test('deletes on disk leave the history in a few rounds of loading', async () => {
  const { store, loading, evict, runUntil } = await coldStore({ historyRevisionsMax: 0 })
  const [puts, deletes] = [store.batch(), store.batch()]
  for (let key = 0; key < keys; key++) {
    puts.put(`key${key}`, '')
    deletes.delete(`key${key}`)
    deletes.put(`other${key}`, new Uint8Array(4 * KiB))
  }
  await puts.commit()
  await deletes.commit()
  for (const key of ['seals the segment', 'and the next']) await store.put(key, new Uint8Array(64 * KiB))
  evict()
  const missesBefore = loadCounts.misses
  await runUntil(() => store.stats().versionsRetained === 0)
  assert.ok(loadCounts.misses > missesBefore && loading.waits < 20, `${loading.waits} rounds`)
  await store.close()
})

test('an unsynced import of large batches lets the event loop run', async () => {
  const store = await open('/db', { disk: new SimulatedDisk(), durability: 'none', segmentBytes: 8 * MiB })
  let turns = 0
  let immediate = setImmediate(function count() {
    turns++
    immediate = setImmediate(count)
  })
  for (let key = 0; key < 16; key++) await store.put(`key${key}`, new Uint8Array(1 * MiB))
  clearImmediate(immediate)
  assert.ok(turns >= 8, `${turns} turns`)
  await store.close()
})
