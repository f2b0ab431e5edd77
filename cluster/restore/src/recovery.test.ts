/** Forced recoveries of a simulated cluster, and what its clients and backups see afterwards. */

import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { backUp, planReplicas } from '@orbitkv/backup'
import {
  clusterStatus,
  type ForcedPlan,
  type LostShard,
  type NewSource,
  recoverCluster,
  requestSplit,
} from '@orbitkv/cluster'
import { engineErrors, historyRevisionStep, readAllHistories, readHistories } from '@orbitkv/engine'
import { KvSession, kvService } from '@orbitkv/kv'
import { FolderObjects } from '@orbitkv/objects'
import { slotOf } from '@orbitkv/routing'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { readOwnership } from '@orbitkv/shard'
import { type Machine, peerPort, removeDirectory, SimulatedCluster, type SimulationOptions } from '@orbitkv/simulation'
import type { Store } from '@orbitkv/store'
import { transactionService } from '@orbitkv/transactions'
import { agreeOnCut } from './cut.ts'
import { BackupTarget, pickSet, shardBackups, slotMapOf, verifySet } from './index.ts'
import { PlannedShard } from './planned-shard.ts'

/** Each hash tag belongs to another of four shards. */
const tags = ['{b}', '{c}', '{d}', '{a}']

class Drill {
  readonly cluster: SimulatedCluster
  readonly target: BackupTarget
  plans: readonly ForcedPlan[] = []
  lost: readonly LostShard[] = []
  targetFailure: Error | undefined

  constructor(options: Partial<SimulationOptions>) {
    const randomUint32 = (): number => this.cluster.random.uint32()
    const backupsOn = (name: string) => {
      const { disk } = this.machine(name).running!.process
      const remove = async (path: string) => removeDirectory(disk, path, randomUint32)
      const openTarget = async () => (this.targetFailure ? Promise.reject(this.targetFailure) : this.target)
      return shardBackups(openTarget, { disk, clock: this.cluster.clock, randomUint32, remove })
    }
    this.cluster = new SimulatedCluster({
      seed: 1,
      services: [transactionService({ randomUint32 }), kvService()],
      node: {
        replaceAfterMs: 600_000,
        backups: {
          newest: (...args) => backupsOn(this.client.name).newest(...args),
          restore: (...args) => backupsOn(this.plans.find(({ id }) => id === args[1])!.node).restore(...args),
        },
      },
      ...options,
    })
    this.cluster.checksInvariants = false
    const parts = { disk: new SimulatedDisk({ seed: 1 }), clock: this.cluster.clock, randomUint32 }
    this.target = new BackupTarget('/target', new FolderObjects('/target', parts), parts)
  }

  get client(): Machine {
    return this.cluster.machines.find(({ running }) => running !== undefined)!
  }

  machine(name: string): Machine {
    return this.cluster.machines.find((one) => one.name === name)!
  }

  holders(shard: number): Machine[] {
    return this.cluster.admin.plan.get(shard)!.map((name) => this.machine(name))
  }

  store(shard: number): Store {
    return this.cluster.leaderOf(shard)!.running!.node.replica(shard).store
  }

  async put(...keys: string[]): Promise<void> {
    const mutations = keys.map((key) => ({ op: 'put' as const, key: Buffer.from(key), value: Buffer.from(key) }))
    const write = (acknowledgement: 'one' | 'quorum') =>
      this.client.request((router) =>
        new KvSession(router, { acknowledgement }).write({ kind: 'write', conditions: [], mutations }),
      )
    const { metadata } = this.cluster.admin
    if (this.plans.length > 0) await metadata.refresh()
    await write([...metadata.all('shards').values()].some(({ lacksCopies }) => lacksCopies) ? 'one' : 'quorum')
  }

  async has(key: string): Promise<boolean> {
    return (await this.client.request((router) => new KvSession(router).get(Buffer.from(key)))) !== undefined
  }

  /** With `isRecorded: false`, the manifests list no histories, like those of earlier releases. */
  async backUp({ isRecorded = true, shards = [...this.cluster.admin.plan.keys()] } = {}): Promise<void> {
    const { admin, clock } = this.cluster
    await admin.metadata.refresh()
    for (const shard of shards) {
      const { disk } = this.cluster.leaderOf(shard)!.running!.process
      const directory = `shard-00${shard}`
      const holdFiles = async () => {
        const { histories, ...hold } = await this.store(shard).holdFiles()
        return isRecorded ? { ...hold, histories: histories! } : hold
      }
      const { chain } = await backUp(
        { holdFiles },
        { vault: this.target.at(directory), disk, clock, kind: 'incremental' },
      )
      const { id: set, slots } = admin.config
      await this.target.top.writeMember({ set, shard, directory, storeId: chain.storeId, slots })
    }
  }

