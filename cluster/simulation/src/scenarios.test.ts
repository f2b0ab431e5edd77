/** What the manual promises about faults and mistakes, one simulated scenario each. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { clusterStatus, drainNode, recoverCluster, removeNode, setReplicas, shardsOn } from '@orbitkv/cluster'
import type { CallOptions } from '@orbitkv/routing'
import { type Machine, peerPort, registerService, SimulatedCluster, type SimulationOptions } from './index.ts'

type Scenario = (cluster: SimulatedCluster, leader: Machine, ...others: Machine[]) => Promise<void>

/** Starts from a healthy cluster whose key holds `first`. */
function scenario(name: string, run: Scenario, options: Partial<SimulationOptions> = {}): void {
  test(name, async (t) => {
    const cluster = new SimulatedCluster({ seed: 1, services: [registerService], ...options })
    await cluster
      .run(async () => {
        await cluster.untilHealthy()
        await put(cluster.machines[0], 'first', { acknowledgement: 'all' })
        const leader = cluster.leaderOf(0)!
        await run(cluster, leader, ...cluster.machines.filter((machine) => machine !== leader))
      })
      .catch((error: unknown) => {
        t.diagnostic(cluster.trace.slice(-30).join('\n'))
        throw error
      })
  })
}

const put = (machine: Machine, value: string, options?: CallOptions) =>
  machine.call(0, 'registers', { key: 'key', value }, options)
const get = async (machine: Machine, options?: CallOptions) =>
  (await machine.call(0, 'registers', { key: 'key' }, { idempotent: true, ...options })).value
const logged = ({ trace }: SimulatedCluster, text: string): number => trace.filter((line) => line.includes(text)).length
const peer = ({ name }: Machine) => ({ host: name, port: peerPort })

async function failureOf({ clock }: SimulatedCluster, machine: Machine): Promise<unknown> {
  while (machine.failure === undefined) await clock.sleep(100)
  return (machine.failure as { code?: string }).code
}

scenario(
  'without a quorum writes fail by name, eventual reads go on, and it recovers unaided',
  async (cluster, leader, a, b) => {
    a.crash()
    b.crash()
    await assert.rejects(put(leader, 'in doubt'), { code: 'routing.outcome_unknown' })
    await assert.rejects(put(leader, 'refused'), { code: 'routing.unavailable' })
    assert.equal(await get(leader, { consistency: 'eventual' }), 'first')
    assert.equal((await clusterStatus(cluster.admin)).health, 'unavailable')
    a.start()
    assert.equal(await get(a), 'in doubt')
  },
)

scenario('level all needs every replica, and level one can be lost unseen', async (cluster, leader, a) => {
  a.running!.process.pause()
  await assert.rejects(put(leader, 'on two', { acknowledgement: 'all' }), { code: 'replication.not_acknowledged' })
  cluster.heal()
  await cluster.untilHealthy()
  const current = cluster.leaderOf(0)!
  cluster.isolate(current)
  await put(current, 'on one', { acknowledgement: 'one' })
  assert.equal(await get(current, { consistency: 'eventual' }), 'on two')
  await cluster.clock.sleep(5000)
  cluster.heal()
  await cluster.verify()
  assert.equal(await get(current), 'on two')
})

scenario('a leader keeps serving while the coordinator is down', async (cluster, _leader, a) => {
  const elections = logged(cluster, 'electing')
  cluster.coordinator.isDown = true
  await cluster.clock.sleep(20_000)
  await put(a, 'second')
  assert.equal(await get(a), 'second')
  cluster.heal()
  await cluster.clock.sleep(10_000)
  assert.equal(logged(cluster, 'electing'), elections)
})

scenario('a follower that is cut off does not depose its leader', async (cluster, leader, a) => {
  const elections = logged(cluster, 'electing')
  cluster.block(leader, a)
  await cluster.clock.sleep(15_000)
  assert.equal(logged(cluster, 'electing'), elections)
})

scenario('a stalled follower is sent a bounded amount, and catches up from a snapshot', async (cluster, leader, a) => {
  const { store } = leader.running!.host.shard(0)!
  const read = store.log.read.bind(store.log)
  let bytesRead = 0
  store.log.read = (after, bytesMax) => {
    const batches = read(after, bytesMax)
    bytesRead += batches?.bytes.length ?? 0
    return batches
  }
  a.running!.process.pause()
  for (let index = 0; index < 128; index++) await put(leader, String(index).padEnd(MiB / 128))
  assert.ok(bytesRead > MiB && bytesRead < 1.25 * MiB, `read ${bytesRead} bytes for two followers`)
  await store.compact()
  cluster.heal()
  await cluster.verify()
  assert.equal(logged(cluster, 'sending a snapshot'), 1)
})

