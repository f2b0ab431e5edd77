/** A coordinator that is restored from a backup which predates what the nodes know. */

import assert from 'node:assert/strict'
import { checkCoordinator, clusterStatus, drainNode, recoverCluster, requestSplit, shardsOn } from '@orbitkv/cluster'
import { readStateFile, writeStateFile } from '@orbitkv/replication'
import { clusterVersionMax } from '@orbitkv/routing'
import type { SimulatedCluster } from './cluster.ts'
import type { Machine } from './machine.ts'
import { diagnosis, present, put, scenario, until } from './scenario-suite.ts'
import { electAmong } from './sudden-election.ts'

const keys = Array.from({ length: 20 }, (_, index) => `key:${index}`)
const nodeFile = '/data/node.json'
const recover = ({ admin }: SimulatedCluster) => recoverCluster(admin, { peers: [], acceptDataLoss: false })
const ownership = ({ running }: Machine) => running?.host.shard(0)?.ownership

async function split(cluster: SimulatedCluster, parent = 0, first = 8192): Promise<void> {
  await requestSplit(cluster.admin, { parent, first })
  await cluster.untilHealthy()
}

async function assertRecovers(cluster: SimulatedCluster): Promise<void> {
  await recover(cluster)
  await cluster.verify()
  for (const machine of cluster.machines) assert.deepEqual(await present(machine, keys), keys)
  await put(cluster.machines[0], keys)
}

/**
 * Returns a function that restarts every node with the coordinator and node.json as they are at this call. A restore
 * leaves nodes of cluster version 1 in that state.
 */
function amnesia(cluster: SimulatedCluster): () => Promise<void> {
  const { machines, coordinator } = cluster
  const { revision } = coordinator
  const states = machines.map(({ disk }) => readStateFile<object>(disk, nodeFile, clusterVersionMax)!)
  return async () => {
    for (const machine of machines) machine.crash('keep-all')
    coordinator.restore(revision)
    for (const machine of machines) machine.start()
    await Promise.all(machines.map(({ disk }, index) => writeStateFile(disk, nodeFile, states[index])))
    for (const machine of machines) machine.crash('keep-all')
    coordinator.restore(revision)
    cluster.heal()
    await cluster.clock.sleep(8000)
  }
}

scenario('nodes keep a split that the coordinator lost, also across a restart', async (cluster, leader) => {
  const { coordinator, machines, clock, admin } = cluster
  await put(leader, keys)
  const { revision } = coordinator
  await split(cluster)
  coordinator.restore(revision)
  await clock.sleep(5000)
  assert.deepEqual(await present(leader, keys), keys)
  assert.deepEqual(
    (await diagnosis(cluster)).slice(1),
    machines.map(({ name }) => `${name} coordinator-outdated`),
  )
  await assert.rejects(checkCoordinator(admin), { code: 'coordinator.outdated' })
  for (const machine of machines) machine.crash()
  cluster.heal()
  await clock.sleep(5000)
  await assertRecovers(cluster)
  await checkCoordinator(admin)
})

scenario(
  'nodes keep a change of users that the coordinator lost, and take no other meanwhile',
  async (cluster, a, b) => {
    const [first, second] = [a, b].map(({ running }) => running!.node.shared)
    await first.swap('users', 'old password', 0)
    const { revision } = cluster.coordinator
    await first.swap('users', 'new password', 1)
    await cluster.clock.sleep(1000)
    cluster.coordinator.restore(revision)
    await cluster.clock.sleep(5000)
    assert.equal(second.read('users')?.text, 'new password')
    assert.equal((await diagnosis(cluster))[0], 'degraded')
    await assert.rejects(second.swap('users', 'another', 1), { code: 'coordinator.outdated' })
    await recover(cluster)
    await cluster.untilHealthy()
    assert.equal(cluster.admin.metadata.get('shared', 'users')?.text, 'new password')
    assert.equal(await second.swap('users', 'another', 2), true)
  },
)

scenario(
  'a drain that the coordinator lost is restored with its moves',
  async (cluster, leader) => {
    await put(leader, keys)
    const { revision } = cluster.coordinator
    await drainNode(cluster.admin, leader.name)
    await cluster.untilHealthy()
    cluster.coordinator.restore(revision)
    await cluster.clock.sleep(5000)
    await assertRecovers(cluster)
    assert.equal(cluster.admin.metadata.get('nodes', leader.name)?.state, 'draining')
    assert.deepEqual(shardsOn(cluster.admin, leader.name), [])
  },
  { nodes: 4 },
)