  async verify(archivedBy?: number): ReturnType<typeof verifySet> {
    return verifySet(this.target, await pickSet(this.target, undefined), undefined, archivedBy)
  }

  /** Leaves only the first holder of shard 0, which has missed what `write` wrote. */
  async loseMajority(write: () => Promise<unknown>): Promise<Machine> {
    const [behind, ...others] = this.holders(0)
    await behind.stop()
    await write()
    for (const machine of others) machine.crash()
    behind.start()
    await this.cluster.clock.sleep(5000)
    return behind
  }

  async recover(acceptDataLoss: boolean, sources: [number, NewSource][] = []): Promise<string[]> {
    this.plans = []
    this.lost = []
    const recovering = recoverCluster(this.cluster.admin, {
      peers: [{ host: this.client.name, port: peerPort }],
      acceptDataLoss,
      sources: new Map(sources),
      onForced: (plans) => (this.plans = plans),
      onLost: (lost) => (this.lost = lost),
    })
    return (await recovering.finally(() => this.cluster.clock.sleep(5000))).map(({ action }) => action)
  }

  /** Forces shard 0 as earlier releases did, without starting a history. */
  async recoverUnrecorded(survivor: Machine, fields = {}): Promise<void> {
    const { admin, clock } = this.cluster
    const members = [survivor.running!.node.replica(0).id]
    await admin.metadata.refresh()
    await admin.metadata.update('shards', 0, (record) => {
      return { ...record!, epoch: record!.epoch + 1000, election: admin.newId(), leader: undefined, members, ...fields }
    })
    await clock.sleep(5000)
  }
}

function drill(name: string, options: Partial<SimulationOptions>, run: (drill: Drill) => Promise<void>): void {
  test(name, async () => {
    const one = new Drill(options)
    const { cluster } = one
    await cluster
      .run(async () => {
        await cluster.untilHealthy()
        await run(one)
      })
      .catch((cause: unknown) => {
        throw new Error(`the drill failed after:\n${cluster.trace.slice(-20).join('\n')}`, { cause })
      })
  })
}

async function times(count: number, run: (index: number) => Promise<unknown>): Promise<void> {
  for (let index = 0; index < count; index++) await run(index)
}

drill('a forced recovery records its history, and ends a watch that waits in the abandoned one', {}, async (d) => {
  await d.put('kept')
  await d.cluster.clock.sleep(500)
  const parent = d.store(0).publishedRevision
  const survivor = await d.loseMajority(() => times(5, () => d.put('lost')))
  const { store } = survivor.running!.node.replica(0)
  const waiting = assert.rejects(store.watch({ from: parent + 6 }).next(), { code: 'engine.compacted' })
  assert.deepEqual(await d.recover(true), ['forced'])
  await waiting
  const [start, ...more] = readHistories(store.owner)
  assert.deepEqual([start.parent.revision, start.revision, more], [parent, parent + 10 * historyRevisionStep, []])
  assert.throws(() => store.snapshot({ revision: parent + 3 }), { code: 'engine.compacted' })
  for (const [revisionMax, failedCondition] of [
    [parent + 3, 0],
    [parent, -1],
  ]) {
    const conditions = [{ range: { gte: Buffer.from('k') }, count: 1, revisionMax }]
    const write = { kind: 'write', conditions, mutations: [] } as const
    assert.equal(
      (await survivor.request((router) => new KvSession(router).write(write))).failedCondition,
      failedCondition,
    )
  }

  d.cluster.heal()
  await d.cluster.verify()
  for (const machine of d.cluster.machines) machine.crash()
  d.cluster.heal()
  await d.put('later')
  assert.deepEqual(readHistories(d.store(0).owner), [start])
})

drill('a former replica that returns serves no read of the abandoned history', {}, async (d) => {
  const { admin, clock } = d.cluster
  await d.put('kept')
  const survivor = await d.loseMajority(() => d.put('lost').then(() => clock.sleep(2000)))
  await d.recover(true)
  // Without a leader, nothing replaces or removes the former copy.
  survivor.crash()
  await admin.metadata.update('shards', 0, (record) => ({ ...record!, leader: undefined }))
  const former = d.cluster.machines.find((machine) => machine !== survivor)!
  former.start()
  await clock.sleep(3000)
  const { node, host } = former.running!
  assert.ok(!host.shard(0), 'the copy does not serve')
  await node.replica(0).close()
  await node.replica(0).open()
  assert.ok(!host.shard(0), 'the copy does not serve once it is reopened')
  const read = former.request((router) => new KvSession(router, { consistency: 'eventual' }).get(Buffer.from('lost')))
  await assert.rejects(read, { code: /^routing\./ })
})