scenario('a graceful stop and a drain fail no request', async (cluster, leader, a, b) => {
  let isDone = false
  const changes = (async () => {
    await leader.stop()
    leader.start()
    cluster.addMachine()
    await cluster.untilHealthy()
    await drainNode(cluster.admin, b.name)
    await cluster.untilHealthy()
    isDone = true
  })()
  for (let index = 0; !isDone; index++) await put(a, String(index))
  await changes
  // The status comes from the leaders, which may be ahead of the records that were read before it.
  await cluster.admin.metadata.refresh()
  assert.deepEqual(shardsOn(cluster.admin, b.name), [])
  await cluster.clock.sleep(1000)
  assert.equal(b.disk.exists('/data/replicas/0'), false)
})

scenario(
  'the replicas of a lost node are rebuilt on the others',
  async (cluster, leader, a) => {
    leader.crash()
    await cluster.verify()
    assert.deepEqual(shardsOn(cluster.admin, leader.name), [])
    assert.equal(await get(a), 'first')
  },
  { nodes: 4, shards: 4 },
)

const losses: Readonly<Record<string, (machine: Machine) => void>> = {
  'its directory': (machine) => machine.wipe(),
  'its fence': ({ disk }) => disk.flipBit('/data/replicas/0/replica.json', 60, 0),
  'its store': ({ disk }) =>
    disk.rename(`/data/replicas/0/${disk.list('/data/replicas/0').at(-1)}`, '/data/replicas/0/gone'),
}
for (const [what, lose] of Object.entries(losses)) {
  scenario(`a replica that lost ${what} does not count until it is rebuilt`, async (cluster, leader, a, b) => {
    b.crash()
    await put(leader, 'second')
    leader.crash()
    a.crash()
    lose(a)
    a.start()
    b.start()
    await assert.rejects(get(b), { code: 'routing.unavailable' })
    leader.start()
    await cluster.verify()
    assert.equal(await get(b), 'second')
  })
}

scenario('a leader whose sync fails is replaced, and rejoins', async (cluster, leader, a) => {
  leader.disk.fail({ operation: 'sync', error: 'failed' })
  await assert.rejects(put(a, 'in doubt'))
  await cluster.verify()
  await put(a, 'second', { acknowledgement: 'all' })
})

scenario('a leader whose disk hangs is replaced, and rejoins', async (cluster, leader, a) => {
  leader.diskDelayMsMax = 3_000_000
  await assert.rejects(put(a, 'in doubt'), { code: 'routing.outcome_unknown' })
  await put(a, 'second')
  assert.notEqual(cluster.leaderOf(0), leader)
  leader.crash()
  cluster.heal()
  await cluster.verify()
})

scenario('a duplicate id and a second seed are refused', async (cluster, leader) => {
  assert.equal(await failureOf(cluster, cluster.addMachine({ nodeId: leader.name })), 'cluster.duplicate_node')
  const seed = { shards: [0], read: () => assert.fail('it must not be read') }
  assert.equal(await failureOf(cluster, cluster.addMachine({ seed })), 'cluster.cannot_seed')
  assert.equal((await cluster.untilHealthy()).nodes.length, 3)
})

scenario('a removed node is refused until it is wiped', async (cluster, _leader, a, b) => {
  await assert.rejects(drainNode(cluster.admin, a.name), { code: 'cluster.too_few_nodes' })
  await assert.rejects(removeNode(cluster.admin, 'nobody'), { code: 'cluster.no_such_node' })
  await a.stop()
  await assert.rejects(removeNode(cluster.admin, b.name), { code: 'cluster.majority_lost' })
  await removeNode(cluster.admin, a.name)
  a.start()
  assert.equal(await failureOf(cluster, a), 'cluster.node_removed')
  a.wipe()
  a.start()
  await cluster.verify()
})

scenario('a directory of another cluster is refused', async (cluster, _leader, a) => {
  a.crash()
  cluster.coordinator.restore(0)
  cluster.addMachine()
  a.start()
  assert.equal(await failureOf(cluster, a), 'coordinator.wrong_cluster')
})

