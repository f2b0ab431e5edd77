/** When a parent stays for its child and when it is released, and what many children cost. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runsOf, TerminalError } from './api/index.ts'
import { hang, job, runWorld } from './run-suite.ts'
import { outcomeOf, type Script, scripted, World } from './world-suite.ts'

test('a parent commits when it awaits its child, and its retry retries that child', async (t) => {
  const { world, type, script, start, runs, outcome, state } = await runWorld(t)
  let isOpen = false
  const pay = script((ctx) =>
    ctx.step('pay', () => world.clock.sleep(100).then(() => isOpen || Promise.reject(new TerminalError('closed')))),
  )
  await start((ctx) => ++ctx.state.n && ctx.call(type, 'bank').run(pay))
  assert.match(String(await outcome()), /closed/)
  assert.deepEqual(await state(), { n: 1 })
  isOpen = true
  await runs().retry(job)
  assert.deepEqual([await outcome(), await state()], [true, { n: 1 }])
})

test('a reentrant parent commits, and lets other calls run while its child takes a step', async (t) => {
  const { world, type, script, start, call, outcome } = await runWorld(t, { reentrant: true })
  const pay = script((ctx) => ctx.step('pay', () => world.clock.sleep(200)))
  await start(async (ctx) => {
    ctx.state.n++
    await ctx.call(type, 'bank').run(pay)
    return ctx.state.n
  })
  const rival = call((ctx) => ++ctx.state.n)
  assert.deepEqual([await outcome(), await rival], [2, 2])
})

test('a parent waits for its child past its timeout and a restart, and until its cancellation', async (t) => {
  const { world, type, script, start, call, runs, outcome, state, restart } = await runWorld(t, { timeout: 1000 })
  let attempts = 0
  const long = script((ctx) => ctx.step('long', () => ++attempts % 2 === 0 || assert.fail(), { retryDelay: 3000 }))
  const parent: Script = (ctx) =>
    ctx
      .call(type, 'b')
      .run(long)
      .finally(() => ctx.state.n++)
  await start(parent)
  const rival = call(() => 'served')
  assert.deepEqual([await outcome(3500), await rival], [true, 'served'])
  await start(parent)
  await restart(3000)
  assert.equal(await outcome(), true)
  await start(parent)
  await runs().cancel(job)
  assert.match(String(await outcome(1)), /cancelled/)
  assert.deepEqual([await state(), world.errors], [{ n: 3 }, []])
})

test('the end of a child wins a race against a step that keeps the actor busy', async (t) => {
  const { type, script, start, outcome } = await runWorld(t)
  const child = script((ctx) => ctx.sleep(100).then(() => 'child'))
  await start((ctx) => Promise.race([ctx.call(type, 'b').run(child), ctx.step('slow', hang)]))
  assert.equal(await outcome(), 'child')
})

test('the reads and replayed calls for each child do not grow with the number of children', async (t) => {
  const costs: number[] = []
  for (const length of [50, 1000]) {
    const { world, type, script, start, outcome } = await runWorld(t)
    const { owner } = world.actors.store
    let cost = 0
    for (const name of ['get', 'range'] as const) {
      const read = owner[name]
      Object.assign(owner, { [name]: (...args: unknown[]) => ++cost && Reflect.apply(read, owner, args) })
    }
    const child = script((ctx) => ctx.sleep(100 * Math.floor(Number(ctx.id) / 10) + 100).then(() => 1))
    await start((ctx) => Promise.all(Array.from({ length }, (_, id) => ++cost && ctx.call(type, `${id}`).run(child))))
    assert.deepEqual(await outcome(10 * length + 200), Array(length).fill(1))
    costs.push(cost / length)
  }
  assert.ok(costs[1] <= costs[0], String(costs))
})

test('a run that awaits its children one after another is not replayed for each', async (t) => {
  const { type, script, start, outcome } = await runWorld(t)
  const child = script((ctx) => ctx.sleep(100))
  let passes = 0
  await start(async (ctx) => {
    passes++
    for (let id = 0; id < 40; id++) await ctx.call(type, `${id}`).run(child)
    return passes
  })
  assert.equal(await outcome(5000), 16)
})

test('a wide run sees other calls, new code and its cancellation, whether or not it is in memory', async (t) => {
  const { type, script } = scripted()
  const world = new World(t)
  const { actors, changeLeader, deploy } = await world.host([type])
  const call = (code: Script) => actors.get(type, 'a').run(script(code))
  let passes = 0
  const wide = script(async (ctx) => {
    const seen: number[] = []
    passes++
    await Promise.allSettled(
      Array.from({ length: 40 }, (_, id) => ctx.waitFor(`${id}`).then(() => seen.push(++ctx.state.n))),
    )
    return seen
  })
  await call((ctx) => ctx.start('job', { method: 'run', args: [wide] }))
  for (const [id, disturb] of [Boolean, changeLeader, Boolean, () => deploy([type]), Boolean].entries()) {
    await world.pass(100)
    disturb()
    await call((ctx) => {
      ctx.state.n += 9
      ctx.notify('job', `${id}`)
    })
  }
  await world.pass(100)
  await actors.runs.cancel(job)
  await world.pass(100)
  assert.deepEqual([(await runsOf(actors).find(job))?.result, passes], [[10, 20, 30, 40, 50], 3])
})

test('a wide run that awaits an outside promise beside its losers fails instead of stalling', async (t) => {
  const { world, start, outcome } = await runWorld(t)
  await start(async (ctx) => {
    await Promise.race([ctx.sleep(10), ...Array.from({ length: 20 }, async () => await ctx.waitFor('never'))])
    await world.clock.sleep(200)
  })
  assert.match(String(await outcome()), /await that promise in a step/)
})

for (const waiter of ['caller', 'method', 'message', 'step'] as const) {
  test(`a ${waiter} that waits for a run does not delay a stop, and gets its result after the restart`, async (t) => {
    const { world, type, script, state, restart } = await runWorld(t, { attempts: waiter === 'step' ? 2 : 1 })
    const child = script((ctx) => ctx.sleep(1000).then(() => ++ctx.state.n))
    const ask: Script = async (ctx) => (ctx.state.value = await ctx.call(type, 'b').run(child))
    const method = script(ask)
    const message = script((ctx) => ctx.send(type, 'a').run(method))
    const index = { caller: child, method, message, step: script((ctx) => ctx.step('ask', () => ask(ctx))) }[waiter]
    const call = () => outcomeOf(world.actors.get(type, 'a', { idempotencyKey: 'k', timeout: 50_000 }).run(index))
    const first = call()
    await world.pass(300)
    const closed = world.actors.close()
    for (let seconds = 0; seconds < 60; seconds++) await world.clock.advanceAwaiting(1000)
    await closed
    assert.equal(await first, waiter === 'message' ? undefined : 'routing.outcome_unknown')
    await restart()
    const second = call()
    await world.pass(1000)
    assert.equal(await second, waiter === 'message' ? undefined : 1)
    assert.deepEqual([await state(), world.errors], [waiter === 'caller' ? { n: 1 } : { n: 0, value: 1 }, []])
  })
}

test('a parent may have as many effects after each child as a call may, also in a replay', async (t) => {
  const { world, type, script, start, runs, outcome, restart } = await runWorld(t)
  const received: number[] = []
  const notes = Array.from({ length: 1500 }, (_, row) => script(() => received.push(row)))
  const page = script((ctx) => ctx.step('download', () => world.clock.sleep(100)))
  await start(async (ctx) => {
    for (const rows of Map.groupBy(notes, (_, row) => Math.floor(row / 300)).values()) {
      await ctx.call(type, 'source').run(page)
      for (const row of rows) {
        ctx.keys.set(`${row}`, true)
        ctx.send(type, 'b').run(row)
      }
    }
    await ctx.waitFor('go')
    return ctx.keys.list().length
  })
  await world.pass(1000)
  await restart()
  await runs().signal(job, 'go')
  assert.deepEqual([await outcome(), received], [1500, Array.from(notes.keys())])
})

test('more messages than one revision can number keep their order before the next one', async (t) => {
  const { world, type, script, start, outcome } = await runWorld(t)
  const received: number[] = []
  const notes = Array.from({ length: 1201 }, (_, row) => script(() => received.push(row)))
  const child = script((ctx) => ctx.step('work', () => world.clock.sleep(100)))
  await start(async (ctx) => {
    const send = (from: number, to: number) => notes.slice(from, to).map((note) => ctx.send(type, 'b').run(note)).length
    send(0, 600)
    await ctx.call(type, 'source').run(child)
    send(600, 1200)
    return ctx.step('last', () => send(1200, 1201))
  })
  assert.deepEqual([await outcome(), received], [1, Array.from(notes.keys())])
})
