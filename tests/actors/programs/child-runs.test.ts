/** A box office of release 0.5.0 takes its payments in a child run that has only a step. The bank fails once. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

test('the last ticket is sold once', async (t) => {
  let charges = 0
  const Payment = defineActor({
    name: 'payment',
    state: () => ({}),
    methods: { take: (ctx) => ctx.step('charge', () => assert.ok(charges++ > 0)) },
  })
  const Show = defineActor({
    name: 'show',
    state: () => ({ stock: 1 }),
    methods: {
      async buy(ctx, buyer: string) {
        await ctx.step('check the buyer', () => true)
        if (ctx.state.stock === 0) return false
        await ctx.call(Payment, buyer).take()
        ctx.state.stock--
        return true
      },
    },
  })
  const actors = await testActors({ actors: [Show, Payment] })
  t.after(() => actors.close())
  const sales = Promise.all(['ann', 'bob'].map((buyer) => actors.get(Show, '1').buy(buyer)))
  await actors.advance(5000)
  assert.deepEqual((await sales).sort(), [false, true])
})
