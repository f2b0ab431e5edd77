/** A run's messages to one receiver keep their order, although each step commits its own. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { TerminalError } from './api/index.ts'
import { hang } from './run-suite.ts'
import { type Script, scripted, World } from './world-suite.ts'

type Context = Parameters<Script>[0]

/** Starts a run, and returns what has been received, with the time of each. */
async function begin(
  t: TestContext,
  code: (ctx: Context, send: (name: string, to?: string) => void, world: World) => unknown,
) {
  const { type, script } = scripted({ retryDelay: 100 })
  const world = new World(t)
  const { actors, changeLeader } = await world.host([type])
  const since = world.clock.now()
  const received: string[] = []
  const run = script((ctx) =>
    code(
      ctx,
      (name, to = 'b') => ctx.send(type, to).run(script(() => received.push(`${name} ${world.clock.now() - since}`))),
      world,
    ),
  )
  await actors.get(type, 'a').other(script((ctx) => ctx.start('job', { method: 'run', args: [run] })))
  return { world, received, changeLeader }
}

test("a message waits for a running step's earlier one to its receiver, but its own step and other receivers do not", async (t) => {
  let times: unknown
  const { world, received } = await begin(t, async (ctx, send, { clock }) => {
    const since = ctx.now()
    send('before')
    const slow = ctx.step('slow', async () => {
      send('open')
      await clock.sleep(300)
      send('close')
    })
    await ctx.step('fast', () => clock.sleep(100).then(() => [send('add'), send('other', 'c')]))
    send('between')
    times = [ctx.now() - since, await slow.then(() => ctx.now() - since)]
  })
  await world.pass(500)
  assert.deepEqual(received, ['before 0', 'other 100', 'open 300', 'add 300', 'between 300', 'close 300'])
  assert.deepEqual([times, world.errors], [[100, 300], []])
})

for (const mishap of ['fails', 'is cut off', 'loses its leader']) {
  test(`a held message leaves once, as soon as the earlier step ${mishap}`, async (t) => {
    let attempts = 0
    const { world, received, changeLeader } = await begin(t, async (ctx, send, { clock }) => {
      const slow = ctx.step('slow', async () => {
        if (attempts++ > 0) return
        send('open')
        await (mishap === 'fails' ? clock.sleep(200).then(() => Promise.reject(new TerminalError('no'))) : hang())
      })
      await ctx.step('fast', () => send('add'))
      await (mishap === 'is cut off' ? Promise.race([slow, ctx.sleep(200)]) : slow.catch(() => ctx.sleep(500)))
    })
    await world.pass(200)
    if (mishap === 'loses its leader') changeLeader()
    await world.pass(1000)
    assert.deepEqual(received, ['add 200'])
  })
}
