/** A table's backup cannot be cut, so the first one of a history restores only if the other shards' archives reach it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { restorableUpTo } from '@orbitkv/shard'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { recover } from './recover.ts'
import { withLife } from './with-life.ts'
import { transactions } from './workloads/keys.ts'

async function recoverWhileOneArchiveFails(life: Life): Promise<void> {
  const { primary: site, bucket, clock } = life
  const promised = () => restorableUpTo(site.cluster.leaderOf(1)!.workerFor(1)!.host.shard(1)!)
  await life.clients.write(20)
  bucket.refused = /^shard-000/
  for (const machine of site.machines.slice(1)) machine.wipe()
  site.cluster.heal()
  await clock.sleep(1000)
  await recover(life, site)
  await clock.sleep(2 * archiveDelayMs)
  assert.equal(promised(), 0)
  bucket.refused = undefined
  await clock.sleep(2 * archiveDelayMs)
  assert.ok(promised()! > site.recoveredAt)
}

test('a recovered shard is not called restorable before the shards of its transactions are', () =>
  withLife(recoverWhileOneArchiveFails, {
    backend: 'lsm_tree',
    nodes: 3,
    replicas: 3,
    shards: 2,
    workloads: [transactions],
  }))
