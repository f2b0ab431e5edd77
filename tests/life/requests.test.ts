/** A full backup of a cluster, with the pruning that follows it, costs each shard the same however many there are. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { backUpAll } from '@orbitkv/restore'
import { withLife } from './with-life.ts'

async function requestsPerShard(shards: number, nodes: number): Promise<number> {
  let count = 0
  await withLife(
    async ({ primary: site, bucket, clock }) => {
      const before = bucket.requestCount
      await site.anyNode().request((router) => backUpAll(router, [], { id: 'daily', kind: 'full' }))
      await clock.sleep(500)
      count = bucket.requestCount - before
    },
    { nodes, replicas: 1, shards },
  )
  return count / shards
}

test('the requests of a full backup are linear in the shards', async (t) => {
  const few = await requestsPerShard(2, 1)
  const many = await requestsPerShard(64, 4)
  t.diagnostic(`requests for each shard: ${few} among 2, and ${many} among 64`)
  assert.ok(many <= 1.5 * few)
})
