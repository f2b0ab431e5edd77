/** Simulated fault schedules that random runs seldom draw. Each writes `second` and returns a machine that must read it. */

import assert from 'node:assert/strict'
import { drainNode } from '@orbitkv/cluster'
import { electAmong, type Machine, registerService, SimulatedCluster } from '@orbitkv/simulation'

type Drill = (cluster: SimulatedCluster, leader: Machine, ...followers: Machine[]) => Promise<Machine>

const put = (machine: Machine, value = 'second') => machine.call(0, 'registers', { key: 'key', value })
const replicaOn = (machine: Machine) => machine.running!.node.replica(0)

export const drills: Readonly<Record<string, Drill>> = {
  async 'the leader dies'({ admin, clock }, leader, a) {
    const recordOf = () => admin.metadata.refresh().then(() => admin.metadata.get('shards', 0)!)
    const { epoch, election } = await recordOf()
    await put(leader)
    leader.crash()
    while ((await recordOf()).election === election) await clock.sleep(100)
    assert.ok((await recordOf()).epoch > epoch, 'two elections have one epoch')
    return a
  },
  async 'a lagging replica runs the election'(_cluster, leader, a, b) {
    b.crash()
    await put(leader)
    leader.crash()
    a.blocked.add('coordinator')
    b.start()
    return b
  },
  async 'the power fails just after an acknowledgement'({ machines }, leader, a, b) {
    a.diskDelayMsMax = b.diskDelayMsMax = 300
    await put(leader)
    for (const machine of machines) machine.crash('drop-all')
    for (const machine of [a, b]) machine.start()
    return a
  },
  async 'a wiped and a lagging replica meet'({ clock }, leader, a, b) {
    b.crash()
    await put(leader)
    leader.crash()
    a.wipe()
    for (const machine of [a, b]) machine.start()
    clock.after(10_000, () => leader.start())
    return b
  },
  async 'a deposed leader wakes up'(cluster, leader, a) {
    cluster.isolate(leader)
    leader.running!.process.pause()
    await cluster.clock.sleep(5000)
    await put(a)
    leader.running!.process.resume()
    cluster.clock.after(1000, () => cluster.heal())
    return leader
  },
  async 'the messages of an old epoch arrive late'(cluster, leader, a, b) {
    const { fence } = replicaOn(leader).status()
    leader.crash()
    await cluster.clock.sleep(5000)
    await put(a)
    const follower = replicaOn(cluster.leaderOf(0) === a ? b : a)
    await assert.rejects(follower.append(fence.election, 0), 'a follower confirmed a deposed leader')
    await assert.rejects(follower.fence(fence), { code: 'replication.fenced' }, 'a replica admitted an old epoch')
    return a
  },
  async "an election overtakes a follower's sync"(cluster, leader, a, b) {
    await cluster.clock.sleep(500)
    cluster.block(leader, a)
    await put(leader)
    const follower = replicaOn(a)
    const { log } = follower.store
    const { bytes } = replicaOn(leader).store.log.read(log.head, 0)!
    leader.crash()
    const elected = Promise.withResolvers<void>()
    const sync = log.sync.bind(log)
    log.sync = () => {
      log.sync = sync
      return elected.promise.then(sync)
    }
    const appended = follower.append(follower.status().fence.election, 0, bytes)
    await electAmong(cluster, 0, [a, b])
    elected.resolve()
    await assert.rejects(appended, 'a follower answered a leader that was deposed during its sync')
    return a
  },
  async 'a leader with an uncommitted entry returns after two elections'(cluster, leader, a, b) {
    cluster.isolate(leader)
    put(leader, 'never committed').catch(() => {})
    await cluster.clock.sleep(100)
    leader.crash('keep-all')
    await cluster.clock.sleep(5000)
    await put(a)
    await electAmong(cluster, 0, [a, b])
    await put(a)
    cluster.heal()
    await cluster.untilHealthy()
    // The end of a process makes the simulation compare the logs.
    b.crash()
    return leader
  },
  async 'a follower has an entry that has not committed'(cluster, leader, a, b) {
    await cluster.clock.sleep(500)
    for (const follower of [a, b]) cluster.block(follower, leader)
    const { committed } = replicaOn(leader).store.log
    const { log } = replicaOn(a).store
    const written = put(leader)
    while (log.durable <= committed) await cluster.clock.sleep(10)
    assert.ok(log.committed <= committed, 'a follower shows an entry that has not committed')
    cluster.heal()
    await written
    return a
  },
  async 'all replicas move to nodes that have just fallen behind'(cluster, leader, a, b) {
    const { clock, admin } = cluster
    const added = [cluster.addMachine(), cluster.addMachine(), cluster.addMachine()]
    for (const machine of added) cluster.block(leader, machine)
    await clock.sleep(1000)
    await Promise.all([leader, a, b].map(({ name }) => drainNode(admin, name)))
    // Long enough that all three lag alike, and so catch up on the same tick.
    await clock.sleep(3000)
    cluster.heal()
    const replica = leader.running!.node.replica(0)
    while (replica.leader?.followers.some(({ state }) => state !== 'in-sync')) await clock.sleep(1)
    for (const machine of added) cluster.block(leader, machine)
    await put(leader)
    await clock.sleep(8000)
    cluster.heal()
    return added[0]
  },
}

export function runDrill(drill: Drill, seed: number): Promise<void> {
  const cluster = new SimulatedCluster({ seed, services: [registerService] })
  return cluster.run(async () => {
    await cluster.untilHealthy()
    await put(cluster.machines[0], 'first')
    const leader = cluster.leaderOf(0)!
    const reader = await drill(cluster, leader, ...cluster.machines.filter((machine) => machine !== leader))
    const { value } = await reader.call(0, 'registers', { key: 'key' }, { idempotent: true, timeoutMs: 60_000 })
    assert.equal(value, 'second', 'a strong read missed an acknowledged write')
  })
}