drill('a plan names the end of the log of a survivor that has forgotten its commits', {}, async (d) => {
  await d.put('old')
  await d.backUp()
  await times(5, () => d.put('new'))
  const survivor = d.cluster.leaderOf(0)!
  await d.cluster.clock.sleep(50)
  const { publishedRevision } = d.store(0)
  for (const machine of d.cluster.machines) machine.crash('drop-all')
  survivor.start()
  await d.cluster.clock.sleep(5000)
  await assert.rejects(d.recover(false, [[0, 'backup']]), { code: 'cluster.majority_lost' })
  assert.match(d.plans[0].losses.join(), new RegExp(`which reaches revision ${publishedRevision}$`))
  await d.recover(true)
  assert.deepEqual([d.plans[0].revisionLogged, await d.has('new')], [publishedRevision, true])
})

drill("a plan says that the end of the survivor's log cannot be read", {}, async (d) => {
  await times(5, () => d.put('kept'))
  const survivor = d.cluster.leaderOf(0)!
  await d.cluster.clock.sleep(50)
  for (const machine of d.cluster.machines) machine.crash('drop-all')
  survivor.start()
  await d.cluster.clock.sleep(5000)
  const read = mock.method(survivor.running!.node.replica(0).store.log, 'read', () => {
    throw engineErrors.corrupt({ file: 'the log', offset: 0, problem: 'a sector is unreadable' })
  })
  await assert.rejects(d.recover(false), { code: 'cluster.majority_lost' })
  assert.match(JSON.stringify(d.plans[0]), /the end of its log cannot be read: .*a sector is unreadable/)
  read.mock.restore()
  await d.recover(true)
  assert.equal(await d.has('kept'), true)
})

drill('a plan says that the backups cannot be read', {}, async (d) => {
  await d.put('kept')
  await d.loseMajority(() => d.put('lost').then(() => d.backUp()))
  d.targetFailure = new Error('the target is down')
  for (const sources of [[], [[0, 'nothing']]] satisfies [number, NewSource][][]) {
    await assert.rejects(d.recover(false, sources), { code: 'cluster.majority_lost' })
    assert.match(d.plans[0].losses.join(), /a backup may reach further, but cannot be read: .*the target is down/)
  }
  await assert.rejects(d.recover(true, [[0, 'backup']]), /cannot be read .*run the command again once it can/)
  d.targetFailure = undefined
  await d.recover(true, [[0, 'backup']])
  assert.ok(await d.has('lost'))
})

drill('a second recovery, from a copy that missed the first, issues no revision of either history', {}, async (d) => {
  await d.put('kept')
  const survivor = await d.loseMajority(() => d.put('lost'))
  await d.recover(true)
  await times(5, () => d.put('lost too'))
  await d.backUp()
  const issued = d.store(0).publishedRevision
  survivor.crash()
  d.holders(0)[1].start()
  await d.cluster.clock.sleep(5000)
  await d.recover(true)
  assert.ok(readHistories(d.store(0).owner)[0].revision > issued)
  await d.backUp()
  assert.equal((await d.verify()).points[0].revision, d.store(0).publishedRevision)
})

drill(
  'a restore follows the history of its moment, and rolls no sound shard back',
  { nodes: 4, shards: 4 },
  async (d) => {
    const { clock } = d.cluster
    let before = { time: 0, revision: 0 }
    await d.loseMajority(async () => {
      await times(10, (index) => d.put(...tags.map((tag) => `${tag}old${index}`)))
      await clock.sleep(2000)
      await d.backUp()
      before = { time: clock.now(), revision: d.store(0).publishedRevision }
    })
    assert.ok((await d.recover(true)).includes('unchanged'))
    assert.equal(d.plans[0].backup?.revision, before.revision)
    for (const tag of tags) await d.put(`${tag}new`)
    await d.backUp()
    const { points, faults } = await d.verify()
    assert.deepEqual(faults, [])
    for (const { shard, revision } of points) assert.equal(revision, d.store(shard).publishedRevision)

    const vault = d.target.at('shard-000')
    const replicas = await Promise.all((await vault.stores()).map((id) => vault.history(id)))
    const earlier = planReplicas(replicas, { time: before.time }, vault.where)
    assert.deepEqual([earlier.last.end.revision, earlier.revisionSeen], [before.revision, points[0].revision])
  },
)

