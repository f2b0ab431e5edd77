/** After an interruption, the replies to a run's concurrent calls come in another order. Each call still takes effect once. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { defineActor, type RandomContext, type RunContext, runsOf } from './api/index.ts'
import { job } from './run-suite.ts'
import { type Script, scripted, World } from './world-suite.ts'

type Context = Parameters<Script>[0]

/** A call of `reach` fails, which leaves no recorded reply, and does so only once the test has opened its gate in that turn. */
async function gatedWorld(t: TestContext, options: object = {}) {
  const world = new World(t)
  let gates = new Map<string, PromiseWithResolvers<void>>()
  const gate = (name: string) => gates.get(name) ?? gates.set(name, Promise.withResolvers()).get(name)!
  const Gate = defineActor({
    name: 'gate',
    state: () => ({}),
    methods: { reach: (ctx) => gate(ctx.id).promise.then(() => Promise.reject(new Error('reached'))) },
  })
  const Ledger = defineActor({
    name: 'ledger',
    state: () => ({ lines: [] as string[] }),
    methods: {
      add: (ctx, line: string) => ({ number: ctx.state.lines.push(line) }),
      async addLater(ctx: RunContext & RandomContext & { state: { lines: string[] } }, line: string) {
        await ctx.sleep(1000)
        return { number: ctx.state.lines.push(line) }
      },
    },
  })
  const { type, script } = scripted({ retryDelay: 1, ...options })
  const { actors, changeLeader } = await world.host([type, Gate, Ledger])
  const reached = (error: { code: string }) => assert.equal(error.code, 'actors.method_failed')
  return {
    world,
    after: (ctx: Context, name: string) => ctx.call(Gate, name).reach().catch(reached),
    ledger: (ctx: Context) => ctx.call(Ledger, 'l'),
    async start(code: Script) {
      const args = [script(async (ctx) => void (await code(ctx)))]
      await actors.get(type, 'a').other(script((ctx) => ctx.start('job', { method: 'run', args })))
      await world.pass(1)
    },
    async open(...names: string[]) {
      for (const name of names) {
        gate(name).resolve()
        await world.pass(1)
      }
    },
    async interrupt() {
      gates = new Map()
      changeLeader()
      await world.pass(200)
    },
    async retry() {
      for (const { resolve } of gates.values()) resolve()
      await world.pass(1)
      gates = new Map()
      await runsOf(actors).retry(job)
      await world.pass(1)
    },
    async end() {
      await world.pass(1500)
      const { state } = await actors.inspect(Ledger, 'l')
      const run = await runsOf(actors).find(job)
      return [run?.error ?? run?.status, ...Object(state).lines]
    },
  }
}

for (const [rules, options] of Object.entries({ default: {}, exclusive: { exclusive: ['run'] } })) {
  for (const method of ['add', 'addLater'] as const) {
    test(`a call of ${method} takes effect once if another branch then sleeps before it, ${rules} rules`, async (t) => {
      const { start, after, ledger, open, interrupt, end } = await gatedWorld(t, options)
      await start((ctx) =>
        Promise.all([
          after(ctx, 'a').then(() => ledger(ctx)[method]('pay')),
          after(ctx, 'b').then(() => ctx.sleep(500)),
        ]),
      )
      await open('a')
      await interrupt()
      await open('b', 'a')
      assert.deepEqual(await end(), ['done', 'pay'])
    })
  }
}

test('equal calls each take effect once, over several interruptions and orders', async (t) => {
  const { start, after, ledger, open, interrupt, end } = await gatedWorld(t)
  await start(async (ctx) => {
    const pay = () => ledger(ctx).add('pay')
    await pay()
    await Promise.all([
      after(ctx, 'a').then(pay).then(pay),
      after(ctx, 'b').then(() => Promise.all([ctx.sleep(1), pay()])),
      after(ctx, 'c').then(() => ledger(ctx).add('mail')),
      after(ctx, 'd').then(() => Promise.all([ctx.sleep(1), ledger(ctx).add('mail')])),
    ])
    await pay()
    await after(ctx, 'e')
    await pay()
  })
  for (const order of ['a', 'bc', 'db', 'cbda', 'abcde']) {
    await interrupt()
    await open(...order)
  }
  assert.deepEqual((await end()).sort(), ['done', 'mail', 'mail', ...Array(6).fill('pay')])
})

