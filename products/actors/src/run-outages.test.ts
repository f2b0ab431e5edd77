/** A nested call whose callee is starting or has yet to reload. generated-rivals.test.ts has the short outages of whole programs. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { routingErrors } from '@orbitkv/routing'
import { actorErrors } from './api/errors.ts'
import { runsOf } from './api/index.ts'
import { job } from './run-suite.ts'
import { Counter, outcomeOf, type Script, scripted, World } from './world-suite.ts'

const timeout = 400
const add: Script = (ctx) => outcomeOf(ctx.call(Counter, 'c').add(1))

async function host(t: TestContext) {
  const { type, script } = scripted({ timeout, attempts: 1 })
  const world = new World(t)
  const { actors, router, startCalleesLate } = await world.host([type, Counter])
  const call = (code: Script) => actors.call('s', 'a', 'run', [script(code)], { idempotencyKey: String(script(code)) })
  return { world, actors, router, type, script, call, startCalleesLate }
}

test('no outage reaches a run, a step or a reminder, however long it lasts', async (t) => {
  const { world, actors, script, call, startCalleesLate } = await host(t)
  const errors = [
    routingErrors.no_such_service({ shard: 0, service: 'actors' }),
    routingErrors.unavailable({ shard: 0 }),
    actorErrors.not_running({ reason: 'the server is stopping' }),
    actorErrors.unknown_type({ type: 'counter' }),
    actorErrors.unknown_method({ type: 'counter', kind: 'method', name: 'add' }),
    actorErrors.newer_state({ actor: 'counter/c', found: 1, known: 0 }),
  ]
  let count = 0
  for (const error of errors) {
    for (const code of [add, (ctx) => ctx.step('add', () => add(ctx))] satisfies Script[]) {
      startCalleesLate(2 * timeout, error)
      await call((ctx) => ctx.start('job', { method: 'run', args: [script(code)] }))
      await world.pass(4 * timeout)
      assert.partialDeepStrictEqual(await runsOf(actors).find(job), { result: ++count })
    }
  }
  startCalleesLate(2 * timeout)
  const note = script(async (ctx) => (ctx.state.value = await add(ctx)))
  await call((ctx) => ctx.remind('run', { after: 0, args: [note] }))
  await world.pass(4 * timeout)
  assert.equal(await call((ctx) => ctx.state.value), ++count)
})

test('a plain call outlasts a short outage and gets the error of a long one, and a misnamed method fails at once', async (t) => {
  const { world, call, startCalleesLate } = await host(t)
  assert.equal(
    await call((ctx) => outcomeOf(ctx.call({ ...Counter, methods: { missing() {} } }, 'c').missing())),
    'actors.unknown_method',
  )
  for (const [ms, expected] of [
    [timeout / 4, 1],
    [timeout, 'routing.no_such_service'],
  ] as const) {
    startCalleesLate(ms)
    assert.equal((await Promise.all([call(add), world.pass(timeout)]))[0], expected)
  }
})

test('an outage that a plain callee meets does not reach the run above it', async (t) => {
  const { world, actors, script, call, type, router } = await host(t)
  const { locator } = router
  let isDown = true
  const locate: typeof locator.locate = (...args) => ({
    call: (one) =>
      isDown && Object(one.request).type === 'counter'
        ? Promise.reject(routingErrors.no_such_service({ shard: 0, service: 'actors' }))
        : locator.locate(...args)!.call(one),
  })
  router.locator = { slots: locator.slots, locate }
  const relay = script((ctx) => ctx.call(Counter, 'c').add(1))
  const saga = script((ctx) => outcomeOf(ctx.call(type, 'b').run(relay)))
  await call((ctx) => ctx.start('job', { method: 'run', args: [saga] }))
  await world.pass(2 * timeout)
  isDown = false
  await world.pass(10 * timeout)
  assert.partialDeepStrictEqual(await runsOf(actors).find(job), { result: 1 })
})
