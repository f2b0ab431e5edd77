/** The configured rate of a copy, on a simulated clock. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { UpkeepJob } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { CopyRate } from './rate.ts'

test('the rate limit paces the copy', async () => {
  const clock = new SimulatedClock()
  const job = new UpkeepJob(clock, new CopyRate(clock, 10 * MiB, 30 * MiB))
  const pass = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 10) await clock.advanceAwaiting(10)
  }
  let done = 0
  const copying = (async () => {
    for (; done < 30; done++) await job.rest(MiB)
  })()
  await pass(1000)
  assert.ok(done >= 9 && done <= 13, `${done} MiB in a second`)
  await pass(1000)
  assert.ok(done >= 19 && done <= 23, `${done} MiB in two seconds`)
  await pass(2000)
  await copying
})
