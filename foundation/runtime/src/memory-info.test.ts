/** Memory statistics from the operating system, where available. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { test } from 'node:test'
import { countOfList, hugePageBytes, numaNodeCount, ownMemoryBytes, recentHugePageBytes } from './memory-info.ts'

test('a list of NUMA nodes is counted, and an invalid list is rejected', () => {
  assert.equal(countOfList('0'), 1)
  assert.equal(countOfList('0-3,8'), 5)
  assert.equal(countOfList(''), undefined)
  assert.equal(countOfList('all'), undefined)
})

test('Linux reports memory, huge pages and NUMA nodes', {
  skip: process.platform !== 'linux' && 'only there',
}, async () => {
  const own = ownMemoryBytes()
  assert.ok(own === undefined || (own > 0 && own < process.resourceUsage().maxRSS * 1024))
  const bytes = await hugePageBytes()
  assert.ok(bytes === undefined || bytes >= 0)
  const nodes = numaNodeCount()
  assert.ok(nodes === undefined || nodes >= 1)
})

test('a thousand stores share one read of the huge pages', async (t) => {
  const reads = t.mock.method(fs.promises, 'readFile')
  await Promise.all(Array.from({ length: 1000 }, () => recentHugePageBytes(Number.POSITIVE_INFINITY)))
  assert.equal(reads.mock.callCount(), 1)
  await recentHugePageBytes(0)
  assert.equal(reads.mock.callCount(), 2)
})
