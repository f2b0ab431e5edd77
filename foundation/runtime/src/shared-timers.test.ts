/** Compares shared timers with the clock's own. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import type { Timer } from './clock.ts'
import { SharedTimers } from './shared-timers.ts'
import { SimulatedClock } from './simulated/clock.ts'

for (const seed of seedsFor('shared-timers', { kept: [], fresh: 3 })) {
  test(`each timer runs when one of the clock would, unless it is cancelled, seed ${seed}`, async () => {
    const [clock, random] = [new SimulatedClock(), new Random(seed)]
    const sources = [new SharedTimers(clock), clock]
    const ranAt = sources.map(() => new Map<number, number>())
    const timers: Timer[][] = []
    for (let id = 0; id < 500; id++) {
      const delayMs = random.pick([1, 7, 50, 50, 300])
      timers.push(sources.map((source, at) => source.after(delayMs, () => ranAt[at].set(id, clock.monotonic()))))
      if (random.below(2) === 0) for (const timer of random.pick(timers.slice(-20))) timer.cancel()
      await clock.advanceSettling(random.pick([0, 0, 1, 5, 80]))
    }
    await clock.advanceSettling(300)
    assert.ok(ranAt[1].size > 100)
    assert.deepEqual(ranAt[0], ranAt[1])
  })
}
