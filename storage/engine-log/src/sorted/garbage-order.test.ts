/** Tests the order in which segments are chosen for compaction. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { deadShareOf, rankByGarbage, type SegmentGarbage } from './garbage-order.ts'

interface Named extends SegmentGarbage {
  readonly name: string
}

function log(name: string, deadBytes: number): Named {
  return { name, isLog: true, bytes: 100, deadBytes }
}

function sorted(name: string, deadBytes: number): Named {
  return { name, isLog: false, bytes: 100, deadBytes }
}

function namesOf(items: readonly Named[]): string[] {
  return rankByGarbage(items).map((group) => group.items.map(({ name }) => name).join('+'))
}

test('the segment with the most garbage goes first, whether log or sorted', () => {
  assert.deepEqual(namesOf([log('a', 60), log('b', 20), sorted('c', 70), sorted('d', 40)]), ['c', 'a', 'd', 'b'])
})

test('a log segment is grouped with the predecessors that block it, and ranked by their total', () => {
  assert.deepEqual(namesOf([log('cold', 0), log('b', 90), sorted('c', 50), sorted('d', 40)]), ['c', 'cold+b', 'd'])
  assert.deepEqual(namesOf([log('a', 10), log('b', 20), log('c', 90), log('d', 5)]), ['a+b+c', 'd'])
})

test('log segments stay in order however the garbage is distributed', () => {
  const random = new Random(5)
  for (let round = 0; round < 200; round++) {
    const items = Array.from({ length: 1 + random.below(12) }, (_, i) => log(String(i), random.below(101)))
    const groups = rankByGarbage(items)
    assert.deepEqual(
      groups.flatMap((group) => group.items),
      items,
    )
    for (const [i, group] of groups.entries()) {
      if (i > 0) assert.ok(deadShareOf(group) <= deadShareOf(groups[i - 1]))
    }
  }
})
