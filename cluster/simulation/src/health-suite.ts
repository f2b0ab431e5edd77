/** What the health verdict decides beyond leadership, which sickness.ts covers, and where leaders start. */

import assert from 'node:assert/strict'
import {
  clusterStatus,
  planSplit,
  removeNode,
  requestSplit,
  requestTransfer,
  shardLoads,
  shardsOn,
  summarize,
} from '@orbitkv/cluster'
import { diskErrors } from '@orbitkv/runtime'
import type { SimulatedCluster } from './cluster.ts'
import { impairments } from './faults.ts'
import type { Machine } from './machine.ts'
import { diagnosis, put, scenario, until } from './scenario-suite.ts'

const logged = ({ trace }: SimulatedCluster, pattern: RegExp): number =>
  trace.filter((line) => pattern.test(line)).length
const kindsOn = ({ workers }: Machine): string[][] =>
  workers.map(({ node }) => node.condition().problems.map(({ kind }) => kind))

for (const [fault, kind] of [
  ['hung disk', 'disk-hung'],
  ['failing disk', 'disk-failed'],
]) {
  scenario(
    `a node with a ${fault} is named, is not ready, is replaced, and returns with its disk`,
    async (cluster, leader, a) => {
      const { admin, clock } = cluster
      await clock.sleep(2000)
      impairments[fault](cluster, leader)
      await clock.sleep(10_000)
      const { nodes, shards } = await clusterStatus(admin)
      const { live, lost, problems } = nodes.find(({ id }) => id === leader.name)!
      assert.deepEqual([live, lost, problems.map(({ kind }) => kind)], [true, true, [kind]])
      assert.deepEqual([shards[0].health, shardsOn(admin, leader.name)], ['healthy', []])
      assert.match(leader.running!.node.notReady()!, /its disk/)
      await put(a, ['key'])
      cluster.heal()
      await until(cluster, () => cluster.leaderOf(0) === leader)
      await cluster.verify()
    },
    { nodes: 4 },
  )
}

scenario(
  'a node that serves without its registration is down, so the cluster is not healthy',
  async (cluster, _, a) => {
    const { admin, clock, coordinator } = cluster
    coordinator.remove(`live/${a.name}`)
    await admin.metadata.refresh()
    const { health, nodes, shards } = await clusterStatus(admin)
    const down = nodes.filter(({ live }) => !live).map(({ id }) => id)
    assert.deepEqual([health, down, shards[0].health], ['degraded', [a.name], 'healthy'])
    await clock.sleep(3000)
    assert.equal((await clusterStatus(admin)).health, 'healthy')
  },
)

scenario('a cluster is not healthy while a node has not read the stored users', async (cluster, _, a) => {
  const { shards } = await cluster.untilHealthy()
  const summaryWith = (lacksUsers: boolean) =>
    summarize(cluster.admin, shards, new Map([[a.name, { ...a.running!.node.condition(), lacksUsers }]]))
  assert.deepEqual([summaryWith(false).health, summaryWith(true).health], ['healthy', 'degraded'])
  assert.match(summaryWith(true).shards[0].problem!, new RegExp(`^${a.name} has not read the stored users`))
})

scenario('when every disk hangs, all nodes say so, and none gives way or is replaced', async (cluster, leader) => {
  await cluster.clock.sleep(2000)
  const elections = logged(cluster, /electing/)
  for (const machine of cluster.machines) impairments['hung disk'](cluster, machine)
  await cluster.clock.sleep(45_000)
  const { nodes } = await clusterStatus(cluster.admin)
  for (const { lost, problems } of nodes) assert.deepEqual([lost, problems[0]?.kind], [false, 'disk-hung'])
  assert.equal(leader.running!.node.notReady(), undefined)
  assert.equal(logged(cluster, /electing/), elections)
})

scenario('when every link loses large packets, small writes go on under the same leader', async (cluster, _, a) => {
  const elections = logged(cluster, /electing/)
  for (const machine of cluster.machines) machine.packetBytesMax = 1400
  await cluster.clock.sleep(12_000)
  await put(a, ['key'])
  assert.deepEqual(await diagnosis(cluster), ['degraded', 'n1 link', 'n2 link', 'n3 link'])
  for (const { running } of cluster.machines) assert.equal(running!.node.notReady(), undefined)
  assert.equal(logged(cluster, /electing/), elections)
})

