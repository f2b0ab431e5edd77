/** An order of release 0.6.0 opens an account in one step, and adds to it in a concurrent step that ends sooner. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

test('messages to one receiver arrive in the order in which they were sent', async (t) => {
  const entries: string[] = []
  const Ledger = defineActor({
    name: 'ledger',
    state: () => ({}),
    methods: { note: (_, entry: string) => entries.push(entry) },
  })
  const Order = defineActor({
    name: 'order',
    state: () => ({}),
    methods: {
      async fulfil(ctx) {
        const add = Promise.withResolvers<void>()
        const open = ctx.step('open', async () => {
          ctx.send(Ledger, 'a').note('open')
          await add.promise.then(() => setTimeout(100))
        })
        await Promise.all([open, ctx.step('add', () => add.resolve(ctx.send(Ledger, 'a').note('add')))])
      },
    },
  })
  const actors = await testActors({ actors: [Order, Ledger] })
  t.after(() => actors.close())
  await actors.get(Order, '7').fulfil()
  await actors.settle()
  assert.equal(String(entries), 'open,add', 'a message has overtaken an earlier one')
})