test('a node that found no cluster does not report it lost when its peers have just created it', async () => {
  // Some of these pauses fall between the node's read of the empty coordinator and its question to the peer.
  for (let pauseAtMs = 0; pauseAtMs < 40; pauseAtMs += 3) {
    const cluster = new SimulatedCluster({ seed: 1, services: [registerService], nodes: 2, replicas: 2 })
    await cluster.run(async () => {
      const others = [...cluster.machines]
      for (const machine of others) machine.crash()
      const late = cluster.addMachine({ peers: others.map(peer) })
      await cluster.clock.sleep(pauseAtMs)
      late.running!.process.pause()
      for (const machine of others) machine.start()
      await cluster.clock.sleep(800)
      cluster.heal()
      await cluster.untilHealthy()
    })
    assert.doesNotMatch(cluster.trace.join('\n'), /state_lost|no record of cluster/)
  }
})

scenario('a lost coordinator is rebuilt from restarted nodes, with shared documents', async (cluster, leader, a, b) => {
  assert.equal(await a.running!.node.shared.swap('users', 'ada', 0), true)
  assert.equal(await b.running!.node.shared.swap('users', 'stale', 0), false)
  await cluster.clock.sleep(1000)
  for (const machine of cluster.machines) machine.crash()
  cluster.coordinator.restore(0)
  a.start()
  await cluster.clock.sleep(1000)
  const newcomer = cluster.addMachine({ peers: [peer(a)] })
  const options = { peers: [peer(a)], acceptDataLoss: false }
  await assert.rejects(recoverCluster(cluster.admin, options), { code: 'cluster.majority_lost' })
  b.start()
  await cluster.clock.sleep(1000)
  assert.equal(cluster.coordinator.revision, 0)
  assert.equal((await recoverCluster(cluster.admin, options))[0].action, 'rebuilt')
  leader.start()
  await cluster.verify()
  assert.equal(await get(newcomer), 'first')
  assert.deepEqual(newcomer.running!.node.shared.read('users'), { text: 'ada', version: 1 })
})

scenario(
  'a coordinator restored from a backup reissues no epoch and deletes no replica',
  async (cluster, leader, a) => {
    const { revision } = cluster.coordinator
    const added = cluster.addMachine()
    await cluster.clock.sleep(1000)
    await drainNode(cluster.admin, leader.name)
    await cluster.verify()
    await put(a, 'second')
    const elections = logged(cluster, 'electing')
    cluster.coordinator.restore(revision)
    await cluster.clock.sleep(15_000)
    assert.ok(logged(cluster, 'cluster.coordinator_stale') + logged(cluster, 'coordinator.outdated') > 0)
    assert.equal(logged(cluster, 'electing'), elections)
    assert.equal(added.running!.node.replicas.size, 1)
    await recoverCluster(cluster.admin, { peers: [], acceptDataLoss: false })
    await cluster.verify()
    assert.equal(await get(a), 'second')
  },
)

scenario('a coordinator restored from a backup keeps a raised number of replicas', async (cluster, leader) => {
  const { revision } = cluster.coordinator
  cluster.addMachine()
  await cluster.clock.sleep(1000)
  await setReplicas(cluster.admin, 4)
  await cluster.verify()
  cluster.coordinator.restore(revision)
  await cluster.clock.sleep(5000)
  await recoverCluster(cluster.admin, { peers: [], acceptDataLoss: false })
  await cluster.verify()
  assert.equal((await clusterStatus(cluster.admin)).replicas, 4)
  assert.equal(await get(leader), 'first')
})

scenario(
  'a lost majority restarts only on request, and its return does not undo that',
  async (cluster, leader, a, b) => {
    b.crash()
    await put(leader, 'lost')
    await cluster.clock.sleep(2000)
    await put(leader, 'lost too')
    for (const machine of [leader, a]) await machine.stop()
    b.start()
    await cluster.clock.sleep(1000)
    await assert.rejects(recoverCluster(cluster.admin, { peers: [], acceptDataLoss: false }), {
      code: 'cluster.majority_lost',
    })
    cluster.checksInvariants = false
    assert.equal((await recoverCluster(cluster.admin, { peers: [], acceptDataLoss: true }))[0].action, 'forced')
    for (const acknowledgement of ['quorum', 'all'] as const)
      await assert.rejects(put(b, 'unsafe', { acknowledgement }), { code: 'routing.too_few_copies' })
    assert.equal((await put(b, 'on one copy', { acknowledgement: 'one' })).value, 'first')
    a.start()
    await cluster.clock.sleep(5000)
    assert.equal((await put(b, 'after')).value, 'on one copy')
    cluster.heal()
    await cluster.verify()
    assert.equal(await get(leader, { consistency: 'eventual' }), 'after')
  },
)
