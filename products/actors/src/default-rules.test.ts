/** What a definition without options can rely on, where the generated programs do not look. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ActorType, defineActor, runsOf, TerminalError } from './api/index.ts'
import { job, runWorld } from './run-suite.ts'
import { Counter, World } from './world-suite.ts'

test('a synchronous method reads and cancels during a long step, and an async one cancels too late', async (t) => {
  const world = new World(t)
  const Video = defineActor({
    name: 'video',
    state: () => ({}),
    methods: {
      begin: (ctx) => ctx.start('render'),
      render: async (ctx) => ctx.step('render', () => world.clock.sleep(2000)),
      count: (ctx) => ctx.runs().length,
      cancel: (ctx) => ctx.cancelRun('render'),
      cancelLater: async (ctx) => ctx.cancelRun('render'),
    },
  })
  const actors = await world.open([Video])
  const [a, b] = ['a', 'b'].map((id) => actors.get(Video, id))
  await Promise.all([a.begin(), b.begin()])
  await world.pass(100)
  assert.equal(await a.count(), 1)
  await a.cancel()
  const late = assert.rejects(b.cancelLater(), { code: 'actors.cancel_too_late' })
  await world.pass(2500)
  await late
  const { cancelled, done } = await runsOf(actors).count()
  assert.deepEqual([cancelled, done], [1, 1])
})

test('a wait that has lost a race from within a function takes no signal', async (t) => {
  const { world, start, runs, outcome } = await runWorld(t)
  await start(async (ctx) => {
    const approval = async () => await ctx.waitFor('approval')
    await Promise.race([approval(), ctx.sleep(10)])
    await ctx.sleep(200)
    return ctx.waitFor('approval', { timeout: 100 })
  })
  await world.pass(100)
  await runs().signal(job, 'approval', 'yes')
  assert.equal(await outcome(), 'yes')
})

test('a signal overtakes a message of its sender that waits for the run', async (t) => {
  const Order: ActorType = defineActor({
    name: 'order',
    state: () => ({ log: [] as unknown[] }),
    exclusive: ['checkout', 'attach'],
    methods: {
      place: (ctx) => ctx.start('checkout'),
      checkout: async (ctx) => {
        const payment = await ctx.waitFor('paid', { timeout: 60_000 })
        ctx.state.log.push(payment)
      },
      attach: (ctx) => ctx.state.log.push('receipt'),
      paid: (ctx) => ctx.notify('checkout', 'paid', 'paid'),
      report(ctx) {
        for (const method of ['attach', 'paid']) Object(ctx.send(Order, 'a'))[method]()
      },
    },
  })
  const world = new World(t)
  const actors = await world.open([Order])
  await actors.call('order', 'a', 'place')
  await actors.call('order', 'payment', 'report')
  await world.pass(1000)
  assert.deepEqual((await actors.inspect(Order, 'a')).state, { log: ['paid', 'receipt'] })
})

test('each attempt of a step or message draws the same time, so its call takes effect once', async (t) => {
  const attempts = new Map<string, number>()
  const Invoice: ActorType = defineActor({
    name: 'invoice',
    state: () => ({}),
    methods: {
      issue: (ctx) => (ctx.id === 'step' ? ctx.start('billInStep') : Object(ctx.send(Invoice, ctx.id)).bill()),
      bill: async (ctx) => bill(ctx.id, ctx.call(Counter, ctx.id).add(ctx.now())),
      billInStep: async (ctx) => ctx.step('bill', () => bill(ctx.id, ctx.call(Counter, ctx.id).add(ctx.now()))),
    },
  })
  const totals = new Set<string>()
  async function bill(id: string, total: Promise<number>): Promise<void> {
    totals.add(`${id} ${await total}`)
    attempts.set(id, (attempts.get(id) ?? 0) + 1)
    assert.equal(attempts.get(id), 3)
  }
  const world = new World(t)
  const actors = await world.open([Invoice, Counter])
  for (const id of ['step', 'message']) await actors.call('invoice', id, 'issue')
  await world.pass(10_000)
  assert.deepEqual([[...attempts.values()], totals.size], [[3, 3], 2])
})

test('a stored state gets the properties that a deploy adds', async (t) => {
  const world = new World(t)
  await (await world.open([Counter])).get(Counter, 'a').add(5)
  const Limited = defineActor({
    name: 'counter',
    state: () => ({ n: 0, limit: 100 }),
    methods: { read: (ctx) => ({ ...ctx.state }), lift: (ctx) => Reflect.deleteProperty(ctx.state, 'limit') },
  })
  const limited = (await world.open([Limited])).get(Limited, 'a')
  assert.deepEqual(await limited.read(), { n: 5, limit: 100 })
  await limited.lift()
  assert.deepEqual(await limited.read(), { n: 5 })
})

test('a parent keeps what it has noted about finished children, and its cancellation reaches the present one', async (t) => {
  const world = new World(t)
  const paid: string[] = []
  const Payout = defineActor({
    name: 'payout',
    state: () => ({}),
    methods: {
      async pay(ctx) {
        if (ctx.id === 'slow') await ctx.sleep(1000)
        await ctx.step('transfer', () =>
          ctx.id === 'closed' ? Promise.reject(new TerminalError('closed')) : paid.push(ctx.id),
        )
      },
    },
  })
  const Payroll = defineActor({
    name: 'payroll',
    state: () => ({ paid: [] as string[] }),
    methods: {
      async payAll(ctx, people: string[]) {
        for (const person of people) {
          await ctx.call(Payout, person).pay()
          ctx.state.paid.push(person)
        }
      },
    },
  })
  const actors = await world.open([Payroll, Payout])
  const failed = assert.rejects(actors.get(Payroll, 'may').payAll(['ann', 'closed']), /closed/)
  const cancelled = assert.rejects(actors.get(Payroll, 'june').payAll(['slow']), { code: 'actors.run_cancelled' })
  await world.pass(500)
  assert.deepEqual((await actors.inspect(Payroll, 'may')).state, { paid: ['ann'] })
  const [{ id }] = (await actors.inspect(Payroll, 'june')).details!.runs!
  await runsOf(actors).cancel({ type: 'payroll', actor: 'june', id })
  await world.pass(2000)
  await Promise.all([failed, cancelled])
  assert.deepEqual(paid, ['ann'])
})

test('authenticate refuses a caller for whom it finds nobody, and admits the id 0', async (t) => {
  const found = [undefined, null, false, '', 0]
  const Room = defineActor({
    name: 'room',
    state: () => ({}),
    authenticate: ({ credentials }) => found[Number(credentials)],
    methods: { who: (ctx) => ctx.caller },
  })
  const actors = await new World(t).open([Room])
  const callers = found.map((_, index) => actors.get(Room, 'a', { credentials: `${index}` }).who())
  const outcomes = await Promise.all(callers.map((caller) => caller.catch((error) => error.code)))
  assert.deepEqual(outcomes, [...Array(4).fill('actors.unauthenticated'), 0])
})
