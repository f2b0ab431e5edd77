/** The rules of runs. ../scenarios/turns.txt and the generated programs test them too. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor, TerminalError } from './api/index.ts'
import { job, runWorld } from './run-suite.ts'
import { outcomeOf, type Script } from './world-suite.ts'

test('an option is refused unless it has the value that is the rule', () => {
  const cases = [
    [{ strict: false }, /strict cannot be false; remove the option/],
    [{ children: 'stay' }, /children cannot be stay/],
    [{ queueCalls: false }, /queueCalls cannot be false/],
    [{ alwaysCompensate: false }, /alwaysCompensate cannot be false/],
    [{ reauthenticate: false }, /return repetition.caller/],
    [{ onRequest() {}, authorize() {} }, /set webhooks/],
  ] as const
  for (const [options, message] of cases) {
    assert.throws(() => defineActor({ name: 'a', state: () => ({}), methods: {}, ...(options as object) }), message)
  }
})

test('a parent that waits for its children keeps what it has noted when one fails', async (t) => {
  for (const options of [
    {},
    { strict: true, children: 'wait', queueCalls: true, alwaysCompensate: true, reauthenticate: true },
  ]) {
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
  const options = reentrant ? { reentrant } : { exclusive: ['run'] }
  test(`all waiting calls run before a further step, which a cancellation leaves in no doubt: reentrant ${reentrant}`, async (t) => {
    const { world, start, type, script, outcome } = await runWorld(t, options)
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
      void world.actors.get(type, 'a').other(script(async (ctx) => [await code(ctx), log.push(`call ${index}`)].length))
    assert.match(String(await outcome(2000)), /was cancelled; its finished steps remain$/)
    assert.deepEqual([log, world.errors], [[100, 200, 'call 0', 'call 1', 'call 2'], []])
  })
}

test('a run that lets calls in goes on although they keep coming', async (t) => {
  const { world, start, call, outcome } = await runWorld(t, { exclusive: ['run'] })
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

test('a start refuses a failed run, unless it is told to replace it', async (t) => {
  const { script, call, start, outcome } = await runWorld(t)
  await start((ctx) => ctx.step('pay', () => Promise.reject(new TerminalError('no'))))
  const next = { method: 'run', args: [script(() => 'new')] }
  assert.equal(await outcomeOf(call((ctx) => ctx.start('job', next))), 'actors.run_failed')
  await call((ctx) => ctx.start('job', { ...next, replace: true }))
  assert.equal(await outcome(), 'new')
})

const compensations: Record<string, (refund: () => Promise<unknown>) => Promise<unknown>> = {
  allSettled: (refund) => Promise.allSettled([refund(), refund()]),
  catch: (refund) => refund().catch(() => {}),
}
for (const [name, compensate] of Object.entries(compensations)) {
  for (const rethrows of [true, false]) {
    test(`a refund whose refusal is lost in ${name} fails the run, and a retry makes it: rethrows ${rethrows}`, async (t) => {
      const { world, start, runs, outcome } = await runWorld(t)
      let cancellable = true
      let isRefunded = false
      await start(async (ctx) => {
        const step = (name: string, work: () => unknown, options = {}) => ctx.step(name, () => work(), options)
        try {
          await step('charge', () => world.clock.sleep(100))
        } catch (error) {
          await compensate(() => step('refund', () => (isRefunded = true), { cancellable }))
          if (rethrows) throw error
        }
      })
      await runs().cancel(job)
      assert.match(String(await outcome()), /so step refund did not begin/)
      cancellable = false
      await runs().retry(job)
      await world.pass(500)
      assert.deepEqual([isRefunded, (await runs().count()).failed], [true, 0])
    })
  }
}

test('a pool that catches the failure of each item ends quietly after a cancellation', async (t) => {
  const { world, start, runs, outcome } = await runWorld(t)
  await start(async (ctx) => {
    const queue = ['ann', 'bob', 'cy', 'dee', 'eve'].values()
    async function work() {
      for (const person of queue) {
        try {
          await ctx.step('render', () => person)
          await ctx.step(`mail ${person}`, () => world.clock.sleep(100))
        } catch {}
      }
    }
    await Promise.all([work(), work()])
    return 'ended'
  })
  await world.pass(50)
  await runs().cancel(job)
  assert.deepEqual([await outcome(), world.errors], ['ended', []])
})
