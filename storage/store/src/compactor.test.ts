/** How a writer waits for compaction, of an engine whose slices end when the test says so. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Engine } from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Compactor } from './compactor.ts'
import { storeConfig } from './config.ts'
import type { History } from './history.ts'

/** A server waits, in a large store of which so much is garbage. */
function waitingServer(garbageShare: number) {
  const clock = new SimulatedClock()
  const scene = { clock, isAcknowledged: false, endSlice: async () => {}, endCompaction: (_freedBytes: number) => {} }
  const engine = {
    capabilities: { compaction: true },
    storedBytes: 1e12,
    reclaimableBytes: garbageShare * 1e12,
    compact: (_scope: string, pause: () => Promise<void>) =>
      new Promise((resolve) => Object.assign(scene, { endSlice: pause, endCompaction: resolve })),
  } as unknown as Engine
  const compactor = new Compactor({ engine, clock, config: storeConfig.parse({}), history: {} as History })
  compactor.noteWrites(10_000)
  assert.ok(compactor.mustServerWait)
  void compactor.wait(true).then(() => Object.assign(scene, { isAcknowledged: true }))
  return Object.assign(scene, { compactor })
}

test('while compaction waits for the disk a writer lets the loop rest, and not for ever', async ({ mock }) => {
  const scene = waitingServer(0.9)
  const turn = mock.method(scene.clock, 'turn')
  await scene.clock.advanceAwaiting(100)
  assert.equal(scene.isAcknowledged, false)
  await scene.clock.advanceAwaiting(100)
  assert.equal(scene.isAcknowledged, true)
  assert.equal(turn.mock.callCount(), 0)
})

test('a server that is a little behind goes on after few slices, with no time passing', async () => {
  const scene = waitingServer(0.52)
  for (let slices = 0; slices < 3; slices++) {
    assert.equal(scene.isAcknowledged, false)
    await scene.endSlice()
  }
  assert.equal(scene.isAcknowledged, true)
})

test('after a wait in vain compaction still has half of the time', async ({ mock }) => {
  const scene = waitingServer(0.52)
  await scene.clock.advanceAwaiting(10)
  assert.equal(scene.isAcknowledged, true)
  const sleep = mock.method(scene.clock, 'sleep')
  void scene.endSlice()
  assert.deepEqual(sleep.mock.calls[0]?.arguments, [10])
})

for (const end of ['compaction', 'the store']) {
  test(`a writer goes on at the end of ${end}, with no time passing`, async () => {
    const scene = waitingServer(0.9)
    await scene.clock.advanceAwaiting(0)
    if (end === 'compaction') scene.endCompaction(0)
    else scene.compactor.stop()
    await scene.clock.advanceAwaiting(0)
    assert.equal(scene.isAcknowledged, true)
  })
}
