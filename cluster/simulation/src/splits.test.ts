/** Splits on a simulated cluster: what moves, when they start by themselves, and a crash at each step. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { planRebalance, planSplit, requestSplit, shardLoads } from '@orbitkv/cluster'
import { putChange } from '@orbitkv/engine'
import { KvSession, kvService, parsePosition, toKeyRange } from '@orbitkv/kv'
import { Router, slotOf } from '@orbitkv/routing'
import type { ServiceDefinition } from '@orbitkv/shard'
import { transactionService } from '@orbitkv/transactions'
import { SimulatedCluster } from './cluster.ts'
import { transactionRun } from './transactions.ts'

const keys = Array.from({ length: 40 }, (_, i) => Buffer.from(`key:${i}`))
const everything = { range: { gte: new Uint8Array(0) }, reverse: false, limit: 1000, keysOnly: false }

/** Stores a record for a slot, and returns how many its shard has. */
const slotService: ServiceDefinition = {
  name: 'slots',
  slotKeyspaces: [200],
  start: ({ store: { owner } }) => ({
    call(slot: number): number {
      owner.write([putChange(200, Uint8Array.of(slot >> 8, slot & 0xff), Uint8Array.of(1))])
      return owner.count(200)
    },
  }),
}

function setUp(options: Partial<ConstructorParameters<typeof SimulatedCluster>[0]> = {}) {
  const services = [transactionService({ randomUint32: () => cluster.streams.ids.uint32() }), kvService(), slotService]
  const cluster: SimulatedCluster = new SimulatedCluster({ seed: 1, services, ...options })
  const use = <Result>(run: (session: KvSession) => Promise<Result>, settings = {}): Promise<Result> =>
    cluster.machines[0].request((router) => run(new KvSession(router, settings)))
  const putAll = (lease?: number) =>
    use((session) =>
      session.write({
        kind: 'write',
        conditions: [],
        mutations: keys.map((key) => ({ op: 'put', key, value: key, lease })),
      }),
    )
  const storedKeys = (): number[] =>
    cluster.admin.config.slots.ranges.map(({ shard }) =>
      cluster.leaderOf(shard)!.running!.host.shard(shard)!.store.owner.count(0),
    )
  return { cluster, use, putAll, storedKeys }
}

test('keys, revisions, snapshots, leases and the records of services move with their slots', async () => {
  const { cluster, use, putAll, storedKeys } = setUp()
  const note = async (slot: number) =>
    (await cluster.machines[1].request((router) => router.callSlot(slot, 'slots', slot))).value
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await use((session) => session.lease({ kind: 'lease', action: 'grant', id: 7, ttl: 600_000 }))
    await putAll(7)
    for (const slot of [0, 8191, 8192, 9000, 16_383]) await note(slot)
    const before = await use((session) => session.scan(everything))
    const snapshot = parsePosition(await use((session) => session.snapshot(everything.range)), 'snapshot')
    await requestSplit(cluster.admin, { parent: 0, first: 8192 })
    await assert.rejects(requestSplit(cluster.admin, { parent: 0, first: 100 }), { code: 'cluster.split_running' })
    await cluster.verify()
    await assert.rejects(requestSplit(cluster.admin, { parent: 0, first: 8192 }), { code: 'cluster.cannot_split' })
    const revisions = ({ entries }: typeof before) =>
      entries.map(({ key, revision }) => `${Buffer.from(key)} ${revision}`)
    assert.deepEqual(revisions(await use((session) => session.scan(everything))), revisions(before))
    assert.deepEqual(revisions(await use((session) => session.scan(everything), { snapshot })), revisions(before))
    assert.deepEqual([await note(0), await note(8192)], [2, 3])
    const [kept, moved] = storedKeys()
    assert.ok(kept > 0 && moved > 0 && kept + moved === keys.length)
    await use((session) => session.lease({ kind: 'lease', action: 'revoke', id: 7 }))
    assert.deepEqual(storedKeys(), [0, 0])
  })
})

test('a node that has not learned of a split keeps the revisions of the two halves apart', async (t) => {
  const { cluster, use } = setUp()
  const kept = keys.find((key) => slotOf(key, 0, key.length) < 8192)!
  const moved = keys.find((key) => slotOf(key, 0, key.length) >= 8192)!
  const put = async (key: Buffer, value: string, times: number) => {
    const mutations = [{ op: 'put', key, value: Buffer.from(value) } as const]
    for (let i = 0; i < times; i++) await use((session) => session.write({ kind: 'write', conditions: [], mutations }))
  }
  const { token, entry } = await cluster.run(async () => {
    await cluster.untilHealthy()
    const oldMap = await cluster.machines[0].request(async (router) => router.slots)
    await requestSplit(cluster.admin, { parent: 0, first: 8192 })
    await cluster.verify()
    const useOldMap: typeof use = (run, settings) =>
      cluster.machines[0].request(({ locator }) => {
        const router = new Router({ slots: oldMap, locate: locator.locate.bind(locator) }, cluster.clock)
        const result = run(new KvSession(router, settings))
        router.locator = locator
        return result
      })
    await put(kept, 'then', 1)
    await put(moved, 'ahead', 10)
    const snapshot = parsePosition(await use((session) => session.snapshot(everything.range)), 'snapshot')
    await put(kept, 'later', 20)
    return {
      token: await useOldMap((session) => session.snapshot(toKeyRange({ key: kept }))),
      entry: await useOldMap((session) => session.get(kept), { snapshot }),
    }
  })
  await t.test('when it takes a snapshot', () => assert.match(token, /^0-8191\.\d+$/))
  await t.test('when it reads one', () => assert.equal(Buffer.from(entry!.value).toString(), 'then'))
})

