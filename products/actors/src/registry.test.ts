/** Tests that the actor types of an exported `Registry` still have the members that were released. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from './api/define.ts'
import { Registry } from './index.ts'

test('a type of a registry gives its limits and delays, migrates a state and converts a failure', () => {
  const Counter = defineActor({
    name: 'Counter',
    version: 2,
    attempts: 3,
    retryDelay: 50,
    state: () => ({ count: 0 }),
    migrations: { 2: (count: number) => ({ count }) },
    methods: { read: (ctx) => ctx.state.count },
  })
  const type = new Registry([Counter]).get('Counter')
  assert.deepEqual([type.attempts, type.eventsMax, type.retryMs(3)], [3, 1000, 200])
  assert.deepEqual(type.migrate('a', 1, '7'), { count: 7 })
  const { code, details } = type.failure(new Error('no'), 'a', 'read')
  assert.deepEqual([code, details], ['actors.method_failed', { actor: 'Counter/a', method: 'read', reason: 'no' }])
})
