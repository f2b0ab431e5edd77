/** Cancelling a split, and stopping a node during one, on a simulated cluster. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { cancelSplit, recoverCluster, requestSplit } from '@orbitkv/cluster'
import { KvSession, kvService } from '@orbitkv/kv'
import { SimulatedCluster } from './cluster.ts'

const keys = Array.from({ length: 40 }, (_, i) => Buffer.from(`key:${i}`))

function setUp(seed: number, shards = 2) {
  const cluster = new SimulatedCluster({ seed, services: [kvService()], shards })
  const use = <Result>(run: (session: KvSession) => Promise<Result>): Promise<Result> =>
    cluster.machines[0].request((router) => run(new KvSession(router, {})))
  const fill = async (valueBytes: number): Promise<void> => {
    await cluster.untilHealthy()
    for (const key of keys) {
      const mutations = [{ op: 'put', key, value: cluster.random.bytes(valueBytes) }] as const
      await use((session) => session.write({ kind: 'write', conditions: [], mutations }))
    }
  }
  const check = async (firstSlots: number[]): Promise<void> => {
    await cluster.verify()
    assert.deepEqual(
      cluster.admin.config.slots.ranges.map(({ first }) => first),
      firstSlots,
    )
    for (const key of keys) assert.ok(await use((session) => session.get(key)), String(key))
  }
  const until = async (isDone: () => unknown): Promise<void> => {
    while (!isDone()) await cluster.clock.sleep(2)
  }
  return { cluster, fill, check, until }
}

test('a node that missed a cancellation does not use its copy for the split of another shard', async () => {
  const { cluster, fill, check, until } = setUp(1)
  const { admin, machines } = cluster
  // They assume that a shard id stands for one log.
  cluster.checksInvariants = false
  await cluster.run(async () => {
    await fill(10)
    await assert.rejects(cancelSplit(admin), { code: 'cluster.cannot_cancel' })
    machines[2].crash()
    await requestSplit(admin, { parent: 0, first: 4096 })
    await until(() => machines.slice(0, 2).every(({ running }) => running!.node.replicas.get(2)?.copied()))
    machines[1].crash()
    assert.equal(await cancelSplit(admin), 0)
    await until(() => !machines[0].disk.exists('/data/replicas/2'))
    await requestSplit(admin, { parent: 1, first: 12_288 })
    cluster.heal()
    await check([0, 8192, 12_288])
    assert.equal(cluster.trace.filter((line) => line.includes('copy of a cancelled split')).length, 2)
  })
})

test('a parent that froze for a cancelled split keeps its slots when the next split takes the shard id', async () => {
  const { cluster, fill, check, until } = setUp(2)
  const { admin } = cluster
  await cluster.run(async () => {
    await fill(10)
    await requestSplit(admin, { parent: 0, first: 4096 })
    const leader = cluster.leaderOf(0)!
    await until(() => leader.running!.host.shard(0)?.ownership?.freeze)
    leader.blocked.add('coordinator')
    await cancelSplit(admin)
    await requestSplit(admin, { parent: 1, first: 12_288 })
    cluster.heal()
    await check([0, 8192, 12_288])
  })
})

test('a node stops without finishing its copy', async () => {
  const { cluster, fill, check, until } = setUp(3, 1)
  const [, , machine] = cluster.machines
  await cluster.run(async () => {
    await fill(50_000)
    await requestSplit(cluster.admin, { parent: 0, first: 8192 })
    await until(() => cluster.trace.some((line) => line.includes('n3: copying the parent')))
    await machine.stop()
    machine.start()
    await check([0, 8192])
    assert.equal(cluster.trace.filter((line) => line.includes('n3: copying the parent')).length, 2)
  })
})

test('a later cancellation does not delete the copy of a finished split, even if the record of its shard is lost', async () => {
  const { cluster, fill, check, until } = setUp(4, 1)
  const { admin, clock, coordinator } = cluster
  await cluster.run(async () => {
    await fill(10)
    const leader = cluster.leaderOf(0)!
    const machine = cluster.machines.find((one) => one !== leader)!
    const configOfLeader = () => leader.running!.node.client.config
    await requestSplit(admin, { parent: 0, first: 8192 })
    // Its copy is chosen, but never joins an epoch.
    await until(() => configOfLeader().split?.origin)
    assert.equal(machine.running!.node.replica(1).epoch, 0)
    machine.crash('keep-all')
    await until(() => configOfLeader().split === undefined)
    await requestSplit(admin, { parent: 0, first: 4096 })
    await cancelSplit(admin)
    coordinator.remove('shards/1')
    cluster.isolate(machine)
    machine.start()
    await clock.sleep(3000)
    assert.equal(machine.running!.node.replicas.get(1)?.epoch, 0)
    cluster.heal()
    await recoverCluster(admin, { peers: [], acceptDataLoss: false })
    await check([0, 8192])
  })
})

test('a copy in a directory that a crash left behind is deleted when its split is cancelled', async () => {
  const { cluster, fill, check, until } = setUp(5, 1)
  const { admin, clock, machines } = cluster
  const [machine, stopped] = machines
  await cluster.run(async () => {
    await fill(10)
    machine.crash()
    machine.disk.makeDirectory('/data/replicas/1')
    machine.start()
    await cluster.untilHealthy()
    stopped.crash()
    await requestSplit(admin, { parent: 0, first: 8192 })
    await until(() => machine.running!.node.replicas.get(1)?.store.log.head)
    await cancelSplit(admin)
    await clock.sleep(2000)
    assert.equal(machine.disk.exists('/data/replicas/1'), false)
    cluster.heal()
    await check([0])
  })
})
