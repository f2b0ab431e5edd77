/** The table of keyspaces refuses overlaps, and its page lists every number under its owner. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { claimsOf, fixedKeyspaces, keyspaceTable } from './keyspace-table.ts'

test('a number that is taken, alone or within a range, is refused', () => {
  for (const jobs of [160, 70, { first: 340, last: 352 }]) {
    assert.throws(() => claimsOf({ ...keyspaceTable, queues: { jobs } }), /one owner/)
  }
  assert.throws(() => claimsOf({ queues: { jobs: 1024 } }), /below the named/)
})

test('the format page says who owns each keyspace and what deletes its records', () => {
  const page = readFileSync(new URL('../../../docs/formats/keyspaces-v1.md', import.meta.url), 'utf8')
  const listed = new Map<number, string>()
  for (const [, owner, ranges] of page.matchAll(/^\| \[?(\w+)\S* \| ([\d, -]+) \| .+ \| .+ \|$/gm)) {
    for (const range of ranges.split(',')) {
      const [first, last = first] = range.split('-').map(Number)
      for (let keyspace = first; keyspace <= last; keyspace++) listed.set(keyspace, owner)
    }
  }
  assert.deepEqual(listed, new Map(Array.from(fixedKeyspaces, ([keyspace, { owner }]) => [keyspace, owner])))
})
