/** Two regions of production nodes in seeded simulation, with transactions that write one key on every shard. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import {
  ClusterClient,
  clusterStatus,
  recoverCluster,
  requestSplit,
  setReplicas,
  verifyCluster,
} from '@orbitkv/cluster'
import type { Coordinator } from '@orbitkv/coordination'
import { type Change, engineErrors, putChange } from '@orbitkv/engine'
import { SlotMap } from '@orbitkv/routing'
import type { ServiceDefinition } from '@orbitkv/shard'
import { type Machine, peerPort, SimulatedCluster, SimulatedCoordinator, storedBatches } from '@orbitkv/simulation'
import { coordinate, transactionService } from '@orbitkv/transactions'
import { lostWrites, promoteRegion, Region, readRegion, regionStatus } from './index.ts'
import { membersAt } from './progress.ts'
import { type ReplicaReport, writeRegion } from './protocol.ts'
import { seedOf } from './standby.ts'

const slots = SlotMap.even(2)

/** A call with a name marks it on all shards. One without lists the marks of one shard. */
const marks: ServiceDefinition = {
  name: 'marks',
  onFollowers: true,
  start(shard) {
    const apply = (name: string, records: readonly Change[]) =>
      shard.store.owner.write([putChange(0, Buffer.from(name), Buffer.alloc(500)), ...records])
    const mark = (work: string) =>
      coordinate(shard, {
        service: 'marks',
        parts: new Map(
          slots.ranges.map(({ shard: id, first }) => [id, { slots: [first + (Number(work) % 50)], work }]),
        ),
        acknowledgement: 'quorum',
        decide: (_, records) => ({ isCommitted: true, value: apply(work, records!) }),
      })
    const list = () => Array.from(shard.store.range(), ({ key }) => Buffer.from(key).toString())
    return { vote: () => ({ canCommit: true, value: 0 }), apply, call: (name?: string) => (name ? mark(name) : list()) }
  },
}

class Regions {
  readonly world: SimulatedCluster
  readonly primary: Machine[]
  readonly standby: Machine[] = []
  readonly acknowledged: string[] = []
  readonly deposed = new Set<Machine>()
  readonly #coordinator: SimulatedCoordinator
  #marked = 0

  constructor(seed: number, workers = [1]) {
    const transactions = transactionService({ randomUint32: () => this.world.random.uint32() })
    this.world = new SimulatedCluster({ seed, services: [transactions, marks], shards: 2, workers })
    // They assume one cluster.
    this.world.checksInvariants = false
    this.primary = [...this.world.machines]
    this.#coordinator = new SimulatedCoordinator(this.world.clock, this.world.random)
  }

  /** An administrator of the standby that dies after a number of writes to the coordinator. */
  admin(swapsMax = Number.POSITIVE_INFINITY): ClusterClient {
    const { clock, network, random } = this.world
    const real = this.#coordinator.connect(clock)
    const swap: Coordinator['swap'] = (request) =>
      swapsMax-- > 0 ? real.swap(request) : Promise.reject(new Error('died'))
    const settings = { secret: 'simulation', electionTimeoutMs: 2000, randomUint32: () => random.uint32() }
    return new ClusterClient({ ...settings, clock, network, coordinator: { ...real, swap } })
  }

  emptyCoordinator(): void {
    this.#coordinator.restore(0)
  }

  async startPrimary(): Promise<void> {
    await this.world.untilHealthy()
    for (const machine of this.primary) await this.start(machine)
  }

