/** The live records of a mostly overwritten segment stay in memory, and its dead bytes do not. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { type Change, copyValue, deleteChange, Loads, missed, putChange } from '@orbitkv/engine'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const keyOf = (i: number) => encodeText(`key:${i}`)

/** A store of `keyCount` keys under seeded random overwrites, with a model of each key's value and version. */
async function openOverwritten({ keyCount, valueBytes, ...settings }: Record<string, number>) {
  const clock = new SimulatedClock()
  const disk = new SimulatedDisk()
  const config = { segmentBytes: 32 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, ...settings }
  const engine = await openLogEngine('/store', { disk, clock, config })
  const model = new Map()
  let random = 1
  const commit = (change: Change) =>
    engine.publish(engine.append({ changes: [change], revision: engine.appendedRevision + 1, time: 0 }))
  const put = (i: number) => {
    const value = new Uint8Array(valueBytes + (random % 13)).fill(random % 251)
    commit(putChange(0, keyOf(i), value))
    model.set(i, { value, version: (model.get(i)?.version ?? 0) + 1 })
  }
  const overwrite = (count: number) => {
    for (let n = 0; n < count; n++) {
      random = (random * 48_271) % 2_147_483_647
      put(random % keyCount)
    }
  }
  const pass = (ms: number) => clock.advanceSettling(ms)
  for (let i = 0; i < keyCount; i++) put(i)
  return { engine, disk, model, commit, overwrite, pass }
}

/** Checks every key against the model with an empty page cache. Returns how many needed the disk. */
function countColdKeys({ engine, disk, model }: Awaited<ReturnType<typeof openOverwritten>>) {
  let cold = 0
  disk.readsAreResident = false
  for (const i of model.keys()) {
    const key = keyOf(i)
    if (new Loads().attempt(() => engine.get(0, key, 0, key.length)) === missed) cold++
  }
  disk.readsAreResident = true
  for (const [i, expected] of model) {
    const record = engine.get(0, keyOf(i), 0, keyOf(i).length)!
    assert.deepEqual({ value: copyValue(record), version: record.version }, expected)
  }
  return cold
}

for (const [name, options] of Object.entries({
  'in one step': { keyCount: 2000, valueBytes: 200 },
  'in many steps': { keyCount: 20_000, valueBytes: 200, segmentBytes: 4 * MiB, zeroAheadBytes: 1 * MiB },
})) {
  test(`no read needs the disk after rounds of overwrites, with copies that are made ${name}`, async () => {
    const store = await openOverwritten(options)
    for (let round = 0; round < 20; round++) {
      store.overwrite(options.keyCount / 4)
      await store.pass(1000)
    }
    await store.pass(5000)
    assert.equal(countColdKeys(store), 0)
    const liveBytes = options.keyCount * 272
    const imageBytes = Number(store.engine.stats().details.imageBytes)
    assert.ok(imageBytes < 2.5 * liveBytes, `${imageBytes} bytes of memory for ${liveBytes} live bytes`)
    store.engine.validate()
    await store.engine.close()
  })
}

test('copies stay within the limit on images', async () => {
  const imageBytesMax = 20 * 32 * KiB
  const store = await openOverwritten({ keyCount: 2000, valueBytes: 200, imageBytesMax })
  for (let round = 0; round < 20; round++) {
    store.overwrite(500)
    await store.pass(1000)
    assert.ok(Number(store.engine.stats().details.imageBytes) <= imageBytesMax + 32 * KiB, 'the limit and one spare')
  }
  assert.ok(countColdKeys(store) > 0)
  await store.engine.close()
})

test('a copy is freed with its last live record, and by a compaction', async () => {
  for (const isCompacted of [false, true]) {
    const store = await openOverwritten({ keyCount: 500, valueBytes: 200 })
    const { engine } = store
    store.overwrite(2000)
    await store.pass(1000)
    for (const i of store.model.keys()) store.commit(deleteChange(0, keyOf(i)))
    if (isCompacted) {
      while (!engine.retain(engine.publishedRevision));
      await engine.compact('all')
    }
    await store.pass(5000)
    assert.equal(engine.stats().details.imageBytes, 0)
    await engine.close()
  }
})

test('a write whose value is a view of a copy stores that value, even if it displaces the copy', async () => {
  const store = await openOverwritten({ keyCount: 500, valueBytes: 200, imageBytesMax: 16 * 32 * KiB })
  const { engine, model } = store
  store.overwrite(1000)
  await store.pass(1000)
  // New keys fill the budget. Each takes its value from one of the oldest copies, which are dropped first.
  const revisionOf = (i: number) => engine.get(0, keyOf(i), 0, keyOf(i).length)!.revision
  const oldest = [...model.keys()].sort((a, b) => revisionOf(a) - revisionOf(b))[0]
  for (let i = 500; i < 3000; i++) {
    const { bytes, valueStart, valueBytes } = engine.get(0, keyOf(oldest), 0, keyOf(oldest).length)!
    store.commit(putChange(0, keyOf(i), bytes.subarray(valueStart, valueStart + valueBytes)))
    model.set(i, { value: model.get(oldest).value, version: 1 })
  }
  assert.ok(countColdKeys(store) > 0)
  await engine.close()
})
