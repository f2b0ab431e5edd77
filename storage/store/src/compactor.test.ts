/** Write throttling, with an engine whose compaction slices the test controls. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Engine } from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Compactor } from './compactor.ts'
import { storeConfig } from './config.ts'
import type { History } from './history.ts'

/** Sets up a large store with the given share of garbage, and a server's write that is waiting for compaction. */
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
  compactor.countWrites(10_000)
  assert.ok(compactor.mustServerWait)
  void compactor.wait(true).then(() => Object.assign(scene, { isAcknowledged: true }))
  return Object.assign(scene, { compactor })
}

test('a writer sleeps for a bounded time while compaction is blocked on the disk', async ({ mock }) => {
  const scene = waitingServer(0.9)
  const turn = mock.method(scene.clock, 'turn')
  await scene.clock.advanceAwaiting(100)
  assert.equal(scene.isAcknowledged, false)
  await scene.clock.advanceAwaiting(100)
  assert.equal(scene.isAcknowledged, true)
  assert.equal(turn.mock.callCount(), 0)
})

test('a slightly throttled server resumes after a few slices, without a timer', async () => {
  const scene = waitingServer(0.52)
  for (let slices = 0; slices < 3; slices++) {
    assert.equal(scene.isAcknowledged, false)
    await scene.endSlice()
  }
  assert.equal(scene.isAcknowledged, true)
})

test('after a wait times out, compaction still runs half of the time', async ({ mock }) => {
  const scene = waitingServer(0.52)
  await scene.clock.advanceAwaiting(10)
  assert.equal(scene.isAcknowledged, true)
  const sleep = mock.method(scene.clock, 'sleep')
  void scene.endSlice()
  assert.deepEqual(sleep.mock.calls[0]?.arguments, [10])
})

for (const end of ['compaction', 'the store']) {
  test(`a writer resumes immediately when ${end} stops`, async () => {
    const scene = waitingServer(0.9)
    await scene.clock.advanceAwaiting(0)
    if (end === 'compaction') scene.endCompaction(0)
    else scene.compactor.stop()
    await scene.clock.advanceAwaiting(0)
    assert.equal(scene.isAcknowledged, true)
  })
}