  async startStandby(): Promise<void> {
    const { world } = this
    const admin = this.admin()
    const origin = world.admin.config.id
    await writeRegion(admin, { role: 'standby', origin, peer: origin })
    const seed = seedOf({ slots, serviceShards: [] })
    await admin.metadata.swap('cluster', 'config', undefined, { id: 'standby', size: 3, replicas: 3, slots, seed })
    const connect = (index: number): Coordinator => {
      let process: { isAlive: boolean } | undefined
      return this.#coordinator.connect(world.clock, () => {
        process ??= this.standby[index].running?.process
        return process?.isAlive === true
      })
    }
    for (const index of [0, 1, 2]) {
      const overrides = Object.defineProperty({ replaceAfterMs: 600_000 }, 'coordinator', {
        enumerable: true,
        get: () => connect(index),
      })
      this.standby.push(world.addMachine(overrides))
    }
    await Promise.all(this.standby.map((machine) => this.start(machine)))
  }

  async start(machine: Machine, secret = 'simulation'): Promise<void> {
    machine.start()
    await Promise.all(machine.workers.map((worker) => this.#startRegion(machine, worker, secret)))
  }

  async #startRegion(
    machine: Machine,
    { node, host, process }: Machine['workers'][number],
    secret: string,
  ): Promise<void> {
    await this.until(() => host.router.locator === node)
    new Region(node, {
      host,
      clock: process,
      network: process.network,
      randomUint32: () => this.world.random.uint32(),
      secret,
      electionTimeoutMs: 2000,
      joinTimeoutMs: 0,
      initial: this.world.initial,
      primary: this.standby.includes(machine) ? this.primary.map(({ name }) => ({ host: name, port: peerPort })) : [],
      report: (_, event, fields) => void (process.isAlive && this.world.onEvent(machine, event, fields)),
      onFatal: (error) => {
        assert.equal((error as { code?: string }).code, 'region.deposed')
        this.deposed.add(machine)
      },
    }).start()
  }

  async mark(count: number): Promise<void> {
    const one = async (name: string): Promise<void> => {
      const { random, clock } = this.world
      await clock.sleep(random.below(20 * count))
      const call = this.primary[random.below(3)].call(random.below(2), 'marks', name)
      await call.then(() => this.acknowledged.push(name)).catch(() => {})
    }
    await Promise.all(Array.from({ length: count }, () => one(String(++this.#marked))))
  }

  async marksOn(machine: Machine, shard: number, consistency: 'eventual' | 'strong' = 'eventual'): Promise<string[]> {
    return (await machine.call<string[]>(shard, 'marks', undefined, { consistency, timeoutMs: 60_000 })).value
  }

  async untilCaughtUp(machine: Machine): Promise<void> {
    for (const shard of slots.shards) {
      await this.until(() =>
        this.marksOn(machine, shard).then((seen) => this.acknowledged.every((name) => seen.includes(name))),
      )
    }
  }

  async until(isDone: () => boolean | Promise<boolean>): Promise<void> {
    while (!(await isDone())) await this.world.clock.sleep(100)
  }
}

const failovers = [
  ...seedsFor('region failover', { kept: [412035528], fresh: 1 }).map((seed) => ({ seed, workers: 1 })),
  ...seedsFor('region failover with workers', { kept: [], fresh: 1 }).map((seed) => ({ seed, workers: 2 })),
]

for (const { seed, workers } of failovers) {
  test(`an interrupted promotion keeps what was shown and no partial transaction, seed ${seed}, ${workers} workers`, async () => {
    const regions = new Regions(seed, [workers])
    const { world, primary, standby } = regions
    const { random, clock } = world
    await world.run(async () => {
      await regions.startPrimary()
      await regions.startStandby()
      await regions.mark(10)
      await regions.untilCaughtUp(standby[0])
      await assert.rejects(standby[0].call(0, 'marks', '999'), { code: 'region.read_only' })
      await assert.rejects(promoteRegion(regions.admin()), { code: 'region.primary_alive' })

      const load = regions.mark(120)
      const restarted = standby[random.below(3)]
      restarted.crash()
      await regions.start(restarted)
      // One shard's leader is lost first, so that the shards end at different points.
      await clock.sleep(random.below(1000))
      world.leaderOf(1)?.crash()
      await clock.sleep(random.below(300))
      const shown = await regions.marksOn(standby[random.below(3)], 0)
      for (const machine of primary) machine.crash()
      const down = standby[random.below(3)]
      down.crash()
      await load

      // Each attempt gets one step further.
      let deaths = 0
      while (
        await promoteRegion(regions.admin(1)).then(
          () => false,
          (error) => error.message === 'died' || Promise.reject(error),
        )
      )
        deaths++
      assert.ok(deaths >= 4)
      await regions.start(down)
      const admin = regions.admin()
      await regions.until(async () => (await clusterStatus(admin)).health === 'healthy')
      await clock.sleep(3000)
      const [first, second] = await Promise.all(slots.shards.map((shard) => regions.marksOn(down, shard, 'strong')))
      assert.deepEqual(first, second)
      for (const name of shown) assert.ok(first.includes(name), name)
      await down.call(0, 'marks', '1000')

      for (const machine of primary) await regions.start(machine)
      await regions.until(() => world.admin.metadata.refresh().then(() => readRegion(world.admin).role === 'deposed'))
      await world.untilHealthy()
      await clock.sleep(3000)
      // Not `world.leaderOf`, which would find the promoted region's leader.
      const former = primary.find(({ running }) => running!.host.shard(0)?.role === 'leader')!
      const { log } = former.running!.node.replica(0).store
      const lost = Array.from(lostWrites(0, log, new Map(readRegion(admin).cut)), ({ key }) =>
        Buffer.from(key).toString(),
      )
      for (const name of regions.acknowledged) assert.ok(first.includes(name) || lost.includes(name), name)
      for (const name of lost) assert.match(name, /^\d+$/)
      assert.ok(!lost.includes('1000'), 'a write of the promoted region is listed as lost')
    })
  })
}

test('a standby behind the retained log resynchronizes from a snapshot, and is not promoted before it has every shard', async () => {
  const regions = new Regions(1)
  const { world, primary, standby } = regions
  await world.run(async () => {
    await regions.startPrimary()
    await regions.mark(5)
    for (const machine of primary) for (const name of ['n4', 'n5', 'n6']) machine.blocked.add(name)
    await regions.startStandby()
    await assert.rejects(promoteRegion(regions.admin()), { code: 'region.incomplete' })
    await regions.mark(40)
    for (const shard of slots.shards) await world.leaderOf(shard)!.running!.node.replica(shard).store.compact()
    world.heal()
    await regions.mark(5)
    await regions.untilCaughtUp(standby[2])
    assert.ok(world.trace.some((line) => line.includes('from a snapshot')))
    const { role, shards } = await regionStatus(regions.admin())
    assert.deepEqual([role, ...shards.map(({ lagMs }) => lagMs! < 2000)], ['standby', true, true])
  })
})

test('a standby verifies, stays a standby through a recovery, and follows a forced recovery of its primary', async () => {
  const regions = new Regions(2)
  const { world, primary, standby } = regions
  const verify = async () => (await verifyCluster(admin, () => {})).shards.map(({ result }) => result)
  const admin = regions.admin()
  await world.run(async () => {
    await regions.startPrimary()
    await regions.startStandby()
    await regions.mark(5)
    await regions.untilCaughtUp(standby[0])
    regions.emptyCoordinator()
    const peers = [{ host: standby[0].name, port: peerPort }]
    const recovered = await recoverCluster(admin, { peers, acceptDataLoss: true })
    assert.deepEqual(
      recovered.map(({ action }) => action),
      ['unchanged', 'unchanged'],
    )
    await regions.until(async () => (await clusterStatus(admin)).health === 'standby')
    assert.deepEqual(await verify(), ['ok', 'ok'])
    await assert.rejects(standby[0].call(0, 'marks', '999'), { code: 'region.read_only' })

    const [behind, ...lost] = primary
    await behind.stop()
    await lost[0].call(0, 'marks', '100')
    await regions.until(async () => (await regions.marksOn(standby[1], 1)).includes('100'))
    for (const machine of lost) machine.crash()
    await regions.start(behind)
    await world.clock.sleep(1000)
    await recoverCluster(world.admin, { peers: [], acceptDataLoss: true })
    await setReplicas(world.admin, 1)
    await world.clock.sleep(10_000)
    await behind.call(0, 'marks', '101', { timeoutMs: 60_000 })
    regions.acknowledged.push('101')
    await regions.untilCaughtUp(standby[1])
    assert.deepEqual(await regions.marksOn(standby[1], 1), regions.acknowledged.toSorted())
    behind.crash()
    const issued = new Map((await promoteRegion(admin)).cut).get(0)!
    const { revision } = await standby[0].call(0, 'marks', '102', { timeoutMs: 60_000 })
    assert.ok(revision > issued + 1e9, 'a promotion skips the revisions that may not have arrived')
  })
})

const switchovers = [
  { how: 'a planned switchover', isCut: false, newHistory: false, jumps: false },
  { how: 'a promotion across a silent link', isCut: true, newHistory: false, jumps: true },
  { how: 'a promotion that asks for a new history', isCut: false, newHistory: true, jumps: true },
  { how: 'a promotion of a standby that had no room', isCut: false, isFull: true, newHistory: false, jumps: true },
]

for (const { how, isCut, isFull, newHistory, jumps } of switchovers) {
  test(`${how} ${jumps ? 'skips revisions and ends watches' : 'continues revisions and watches'}`, async (t) => {
    const regions = new Regions(3)
    const { world, primary, standby } = regions
    await world.run(async () => {
      await regions.startPrimary()
      await regions.startStandby()
      await regions.mark(5)
      await regions.untilCaughtUp(standby[0])
      await world.clock.sleep(300)
      if (isCut) {
        for (const from of primary) for (const to of standby) world.block(from, to)
        await regions.mark(3)
        await world.clock.sleep(3000)
      }
      if (isFull) {
        const refuse = (): never => {
          throw engineErrors.store_full({ bytes: 1, max: 1 })
        }
        for (const { running } of standby) {
          for (const { store } of running!.node.replicas.values()) t.mock.method(store.log, 'append', refuse)
        }
        await regions.mark(3)
        await world.clock.sleep(1000)
      }
      for (const machine of primary) await machine.stop()
      t.mock.restoreAll()
      const cut = new Map((await promoteRegion(regions.admin(), { newHistory })).cut).get(0)!
      const { revision } = await standby[0].call(0, 'marks', '100', { timeoutMs: 60_000 })
      assert.ok(jumps ? revision > cut + 1e9 : revision < cut + 10, `revision ${revision} follows ${cut}`)
      await world.clock.sleep(500)
      const { store } = standby[0].running!.node.replica(0)
      const next = async () => store.watch({ from: cut + 1 }).next()
      if (jumps) await assert.rejects(next, { code: 'engine.compacted' })
      else assert.equal((await next()).done, false)
    })
  })
}

test('a standby replica with a damaged log copies the shard again', async () => {
  const regions = new Regions(4)
  const { world, standby } = regions
  await world.run(async () => {
    await regions.startPrimary()
    await regions.startStandby()
    await regions.mark(10)
    const [damaged] = standby
    await regions.untilCaughtUp(damaged)
    await world.clock.sleep(1000)
    damaged.crash('keep-all')
    const { path, offset } = storedBatches(damaged, 0).at(-4)!
    damaged.disk.flipBit(path, offset + 32, 0)
    await regions.start(damaged)
    await regions.mark(5)
    await world.clock.sleep(5000)
    assert.equal((await clusterStatus(regions.admin())).health, 'standby')
    assert.equal((await regions.marksOn(damaged, 0)).length, 15)
    assert.doesNotMatch(damaged.disk.list('/data/replicas/0').join(), /damaged-/)
  })
})

test('a standby replica that is due to move stays until the cut includes what it has received', async () => {
  const regions = new Regions(4)
  const { world, standby } = regions
  await world.run(async () => {
    await regions.startPrimary()
    await regions.startStandby()
    await regions.mark(5)
    const [leaving] = standby
    await regions.untilCaughtUp(leaving)
    const admin = regions.admin()
    await admin.metadata.refresh()
    await admin.metadata.update('nodes', leaving.name, (record) => ({ ...record!, state: 'draining', sequence: 9 }))
    const staysAfter = async (revision: number): Promise<boolean> => {
      await world.clock.sleep(1000)
      await admin.call(leaving.name, 'region.publish', { cut: new Map([[0, revision]]), replicated: [0] })
      await world.clock.sleep(1000)
      return leaving.disk.exists('/data/replicas/0')
    }
    // A round that hears only the empty replicas that are planned finds that they all have its cut.
    assert.equal(await staysAfter(0), true)
    assert.equal(await staysAfter(leaving.running!.node.replica(0).store.publishedRevision), false)
  })
})

test('a standby whose logs all end in a hole after a power cut is promoted without its primary', async () => {
  const regions = new Regions(5)
  const { world, primary, standby } = regions
  await world.run(async () => {
    await regions.startPrimary()
    await regions.startStandby()
    await regions.mark(10)
    await regions.untilCaughtUp(standby[0])
    await world.clock.sleep(1000)
    const { log } = world.leaderOf(0)!.running!.node.replica(0).store
    const { head } = log
    for (const machine of standby) machine.crash('keep-all')
    await regions.mark(5)
    const tail = log.read(head, 1 << 20)!.bytes
    for (const machine of primary) machine.crash()
    // Each replica has written more batches without syncing them, and the first of those is torn.
    for (const machine of standby) await regions.start(machine)
    for (const machine of standby) {
      const own = machine.running!.node.replica(0).store.log
      own.append(tail)
      await own.sync()
      machine.crash('keep-all')
      const { path, offset } = storedBatches(machine, 0).find(({ position }) => position === head + 1)!
      machine.disk.flipBit(path, offset + 32, 0)
    }
    for (const machine of standby) await regions.start(machine)
    await promoteRegion(regions.admin())
    assert.equal((await regions.marksOn(standby[0], 0, 'strong')).length, 10)
  })
})

test('a standby follows a split, and is promoted with the new shard', async () => {
  const regions = new Regions(2)
  const { world, primary, standby } = regions
  await world.run(async () => {
    await regions.startPrimary()
    await regions.startStandby()
    await regions.mark(5)
    await requestSplit(world.admin, { parent: 0, first: 4096 })
    const admin = regions.admin()
    await regions.until(() => admin.metadata.refresh().then(() => admin.config.slots.ranges.length === 3))
    await regions.mark(5)
    await regions.untilCaughtUp(standby[0])
    const { ranges } = primary[0].running!.node.slots
    for (const machine of primary) machine.crash()
    await promoteRegion(admin)
    await regions.until(async () => (await clusterStatus(admin)).health === 'healthy')
    assert.deepEqual(admin.config.slots.ranges, ranges)
    const child = standby.map(({ running }) => running!.host.shard(2)).find((shard) => shard?.role === 'leader')!
    assert.deepEqual([child.owns(4095), child.owns(4096)], [false, true])
    assert.equal((await regions.marksOn(standby[1], 0, 'strong')).length, 10)
  })
})

test('a promotion is refused while the primary answers in any way, and under load keeps all three replicas', async () => {
  const regions = new Regions(3)
  const { world, primary, standby } = regions
  await world.run(async () => {
    await regions.startPrimary()
    await regions.startStandby()
    await regions.mark(5)
    await regions.untilCaughtUp(standby[0])
    const admin = regions.admin()
    await admin.metadata.refresh()
    // As an interrupted promotion leaves it.
    await writeRegion(admin, { ...readRegion(admin), role: 'promoting' })
    await assert.rejects(promoteRegion(admin), { code: 'region.primary_alive' })
    assert.equal(readRegion(admin).role, 'standby')
    const restart = (secret?: string) => {
      for (const machine of standby) machine.crash()
      return Promise.all(standby.map((machine) => regions.start(machine, secret)))
    }
    await restart('another')
    await assert.rejects(promoteRegion(regions.admin()), { code: 'region.primary_alive', message: /secrets differ/ })
    await restart()

    const load = regions.mark(100)
    await world.clock.sleep(1500)
    for (const machine of primary) machine.crash()
    await load
    // The first client's connections died with the restarts, and may not have timed out yet.
    const promoter = regions.admin()
    await promoteRegion(promoter)
    for (const shard of slots.shards) assert.equal(promoter.metadata.get('shards', shard)?.members.length, 3)
    const [first, second] = await Promise.all(slots.shards.map((shard) => regions.marksOn(standby[0], shard, 'strong')))
    assert.ok(first.length > 5 && second.length > 5)
  })
})

test('a node that is deposed between joining and serving stops', async () => {
  const regions = new Regions(6)
  const { world, primary } = regions
  await world.run(async () => {
    await world.untilHealthy()
    await writeRegion(world.admin, { ...readRegion(world.admin), role: 'deposed', peer: 'standby' })
    await regions.until(() => readRegion(primary[0].running!.node.client).role === 'deposed')
    await regions.start(primary[0])
    assert.ok(regions.deposed.has(primary[0]))
  })
})

test('every quorum of a promoted shard has a replica at the cut', () => {
  const revisionsOf = (...revisions: number[]): number[] => {
    const reports = revisions.map((revisionMax) => ({ revisionMax, epoch: revisionMax && 1 }) as ReplicaReport)
    return membersAt(9, reports, 3).map(({ revisionMax }) => revisionMax)
  }
  assert.deepEqual(revisionsOf(7, 9, 9), [9, 9, 7])
  assert.deepEqual(revisionsOf(7, 8, 9), [9, 8])
  assert.deepEqual(revisionsOf(0, 10, 9), [9])
  assert.deepEqual(revisionsOf(7, 8), [])
})

test('a replica of an abandoned history is not a first member of a promoted shard', () => {
  const reports = [
    { revisionMax: 109, epoch: 2, history: 100 },
    { revisionMax: 8, epoch: 1, history: 0 },
  ] as ReplicaReport[]
  assert.deepEqual(membersAt(109, reports, 3), [reports[0]])
})
