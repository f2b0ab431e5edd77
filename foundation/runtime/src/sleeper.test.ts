/** A sleep ends at its time or when it is woken, and neither touches the next one. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from './simulated/clock.ts'
import { Sleeper } from './sleeper.ts'

test('all who sleep are woken, and the time that was left does not end a later sleep', async () => {
  const clock = new SimulatedClock()
  const sleeper = new Sleeper(clock)
  const wokeAtMs: number[] = []
  const sleep = (ms: number): void => void sleeper.sleep(ms).then(() => wokeAtMs.push(clock.monotonic()))
  sleeper.wake()
  sleep(10)
  sleep(10)
  await clock.advanceAwaiting(4)
  sleeper.wake()
  sleep(20)
  await clock.advanceAwaiting(100)
  assert.deepEqual(wokeAtMs, [4, 4, 24])
})
