/** A run's call of an exclusive method that has to wait for its turn. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openLists, waitForGo } from './lists-suite.ts'
import { job } from './run-suite.ts'
import { gate, outcomeOf, type Script, scripted } from './world-suite.ts'

const timeout = 1000

async function open(...args: Parameters<typeof openLists>) {
  const lists = await openLists(args[0], { timeout, ...args[1] })
  const { world, type, call, script } = lists
  return {
    ...lists,
    /** Calls `hold` of an actor, and returns its result or the code of its error. */
    ask(actor: string, code: Script): Script {
      const index = script(code)
      return (ctx) => outcomeOf(ctx.call(type, actor).hold(index))
    },
    async startOn(actor: string, code: Script): Promise<void> {
      await call('plain', (ctx) => ctx.start('job', { method: 'hold', args: [script(code)] }), actor)
      await world.pass(100)
    },
    resultOn: async (actor: string) => Object(await Object(world.actors.runs).find({ ...job, actor })).result,
  }
}

for (const restarts of [false, true]) {
  test(`parents wait beyond every timeout, and their children keep their order${restarts ? ' through a restart' : ''}`, async (t) => {
    const { world, type, start, startOn, ask, go, log, note, resultOn } = await open(t)
    await start(waitForGo)
    await startOn(
      'first',
      ask('a', () => log.push('first')),
    )
    await start(note('second'), 'second')
    await startOn(
      'third',
      ask('a', (ctx) => ctx.step('work', () => log.push('third'))),
    )
    await world.pass(3 * timeout)
    if (restarts) await world.downtime(timeout, [type])
    await go()
    await world.pass(100)
    assert.deepEqual(log, ['first', 'second', 'third'])
    assert.deepEqual([await resultOn('first'), await resultOn('third'), world.errors], [1, 3, []])
  })
}

test('a child outlasts a long step of the holder, also in the mailbox', async (t) => {
  const { world, start, startOn, ask, call, resultOn } = await open(t)
  const ended = gate()
  await start((ctx) => ctx.step('long', () => ended.opened, { timeout: 10 * timeout }))
  const plain = call('plain', () => {})
  await startOn(
    'parent',
    ask('a', () => 'ran'),
  )
  await world.pass(2 * timeout)
  ended.open()
  await world.pass(100)
  assert.deepEqual([await plain, await resultOn('parent')], ['actors.busy', 'ran'])
})

test('after a short wait the callee is a plain call, whose failure leaves no dead letter', async (t) => {
  const { world, start, startOn, ask, resultOn } = await open(t)
  await start((ctx) => ctx.sleep(timeout / 2))
  await startOn(
    'parent',
    ask('a', () => assert.fail('sold out')),
  )
  await world.pass(2 * timeout)
  assert.deepEqual(
    [await resultOn('parent'), (await world.actors.deadLetters.list()).letters],
    ['actors.method_failed', []],
  )
})

test('a cycle of holders through a child is broken', async (t) => {
  const { world, type, script, startOn, ask, resultOn } = await open(t)
  const later =
    (ms: number, code: Script): Script =>
    (ctx) =>
      ctx.sleep(ms).then(() => code(ctx))
  await startOn(
    'b',
    later(
      3 * timeout,
      ask('a', () => 'ran'),
    ),
  )
  const child = script(
    later(
      0,
      ask('b', () => 'ran'),
    ),
  )
  await startOn('a', (ctx) => ctx.call(type, 'c').plain(child))
  await world.pass(5 * timeout)
  assert.deepEqual([await resultOn('a'), await resultOn('b')], ['ran', 'actors.deadlock'])
})

test('a child does not begin once its parent is cancelled', async (t) => {
  const { world, type, script, start, go, log, note } = await open(t)
  const parents = scripted({ name: 'parent', timeout })
  await world.downtime(0, [type, parents.type])
  const parent = { ...job, type: 'parent' }
  const charge = script(note('charged'))
  const checkout = parents.script(async (ctx) => {
    await ctx.step('reserve', () => {})
    await ctx
      .call(type, 'a')
      .hold(charge)
      .catch(() => undefined)
    if (lingers) await ctx.step('undo', () => undone.opened, { cancellable: false, timeout: 100 * timeout })
  })
  const begin = parents.script((ctx) => ctx.start('job', { method: 'run', args: [checkout] }))
  let lingers = false
  let undone = gate()
  // The cancellation comes before or after the call is stored as a child. The parent then ends, compensates or starts anew.
  for (const cancelMs of [timeout / 2, 2 * timeout]) {
    for (const sequel of ['ends', 'lingers', 'starts anew']) {
      lingers = sequel === 'lingers'
      undone = gate()
      await start(waitForGo)
      await world.actors.call('parent', 'a', 'run', [begin])
      await world.pass(cancelMs)
      assert.equal(await world.actors.runs.cancel(parent), true)
      await world.pass(2 * timeout)
      if (sequel === 'starts anew') await world.actors.call('parent', 'a', 'run', [begin])
      await world.pass(2 * timeout)
      await go()
      await world.pass(100)
      undone.open()
      await world.pass(100)
      assert.deepEqual(log.splice(0), sequel === 'starts anew' ? ['charged'] : [], `${cancelMs} ${sequel}`)
    }
  }
})