scenario('splits that no node remembers show as unserved slots, and are found in the logs', async (cluster, leader) => {
  await put(leader, keys)
  const forget = amnesia(cluster)
  await split(cluster)
  await split(cluster, 1, 12_000)
  await forget()
  // The parent's record is older than its replicas too. With that repaired, only the slots can tell.
  const { fence } = leader.running!.node.replica(0).status()
  await cluster.admin.metadata.refresh()
  await cluster.admin.metadata.update('shards', 0, (record) => ({ ...record!, ...fence }))
  await until(cluster, () => cluster.leaderOf(0))
  const { health, unservedSlots } = await clusterStatus(cluster.admin)
  assert.deepEqual([health, unservedSlots], ['unavailable', [{ first: 8192, last: 16_383 }]])
  await assertRecovers(cluster)
  assert.deepEqual(
    cluster.admin.config.slots.ranges.map(({ first }) => first),
    [0, 8192, 12_000],
  )
})

scenario('a split that no node remembers is finished if its parent has thawed', async (cluster, leader, ...others) => {
  await put(leader, keys)
  const forget = amnesia(cluster)
  await requestSplit(cluster.admin, { parent: 0, first: 8192 })
  await until(cluster, () => ownership(leader)?.freeze, 0.2)
  for (const machine of others) machine.blocked.add('coordinator')
  await until(cluster, () => ownership(leader)?.last === 8191, 0.2)
  leader.blocked.add('coordinator')
  await cluster.clock.sleep(50)
  await forget()
  assert.notEqual((await clusterStatus(cluster.admin)).unservedSlots.length, 0)
  // Cancelling the split now would delete the only copies of those slots.
  await assert.rejects(checkCoordinator(cluster.admin), { code: 'coordinator.outdated' })
  await assertRecovers(cluster)
  assert.equal(cluster.admin.config.slots.ranges.length, 2)
})

for (const [step, isReached] of Object.entries({
  copying: ({ running }: Machine) => running!.node.replicas.get(2)?.store.log.head,
  frozen: (leader: Machine) => ownership(leader)?.freeze,
})) {
  scenario(
    `a lost split that was ${step} is not mistaken for the next one, which gets its attempt`,
    async (cluster, leader, other) => {
      const { admin, coordinator } = cluster
      await put(leader, keys)
      const { revision } = coordinator
      // The parent cannot freeze while one node knows nothing of the split.
      if (step === 'copying') other.blocked.add('coordinator')
      await requestSplit(admin, { parent: 0, first: 4000 })
      await until(cluster, () => isReached(leader), 0.2)
      for (const machine of cluster.machines) machine.blocked.add('coordinator')
      coordinator.restore(revision)
      await requestSplit(admin, step === 'frozen' ? { parent: 0, first: 2000 } : { parent: 1, first: 12_000 })
      // Nor may it freeze later, for a split that only it still believes in.
      leader.blocked.delete('coordinator')
      if (step === 'copying') await leader.running!.node.client.metadata.refresh()
      cluster.heal()
      await cluster.verify()
      assert.deepEqual(await present(leader, keys), keys)
    },
    { shards: 2 },
  )
}

scenario('a parent that missed the publication of its split does not take the slots back', async (cluster, leader) => {
  const { coordinator, clock } = cluster
  await put(leader, keys)
  await requestSplit(cluster.admin, { parent: 0, first: 8192 })
  await until(cluster, () => ownership(leader)?.freeze, 0.2)
  const { revision } = coordinator
  await until(cluster, () => coordinator.revision > revision, 0.2)
  leader.blocked.add('coordinator')
  await until(cluster, () => cluster.leaderOf(1) !== undefined)
  coordinator.restore(revision)
  cluster.heal()
  await clock.sleep(8000)
  assert.ok(ownership(leader)?.freeze !== undefined || ownership(leader)?.last === 8191, 'two shards own the slots')
  await assertRecovers(cluster)
})

scenario(
  'a majority follows an election that the coordinator lost, whose epoch is issued again',
  async (cluster, former, ...others) => {
    const { admin, clock, coordinator } = cluster
    await put(former, keys.slice(1))
    const { revision } = coordinator
    for (const other of others) {
      cluster.block(former, other)
      cluster.block(other, former)
    }
    await until(cluster, () => cluster.leaderOf(0) !== former && cluster.leaderOf(0))
    await put(others[0], keys.slice(0, 1))
    const lost = others[0].running!.node.replica(0).status().fence
    coordinator.restore(revision)
    await electAmong(cluster, 0, [former])
    cluster.heal()
    await clock.sleep(10_000)
    assert.deepEqual(await diagnosis(cluster), [
      'unavailable',
      ...others.map(({ name }) => `${name} coordinator-outdated`),
    ])
    const advice = new RegExp(`shard 0 follows an election of epoch ${lost.epoch} .* run orbit cluster recover`)
    const { nodes } = await clusterStatus(admin)
    for (const { name } of others) {
      assert.match(nodes.find(({ id }) => id === name)!.problems[0].text, advice)
      assert.match(cluster.trace.filter((line) => line.includes(` ${name}: `)).join('\n'), advice)
    }
    // The replica that agrees with the coordinator answers the recovery first.
    for (const { running } of others) running!.process.pause()
    clock.after(400, () => cluster.heal())
    await assertRecovers(cluster)
  },
)
