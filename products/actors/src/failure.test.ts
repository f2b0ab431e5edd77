/** The description of errors that user code throws. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { causesOf, reasonOf } from './failure.ts'

test('a chain of causes ends at a getter that throws', () => {
  const inner = Object.defineProperty(new Error('inner'), 'cause', { get: () => assert.fail('a slip') })
  assert.deepEqual(
    causesOf(new Error('outer', { cause: inner })).map(({ message }) => message),
    ['inner'],
  )
})

test('the reason is the message of a plain object, or those of the errors in an aggregate without its own', () => {
  const refusals = [new Error('refused ::1'), new Error('refused 127.0.0.1')]
  const thrown = [{ message: 'duplicate key' }, new AggregateError(refusals), new AggregateError(refusals, 'own'), null]
  assert.deepEqual(thrown.map(reasonOf), ['duplicate key', 'refused ::1; refused 127.0.0.1', 'own', 'null'])
})