scenario('an idle leader that loses large packets is named and gives way', async (cluster, leader) => {
  leader.packetBytesMax = 1400
  await cluster.clock.sleep(10_000)
  assert.deepEqual(await diagnosis(cluster), ['degraded', `${leader.name} link`])
  assert.match(leader.running!.node.notReady()!, /large packets/)
  assert.notEqual(cluster.leaderOf(0), leader)
})

scenario(
  'a cut link between two nodes is named by both ends, and a dead node is none',
  async (cluster, leader, a, b) => {
    cluster.block(a, b)
    cluster.block(b, a)
    await cluster.clock.sleep(8000)
    assert.deepEqual(await diagnosis(cluster), ['degraded', ...[a, b].map(({ name }) => `${name} link`)])
    assert.equal(a.running!.node.health.problems[0].text, `it cannot reach ${b.name}, which ${leader.name} reaches`)
    cluster.heal()
    await cluster.clock.sleep(8000)
    assert.deepEqual(await diagnosis(cluster), ['healthy'])
    const problems = logged(cluster, /"kind":"link"/)
    b.crash('keep-all')
    await cluster.clock.sleep(10_000)
    assert.equal(logged(cluster, /"kind":"link"/), problems)
  },
)

for (const pauseMs of [400, 1500, 2600]) {
  scenario(`a node that runs for 20 ms in every ${pauseMs} blames neither disk nor links`, async (cluster, leader) => {
    const { clock } = cluster
    const { process } = leader.running!
    await clock.sleep(2000)
    for (let spentMs = 0; spentMs < 90_000; spentMs += pauseMs) {
      process.pause()
      await clock.sleep(pauseMs - 20)
      process.resume()
      await clock.sleep(20)
    }
    await clock.sleep(3000)
    assert.deepEqual(
      cluster.trace.filter((line) => /"kind":"(link|disk-\w+)"/.test(line)),
      [],
    )
  })
}

scenario('a node that is short of CPU names that as the cause of its late syncs', async (cluster, leader) => {
  const { process } = leader.running!
  for (let round = 0; round < 200; round++) {
    // The thread that syncs is starved too.
    if (round === 20) impairments['hung disk'](cluster, leader)
    process.pause()
    await cluster.clock.sleep(250)
    process.resume()
    await cluster.clock.sleep(50)
  }
  assert.deepEqual(kindsOn(leader), [['starved']])
  assert.equal(logged(cluster, /disk-hung/), 0)
})

scenario(
  'a follower with a hung disk does not turn a short pause of its leader into an election',
  async (cluster, leader, a) => {
    const { clock, network } = cluster
    await clock.sleep(2000)
    const elections = logged(cluster, /electing/)
    impairments['hung disk'](cluster, a)
    // It hangs while it attaches again, and so hears no leader from then on.
    await put(leader, ['key'])
    network.cut(a.name)
    await clock.sleep(5000)
    for (let pauses = 0; pauses < 3; pauses++) {
      leader.running!.process.pause()
      await clock.sleep(1500)
      leader.running!.process.resume()
      await clock.sleep(500)
    }
    assert.equal(logged(cluster, /electing/), elections)
  },
  { node: { replaceAfterMs: 60_000 } },
)

scenario('a preferred leader that keeps losing its elections is tried ever more seldom', async (cluster, leader, a) => {
  // It keeps up with the log, but every answer to a fence comes too late.
  const replica = a.running!.node.replica(0)
  const fence = replica.fence.bind(replica)
  replica.fence = (...parameters) => cluster.clock.sleep(1500).then(() => fence(...parameters))
  const elections = logged(cluster, /electing/)
  await requestTransfer(cluster.admin, 0, a.name)
  await cluster.clock.sleep(30_000)
  assert.equal(cluster.leaderOf(0), leader)
  assert.ok(logged(cluster, /electing/) - elections <= 5)
})

scenario('a suspect node runs the election that a sound one fails to run', async (cluster, leader, a, b) => {
  a.wallOffsetMs = 60_000
  await cluster.clock.sleep(2000)
  b.running!.node.client.metadata.swap = () => new Promise(() => {})
  leader.crash('keep-all')
  await cluster.clock.sleep(16_000)
  assert.equal(cluster.leaderOf(0), b)
})

