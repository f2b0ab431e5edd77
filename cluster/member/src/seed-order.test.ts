/** A node with a seed holds its own shards, and only a few of those that belong elsewhere. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClusterClient } from './client.ts'
import { maySeed } from './seed-order.ts'

test('the next shard for another node is created once an earlier one has left', () => {
  const shards = Array.from({ length: 16 }, (_, shard) => shard)
  const holders = new Map<number, string>()
  const client = {
    config: { seed: { shards } },
    plan: new Map(shards.map((shard) => [shard, [shard % 8 === 7 ? 'first' : 'other']])),
    metadata: {
      get: (_: string, shard: number) =>
        holders.has(shard) ? { members: [`${holders.get(shard)}/id`], learners: [] } : undefined,
    },
  } as unknown as ClusterClient
  const next = () => shards.filter((shard) => !holders.has(shard) && maySeed(client, 'first', shard))
  assert.deepEqual(next(), [0, 1, 7, 15])
  for (const shard of next()) holders.set(shard, 'first')
  assert.deepEqual(next(), [])
  holders.set(1, 'other')
  assert.deepEqual(next(), [2])
})
