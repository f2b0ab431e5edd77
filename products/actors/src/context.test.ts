/** The ways in which a method may hold the functions of its context. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runWorld } from './run-suite.ts'

test('a function of the context keeps its identity, so that it can be removed as a listener', async (t) => {
  const { call } = await runWorld(t)
  assert.equal(await call((ctx) => new Set([ctx.stream, ctx.stream]).size), 1)
})

test('a proxy may forward the functions of a context', async (t) => {
  const { call } = await runWorld(t)
  const forwarding: ProxyHandler<object> = {
    get: (target, name, receiver) => Reflect.get(target, name, receiver).bind(target),
  }
  assert.deepEqual(await call((ctx) => new Proxy<typeof ctx>(ctx, forwarding).reminders()), [])
})

test('a test may spy on a function of the context', async (t) => {
  const { call } = await runWorld(t)
  const seen = await call((ctx) => {
    const spy = t.mock.method(ctx, 'reminders')
    return [ctx.reminders(), spy.mock.callCount()]
  })
  assert.deepEqual(seen, [[], 1])
})
