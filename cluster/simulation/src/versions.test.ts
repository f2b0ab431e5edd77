/** The cluster's version during an upgrade. A node that knows only `clusterVersionMin` stands for the last release. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { clusterStatus, removeNode, shardsOn } from '@orbitkv/cluster'
import { readStateFile } from '@orbitkv/replication'
import { clusterVersionMin as last, clusterVersionMax as next, SlotMap } from '@orbitkv/routing'
import { type Machine, registerService, SimulatedCluster } from './index.ts'

function clusterAt(...versions: number[]) {
  const cluster = new SimulatedCluster({ seed: 1, services: [registerService], nodes: 0 })
  Object.assign(cluster.initial, { size: versions.length })
  const releases = versions.map((clusterVersionMax) => ({ clusterVersionMax }))
  for (const release of releases) cluster.addMachine(release)
  const restart = async (index: number, version: number) => {
    await cluster.machines[index].stop()
    releases[index].clusterVersionMax = version
    cluster.machines[index].start()
    await cluster.clock.sleep(3000)
  }
  return { cluster, restart, recorded: async () => (await clusterStatus(cluster.admin)).version }
}

const seenBy = ({ running }: Machine) => running!.host.router.clusterVersion
const failureOf = ({ failure }: Machine) => (failure as { code?: string } | undefined)?.code

test('the version rises when the last node is upgraded, and not for one that was rolled back or is down', async () => {
  const { cluster, restart, recorded } = clusterAt(last, last, last)
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await restart(0, next)
    await restart(1, next)
    await restart(0, last)
    await restart(2, next)
    const { version, nodes } = await cluster.untilHealthy()
    assert.deepEqual([version, ...nodes.map((node) => node.version)], [last, last, next, next])
    await cluster.machines[0].stop()
    await cluster.clock.sleep(10_000)
    assert.equal(await recorded(), last)
    assert.deepEqual(cluster.machines.slice(1).map(seenBy), [last, last])
    await restart(0, next)
    assert.equal(await recorded(), next)
    assert.deepEqual(cluster.machines.map(seenBy), [next, next, next])

    cluster.machines[1].crash()
    cluster.machines[1].start()
    assert.equal(seenBy(cluster.machines[1]), next, 'a node knows the version before it opens its replicas')
    await assert.rejects(restart(2, last), { code: 'replication.newer_format' })
  })
})

test('removing an old node completes the upgrade, and an old node cannot join afterwards', async () => {
  const { cluster, restart, recorded } = clusterAt(last, last, last, last)
  await cluster.run(async () => {
    await cluster.untilHealthy()
    for (const index of [0, 1, 2]) await restart(index, next)
    await cluster.machines[3].stop()
    await removeNode(cluster.admin, 'n4')
    await cluster.clock.sleep(3000)
    assert.equal(await recorded(), next)
    const late = cluster.addMachine({ clusterVersionMax: last })
    await cluster.clock.sleep(3000)
    assert.equal(failureOf(late), 'cluster.node_too_old')
  })
})

test('a new cluster has the newest version before its other founders have joined', async () => {
  const { cluster, recorded } = clusterAt(next)
  Object.assign(cluster.initial, { size: 3 })
  await cluster.run(async () => {
    await cluster.clock.sleep(1000)
    assert.deepEqual([await recorded(), seenBy(cluster.machines[0])], [next, next])
  })
})

test('replicas move off a node that announces no version', async () => {
  const { cluster, recorded } = clusterAt(next, next, next, next)
  await cluster.run(async () => {
    await cluster.untilHealthy()
    // The first release does not check the version when it joins.
    const { metadata } = cluster.admin
    const node = cluster.leaderOf(0)!.name
    await metadata.update('live', node, (live) => ({ ...live!, clusterVersionMax: undefined }))
    await cluster.untilHealthy()
    assert.deepEqual(shardsOn(cluster.admin, node), [])
    assert.equal(await recorded(), next)
  })
})

/** The records of a cluster at a version below the oldest supported one, in which the node `other` is live. */
async function withOldRecords(stored: number | undefined, other: number | undefined, run: Scenario): Promise<void> {
  const { cluster } = clusterAt()
  await cluster.run(async () => {
    const { metadata } = cluster.admin
    const config = { id: 'id', size: 3, replicas: 3, slots: SlotMap.even(1).toJSON(), clusterVersion: stored }
    await metadata.update('cluster', 'config', () => config)
    const lease = await cluster.coordinator.connect(cluster.clock).grant(60_000)
    const live = { directory: 'd', address: 'other:1', clusterVersionMax: other }
    await metadata.swap('live', 'other', undefined, live, lease)
    await run(cluster, cluster.addMachine(), () => cluster.coordinator.connect(cluster.clock).revoke(lease))
  })
}

type Scenario = (cluster: SimulatedCluster, machine: Machine, endOther: () => Promise<void>) => Promise<void>

async function assertMigrated(cluster: SimulatedCluster, machine: Machine): Promise<void> {
  await cluster.clock.sleep(3000)
  const { path } = machine
  const saved = readStateFile<{ cluster: { clusterVersion: number } }>(machine.disk, `${path}/node.json`, last)!
  const { version } = await clusterStatus(cluster.admin)
  assert.deepEqual([version, saved.cluster.clusterVersion, seenBy(machine)], [last, last, last])
  assert.throws(() => readStateFile(machine.disk, `${path}/node.json`, last - 1), { code: 'replication.newer_format' })
}

for (const stored of [undefined, last - 1]) {
  test(`a node raises the stored version ${stored ?? 1} at once beside the last release`, () =>
    withOldRecords(stored, last, assertMigrated))

  test(`a node leaves the stored version ${stored ?? 1} and refuses to start while an older release is live`, () =>
    withOldRecords(stored, stored, async (cluster, machine) => {
      await cluster.clock.sleep(15_000)
      assert.equal(failureOf(machine), 'cluster.older_node_running')
      assert.equal((await clusterStatus(cluster.admin)).version, stored ?? 1)
    }))
}

test('a node waits for the lease of an older node that has just been killed', () =>
  withOldRecords(last - 1, last - 1, async (cluster, machine, endOther) => {
    await cluster.clock.sleep(2000)
    await endOther()
    await assertMigrated(cluster, machine)
  }))
