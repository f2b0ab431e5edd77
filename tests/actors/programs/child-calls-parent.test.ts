/** A payment's step asks for its order's total with a function of the application, which knows nothing of `ctx`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { mountActors } from 'orbitkv/actors/http'
import { testActors } from 'orbitkv/actors/testing'
import { temporaryFolder } from '../../support/files.ts'

test("a child's step reads what its parent has changed", async (t) => {
  const totalOf = (id: string): Promise<unknown> => actors.call('order', id, 'total', [])
  const Payment = defineActor({
    name: 'payment',
    state: () => ({}),
    methods: { take: (ctx) => ctx.step('charge', () => totalOf(ctx.id).then(Number), { timeout: 1500, attempts: 1 }) },
  })
  const Order = defineActor({
    name: 'order',
    state: () => ({ total: 0 }),
    methods: {
      total: (ctx) => ctx.state.total,
      async place(ctx) {
        ctx.state.total = await ctx.step('price', () => 5)
        return ctx.call(Payment, ctx.id).take()
      },
    },
  })
  const actors = await testActors({ actors: [Order, Payment] })
  t.after(() => actors.close())
  const [charged] = await Promise.all([actors.get(Order, '1').place(), actors.advance(2000)])
  assert.equal(charged, 5)
})

test("on a mount, a child's step reaches its parent through a third actor", async (t) => {
  const report = (): Promise<unknown> => actors.call('report', 'daily', 'total', [])
  const Payment = defineActor({
    name: 'payment',
    state: () => ({}),
    methods: { take: (ctx) => ctx.step('charge', () => report().then(Number), { timeout: 60_000, attempts: 1 }) },
  })
  const Order = defineActor({
    name: 'order',
    state: () => ({ total: 0 }),
    methods: {
      total: (ctx) => ctx.state.total,
      async place(ctx) {
        ctx.state.total = await ctx.step('price', () => 5)
        return ctx.call(Payment, ctx.id).take()
      },
    },
  })
  const Report = defineActor({
    name: 'report',
    timeout: 10_000,
    state: () => ({}),
    methods: { total: (ctx) => ctx.call(Order, '1').total() },
  })
  const actors = mountActors(temporaryFolder(t).path, { actors: [Order, Payment, Report] })
  try {
    assert.equal(await actors.get(Order, '1').place(), 5)
  } finally {
    await actors.close()
  }
})