test('a call takes effect once if another branch makes a call that is equal to the one before it', async (t) => {
  const { start, after, ledger, open, interrupt, end } = await gatedWorld(t)
  await start((ctx) =>
    Promise.all([
      after(ctx, 'a').then(async () => [await ledger(ctx).add('pay'), await ledger(ctx).add('mail')]),
      after(ctx, 'b').then(async () => [await ledger(ctx).add('pay'), await ctx.sleep(1)]),
    ]),
  )
  await open('a')
  await interrupt()
  await open('b', 'a')
  assert.deepEqual(await end(), ['done', 'pay', 'mail', 'pay'])
})

test('a retry of a failed run does not repeat the call of a branch', async (t) => {
  const { start, after, ledger, open, retry, end } = await gatedWorld(t)
  let isBroken = true
  await start((ctx) =>
    Promise.all([
      after(ctx, 'a').then(async () => {
        await ledger(ctx).add('pay')
        if (isBroken) throw new Error('broken')
      }),
      after(ctx, 'b').then(() => ctx.sleep(1)),
    ]),
  )
  await open('a')
  isBroken = false
  await retry()
  await open('b', 'a')
  assert.deepEqual(await end(), ['done', 'pay'])
})

test('a reply that a step has put into the state is still that object in a later replay', async (t) => {
  const { start, after, ledger, open, interrupt, world, end } = await gatedWorld(t)
  await start(async (ctx) => {
    const [reply] = await Promise.all([
      after(ctx, 'a').then(() => ledger(ctx).add('pay')),
      after(ctx, 'b').then(() => ctx.sleep(1)),
    ])
    await ctx.step('keep', () => {
      ctx.state.value = reply
    })
    await ctx.sleep(500)
    await ledger(ctx).add(`${ctx.state.value === reply}`)
  })
  await open('a')
  await interrupt()
  await open('b', 'a')
  await world.pass(10)
  await interrupt()
  assert.deepEqual(await end(), ['done', 'pay', 'true'])
})

test('a call that is not made again delays no timeout of a new call', async (t) => {
  const { start, after, ledger, open, interrupt, end } = await gatedWorld(t)
  let isFirstTurn = true
  await start(async (ctx) => {
    await after(ctx, 'a')
    if (isFirstTurn) await after(ctx, 'earlier')
    await Promise.race([after(ctx, 'never'), ctx.sleep(10)])
    await ledger(ctx).add('in time')
  })
  await open('a')
  isFirstTurn = false
  await interrupt()
  await open('a')
  assert.deepEqual(await end(), ['done', 'in time'])
})

test('a call that is not made again does not hold up a step for ever while another branch polls', async (t) => {
  const { start, after, ledger, open, interrupt, world, end } = await gatedWorld(t)
  let isFirstTurn = true
  let polls = 0
  await start(async (ctx) => {
    let isDone = false
    const work = async () => {
      await after(ctx, 'a')
      if (isFirstTurn) await after(ctx, 'earlier')
      await ctx.step('finish', () => {})
      isDone = true
    }
    const poll = async () => {
      do await after(ctx, 'poll')
      while (!isDone && ++polls < 1200)
    }
    await Promise.all([work(), poll()])
    await ledger(ctx).add(polls < 1200 ? 'finished' : 'starved')
  })
  await open('a')
  isFirstTurn = false
  await interrupt()
  await open('a', 'poll')
  await world.pass(10)
  assert.deepEqual(await end(), ['done', 'finished'])
})

for (const [groups, state, lineCount] of [
  [[1001], 'what a run sends between two steps exceeds the limit of 1000 calls', 1000],
  [[1000, 1], 'done', 1001],
] as const) {
  test(`a run with groups of ${groups} calls sends no call that it cannot record`, async (t) => {
    const { start, ledger, end } = await gatedWorld(t)
    await start(async (ctx) => {
      for (const [group, size] of groups.entries()) {
        for (let call = 0; call < size; call++) await ledger(ctx).add(`${group} ${call}`)
        await ctx.sleep(0)
      }
    })
    const [found, ...lines] = await end()
    assert.deepEqual([found, lines.length], [state, lineCount])
  })
}
