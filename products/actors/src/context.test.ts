/** The ways in which a method may hold the functions of its context. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runWorld } from './run-suite.ts'

test('a method may destructure its context, or replace a function of it', async (t) => {
  const { start, outcome, call } = await runWorld(t)
  assert.equal(await call((ctx) => Object.assign(ctx, { now: () => 7 }).now()), 7)
  await start(async ({ step, sleep, now }) => {
    const before = await step('look', now)
    await sleep(100)
    return now() - before >= 100
  })
  assert.equal(await outcome(), true)
})