drill('backups after an unrecorded recovery give its history, not the longer one', {}, async (d) => {
  const survivor = await d.loseMajority(async () => {
    await times(10, () => d.put('lost'))
    await d.backUp({ isRecorded: false })
  })
  await d.recoverUnrecorded(survivor)
  await d.put('new')
  await d.backUp({ isRecorded: false })
  assert.equal((await d.verify()).points[0].revision, 1)
})

drill(
  'they are refused if a shard needs lost writes, until an upgraded leader records the recovery',
  { nodes: 4, shards: 4 },
  async (d) => {
    const { admin } = d.cluster
    const survivor = await d.loseMajority(() => times(10, (index) => d.put(...tags.map((tag) => tag + index))))
    const sound = [1, 2, 3].find((shard) => d.cluster.leaderOf(shard) !== undefined)!
    await d.recoverUnrecorded(survivor)
    await d.recover(true)
    await d.backUp({ isRecorded: false })
    const [{ problem }] = (await d.verify()).faults
    assert.match(problem, /depends on writes that a forced recovery of shard 0 lost/)

    await d.recoverUnrecorded(survivor, { forcedAt: admin.metadata.get('shards', 0)!.epoch })
    await d.backUp()
    const { points, faults } = await d.verify()
    assert.deepEqual([faults, points[sound].revision], [[], d.store(sound).publishedRevision])
  },
)

drill('a plan says that the target has no backup, since it may be the wrong one', {}, async (d) => {
  await d.loseMajority(() => d.put('lost'))
  await assert.rejects(d.recover(false), { code: 'cluster.majority_lost' })
  assert.match(d.plans[0].noBackupReason!, /\/target/)
})

drill('a recovery that is recorded late keeps watches and old revisions', {}, async (d) => {
  await d.put('kept')
  const survivor = await d.loseMajority(() => d.put('lost'))
  await assert.rejects(d.recover(true, [[0, 'backup']]), { message: /and no backup .*leave out --restore/ })
  await d.recoverUnrecorded(survivor)
  await d.put('before')
  const { store } = survivor.running!.node.replica(0)
  const before = store.publishedRevision
  const watch = store.watch({ from: before + 1 })
  await d.recoverUnrecorded(survivor, { forcedAt: 1000 })
  await d.put('after')
  assert.deepEqual([readHistories(store.owner), readAllHistories(store.owner).length], [[], 1])
  assert.equal((await watch.next()).done, false)
  assert.equal((await store.watch({ from: before + 1 }).next()).done, false)
  for (const revision of [before, before + 1]) store.snapshot({ revision }).close()
})

drill('a shard with only an empty replica and no backup starts from that replica', {}, async (d) => {
  await d.put('lost')
  for (const machine of d.cluster.machines) machine.wipe()
  d.cluster.machines[0].start()
  await d.cluster.clock.sleep(8000)
  await assert.rejects(d.recover(false), { code: 'cluster.majority_lost' })
  assert.deepEqual(d.plans[0].losses, ['all of its data'])
  assert.deepEqual(await d.recover(true), ['forced'])
  assert.ok(d.store(0).publishedRevision >= 100 * historyRevisionStep)
})

drill('verify fails once a shard that is behind would make a restore drop writes', { shards: 4 }, async (d) => {
  const { clock } = d.cluster
  await d.put(...tags)
  await clock.sleep(2000)
  await d.backUp()
  const before = await d.verify()
  const writtenAt = clock.now()
  await clock.sleep(2000)
  await d.put(...tags)
  await d.backUp({ shards: [0, 1, 2] })
  const { points, faults } = await d.verify()
  assert.match(faults[0].problem, /^a restore would drop revisions/)
  assert.ok(points.some(({ revision, revisionHeld }) => revision < revisionHeld))
  assert.deepEqual(points[3], before.points[3])
  assert.deepEqual((await d.verify(writtenAt)).faults, [])

  // A crash leaves these backups too. They are at fault only if the other shards went on archiving.
  const verifyLater = async () => verifySet(d.target, await pickSet(d.target, undefined), undefined, undefined, 5000)
  const afterCrash = await verifyLater()
  assert.deepEqual([afterCrash.faults, afterCrash.points], [[], points])
  await clock.sleep(6000)
  await d.put(...tags)
  await d.backUp({ shards: [0, 1, 2] })
  assert.match((await verifyLater()).faults[0].problem, /^a restore would drop revisions/)
})

