/** Periodic tasks share a timer, which ends with the last of them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from './simulated/clock.ts'
import { every } from './ticker.ts'

test('tasks of one period run together, until each is cancelled', () => {
  const clock = new SimulatedClock()
  const runs: string[] = []
  const start = (name: string) => every(clock, 100, () => runs.push(`${name} ${clock.monotonic()}`))
  const first = start('a')
  clock.advance(30)
  const second = start('b')
  clock.advance(100)
  first.cancel()
  clock.advance(100)
  second.cancel()
  assert.equal(clock.nextTimerMs(), undefined)
  start('c')
  second.cancel()
  clock.advance(100)
  assert.deepEqual(runs, ['a 100', 'b 100', 'b 200', 'c 330'])
})

test('tasks of different periods share their wake-ups, whenever they start', () => {
  const clock = new SimulatedClock()
  const times = new Set<number>()
  for (const periodMs of [100, 500, 1000, 1000, 2000]) {
    every(clock, periodMs, () => times.add(clock.monotonic()))
    clock.advance(37)
  }
  clock.advance(10_000)
  assert.equal(times.size, 101)
})

test('a task that runs late is told so, and then waits a whole period', () => {
  const clock = new SimulatedClock()
  const delays = [230, 70]
  const after = clock.after.bind(clock)
  clock.after = (delayMs, run) => after(delayMs + (delays.shift() ?? 0), run)
  const runs: number[][] = []
  every(clock, 100, (lateMs) => runs.push([clock.monotonic(), lateMs]))
  clock.advance(650)
  assert.deepEqual(runs, [
    [330, 230],
    [500, 70],
    [600, 0],
  ])
})

test('a task learns of the time for which another one held their shared timer', () => {
  const clock = new SimulatedClock()
  const monotonic = clock.monotonic.bind(clock)
  let blockedMs = 0
  clock.monotonic = () => monotonic() + blockedMs
  const delays: number[] = []
  every(clock, 100, (lateMs) => delays.push(lateMs))
  every(clock, 100, () => {
    if (delays.length === 1) blockedMs = 80
  })
  clock.advance(100)
  blockedMs = 0
  clock.advance(200)
  assert.deepEqual(delays, [0, 80, 0])
})
