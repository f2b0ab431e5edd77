/** Nobody who hears of a reentrant method through its nested call sees the state without the changes that came before that call. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runWorld } from './run-suite.ts'
import { gate, outcomeOf, type Script } from './world-suite.ts'

const reentrant = ['run']
const changes: Record<string, [write: Script, read: Script]> = {
  state: [(ctx) => (ctx.state.n = 5), (ctx) => ctx.state.n],
  key: [(ctx) => ctx.keys.set('n', 5), (ctx) => ctx.keys.get('n') ?? 0],
}

for (const [what, [write, read]] of Object.entries(changes)) {
  for (const place of ['plain call', 'run', 'step']) {
    const within = (code: Script): Script =>
      async function method(ctx) {
        if (place === 'run') await ctx.sleep(1)
        return place === 'step' ? ctx.step('call', () => code(ctx), { attempts: 1 }) : code(ctx)
      }

    test(`a call back into a ${place} that has changed its ${what} fails, and names the way on`, async (t) => {
      const { world, type, script, call } = await runWorld(t, { reentrant })
      const child = script((ctx) => ctx.call(type, 'a').other(script(read)))
      const parent = call(within((ctx) => [write(ctx), ctx.call(type, 'b').other(child)][1]))
      await Promise.all([assert.rejects(parent, /s\/a -> s\/b -> s\/a.*after the call/), world.pass(100)])
    })

    test(`a message back to a ${place} sees its changed ${what}`, async (t) => {
      const { world, type, script, call } = await runWorld(t, { reentrant })
      const seen: unknown[] = []
      const note = script((ctx) => void seen.push(read(ctx)))
      const child = script((ctx) => ctx.send(type, 'a').other(note))
      const slow = script(() => world.clock.sleep(200))
      const parent: Script = (ctx) => {
        write(ctx)
        return Promise.all([ctx.call(type, 'b').other(child), ctx.call(type, 'c').other(slow)]).then(() => true)
      }
      await Promise.all([call(within(parent)), world.pass(500)])
      assert.deepEqual(seen, [5])
    })
  }

  for (const isRun of [false, true]) {
    test(`a child's first step sees its parent's ${what}, and others run while the child works: run ${isRun}`, async (t) => {
      const { world, type, script, call } = await runWorld(t, { reentrant })
      const { opened, open } = gate()
      const seen: unknown[] = []
      const child = script(async (ctx) => {
        seen.push(await ctx.step('ask', () => ctx.call(type, 'a').other(script(read))))
        await ctx.step('work', () => opened)
      })
      // The parent commits only after this reply.
      const slow = script(() => world.clock.sleep(200))
      const parent = call(async (ctx) => {
        if (isRun) await ctx.sleep(1)
        write(ctx)
        await Promise.all([ctx.call(type, 'b').other(child), ctx.call(type, 'c').other(slow)])
        return ctx.state.value
      })
      await world.pass(500)
      await call((ctx) => (ctx.state.value = 'meanwhile'))
      open()
      assert.deepEqual([(await Promise.all([parent, world.pass(500)]))[0], seen], ['meanwhile', [5]])
    })
  }
}

test('a method that has let calls in takes its actor back before a call that follows a change', async (t) => {
  const { world, type, script, call } = await runWorld(t, { reentrant })
  const child = script((ctx) => ctx.call(type, 'a').other(script((own) => own.state.n)))
  const parent = call(async (ctx) => {
    const waited = ctx.wait(world.clock.sleep(200))
    await world.clock.sleep(100)
    ctx.state.n = 5
    return Promise.all([outcomeOf(ctx.call(type, 'b').other(child)), waited]).then(([outcome]) => outcome)
  })
  await world.pass(50)
  // This reader has the lock both when the method calls and when its wait ends.
  const reader = call((ctx) => world.clock.sleep(300).then(() => ctx.state.n))
  await world.pass(600)
  assert.deepEqual([await parent, await reader, await call((ctx) => ctx.state.n)], ['actors.deadlock', 0, 5])
})

test('a run lets calls in again once it has committed', async (t) => {
  const { type, script, start, outcome } = await runWorld(t, { reentrant })
  const child = script((ctx) => ctx.call(type, 'a').other(script((own) => ++own.state.n)))
  await start(async (ctx) => {
    ctx.state.n = 5
    await ctx.call(type, 'b').other(script(() => {}))
    await ctx.sleep(0)
    return ctx.call(type, 'b').other(child)
  })
  assert.equal(await outcome(), 6)
})

test('two methods that have made changes and call each other fail before their deadline', async (t) => {
  const { world, type, script, call } = await runWorld(t, { reentrant })
  const read = script((ctx) => ctx.state.n)
  const asking = (other: string): Script =>
    async function ask(ctx) {
      ctx.state.n = 5
      await world.clock.sleep(10)
      return outcomeOf(ctx.call(type, other).other(read))
    }
  const outcomes = Promise.all([call(asking('b'), 'a'), call(asking('a'), 'b')])
  await world.pass(3000)
  assert.deepEqual(await outcomes, [5, 'actors.deadlock'])
})
