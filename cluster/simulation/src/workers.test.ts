/** Nodes with several workers, whose number changes at restarts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { clusterStatus, drainNode, recoverCluster, removeNode, shardsOn } from '@orbitkv/cluster'
import type { SimulatedCluster } from './cluster.ts'
import { present, put, scenario, scenarios, until } from './scenario-suite.ts'

const keys = Array.from({ length: 40 }, (_, index) => `key:${index}`)
const options = { shards: 6, workers: [2] }

/** The number of shards that each worker of each machine leads. */
function leaderCounts({ machines }: SimulatedCluster): string {
  const counts = machines.flatMap(({ workers }) =>
    workers.map(({ host }) => host.shards.filter(({ role }) => role === 'leader').length),
  )
  return counts.join()
}

scenario(
  'every worker leads a shard, and another number of workers copies no data',
  async (cluster, leader) => {
    await until(cluster, () => leaderCounts(cluster) === '1,1,1,1,1,1')
    await put(leader, keys)
    const members = (): unknown =>
      Array.from(cluster.admin.metadata.all('shards').values(), (one) => one.members.toSorted())
    await cluster.untilHealthy()
    const before = members()
    for (const count of [3, 1, 2]) {
      cluster.workers = [count]
      for (const machine of cluster.machines) machine.crash()
      for (const machine of cluster.machines) machine.start()
      const { nodes } = await cluster.untilHealthy()
      assert.deepEqual(
        nodes.map(({ workers }) => workers),
        [count, count, count],
      )
      assert.deepEqual(await present(leader, keys), keys)
    }
    assert.deepEqual(members(), before)
  },
  options,
)

for (const index of [0, 1]) {
  scenario(
    `the shards of a stuck worker ${index} get other leaders, and those of the next worker keep theirs`,
    async (cluster, machine, other) => {
      await until(cluster, () => leaderCounts(cluster) === '1,1,1,1,1,1')
      const [stuck, running] = [index, 1 - index].map((worker) => machine.workers[worker])
      const kept = running.host.shards.find(({ role }) => role === 'leader')!
      stuck.process.pause()
      await cluster.clock.sleep(10_000)
      await put(other, keys)
      assert.equal(running.host.shard(kept.id), kept)
    },
    // Worker 0 renews the lease, and a node that is lost hands over all its shards.
    { ...options, node: { replaceAfterMs: 60_000 } },
  )
}

scenario(
  'a node is drained and removed as a whole',
  async (cluster, leaving, other) => {
    await put(leaving, keys)
    cluster.addMachine()
    await cluster.clock.sleep(1000)
    await drainNode(cluster.admin, leaving.name)
    while (shardsOn(cluster.admin, leaving.name).length > 0) await cluster.untilHealthy()
    await removeNode(cluster.admin, leaving.name)
    await until(cluster, () => leaving.running === undefined)
    assert.equal((await clusterStatus(cluster.admin)).nodes.length, 3)
    assert.deepEqual(await present(other, keys), keys)
  },
  options,
)

scenario(
  'nodes that cannot join report the replicas of all workers to a recovery',
  async (cluster, leader) => {
    await put(leader, keys)
    for (const machine of cluster.machines) machine.crash()
    cluster.coordinator.restore(0)
    for (const machine of cluster.machines) machine.start()
    await cluster.clock.sleep(3000)
    const peers = [{ host: leader.name, port: 7390 }]
    const shards = await recoverCluster(cluster.admin, { peers, acceptDataLoss: false })
    assert.deepEqual(
      shards.map(({ action }) => action),
      Array(6).fill('rebuilt'),
    )
    await cluster.untilHealthy()
    assert.deepEqual(await present(leader, keys), keys)
  },
  options,
)

for (const [name, run] of scenarios) test(name, run)
