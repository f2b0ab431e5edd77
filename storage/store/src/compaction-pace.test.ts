/** In which order compaction takes time as garbage grows. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { atEase, type Pace, paceOf } from './compaction-pace.ts'
import { storeConfig } from './config.ts'

const config = storeConfig.parse({})

function paceAt(garbageMiB: number, liveMiB: number): Pace {
  return paceOf({ garbageBytes: garbageMiB * MiB, storedBytes: (garbageMiB + liveMiB) * MiB }, config)
}

test('a burst of a gibibyte goes through a server, while it holds the writers of a program back', () => {
  assert.deepEqual(paceAt(256, 100), atEase)
  assert.deepEqual(paceAt(1024, 100), { ...atEase, isDue: true, slicesOwed: 32 })
})

for (const liveMiB of [100, 1000, 100_000]) {
  test(`a server with ${liveMiB} MiB pauses less at first, then has replies wait, slice by slice`, () => {
    let before = atEase
    for (let garbageMiB = 1; garbageMiB < 3 * liveMiB + 2100; garbageMiB *= 1.005) {
      const pace = paceAt(garbageMiB, liveMiB)
      assert.ok(pace.timesForOthers <= before.timesForOthers)
      assert.ok([0, 1].includes(pace.serverSlicesOwed - before.serverSlicesOwed))
      if (pace.serverSlicesOwed > 0) assert.equal(pace.timesForOthers, 1)
      before = pace
    }
    assert.equal(before.serverSlicesOwed, 32)
  })
}

test('however much garbage is allowed, a server meets its bound', () => {
  for (const garbagePercentMax of [1, 24, 40, 61, 90]) {
    const pace = paceOf({ garbageBytes: 0.97e12, storedBytes: 1e12 }, { ...config, garbagePercentMax })
    assert.equal(pace.serverSlicesOwed, 32)
  }
})
