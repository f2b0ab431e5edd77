/** What a run sees of a busy callee, a cancellation, a retry and the actor's connections. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { OrbitError } from 'orbitkv'
import { defineActor, runsOf } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

const timeout = 2000
const job = { type: 'order', actor: 'a', id: 'job' }

async function openShop(t: TestContext) {
  const log: string[] = []
  const outside = { isUp: false, reply: Promise.withResolvers<void>() }
  const Stock = defineActor({
    name: 'stock',
    timeout,
    state: () => ({}),
    exclusive: ['count', 'reserve'],
    methods: {
      close: (ctx) => ctx.start('count'),
      count: (ctx) => ctx.waitFor('counted'),
      reserve: () => log.push('reserved'),
      release: () => log.push('released'),
      // The client of another OrbitKV cluster throws such errors.
      price: () => Promise.reject(new OrbitError('routing.unavailable', { retry: 'later', text: 'no leader' }, {})),
    },
  })
  const Order = defineActor({
    name: 'order',
    attempts: 1,
    state: () => ({ edits: 0 }),
    shared: ['cancel'],
    methods: {
      begin: (ctx, method: string) => ctx.start('job', { method }),
      cancel: (ctx) => ctx.cancelRun('job'),
      async checkout(ctx) {
        try {
          await ctx.call(Stock, 'tea').reserve()
          await ctx.step('pay', () => log.push('paid'))
        } catch (error) {
          log.push(Object(error).code)
          await ctx.call(Stock, 'tea').release()
        }
      },
      mail: (ctx) => ctx.step('mail', () => (outside.isUp ? log.push('mailed') : assert.fail('the service is down'))),
      quote: (ctx) =>
        ctx
          .call(Stock, 'tea')
          .price()
          .catch((error) => log.push(error.code)),
      async poll(ctx) {
        const before = ctx.connections().length
        await outside.reply.promise
        return [before, ctx.connections().length]
      },
      async pollInStep(ctx) {
        const before = ctx.connections().length
        await ctx.step('ask', () => outside.reply.promise)
        return [before, ctx.connections().length]
      },
    },
  })
  const actors = await testActors({ actors: [Stock, Order] })
  t.after(() => actors.close())
  const status = async () => (await runsOf(actors).find(job))?.status
  return { actors, log, outside, status, order: actors.get(Order, 'a'), stock: actors.get(Stock, 'tea') }
}

test('the call of a run waits for an exclusive method for longer than its timeout', async (t) => {
  const { actors, log, status, order, stock } = await openShop(t)
  await stock.close()
  await order.begin('checkout')
  await actors.advance(2 * timeout)
  await actors.runs.signal({ type: 'stock', actor: 'tea', id: 'count' }, 'counted')
  await actors.advance(timeout)
  assert.deepEqual([log, await status()], [['reserved', 'paid'], 'done'])
})

test('a cancellation keeps a failed run, whose retry does no further work', async (t) => {
  const { actors, log, outside, status, order } = await openShop(t)
  await order.begin('mail')
  await actors.settle()
  await order.cancel()
  outside.isUp = true
  await actors.runs.retry(job)
  await actors.settle()
  assert.deepEqual([log, await status()], [[], 'cancelled'])
})

test("a run catches its callee's own routing error", async (t) => {
  const { actors, log, order } = await openShop(t)
  await order.begin('quote')
  await actors.settle()
  assert.deepEqual(log, ['routing.unavailable'])
})

for (const method of ['poll', 'pollInStep'] as const) {
  test(`no connection opens while ${method} is busy and has listed the connections`, async (t) => {
    const { actors, outside, order } = await openShop(t)
    const turns = async () => {
      for (let turn = 0; turn < 50; turn++) await nextTurn()
    }
    const counts = order[method]()
    await turns()
    const page = actors.connect('order', 'a')
    await turns()
    outside.reply.resolve()
    assert.deepEqual(await counts, [0, 0])
    await page.ready
  })
}
