/** A shop of release 0.4.0 expires unpaid orders in a reentrant reminder, which a payment cancels. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

test('an order that is paid while its reminder asks the bank stays paid', async (t) => {
  const asked = Promise.withResolvers<void>()
  const answer = Promise.withResolvers<string>()
  const Order = defineActor({
    name: 'order',
    state: () => ({ status: 'held' }),
    reentrant: ['expire'],
    methods: {
      hold: (ctx) => ctx.remind('expire', { after: 0 }),
      async expire(ctx) {
        asked.resolve()
        if ((await ctx.wait(answer.promise)) === 'unpaid') ctx.state.status = 'expired'
      },
      pay(ctx) {
        ctx.cancelReminder('expire')
        ctx.state.status = 'paid'
      },
    },
  })
  const actors = await testActors({ actors: [Order] })
  t.after(() => actors.close())
  await actors.get(Order, '1').hold()
  const settled = actors.settle()
  await asked.promise
  await actors.get(Order, '1').pay()
  answer.resolve('unpaid')
  await settled
  assert.deepEqual((await actors.inspect(Order, '1')).state, { status: 'paid' })
})
