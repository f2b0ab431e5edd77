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
