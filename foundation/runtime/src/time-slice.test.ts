/** Long jobs share one time budget per event loop iteration, and it is divided fairly between groups. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Clock, realClock } from './clock.ts'
import { sliceStepsMax, TimeSlice } from './time-slice.ts'

const stoppedClock = (): Clock => ({ ...realClock, monotonic: () => 0 })

test('the work of a turn does not grow with the number of jobs', async () => {
  const clock = stoppedClock()
  const jobs = 20
  let steps = 0
  async function job(): Promise<void> {
    const slice = new TimeSlice(clock)
    for (let i = 0; i < 30_000; i++, steps++) if (slice.isOver()) await slice.next()
  }
  const done = Promise.all(Array.from({ length: jobs }, job))
  assert.ok(steps < sliceStepsMax + 64 * jobs)
  for (let before = steps; steps < jobs * 30_000; before = steps) {
    await clock.turn()
    assert.ok(steps - before <= sliceStepsMax + 64, `${steps - before} steps in one turn`)
  }
  await done
})

test('a group with many jobs gets no more turns than a group with one', async () => {
  const clock = stoppedClock()
  let order = ''
  async function job(group: string): Promise<void> {
    const slice = new TimeSlice(clock, group)
    while (order.length < 40) {
      await slice.next()
      order += group
    }
  }
  await Promise.all([...'aaaaaaaab'].map(job))
  assert.equal(order.slice(0, 40), 'ab'.repeat(20))
})

test('a slice ends early when its time is up, and large steps count for more', () => {
  let nowMs = 0
  const slow = new TimeSlice({ ...realClock, monotonic: () => nowMs++ })
  let steps = 1
  while (!slow.isOver()) steps++
  assert.equal(steps, 128)
  assert.equal(new TimeSlice(stoppedClock()).isOver(sliceStepsMax * 1024), true)
})
