/** Read leases: what they save, and the schedules in which each of their rules is all that prevents a stale read. */

import assert from 'node:assert/strict'
import { drainNode, requestTransfer } from '@orbitkv/cluster'
import type { SimulatedCluster } from './cluster.ts'
import type { Machine } from './machine.ts'
import { present, put, scenario, until } from './scenario-suite.ts'
import { electAmong } from './sudden-election.ts'

const holdMs = 800

const leaderOn = (machine: Machine) => machine.running?.node.replicas.get(0)?.leader

/** What a strong read on this machine finds within 10 ms. */
function readNow({ clock }: SimulatedCluster, machine: Machine, key: string): Promise<string> {
  const read = present(machine, [key]).then(
    (found) => (found.length > 0 ? 'present' : 'absent'),
    () => 'refused',
  )
  return Promise.race([read, clock.sleep(10).then(() => 'waits')])
}

/** Gives the leader the slowest clock and its followers the fastest. */
async function driftApart(cluster: SimulatedCluster, leader: Machine): Promise<void> {
  for (const machine of cluster.machines) {
    machine.crash('keep-all')
    machine.clockRate = machine === leader ? 0.8 : 1.25
  }
  cluster.heal()
  await until(cluster, () => cluster.leaderOf(0) === leader)
  await cluster.untilHealthy()
  await put(leader, ['old'])
}

/** Elects another leader behind the back of the old one, and writes the key `new` there. */
async function depose(cluster: SimulatedCluster, leader: Machine, others: Machine[]): Promise<void> {
  cluster.isolate(leader)
  // The election must not outlast a lease by chance.
  cluster.coordinator.hasSlowMessages = false
  // The nodes may start an election of their own meanwhile.
  electAmong(cluster, 0, others).catch(() => {})
  await until(cluster, () => others.includes(cluster.leaderOf(0)!), 1)
  await put(others[0], ['new'])
}

async function assertNotStale(cluster: SimulatedCluster, machine: Machine): Promise<void> {
  assert.notEqual(await readNow(cluster, machine, 'new'), 'absent')
}

scenario('a leader reads committed keys by itself until its lease ends', async (cluster, leader) => {
  await put(leader, ['old'])
  cluster.isolate(leader)
  put(leader, ['pending']).catch(() => {})
  await cluster.clock.sleep(1)
  assert.equal(await readNow(cluster, leader, 'old'), 'present')
  assert.equal(await readNow(cluster, leader, 'never written'), 'absent')
  assert.equal(await readNow(cluster, leader, 'pending'), 'waits')
  await cluster.clock.sleep(holdMs)
  assert.equal(await readNow(cluster, leader, 'old'), 'waits')
})

scenario('a slow leader is deposed by fast followers', async (cluster, leader, ...others) => {
  await driftApart(cluster, leader)
  await depose(cluster, leader, others)
  await assertNotStale(cluster, leader)
})

scenario('a leader is deposed while it is suspended', async (cluster, leader, ...others) => {
  leader.running!.process.suspend()
  await depose(cluster, leader, others)
  leader.running!.process.resume()
  await assertNotStale(cluster, leader)
})

scenario('confirmations reach a leader after it was deposed', async (cluster, leader, ...others) => {
  await driftApart(cluster, leader)
  for (const other of others) cluster.block(other, leader)
  await cluster.clock.sleep(200)
  await depose(cluster, leader, others)
  leader.blocked.delete(others.find((other) => other !== cluster.leaderOf(0))!.name)
  leader.running!.process.updateConnections()
  await cluster.clock.sleep(10)
  await assertNotStale(cluster, leader)
})

scenario('the only follower that confirmed the lease restarts', async (cluster, leader, a, b) => {
  await driftApart(cluster, leader)
  cluster.block(leader, b)
  await cluster.clock.sleep(holdMs)
  await put(leader, ['old'])
  cluster.firewall(leader, a)
  a.crash('keep-all')
  a.start()
  await until(
    cluster,
    () => a.running!.host.shard(0) !== undefined && a.running!.host.router.locator === a.running!.node,
    1,
  )
  await cluster.clock.sleep(5)
  assert.ok(leaderOn(leader)!.hasLease(), 'the restart is quicker than the lease')
  await depose(cluster, leader, [a, b])
  await assertNotStale(cluster, leader)
})

