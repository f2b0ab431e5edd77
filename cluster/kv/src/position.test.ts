/** Positions keep their meaning when the slot map changes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SlotMap } from '@orbitkv/routing'
import { formatPosition, parsePosition, revisionOfShard } from './position.ts'

function revisionsIn(token: string, slots: SlotMap): (number | undefined)[] {
  return slots.shards.map((shard) => revisionOfShard(parsePosition(token, 'token'), slots, shard))
}

test('after a split, both new shards have the revision of their parent, unless a joined token has a later one', () => {
  const split = SlotMap.even(4)
  const before = formatPosition(SlotMap.even(2), new Map([[1, 7]]))
  assert.deepEqual(revisionsIn(before, split), [undefined, undefined, 7, 7])
  const after = formatPosition(split, new Map([[3, 9]]))
  assert.deepEqual(revisionsIn(`${after}, ${before}`, split), [undefined, undefined, 7, 9])
})