test('a sweep whose commit times out is resumed by the same leader', async () => {
  const sweptIn: number[] = []
  const stalling: ServiceDefinition = {
    name: 'stalling',
    start: ({ id, epoch, store }) => ({
      *sweep() {
        if (id !== 0 || sweptIn.push(epoch) > 1) return
        for (const machine of cluster.machines) if (machine !== cluster.leaderOf(0)) void machine.runScript(8000, 8000)
        store.owner.write([putChange(200, Uint8Array.of(0), Uint8Array.of(1))])
        yield
      },
    }),
  }
  const cluster: SimulatedCluster = new SimulatedCluster({ seed: 1, services: [stalling] })
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await requestSplit(cluster.admin, { parent: 0, first: 8192 })
    while (sweptIn.length < 2) await cluster.clock.sleep(100)
  })
  assert.equal(sweptIn[1], sweptIn[0])
})

test('a power cut of all nodes or of the leader at any moment of a split loses nothing', async () => {
  for (let delayMs = 0; delayMs <= 75; delayMs += 15) {
    const { cluster, use, putAll } = setUp({ seed: delayMs })
    await cluster.run(async () => {
      await cluster.untilHealthy()
      await putAll()
      await requestSplit(cluster.admin, { parent: 0, first: 8192 })
      const leader = cluster.leaderOf(0)!
      while (!leader.running?.host.shard(0)?.ownership) await cluster.clock.sleep(2)
      await cluster.clock.sleep(delayMs)
      for (const machine of delayMs % 30 === 0 ? cluster.machines : [leader]) machine.crash()
      cluster.heal()
      await cluster.verify()
      assert.equal(cluster.admin.config.slots.ranges.length, 2)
      assert.equal((await use((session) => session.scan(everything))).entries.length, keys.length)
    })
  }
})

test('a busy shard splits by itself, and a hot key is reported instead', async () => {
  const { cluster, use } = setUp({ nodes: 1, replicas: 1, split: { operationsPerSecond: 500, bytes: 0 } })
  const readFor = async (seconds: number, some: Buffer[]): Promise<void> => {
    const requests = Array.from({ length: 800 }, (_, i) => ({ kind: 'get', key: some[i % some.length] }) as const)
    for (let i = 0; i < seconds; i++)
      await Promise.all([use((session) => session.batch(requests)), cluster.clock.sleep(1000)])
  }
  await cluster.run(async () => {
    await cluster.untilHealthy()
    await readFor(20, keys.slice(0, 1))
    const [{ hotKey }] = await shardLoads(cluster.admin)
    assert.deepEqual([String(Buffer.from(hotKey!.key)), hotKey!.share], ['key:0', 1])
    assert.equal(cluster.trace.filter((line) => line.includes('most of the load')).length, 1)
    assert.equal(cluster.admin.config.slots.version, 1)
    await readFor(40, keys)
    const loads = await shardLoads(cluster.admin)
    assert.ok(loads.length >= 2 && loads.every(({ operationsPerSecond }) => operationsPerSecond > 0))
  })
})

test('a large shard splits by itself until its parts are small enough', async () => {
  const { cluster, use } = setUp({ nodes: 1, replicas: 1, split: { operationsPerSecond: 0, bytes: 150_000 } })
  await cluster.run(async () => {
    await cluster.untilHealthy()
    for (const key of keys) {
      await use((session) =>
        session.write({
          kind: 'write',
          conditions: [],
          mutations: [{ op: 'put', key, value: cluster.random.bytes(5000) }],
        }),
      )
    }
    await cluster.clock.sleep(60_000)
    assert.equal((await shardLoads(cluster.admin)).length, 2)
  })
})

test('reading the loads waits for a failover, but not forever', async () => {
  const { cluster } = setUp({ shards: 2 })
  await cluster.run(async () => {
    await cluster.untilHealthy()
    cluster.leaderOf(0)!.crash()
    assert.deepEqual(
      (await shardLoads(cluster.admin)).map(({ shard }) => shard),
      [0, 1],
    )
    cluster.leaderOf(0)!.crash()
    await assert.rejects(shardLoads(cluster.admin), { code: /^routing\./ })
  })
})

test('the plan of a rebalance is what the nodes then do', async () => {
  const { cluster } = setUp({ nodes: 4, shards: 2 })
  const { admin } = cluster
  await cluster.run(async () => {
    const before = await cluster.untilHealthy()
    const loads = await shardLoads(admin)
    assert.throws(() => planSplit(admin.config, loads, { shard: 9 }), { code: 'cluster.cannot_split' })
    const { splits, moves } = planRebalance(admin, loads)
    assert.deepEqual(
      splits.map(({ first }) => first),
      [4096, 12_288],
    )
    for (const split of splits) {
      await requestSplit(admin, split)
      await cluster.untilHealthy()
    }
    const nodesOf = ({ shards }: typeof before, id: number) => shards[id].replicas.map(({ node }) => node).sort()
    const after = await cluster.untilHealthy()
    for (const { id } of after.shards) {
      const { from = [], to = [] } = moves.find(({ shard }) => shard === id) ?? {}
      const origin = nodesOf(before, splits.find(({ child }) => child === id)?.parent ?? id)
      assert.deepEqual(nodesOf(after, id), [...origin.filter((node) => !from.includes(node)), ...to].sort())
    }
  })
})

test('transactions stay serializable through faults and splits', async () => {
  for (let seed = 1; seed <= 4; seed++) assert.equal((await transactionRun(seed)).failure, undefined, `seed ${seed}`)
})
