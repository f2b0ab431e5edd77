/** A replica keeps the log that is not archived from the moment it is added, since it may be the next leader. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { drainNode } from '@orbitkv/cluster'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { restore } from './restore.ts'
import { settle } from './settle.ts'
import { withLife } from './with-life.ts'

async function moveWhileCompacting(life: Life): Promise<void> {
  const { primary: site, bucket, clients, clock } = life
  const former = site.cluster.leaderOf(0)!
  const next = site.machines.find((machine) => machine !== former)!
  const learner = () => next.running!.node.replicas.get(0)
  bucket.refused = /^shard/
  site.slowShards = [0]
  await clients.write(80)
  const client = site.connect()
  await client.metadata.refresh()
  await drainNode(client, former.name)
  while (!learner()?.isHealthy || learner()!.store.publishedRevision === 0) await clock.sleep(1)

  // Without the coordinator, the new replica stays a learner.
  site.cluster.coordinator.isDown = true
  await clock.sleep(second)
  await learner()!.store.compact()
  assert.equal(next.workerFor(0)!.host.shard(0), undefined)
  site.cluster.coordinator.isDown = false

  assert.ok(await life.until(() => site.cluster.leaderOf(0) === next))
  bucket.refused = undefined
  await clock.sleep(archiveDelayMs + second)
  await restore(life)
  await settle(life)
}

for (const backend of ['mmap', 'lsm_tree'] as const) {
  test(`a replica on ${backend} that has compacted as a learner continues the archive`, () =>
    withLife(moveWhileCompacting, { backend, nodes: 2, replicas: 1, shards: 1 }))
}
