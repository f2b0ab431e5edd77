/** Binary search. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { countWhile } from './search.ts'

test('countWhile finds the end of every prefix, and asks only about indexes below the length', () => {
  for (let length = 0; length <= 9; length++) {
    for (let prefix = 0; prefix <= length; prefix++) {
      const holds = (index: number): boolean => {
        assert.ok(index >= 0 && index < length)
        return index < prefix
      }
      assert.equal(countWhile(length, holds), prefix)
    }
  }
})
