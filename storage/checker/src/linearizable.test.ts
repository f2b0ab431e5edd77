/** The cost of the search for a linearization. known-histories.test.ts checks its verdicts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isLinearizable } from './linearizable.ts'

test('concurrent reads are tried in one order', () => {
  const reads = Array.from({ length: 16 }, () => ({ call: 'old', startedAt: 0, endedAt: 1 }))
  let steps = 0
  const step = (state: string, read: string) => {
    steps++
    return read === state ? { state } : undefined
  }
  const model = { initial: 'old', step, isRead: () => true }
  assert.equal(isLinearizable([...reads, { call: 'never written', startedAt: 2, endedAt: 3 }], model), false)
  assert.equal(steps, reads.length + 1)
})
