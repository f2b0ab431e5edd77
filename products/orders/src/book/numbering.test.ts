/** Where sequence numbers go on in a new history. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { firstSequenceIn } from './numbering.ts'

function firstAt(time: number, previous: number): number {
  return firstSequenceIn({ revision: 1, time, cause: 'restore', epoch: 0, parent: { revision: 0, time: 0 } }, previous)
}

test('two histories that start from the same event, a second apart, leave room for the events of that second', () => {
  const time = Date.UTC(2027, 0)
  for (const previous of [0, 41, firstAt(time - 1000, 41) + 5, 2 ** 44]) {
    assert.ok(firstAt(time, previous) >= previous + 1e9)
    assert.equal(firstAt(time + 1000, previous) - firstAt(time, previous), 16_000)
  }
})

test('a clock that is far off gives valid order ids', () => {
  for (const time of [0, Date.UTC(9999, 0)]) assert.ok(firstAt(time, 41) > 1e9 && firstAt(time, 41) < 2 ** 46)
})
