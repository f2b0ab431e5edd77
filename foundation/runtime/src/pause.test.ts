/** Tests which kinds of wait keep the process alive. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { awaited, realClock } from './clock.ts'
import { pause } from './pause.ts'

const hourMs = 3_600_000
const liveTimers = () => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length

test('a pause keeps the process alive until it is aborted', async () => {
  const before = liveTimers()
  const stop = new AbortController()
  const paused = pause(realClock, hourMs, stop.signal)
  assert.equal(liveTimers(), before + 1)
  stop.abort()
  await paused
  assert.equal(liveTimers(), before)
  await pause(realClock, hourMs, stop.signal)
  assert.equal(liveTimers(), before)
})

test('a timer keeps the process alive only if it is awaited', () => {
  const before = liveTimers()
  const timers = [realClock.after(hourMs, assert.fail)]
  assert.equal(liveTimers(), before)
  timers.push(realClock.after(hourMs, assert.fail, awaited))
  assert.equal(liveTimers(), before + 1)
  for (const timer of timers) timer.cancel()
})
