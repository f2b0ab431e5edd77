/** The description of errors that user code throws. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { causesOf } from './failure.ts'

test('a chain of causes ends at a getter that throws', () => {
  const inner = Object.defineProperty(new Error('inner'), 'cause', { get: () => assert.fail('a slip') })
  assert.deepEqual(
    causesOf(new Error('outer', { cause: inner })).map(({ message }) => message),
    ['inner'],
  )
})
