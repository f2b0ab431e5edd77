/** Zones, balance and stability of the placement. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { place } from './place.ts'

const shards = Array.from({ length: 120 }, (_, shard) => shard)
const nodes = Array.from({ length: 12 }, (_, index) => ({ id: `${index % 3}-${index}`, zone: String(index % 3) }))
const plan = place(shards, nodes, 3)

test('replicas are zones apart and evenly spread, in whatever order nodes are listed', () => {
  for (const ids of plan.values()) assert.equal(new Set(ids.map((id) => id[0])).size, 3)
  for (const { id } of nodes) assert.equal([...plan.values()].filter((ids) => ids.includes(id)).length, 30)
  assert.deepEqual(place(shards, nodes.toReversed(), 3), plan)
})

test('a join moves a small share of the replicas', () => {
  const after = place(shards, [...nodes, { id: 'new', zone: '0' }], 3)
  const moved = shards.flatMap((shard) => after.get(shard)!.filter((id) => !plan.get(shard)!.includes(id)))
  assert.ok(moved.includes('new') && moved.length < 60, `${moved.length} of 360 moved`)
})
