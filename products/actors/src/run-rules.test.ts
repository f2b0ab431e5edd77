/** The rules that `strict` and `children` select. ../scenarios/strict.txt and timed-runs.test.ts test them too. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor, TerminalError } from './api/index.ts'
import { job, runWorld } from './run-suite.ts'
import { outcomeOf, type Script } from './world-suite.ts'

test('contradictory or unknown rules are refused', () => {
  const cases = [
    [{ strict: 1 }, /strict must be true or false/],
    [{ children: 'stay' }, /children must be wait/],
    [{ strict: true, reauthenticate: false }, /reauthenticate cannot be false with strict/],
  ] as const
  for (const [options, message] of cases) {
    assert.throws(() => defineActor({ name: 'a', state: () => ({}), methods: {}, ...(options as object) }), message)
  }
})

test('a parent that waits for its children keeps what it has noted when one fails', async (t) => {
  for (const options of [{ children: 'wait' }, { strict: true }]) {
    const { world, type, script, start, outcome, state } = await runWorld(t, options)
    const pay = script((ctx) =>
      ctx.step('pay', () =>
        world.clock.sleep(100).then(() => ctx.id !== 'cy' || Promise.reject(new TerminalError('no'))),
      ),
    )
    await start(async (ctx) => {
      for (const person of ['ann', 'bob', 'cy']) if (await ctx.call(type, person).run(pay)) ctx.state.n++
    })
    assert.match(String(await outcome()), /no$/)
    assert.deepEqual(await state(), { n: 2 })
  }
})

for (const reentrant of [false, true]) {
  test(`all waiting calls run before a further step, which a cancellation leaves in no doubt: reentrant ${reentrant}`, async (t) => {
    const { world, start, call, outcome } = await runWorld(t, { strict: true, reentrant })
    const log: unknown[] = []
    await start((ctx) => {
      const mail = (ms: number) => ctx.step('mail', () => world.clock.sleep(log.push(ms) && ms), { once: true })
      return Promise.all([mail(100).then(() => mail(101)), mail(200).then(() => mail(201))])
    })
    // The last call outlasts the time that a cancelled method gets to reach a step.
    const scripts: Script[] = [
      () => world.clock.sleep(100),
      (ctx) => ctx.cancelRun('job'),
      () => world.clock.sleep(1500),
    ]
    for (const [index, code] of scripts.entries())
      void call(async (ctx) => [await code(ctx), log.push(`call ${index}`)].length)
    assert.match(String(await outcome(2000)), /was cancelled; its finished steps remain$/)
    assert.deepEqual([log, world.errors], [[100, 200, 'call 0', 'call 1', 'call 2'], []])
  })
}

test('a strict run goes on although calls keep coming', async (t) => {
  const { world, start, call, outcome } = await runWorld(t, { strict: true })
  let isDone = false
  const keepCalling = async (): Promise<void> => {
    while (!isDone) await call(() => world.clock.sleep(10))
  }
  const callers = Promise.all([keepCalling(), keepCalling()])
  await Promise.all([
    start(async (ctx) => {
      const work = () => ctx.step('work', () => world.clock.sleep(10))
      await Promise.all([work().then(work), work().then(work).then(work)])
      isDone = true
      return 'done'
    }),
    world.pass(3000),
  ])
  assert.equal(await outcome(), 'done')
  await callers
})

test('a strict start refuses a failed run, unless it is told to replace it', async (t) => {
  const { script, call, start, outcome } = await runWorld(t, { strict: true })
  await start((ctx) => ctx.step('pay', () => Promise.reject(new TerminalError('no'))))
  const next = { method: 'run', args: [script(() => 'new')] }
  assert.equal(await outcomeOf(call((ctx) => ctx.start('job', next))), 'actors.run_failed')
  await call((ctx) => ctx.start('job', { ...next, replace: true }))
  assert.equal(await outcome(), 'new')
})

test('a waiting run keeps its rules when its definition changes, and a new one gets the new rules', async (t) => {
  for (const strict of [false, true]) {
    const { world, type, start, runs, outcome } = await runWorld(t, { strict })
    const saga: Script = (ctx) => ctx.waitFor('go').catch(() => ctx.step('undo', () => 'undone').catch(() => 'refused'))
    await start(saga)
    await world.open([defineActor({ ...type, strict: !strict } as never)])
    await start(saga, 'b')
    for (const actor of 'ab') await runs().cancel({ ...job, actor })
    const outcomes = [await outcome(100), await outcome(0, 'b')]
    assert.deepEqual(strict ? outcomes.reverse() : outcomes, ['undone', 'refused'])
  }
})
