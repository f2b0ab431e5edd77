/** Calls that arrive while a run is in a step: what passes it must not lose an effect, and what waits must not change its meaning. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type ActorType, defineActor, runsOf } from './api/index.ts'
import { outcomeOf, World } from './world-suite.ts'

async function openCart(t: TestContext, options: object = {}) {
  const world = new World(t)
  const log: string[] = []
  const Cart: ActorType = defineActor({
    name: 'cart',
    state: () => ({ items: [] as string[], quantity: 1, status: 'new' }),
    ...options,
    methods: {
      read: (ctx) => ctx.state,
      add: (ctx, item: string) => void ctx.state.items.push(item),
      filter: (ctx, item: string) => (ctx.state.items = ctx.state.items.filter((one) => one !== item)),
      clear(ctx) {
        while (ctx.state.items.length > 0) ctx.state.items.pop()
      },
      take: (ctx) => ctx.state.items.length > 0 && ctx.state.items.pop(),
      takeOrThrow(ctx) {
        assert.ok(ctx.state.items.length > 0)
        return ctx.state.items.pop()
      },
      setQuantity: (ctx, quantity: number) => (ctx.state.quantity = quantity),
      place: (ctx, id = 'pay') => ctx.start(id, { method: 'pay' }),
      placeLater: async (ctx) => ctx.start('pay'),
      placeIfIdle(ctx, item: string) {
        ctx.state.items.push(item)
        if (ctx.runs().length === 0) ctx.start('pay')
      },
      cancel: (ctx, id = 'pay') => ctx.cancelRun(id),
      cancelAndNote(ctx) {
        ctx.state.status = 'cancelled'
        ctx.cancelRun('pay')
      },
      async pay(ctx) {
        await ctx.step('charge', () => world.clock.sleep(1000))
        log.push(ctx.run.id)
      },
    },
  })
  const actors = await world.open([Cart])
  const call = (method: string, argument?: unknown, options?: object) =>
    actors.call('cart', 'a', method, argument === undefined ? [] : [argument], options)
  await call('place')
  await world.pass(100)
  return { world, log, call, actors }
}

const initial = { items: [], quantity: 1, status: 'new' }

for (const [write, undo] of [
  [
    ['add', 'tea'],
    ['filter', 'tea'],
  ],
  [['add', 'tea'], ['clear']],
  [['add', 'tea'], ['takeOrThrow']],
  [
    ['setQuantity', 2],
    ['setQuantity', 1],
  ],
] as [string, unknown?][][]) {
  test(`${undo[0]} waits behind the write that it undoes, while a read answers at once`, async (t) => {
    const { world, call } = await openCart(t)
    const written = call(...write)
    await world.pass(100)
    const undone = call(...undo)
    await world.pass(100)
    assert.deepEqual(await call('read'), initial)
    await Promise.all([written, undone, world.pass(1000)])
    assert.deepEqual(await call('read'), initial)
  })
}

test('a call that looks like a read waits behind a write of the same burst', async (t) => {
  const { world, call } = await openCart(t)
  const [, taken] = await Promise.all([call('add', 'tea'), call('take'), world.pass(1100)])
  assert.equal(taken, 'tea')
})

test('a call that looks like a read waits behind a write of its client, even if a call between them has passed', async (t) => {
  const { world, call } = await openCart(t, { shared: ['read'] })
  const added = call('add', 'tea', { idempotencyKey: '1' })
  await world.pass(100)
  await call('read', undefined, { idempotencyKey: '2', after: '1' })
  const taken = call('take', undefined, { idempotencyKey: '3', after: '2' })
  await Promise.all([added, world.pass(1000)])
  assert.equal(await taken, 'tea')
})

test('a cancellation does not pass the call that starts its run', async (t) => {
  const { world, call, log } = await openCart(t)
  await Promise.all([call('place', 'second'), call('cancel', 'second'), world.pass(3000)])
  assert.deepEqual(log, ['pay'])
})

for (const options of [{}, { exclusive: ['pay'] }, { reentrant: ['pay'] }]) {
  const isListed = Object.keys(options).length > 0
  for (const method of ['cancel', 'cancelAndNote']) {
    test(`${method} during the last step reaches the run or fails, with ${JSON.stringify(options)}`, async (t) => {
      const { world, call, log } = await openCart(t, options)
      const [outcome] = await Promise.all([outcomeOf(call(method)), world.pass(2000)])
      const isLate = isListed || method === 'cancelAndNote'
      assert.deepEqual([outcome === 'actors.cancel_too_late', log], [isLate, isLate ? ['pay'] : []])
      assert.deepEqual(await call('read'), initial)
    })
  }
  test(`a shared method cancels the last step, with ${JSON.stringify(options)}`, async (t) => {
    const { world, call, actors } = await openCart(t, { ...options, shared: ['cancel'] })
    await Promise.all([call('cancel'), world.pass(2000)])
    assert.equal((await runsOf(actors).count()).cancelled, 1)
  })
  for (const method of ['place', 'placeLater']) {
    test(`a second click on ${method} is refused, with ${JSON.stringify(options)}`, async (t) => {
      const { world, call, log } = await openCart(t, options)
      const [outcome] = await Promise.all([outcomeOf(call(method)), world.pass(3000)])
      assert.deepEqual([outcome, log], ['actors.run_exists', ['pay']])
    })
  }
  test(`a call with new work starts the run that it has waited for, with ${JSON.stringify(options)}`, async (t) => {
    const { world, call, log } = await openCart(t, options)
    await Promise.all([call('placeIfIdle', 'tea'), world.pass(3000)])
    assert.deepEqual(log, ['pay', 'pay'])
  })
}
