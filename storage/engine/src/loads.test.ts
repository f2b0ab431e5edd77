/** How often `retryCold` runs an operation again. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { coldMiss, coldRetriesMax, retryCold } from './index.ts'

test('a number as the third argument counts as retries that were already made', async () => {
  assert.equal(
    retryCold(() => 7, undefined, 0),
    7,
  )
  let runs = 0
  const miss = (): never => {
    runs++
    throw coldMiss(Promise.resolve())
  }
  await assert.rejects(async () => retryCold(miss, undefined, coldRetriesMax - 2), { code: 'engine.cold' })
  assert.equal(runs, 3)
})