scenario('a release of an earlier epoch arrives late', async (cluster, leader, ...others) => {
  await driftApart(cluster, leader)
  cluster.isolate(leader)
  await cluster.clock.sleep(10)
  for (const { name } of others) await cluster.admin.replicasOf(0)(name, 'release', 'an earlier election')
  await depose(cluster, leader, others)
  await assertNotStale(cluster, leader)
})

scenario('a leader is cut off in the middle of a handover', async (cluster, leader, ...others) => {
  await put(leader, ['old'])
  for (const other of others) cluster.block(other, leader)
  put(leader, ['pending']).catch(() => {})
  await cluster.clock.sleep(10)
  // The handover starts just after a heartbeat, so that no other renews the followers' hold before the cut.
  const { progress } = leaderOn(leader)!
  const { round } = progress
  await until(cluster, () => progress.round > round, 1)
  await cluster.clock.sleep(10)
  void leader.running!.node.replica(0).resign()
  await cluster.clock.sleep(10)
  await depose(cluster, leader, others)
  await assertNotStale(cluster, leader)
})

scenario(
  'a merged heartbeat goes on after one of its shards has another leader',
  async (cluster, leader, ...others) => {
    const leaders = () => [...leader.running!.node.replicas.values()].flatMap((replica) => replica.leader ?? [])
    await until(cluster, () => leaders().length === 2 && leaderOn(leader)?.hasLease())
    const deposed = leaderOn(leader)!
    const kept = leaders().find((one) => one !== deposed)!
    // The old leader still calls its followers, but the new one cannot tell it of the election.
    for (const other of others) cluster.firewall(other, leader)
    await electAmong(cluster, 0, others)
    await cluster.clock.sleep(holdMs / 2)
    assert.deepEqual([deposed.hasLease(), kept.hasLease()], [false, true])
  },
  { shards: 6 },
)

scenario('a handover and a replica change end the lease, and do not wait it out', async (cluster, leader, a) => {
  const longestGapMs = async (isDone: () => boolean): Promise<number> => {
    let gapMs = 0
    let longestMs = 0
    for (; !isDone(); await cluster.clock.sleep(10)) {
      gapMs = cluster.leaderOf(0) === undefined ? gapMs + 10 : 0
      longestMs = Math.max(longestMs, gapMs)
    }
    return longestMs
  }
  await requestTransfer(cluster.admin, 0, a.name)
  const transferMs = await longestGapMs(() => cluster.leaderOf(0) === a)
  assert.ok(transferMs < holdMs / 4, `a transfer leaves the shard without a leader for ${transferMs} ms`)
  cluster.addMachine()
  await cluster.clock.sleep(1000)
  await drainNode(cluster.admin, leader.name)
  const drainMs = await longestGapMs(() => !leader.running!.node.replicas.has(0))
  assert.ok(drainMs < holdMs / 4, `a drain leaves the shard without a leader for ${drainMs} ms`)
})

scenario('a change of slots ends local reads until it has committed', async (cluster, leader) => {
  const { host } = leader.running!
  await put(leader, ['old'])
  cluster.isolate(leader)
  host.changeOwnership(host.shard(0)!, () => ({ first: 0, last: 16_383, isSwept: true })).catch(() => {})
  assert.equal(await readNow(cluster, leader, 'old'), 'waits')
  assert.ok(leaderOn(leader)!.hasLease())
})

const asked = { readLeases: undefined as boolean | undefined }

scenario(
  'a cluster that was created without leases takes them only on request',
  async (cluster) => {
    const hasLeaseWith = async (readLeases: boolean | undefined): Promise<boolean> => {
      asked.readLeases = readLeases
      for (const machine of cluster.machines) machine.crash('keep-all')
      cluster.heal()
      await cluster.untilHealthy()
      return leaderOn(cluster.leaderOf(0)!)!.hasLease()
    }
    await cluster.admin.metadata.update('cluster', 'config', (config) => ({ ...config!, readLeases: undefined }))
    assert.deepEqual([await hasLeaseWith(true), await hasLeaseWith(undefined)], [true, false])
  },
  { node: asked },
)

scenario(
  'with leases turned off, every strong read needs a round',
  async (cluster, leader) => {
    await put(leader, ['old'])
    cluster.isolate(leader)
    assert.equal(await readNow(cluster, leader, 'old'), 'waits')
  },
  { node: { readLeases: false } },
)
