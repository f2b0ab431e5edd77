/** Simulated fault schedules that random runs seldom draw. Each writes `second` and returns a machine that must read it. */

import assert from 'node:assert/strict'
import { drainNode } from '@orbitkv/cluster'
import { type Machine, registerService, SimulatedCluster } from '@orbitkv/simulation'

type Drill = (cluster: SimulatedCluster, leader: Machine, ...followers: Machine[]) => Promise<Machine>

const put = (machine: Machine, value = 'second') => machine.call(0, 'registers', { key: 'key', value })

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
