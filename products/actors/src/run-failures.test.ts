/** When a run fails, how long it stays, and what replaces it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { minute } from '@orbitkv/base'
import { actorErrors, TerminalError } from './api/index.ts'
import { job, runWorld } from './run-suite.ts'
import { Runs } from './runtime/runs.ts'
import { Counter, type Script } from './world-suite.ts'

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
  const { start, call, script, outcome, runs } = await runWorld(t)
  await start(failing)
  await runs().signal(job, 'approval')
  await outcome()
  await call((ctx) =>
    ctx.start('job', { method: 'run', args: [script((ctx) => ctx.waitFor('approval'))], replace: true }),
  )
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

test('a start over a failed run is refused until an operator cancels that run', async (t) => {
  const { world, script, call, start, outcome, runs } = await runWorld(t)
  const careful: Script = (ctx) => ctx.start('job', { method: 'run', args: [script(() => 'new')] })
  await start(failing).then(() => outcome())
  await call((ctx) => ctx.cancelRun('job'))
  await assert.rejects(call(careful), { code: 'actors.run_failed' })
  assert.equal((await runs().get(job))?.stepCount, 3)
  await runs().cancel(job)
  await call(careful)
  assert.deepEqual([await outcome(), world.errors.length], ['new', 1])
})

test('the failure of a step keeps a numeric code', async (t) => {
  const { start, outcome } = await runWorld(t, { attempts: 1 })
  await start((ctx) =>
    Promise.all(
      [11_000, 0].map((code) =>
        ctx.step('insert', () => Promise.reject({ code })).catch(({ details }) => details.code),
      ),
    ),
  )
  assert.deepEqual(await outcome(), [11_000, 0])
})

test('a cancelled reminder commits nothing, and interrupt: false is refused', async (t) => {
  const { world, script, call, state } = await runWorld(t, { reentrant: true })
  const args = [script((ctx) => ctx.wait(world.clock.sleep(200)).then(() => ctx.state.n++))]
  await call((ctx) => ctx.remind('run', { after: 0, every: 300, args }))
  await world.pass(100)
  await assert.rejects(
    call((ctx) => Object(ctx).cancelReminder('run', { interrupt: false })),
    /interrupt must be left out/,
  )
  await call((ctx) => ctx.cancelReminder('run'))
  await world.pass(1000)
  assert.deepEqual([await state(), world.errors.length], [{ n: 0 }, 1])
})

test("the objects that an error holds do not displace the rest of a step's result", async (t) => {
  const { start, outcome } = await runWorld(t)
  await start(async (ctx) => {
    const state = ctx.state as { order?: { id: number } }
    const { order, mail } = await ctx.step('save', () => {
      state.order = { id: 1 }
      return { error: Object.assign(new Error('late'), { details: {} }), order: state.order, mail: { to: 'ann' } }
    })
    await ctx.sleep(100)
    return [mail, order === state.order]
  })
  assert.deepEqual(await outcome(), [{ to: 'ann' }, true])
})

test("an error in a step's result keeps its code and status, even if it refers to itself", async (t) => {
  const { start, outcome } = await runWorld(t)
  const cause = Object.assign(new Error('reset'), { code: 'ECONNRESET' })
  const failure = new Error('refused', { cause })
  Object.assign(failure, { status: 429, request: { failure } })
  await start(async (ctx) => {
    const [settled] = await ctx.step('send', () => Promise.allSettled([Promise.reject(failure)]))
    await ctx.sleep(100)
    const { reason } = settled as PromiseRejectedResult
    return { status: reason.status, code: reason.cause.code, hasOthers: 'code' in reason || 'status' in reason.cause }
  })
  assert.deepEqual(await outcome(), { status: 429, code: 'ECONNRESET', hasOthers: false })
})

test("an error's status that cannot be stored does not fail its step", async (t) => {
  const { start, outcome } = await runWorld(t)
  class Status {
    readonly retryAfter = 1n
  }
  await start(async (ctx) => {
    const error = await ctx.step('send', () => Object.assign(new Error('refused'), { status: new Status() }))
    return error.message
  })
  assert.equal(await outcome(), 'refused')
})

test('a retry does not repeat a failed step or child after a step has compensated for it', async (t) => {
  const { world, type, script, start, runs, outcome } = await runWorld(t, { attempts: 1 })
  let charges = 0
  const pay: Script = (ctx) => ctx.step('pay', () => Promise.reject(new Error(`declined ${++charges}`)))
  const child = script(pay)
  const payments: Record<string, Script> = { a: pay, b: (ctx) => ctx.call(type, 'bank').run(child) }
  for (const [actor, payment] of Object.entries(payments)) {
    await start(async (ctx) => {
      try {
        await payment(ctx)
      } catch (error) {
        await ctx.step('release', () => ctx.call(Counter, 'seats').add(1))
        throw error
      }
    }, actor)
    await world.pass(100)
    assert.equal(await runs().retry({ ...job, actor }), true)
    assert.match(String(await outcome(100, actor)), /declined/)
  }
  assert.deepEqual([charges, await world.actors.get(Counter, 'seats').read()], [2, 2])
})

test('a retry needs force if it repeats a step after whose failure the method has made a call', async (t) => {
  const { start, runs, outcome } = await runWorld(t, { attempts: 1 })
  for (const actor of ['plain', 'saga']) {
    let charges = 0
    await start(async (ctx) => {
      await ctx.call(Counter, 'seats').add(1)
      try {
        return await ctx.step('pay', () => charges++ || assert.fail('declined'))
      } catch (error) {
        if (actor === 'saga') await ctx.call(Counter, 'seats').add(-1)
        throw error
      }
    }, actor)
    await outcome(100, actor)
    if (actor === 'saga') await assert.rejects(runs().retry({ ...job, actor }), /a call followed its failed step pay/)
    await runs().retry({ ...job, actor }, { force: actor === 'saga' })
    assert.equal(await outcome(100, actor), 1)
  }
})
