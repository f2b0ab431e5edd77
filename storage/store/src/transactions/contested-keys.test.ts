/** The limits on how long merges give way to a transaction. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { ContestedKeys } from './contested-keys.ts'

test('a transaction that never wins delays its key for 1.55 s in 10 s, and no other key', () => {
  const clock = new SimulatedClock()
  const keys = new ContestedKeys(clock)
  let pausedMs = 0
  for (let nowMs = 0; nowMs < 20_000; nowMs += 10) {
    keys.noteConflict(1)
    if (keys.giveWay(1) !== undefined) pausedMs += 10
    assert.equal(keys.giveWay(2), undefined)
    clock.advance(10)
  }
  assert.equal(pausedMs, 2 * 1550)
})

test('one conflict causes one pause, and a win ends a pause at once', async () => {
  const clock = new SimulatedClock()
  const keys = new ContestedKeys(clock)
  keys.noteConflict(1)
  assert.ok(keys.giveWay(1))
  clock.advance(50)
  assert.equal(keys.giveWay(1), undefined)
  keys.noteConflict(1)
  const pause = keys.giveWay(1)
  assert.ok(pause)
  keys.end(1)
  await pause
  assert.equal(clock.nextTimerMs(), undefined)
})

test('the oldest of too many contests is forgotten', () => {
  const keys = new ContestedKeys(new SimulatedClock())
  for (let key = 0; key <= 1024; key++) keys.noteConflict(key)
  assert.deepEqual([keys.has(0), keys.has(1), keys.has(1024)], [false, true, true])
})