drill('a resumed restore reads no log again once the cut is accepted', { shards: 2 }, async (d) => {
  await d.put(...tags)
  await d.backUp()
  const source = { repository: d.target, set: await pickSet(d.target, undefined), moment: undefined }
  const options = {
    records: new Map(),
    shards: [0, 1],
    base: slotMapOf(source.set)!,
    where: '',
    waitFor: async () => {},
  }
  const own = options.shards.map((shard) => new PlannedShard(source, shard))
  const cut = await agreeOnCut({ ...options, own })
  for (const one of own) {
    const { contents, ...accepted } = options.records.get(one.shard)
    options.records.set(one.shard, accepted)
    one.contentsAt = async () => contents
    one.tail = () => assert.fail('a completed store would be deleted and downloaded again')
  }
  assert.deepEqual(await agreeOnCut({ ...options, own }), cut)
})

drill('a copy from before a split gives up the slots of the new shard', { nodes: 4, replicas: 3 }, async (d) => {
  const { admin, clock } = d.cluster
  await d.put(...tags)
  const [behind] = d.holders(0)
  await behind.stop()
  await admin.metadata.update('nodes', behind.name, (node) => ({ ...node!, lost: true }))
  await d.cluster.untilHealthy()
  await requestSplit(admin, { parent: 0, first: 8192 })
  while ((await d.cluster.untilHealthy()).shards.length < 2);
  await d.backUp()
  for (const machine of d.cluster.machines) machine.crash()
  // Without a leader in the record, the returning node keeps its copy.
  await admin.metadata.update('shards', 0, (record) => ({ ...record!, leader: undefined }))
  behind.start()
  await clock.sleep(5000)
  assert.deepEqual(await d.recover(true, [[1, 'backup']]), ['forced', 'restored'])
  assert.equal(readOwnership(d.store(0).owner)?.last, 8191)
  const owned = tags.filter((tag) => slotOf(Buffer.from(tag), 0, tag.length) < 8192)
  assert.equal(d.store(0).owner.count(0), owned.length)
  for (const tag of tags) assert.ok(await d.has(tag))
})

for (const losesCoordinator of [false, true]) {
  const name = `lost shards keep no other down, and start only by choice${losesCoordinator ? ', without a coordinator' : ''}`
  drill(name, { nodes: 5, shards: 8 }, async (d) => {
    const { admin, coordinator } = d.cluster
    const keys = Array.from({ length: 40 }, (_, index) => `key${index}`)
    const shardOf = (key: string) => d.client.running!.node.slots.shardOfSlot(slotOf(Buffer.from(key), 0, key.length))
    await d.put(...keys)
    await d.backUp()
    await d.put(...keys.map((key) => `{${key}}late`))
    await d.cluster.clock.sleep(500)
    const gone = d.holders(0)
    const lost = [...admin.plan.keys()].filter((shard) => d.holders(shard).every((one) => gone.includes(one)))
    const issued = d.store(0).publishedRevision
    for (const machine of gone) machine.wipe()
    if (losesCoordinator) coordinator.restore(0)
    else gone[0].start()
    await d.cluster.clock.sleep(8000)

    await assert.rejects(d.recover(false), { code: 'cluster.majority_lost' })
    await assert.rejects(d.recover(true), { code: 'cluster.cannot_recover', message: /--restore 0/ })
    assert.deepEqual(
      d.lost.map(({ id }) => id),
      lost,
    )
    const { shards } = await clusterStatus(admin)
    assert.deepEqual(
      shards.filter(({ leader }) => leader === undefined).map(({ id }) => id),
      lost,
    )
    const sound = shards.find(({ leader }) => leader !== undefined)!.id
    await assert.rejects(d.recover(true, [[sound, 'nothing']]), { message: /is not lost/ })

    const source = losesCoordinator ? 'nothing' : 'backup'
    const sources = lost.map((shard): [number, NewSource] => [shard, source])
    await assert.rejects(d.recover(false, sources), { code: 'cluster.majority_lost' })
    assert.equal(d.cluster.leaderOf(0), undefined)
    assert.equal((await d.recover(true, sources))[0], losesCoordinator ? 'emptied' : 'restored')
    assert.ok(d.store(0).publishedRevision > issued + historyRevisionStep)
    d.cluster.heal()
    await d.cluster.verify()
    for (const key of keys) {
      const isSound = !lost.includes(shardOf(key))
      assert.deepEqual([await d.has(key), await d.has(`{${key}}late`)], [isSound || source === 'backup', isSound], key)
    }
    await d.backUp()
    const { faults, points } = await d.verify()
    assert.deepEqual([faults, points[0].revision], [[], d.store(0).publishedRevision])
  })
}
