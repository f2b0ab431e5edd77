/** `orbit cluster verify` during planned handovers. */

import assert from 'node:assert/strict'
import { verifyCluster } from '@orbitkv/cluster'
import type { SimulatedCluster } from './cluster.ts'
import { put, scenario } from './scenario-suite.ts'

async function verify({ admin }: SimulatedCluster): Promise<unknown[]> {
  const { shards, status } = await verifyCluster(admin, () => {})
  return [...shards.map(({ result }) => result), status.unservedSlots.length]
}

scenario('verify passes wherever a handover falls in it', async (cluster, first) => {
  const resign = () => cluster.leaderOf(0)!.running!.node.replicas.get(0)!.resign()
  const { clock } = cluster
  const startedMs = clock.monotonic()
  await verify(cluster)
  const stepMs = (clock.monotonic() - startedMs) / 20
  for (let step = 0; step < 20; step++) {
    await put(first, [`key${step}`])
    const [results] = await Promise.all([verify(cluster), clock.sleep(step * stepMs).then(resign)])
    assert.deepEqual(results, ['ok', 0], `with the handover at step ${step}`)
    await cluster.untilHealthy()
  }
})

scenario('verify still fails if no leader is elected', async (cluster, leader) => {
  for (const machine of cluster.machines) machine.blocked.add('coordinator')
  await leader.running!.node.replicas.get(0)!.resign()
  assert.deepEqual(await verify(cluster), ['ok', 1])
})
