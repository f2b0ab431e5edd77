/** The work for a call's key patterns is bounded, whatever its arguments are. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CallInputs } from './key-patterns.ts'

const inputsOf = (...args: unknown[]): CallInputs => new CallInputs([JSON.stringify(args)])

test('a pattern gives no key that is too long to exist', () => {
  const pattern = inputsOf(['a']).patternOf('a:'.repeat(200))
  assert.deepEqual(inputsOf(['x'.repeat(500), 'b']).keysOf(pattern), ['b:'.repeat(200)])
})

test('a run of zeros is searched in linear time', (t) => {
  const key = `${'0'.repeat(200)}1`
  const { mock } = t.mock.method(RegExp.prototype, 'test')
  assert.deepEqual(inputsOf(0).patternOf(key), [key])
  assert.ok(mock.callCount() < 2 * key.length, `${mock.callCount()} comparisons`)
})
