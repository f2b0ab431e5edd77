/** Nodes that start from an old snapshot of their disk, and the ordinary events that must not look like that. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { clusterStatus, recoverCluster, requestSplit, verifyShard } from '@orbitkv/cluster'
import type { SimulatedCluster } from './cluster.ts'
import { oldCopyRun, snapshotDisk, unnoticedMsMax } from './old-copies.ts'
import { present, put, scenario, scenarios } from './scenario-suite.ts'

const keys = Array.from({ length: 8 }, (_, index) => `invoice:${index}`)

function simulate(...[name, ...rest]: Parameters<typeof scenario>): void {
  scenario(name, ...rest)
  test(name, scenarios.get(name))
  scenarios.delete(name)
}

function noticed({ trace }: SimulatedCluster): number {
  return trace.filter((line) => line.includes('is an old copy')).length
}

function revisionOf(cluster: SimulatedCluster): number {
  return cluster.leaderOf(0)!.running!.node.replica(0).store.publishedRevision
}

async function split(cluster: SimulatedCluster, parent: number, first: number): Promise<void> {
  const { admin, clock } = cluster
  await admin.metadata.refresh()
  await requestSplit(admin, { parent, first })
  while (admin.config.split !== undefined) await clock.sleep(200).then(() => admin.metadata.refresh())
  await cluster.untilHealthy()
}

async function putAllBack(cluster: SimulatedCluster, snapshots: readonly (() => void)[]): Promise<void> {
  for (const machine of cluster.machines) await machine.stop()
  cluster.checksInvariants = false
  for (const putBack of snapshots) putBack()
  cluster.heal()
  await cluster.clock.sleep(8000)
  await cluster.admin.metadata.refresh()
  assert.equal(cluster.leaderOf(0), undefined, 'the old copies do not serve')
  assert.equal((await clusterStatus(cluster.admin)).health, 'unavailable')
  assert.ok(cluster.trace.some((line) => line.includes('wait for orbit cluster recover')))
  await assert.rejects(recoverCluster(cluster.admin, { peers: [], acceptDataLoss: false }), {
    code: 'cluster.majority_lost',
  })
  await recoverCluster(cluster.admin, { peers: [], acceptDataLoss: true })
  await cluster.verify()
}

for (const evidence of ['a start', 'a stop', 'writes']) {
  simulate(
    `a copy from before ${evidence} waits for the node that has the writes, even if it starts twice`,
    async (cluster, intact, reverted, behind) => {
      const { clock } = cluster
      await behind.stop()
      await clock.sleep(unnoticedMsMax)
      if (evidence === 'a start') reverted.crash('keep-all')
      const putBack = snapshotDisk(reverted)
      reverted.start()
      for (const key of keys) await put(intact, [key])
      if (evidence === 'writes') await clock.sleep(unnoticedMsMax)
      intact.crash('keep-all')
      if (evidence === 'a stop') await reverted.stop()
      putBack()
      behind.start()
      for (let starts = 0; starts < 2; starts++) {
        reverted.crash('drop-all')
        reverted.start()
        await clock.sleep(6000)
        assert.deepEqual([cluster.leaderOf(0)?.name, cluster.leaderOf(1)?.name], [undefined, undefined])
      }
      intact.start()
      await cluster.verify()
      assert.deepEqual([await present(reverted, keys), noticed(cluster)], [keys, 1])
    },
    { shards: 2, workers: [2] },
  )
}

simulate('an old copy and the leader need no third node', async (cluster, leader, reverted, gone) => {
  const putBack = snapshotDisk(reverted)
  await gone.stop()
  await put(leader, keys)
  await reverted.stop()
  putBack()
  await cluster.clock.sleep(5000)
  reverted.start()
  await cluster.clock.sleep(5000)
  assert.deepEqual([await present(reverted, keys), noticed(cluster)], [keys, 1])
})

simulate(
  'an old copy does not follow a leader that it has helped to depose',
  async (cluster, deposed, reverted, other) => {
    const { clock } = cluster
    const putBack = snapshotDisk(reverted)
    deposed.blocked.add('coordinator')
    deposed.running!.process.pause()
    await clock.sleep(5000)
    await put(other, keys)
    await clock.sleep(unnoticedMsMax)
    other.crash('keep-all')
    reverted.crash('keep-all')
    putBack()
    reverted.start()
    await clock.sleep(3000)
    deposed.running!.process.resume()
    await assert.rejects(put(deposed, ['in the old epoch']))
    cluster.heal()
    await cluster.verify()
    assert.deepEqual(await present(deposed, keys), keys)
  },
)

for (const nodes of [1, 3]) {
  simulate(
    `all of ${nodes} nodes are put back together, and wait until an operator accepts the loss`,
    async (cluster, leader) => {
      await put(leader, keys)
      const snapshots = cluster.machines.map(snapshotDisk)
      const { metadata } = cluster.admin
      for (let round = 1; round <= 2; round++) {
        await put(leader, ['later'])
        const issued = revisionOf(cluster)
        await metadata.refresh()
        const { members } = metadata.get('shards', 0)!
        await putAllBack(cluster, snapshots)
        assert.deepEqual([await present(leader, [...keys, 'later']), noticed(cluster)], [keys, round * nodes])
        assert.ok(revisionOf(cluster) > issued, 'no revision is issued twice')
        await metadata.refresh()
        assert.deepEqual(metadata.get('shards', 0)!.members, members, 'no replica is sent again')
      }
    },
    { nodes },
  )
}

for (const nodes of [1, 3, 4]) {
  simulate(
    `shards that were split off after the copies of ${nodes} nodes inherit their keys`,
    async (cluster, leader) => {
      await put(leader, keys)
      const snapshots = cluster.machines.map(snapshotDisk)
      await split(cluster, 0, 4096)
      await split(cluster, 1, 8192)
      await putAllBack(cluster, snapshots)
      assert.deepEqual(await present(leader, keys), keys)
    },
    { nodes },
  )
}

simulate(
  'verify notices the keys of a parent that has gone back unnoticed',
  async (cluster, node) => {
    const { admin, clock } = cluster
    await put(node, keys)
    await node.stop()
    const putBack = snapshotDisk(node)
    node.start()
    await cluster.untilHealthy()
    await split(cluster, 0, 4096)
    assert.equal((await verifyShard(admin, 0)).result, 'ok')
    await node.stop()
    cluster.checksInvariants = false
    putBack()
    await admin.metadata.refresh()
    for (const directory of admin.metadata.all('counters').keys()) await admin.metadata.deleteCounter(directory)
    node.start()
    await clock.sleep(8000)
    await admin.metadata.refresh()
    const { result, replicas } = await verifyShard(admin, 0)
    assert.deepEqual([result, /as shard 1 does/.test(replicas[0].problem!)], ['overlapping', true])
  },
  { nodes: 1 },
)

for (const event of ['an outage of the coordinator', 'a restore of the coordinator', 'a full disk']) {
  simulate(`after ${event} and a power cut, two of three nodes serve`, async (cluster, leader, second, third) => {
    const { coordinator, clock } = cluster
    const { revision } = coordinator
    coordinator.isDown = event.includes('outage')
    for (const key of keys) await put(leader, [key]).then(() => clock.sleep(1500))
    for (const machine of cluster.machines) machine.crash('drop-all')
    coordinator.isDown = false
    if (event.includes('restore')) coordinator.restore(revision)
    if (event.includes('full')) second.setFreeBytes(0)
    second.start()
    third.start()
    await clock.sleep(3000)
    second.repairDisk()
    await clock.sleep(5000)
    assert.deepEqual([await present(second, keys), noticed(cluster)], [keys, 0])
  })
}

simulate('a node raises its counter about every 5 seconds, and never while it is idle', async (cluster, leader) => {
  const { coordinator, clock } = cluster
  const before = coordinator.revision
  for (let count = 0; count < 100; count++) await put(leader, keys).then(() => clock.sleep(200))
  await clock.sleep(unnoticedMsMax)
  const { revision } = coordinator
  assert.ok(revision - before >= 3 * 3 && revision - before <= 3 * 7, `${revision - before} writes`)
  const { directorySyncs } = leader.disk.counts
  await clock.sleep(30_000)
  assert.deepEqual([coordinator.revision, leader.disk.counts.directorySyncs], [revision, directorySyncs])
})

simulate(
  'raises become rare while nobody compacts a long history, and the node warns once',
  async (cluster, leader) => {
    const { coordinator, clock } = cluster
    const raisesIn = async (seconds: number): Promise<number> => {
      const before = coordinator.revision
      for (let count = 0; count < seconds; count++) await put(leader, ['key']).then(() => clock.sleep(1000))
      return coordinator.revision - before
    }
    coordinator.skip(250_000)
    await raisesIn(15)
    assert.equal(await raisesIn(30), 0)
    assert.equal(cluster.trace.filter((line) => line.includes('etcd keeps a long history')).length, 3)

    coordinator.compactedTo = coordinator.revision
    assert.ok((await raisesIn(30)) >= 3 * 3)
  },
)

for (const seed of seedsFor('old copies', { kept: [], fresh: 4 })) {
  test(`an old copy amid random faults loses no write (seed ${seed})`, async () => {
    assert.ifError((await oldCopyRun(seed)).failure)
  })
}
