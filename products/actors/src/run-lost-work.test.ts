/** An interruption or a retry neither loses nor doubles the work of a run, and what cannot be prevented is reported. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor, TerminalError } from './api/index.ts'
import { hang, job, runWorld } from './run-suite.ts'
import { Counter, outcomeOf, scripted, World } from './world-suite.ts'

for (const options of [{ once: true }, { attempts: 1 }]) {
  test(`only a step that has begun is in doubt, ${JSON.stringify({ ...options })}`, async (t) => {
    const { type, script } = scripted()
    const world = new World(t)
    const { actors, changeLeader } = await world.host([type])
    const begun: string[] = []
    const doubted: string[] = []
    const send = script(async (ctx) => {
      const work = (): unknown => begun.push(ctx.run.id) && world.clock.sleep(100)
      await ctx.step('send', work, options).catch(() => doubted.push(ctx.run.id))
    })
    const ids = [...'abcdefgh']
    await actors
      .get(type, 'a')
      .other(script((ctx) => ids.map((id) => ctx.start(id, { method: 'run', args: [send] })).length))
    await world.pass(250)
    changeLeader()
    await world.pass(1500)
    assert.deepEqual([begun.toSorted(), doubted], [ids, [begun[2]]])
  })
}

for (const isCalleeInterrupted of [false, true]) {
  test(`a branch's calls before the first step take effect once, ${JSON.stringify({ isCalleeInterrupted })}`, async (t) => {
    const { type, script } = scripted()
    const world = new World(t)
    const { actors, changeLeader } = await world.host([type, Counter])
    let isFirst = true
    const check = script(() => isFirst && hang())
    const debit = script(async (ctx) => {
      if ((await ctx.call(Counter, 'wallet').add(1)) === 3 && isFirst && isCalleeInterrupted) await hang()
    })
    const buy = script(async (ctx) => {
      const label = ctx
        .call(type, 'address')
        .run(check)
        .then(() => ctx.step('label', () => {}))
      label.catch(() => {})
      for (let n = 0; n < 4; n++) await ctx.call(type, 'bank').run(debit)
      await label
      await ctx.sleep(100)
      await ctx.call(type, 'bank').run(debit)
    })
    const click = () => outcomeOf(actors.get(type, 'a', { idempotencyKey: 'click' }).run(buy))
    void click()
    await world.pass(10)
    isFirst = false
    changeLeader()
    const [reply] = await Promise.all([click(), world.pass(1000)])
    assert.deepEqual([reply, await actors.get(Counter, 'wallet').read()], [undefined, 5])
  })
}

test(`a call after branches and a sleep does not get the reply to a failed attempt's cleanup`, async (t) => {
  const { world, type, script, call } = await runWorld(t)
  const totals: number[] = []
  const work = script(async (ctx) => {
    const counter = ctx.call(Counter, 'visits')
    try {
      await counter.read()
      if (totals.length === 0) throw new Error('try again')
      await Promise.all([counter.read(), ctx.step('label', () => {})])
      await ctx.sleep(100)
    } finally {
      totals.push(await counter.add(1))
    }
  })
  await call((ctx) => ctx.send(type, 'b').run(work))
  await world.pass(3000)
  assert.deepEqual(totals, [1, 2])
})

test(`a call after a sleep does not get the reply to a failed attempt's cleanup`, async (t) => {
  const { world, type, script, call } = await runWorld(t)
  const totals: number[] = []
  const work = script(async (ctx) => {
    const counter = ctx.call(Counter, 'visits')
    try {
      await counter.read()
      if (totals.length === 0) throw new Error('try again')
      await ctx.sleep(100)
    } finally {
      totals.push(await counter.add(1))
    }
  })
  await call((ctx) => ctx.send(type, 'b').run(work))
  await world.pass(3000)
  assert.deepEqual(totals, [1, 2])
})

test(`a retried run gets the result of the retried run that its step has called`, async (t) => {
  const { world, type, script, start, runs, outcome } = await runWorld(t, { attempts: 2 })
  let tries = 0
  const refund = script((ctx) =>
    ctx.step('pay', () => (++tries > 1 ? 'paid' : Promise.reject(new TerminalError('down')))),
  )
  await start((ctx) => ctx.step('refund', () => ctx.call(type, 'b').run(refund)))
  await world.pass(500)
  const failed = (await runs().list({ status: 'failed' })).runs
  assert.deepEqual([failed.length, tries], [2, 1])
  for (const run of failed) await runs().retry(run)
  assert.deepEqual([await outcome(), tries], ['paid', 2])
})

test('a stop leaves the queued once steps to the next start', async (t) => {
  const { world, call, script, restart } = await runWorld(t)
  let sent = 0
  const send = script((ctx) => ctx.step('send', () => world.clock.sleep(100).then(() => sent++), { once: true }))
  await call((ctx) => [...'abcde'].map((id) => ctx.start(id, { method: 'run', args: [send] })).length)
  await world.pass(150)
  await Promise.all([world.actors.close(), world.clock.advanceAwaiting(50)])
  assert.equal(sent, 2)
  await restart()
  await world.pass(500)
  assert.deepEqual([sent, world.errors], [5, []])
})

test('a call that arrives while an exclusive run commits the start of a once step still runs before it', async (t) => {
  const { world, call, script, runs } = await runWorld(t, { exclusive: ['run'] })
  const log: string[] = []
  const send = script((ctx) => ctx.step('send', () => log.push('step'), { once: true }))
  const started = call((ctx) => ctx.start('job', { method: 'run', args: [send] }))
  const { owner } = world.actors.store
  const write = owner.write.bind(owner)
  const onStart = t.mock.method(owner, 'write', (...changes: Parameters<typeof write>) => {
    onStart.mock.restore()
    queueMicrotask(() => void call(() => log.push('call')))
    return write(...changes)
  })
  await Promise.all([started, world.pass(1)])
  assert.deepEqual([log, (await runs().find(job))?.status], [['call', 'step'], 'done'])
})

for (const [amounts, expected] of [
  [[[1], [2]], 1],
  [[[1], [2], [2]], 1],
  [[[1], [1, 2]], 0],
  [[[1], [2, 1]], 1],
] as const) {
  for (const fault of ['throws', 'throws beside a sleep', 'loses its leader']) {
    test(`a step that ${fault} and calls with ${JSON.stringify(amounts)} is ${expected ? '' : 'not '}refused`, async (t) => {
      const { type, script } = scripted()
      const world = new World(t)
      const { actors, changeLeader } = await world.host([type, Counter])
      const left = [...amounts]
      const refund = script(async (ctx) => {
        const step = ctx.step('refund', async () => {
          for (const amount of left.shift()!) await ctx.call(Counter, 'ann').add(amount)
          if (left.length === 0) return
          if (fault === 'loses its leader') await world.clock.sleep(250).then(changeLeader)
          throw new Error('try again')
        })
        await Promise.all([step, fault === 'throws beside a sleep' && ctx.sleep(1000)])
      })
      await actors.get(type, 'a').other(script((ctx) => ctx.start('job', { method: 'run', args: [refund] })))
      await world.pass(1500)
      assert.match((await actors.runs.get(job))?.error ?? 'done', expected ? /with other arguments/ : /^done$/)
      assert.equal(await actors.get(Counter, 'ann').read(), expected ? 1 : 3)
    })
  }
}

test('embedded actors warn of a run whose method is gone, which goes on when the method is back', async (t) => {
  const { world, start, restart, outcome } = await runWorld(t)
  const warn = t.mock.method(process, 'emitWarning', () => {})
  await start((ctx) => ctx.sleep(100).then(() => 'woken'))
  await world.downtime(200, [defineActor({ name: 's', state: () => ({}), methods: {} })])
  assert.match(
    JSON.stringify(warn.mock.calls.map((call) => call.arguments)),
    /runs of method run of type s.*actors.not_deployed/,
  )
  await restart()
  assert.equal(await outcome(), 'woken')
})
