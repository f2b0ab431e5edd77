/** The pace of deletions against that of writers. Only the number of expired keys matters to it. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type Expired, Expirer } from './expirer.ts'

function fallBehind(t: TestContext) {
  const clock = new SimulatedClock()
  const at = clock.now()
  const keys = { dueCount: 10_000, result: 'done' as Expired }
  const expirer = new Expirer({ next: () => (keys.dueCount > 0 ? at : undefined) }, clock, (limit) => {
    keys.dueCount = Math.max(0, keys.dueCount - limit)
    return keys.result
  })
  expirer.start()
  t.after(() => expirer.stop())
  clock.advance(1)
  function write(count: number): void {
    keys.dueCount += count
    expirer.scheduleBy(at, count)
  }
  return { clock, keys, expirer, write }
}

test('deletions keep up with a writer that awaits nothing', async (t) => {
  const { clock, keys, write } = fallBehind(t)
  for (let round = 0; round < 200; round++) {
    write(2000)
    clock.advance(1)
    await clock.turn()
    assert.ok(keys.dueCount < 50_000, `${keys.dueCount} keys are overdue in round ${round}`)
  }
})

for (const cause of ['stop', 'off', 'later', 'never'] as const) {
  test(`waiting writers resume when the deletions end early: ${cause}`, async (t) => {
    const { keys, expirer, write } = fallBehind(t)
    write(5000)
    const { backlog } = expirer
    assert.ok(backlog)
    if (cause === 'stop') expirer.stop()
    else if (cause === 'off') expirer.isOn = false
    else keys.result = cause
    await backlog
    assert.ok(keys.dueCount >= 14_000)
    assert.equal(expirer.backlog, undefined)
  })
}
