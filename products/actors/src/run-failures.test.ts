/** When a run fails, how long it stays, and what replaces it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { minute } from '@orbitkv/base'
import { actorErrors, TerminalError } from './api/index.ts'
import { job, runWorld } from './run-suite.ts'
import { Runs } from './runtime/runs.ts'
import type { Script } from './world-suite.ts'

const failing: Script = async (ctx) => {
  for (const name of ['first', 'second']) await ctx.step(name, () => 'old')
  await ctx.sleep(100)
  throw new TerminalError('it cannot go on')
}

test('a run that makes progress between its interruptions outlasts any number of them', async (t) => {
  const { start, outcome } = await runWorld(t)
  let interruptions = 0
  await start(async (ctx) => {
    for (let round = 0; round < 15; round++) {
      await ctx.step('work', () => round)
      if (round < interruptions) continue
      interruptions++
      throw actorErrors.interrupted({ actor: 's/a' })
    }
    return interruptions
  })
  assert.equal(await outcome(minute), 15)
})

test('a run that replaces a failed one inherits neither its journal nor its signals', async (t) => {
  const { start, outcome, runs } = await runWorld(t)
  await start(failing)
  await runs().signal(job, 'approval')
  await outcome()
  await start((ctx) => ctx.waitFor('approval'))
  assert.equal(await outcome(), 'waiting')
  assert.deepEqual(
    (await runs().get(job))?.steps.map(({ name }) => name),
    ['approval'],
  )
})

test('a timer that was read before its run failed does not delete the run', async (t) => {
  const fire = t.mock.method(Runs.prototype, 'fire')
  const { world, start, runs } = await runWorld(t)
  await start(failing)
  await world.pass(500)
  const [late] = fire.mock.calls
  await Promise.all([fire.apply(late.this, late.arguments), world.pass(100)])
  assert.equal((await runs().find(job))?.status, 'failed')
})
