/** The golden counter.json. cluster/simulation/src/old-copies.test.ts tests what the counter is for. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { realDisk } from '@orbitkv/runtime'
import { readCount } from './directory-counter.ts'

test('a version 1 file is read, and a missing or invalid one counts as 0', () => {
  const golden = `${import.meta.dirname}/../../../fixtures/counter-v1/counter.json`
  const counts = [golden, `${golden}.missing`, import.meta.filename].map((path) => readCount(realDisk(), path))
  assert.deepEqual(counts, [7, 0, 0])
})