scenario('a file system that cannot report its free space does not end the node', async (cluster, leader) => {
  leader.disk.freeBytes = () => {
    throw diskErrors.failed({ operation: 'statfs', path: '/data', reason: 'EIO' })
  }
  await cluster.clock.sleep(2000)
  assert.deepEqual(await diagnosis(cluster), ['healthy'])
})

scenario('a node cannot be removed if the rest of a majority has a hung disk', async (cluster, _leader, a, b) => {
  impairments['hung disk'](cluster, a)
  await cluster.clock.sleep(10_000)
  await assert.rejects(removeNode(cluster.admin, b.name), { code: 'cluster.majority_lost' })
})

scenario(
  'a node stays suspect twice as long after each relapse, and every worker knows',
  async (cluster, leader) => {
    const { clock } = cluster
    const { process } = leader.workers[1]
    const unstableSeconds: number[] = []
    await clock.sleep(4000)
    for (let freeze = 0; freeze < 3; freeze++) {
      process.pause()
      await clock.sleep(3000)
      process.resume()
      await clock.sleep(3000)
      const sinceMs = process.monotonic()
      if (freeze > 0) assert.deepEqual(kindsOn(leader), [['unstable'], ['unstable']])
      await until(cluster, () => kindsOn(leader).flat().length === 0)
      unstableSeconds.push(10 * Math.round((process.monotonic() - sinceMs) / 10_000))
    }
    assert.deepEqual(unstableSeconds, [0, 10, 20])
  },
  { workers: [2] },
)

scenario(
  'a crash loop is named whether the node is up or down, and clean restarts are none',
  async (cluster, leader) => {
    const restart = async (stop: () => unknown): Promise<void> => {
      await stop()
      leader.start()
      await cluster.clock.sleep(1000)
    }
    for (let count = 0; count < 3; count++) await restart(() => leader.stop())
    for (let count = 0; count < 2; count++) await restart(() => leader.crash('keep-all'))
    assert.deepEqual((await diagnosis(cluster)).slice(1), [])
    await restart(() => leader.crash('keep-all'))
    await cluster.clock.sleep(4000)
    assert.deepEqual(await diagnosis(cluster), ['degraded', `${leader.name} crash-loop`])
    assert.notEqual(cluster.leaderOf(0), leader)
    leader.crash('keep-all')
    await cluster.clock.sleep(7000)
    assert.deepEqual((await diagnosis(cluster)).slice(1), [`${leader.name} crash-loop`])
    leader.start()
    await until(cluster, () => cluster.leaderOf(0) === leader)
    assert.deepEqual(await diagnosis(cluster), ['healthy'])
  },
)

scenario('a coordinator that refuses writes is named, and the test of it stores nothing', async (cluster, leader) => {
  const { coordinator, clock, machines } = cluster
  const { revision } = coordinator
  coordinator.isFull = true
  await clock.sleep(10_000)
  assert.deepEqual(await diagnosis(cluster), [
    'degraded',
    ...machines.map(({ name }) => `${name} coordinator-read-only`),
  ])
  await put(leader, ['key'])
  coordinator.isFull = false
  await clock.sleep(2000)
  assert.deepEqual([await diagnosis(cluster), coordinator.revision], [['healthy'], revision])
})

scenario(
  'the preferred leaders are elected at the first start, after a restart of all nodes and after a split',
  async (cluster) => {
    const { admin, clock, machines } = cluster
    const assertSettled = async (): Promise<void> => {
      const elections = logged(cluster, /electing/)
      await clock.sleep(3000)
      assert.equal(logged(cluster, /electing/), elections)
      for (const [shard, [preferred]] of admin.plan) assert.equal(cluster.leaderOf(shard)?.name, preferred)
    }
    await assertSettled()
    const leaders = logged(cluster, /: leading/)
    for (const machine of machines) machine.crash('keep-all')
    for (const [index, machine] of machines.entries()) clock.after(500 * index, () => machine.start())
    await cluster.untilHealthy()
    await assertSettled()
    assert.equal(logged(cluster, /: leading/) - leaders, 3)
    await requestSplit(admin, planSplit(admin.config, await shardLoads(admin), { shard: 0 }))
    await until(cluster, () => cluster.leaderOf(3))
    await cluster.untilHealthy()
    await assertSettled()
    assert.equal(logged(cluster, /: leading {"shard":3/), 1)
  },
  { shards: 3 },
)
