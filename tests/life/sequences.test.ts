/** Sequences that random lives seldom meet. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { removeSuperseded } from '@orbitkv/backup'
import { drainNode, recoverCluster, requestSplit, shardsLeftOn } from '@orbitkv/cluster'
import { promoteRegion } from '@orbitkv/regions'
import { pickSet, planStore, verifySet } from '@orbitkv/restore'
import { backUp } from './backups.ts'
import type { Life } from './life.ts'
import { startStandby } from './regions.ts'
import { restore } from './restore.ts'
import { settle } from './settle.ts'
import type { Site } from './site.ts'
import { kill, withLife } from './with-life.ts'

function withStandby(scenario: (life: Life, standby: Site) => Promise<void>): Promise<void> {
  return withLife(async (life) => scenario(life, await startStandby(life)))
}

test('a drain waits until other nodes have the copies', () =>
  withStandby(async (life, standby) => {
    const client = standby.connect()
    await client.metadata.refresh()
    const holders = client.plan.get(0)!
    const added = standby.addMachine()!
    for (const other of standby.machines.filter(({ name }) => !holders.includes(name)))
      for (const machine of life.primary.machines) standby.cluster.block(machine, other)
    await life.until(() => client.metadata.refresh().then(() => client.isLive(added.name)))
    const [name] = holders
    await drainNode(client, name)
    await life.clock.sleep(2000)
    assert.notDeepEqual(await shardsLeftOn(client, name), [])
    standby.cluster.heal()
    assert.ok(await life.until(async () => (await shardsLeftOn(client, name)).length === 0))
  }))

test('a copy that a standby has made is deleted when it moves after the promotion', () =>
  withStandby(async (life, standby) => {
    await life.clock.sleep(500)
    kill(life.primary)
    const client = standby.connect()
    await promoteRegion(client)
    life.primary = standby
    life.standby = undefined
    await settle(life)
    await client.metadata.refresh()
    const { name, disk, path } = standby.machines.find((one) => client.plan.get(0)!.includes(one.name))!
    const hasCopy = (): boolean => disk.exists(`${path}/replicas/0/replica.json`)
    assert.ok(hasCopy())
    const added = standby.addMachine()!
    const hasJoined = (): boolean => client.metadata.get('nodes', added.name) !== undefined
    assert.ok(await life.until(() => client.metadata.refresh().then(hasJoined)))
    await drainNode(client, name)
    assert.ok(await life.until(() => !hasCopy()))
  }))

test('a promotion may overtake the round of a node that is cut off', () =>
  withStandby(async (life, standby) => {
    kill(life.primary)
    standby.cluster.isolate(standby.machines[0])
    await life.clock.sleep(100)
    assert.equal((await promoteRegion(standby.connect())).role, 'primary')
    await life.clock.sleep(3000)
  }))

test('a promotion keeps the writes of nodes that restart during its first round', () =>
  withStandby(async (life, standby) => {
    await life.clock.sleep(500)
    kill(life.primary)
    const client = standby.connect()
    const call = client.call.bind(client)
    client.call = async (node, method, cut) => {
      if (method !== 'region.seal' || cut !== undefined) return call(node, method, cut)
      const machine = standby.machines.find(({ name }) => name === node)!
      machine.crash('drop-all')
      machine.start()
      await life.clock.sleep(3000)
      throw new Error('the node has restarted')
    }
    await promoteRegion(client)
    life.primary = standby
    life.standby = undefined
    await settle(life)
    assert.equal(life.clients.model.writes.filter(({ state }) => state === 'kept').length, 8)
  }))

test('a shard that starts empty skips the revisions that a restore has brought', () =>
  withLife(async (life) => {
    await restore(life)
    await settle(life)
    const site = life.primary
    for (const machine of site.machines) machine.wipe()
    site.cluster.heal()
    await life.clock.sleep(5000)
    const client = site.connect()
    const sources = new Map(site.slots.shards.map((shard) => [shard, 'nothing'] as const))
    await recoverCluster(client, { peers: site.addresses, acceptDataLoss: true, sources })
    assert.ok(client.metadata.get('shards', 0)!.forcedRevision! > 1e11 + 1e9)
  }))

for (const survivors of [0, 1]) {
  test(`a shard is recovered if ${survivors} of its copies outlive the publication of its split`, () =>
    withLife(async (life) => {
      const site = life.primary
      const { client } = site.cluster.leaderOf(0)!.running!.node
      await requestSplit(site.connect(), { parent: 0, first: 4096 })
      while (client.config.slots.version === 1) await life.clock.sleep(0.5)
      const { members } = client.config.split!.origin!
      for (const id of members.slice(survivors)) site.machines.find(({ name }) => id.startsWith(name))!.wipe()
      site.cluster.heal()
      await life.clock.sleep(3000)
      await settle(life, { isFinal: true })
      assert.equal(life.primary, site)
    }))
}

for (const count of [0, 24]) {
  test(`a restore reports ${count > 0 ? 'the' : 'no'} lost writes of a shard whose split the parent's backup lacks`, () =>
    withLife(async (life) => {
      const { primary: site, clock, clients } = life
      const { objects } = site.backupTarget(clock).top
      const parentObjects = async (): Promise<string[]> => {
        const keys: string[] = []
        for await (const key of objects.list!('shard-000/')) keys.push(key)
        return keys
      }
      await backUp(life)
      const kept = await parentObjects()
      await requestSplit(site.connect(), { parent: 0, first: 1 })
      await clock.sleep(3000)
      const sentAt = clock.now()
      await clients.write(count)
      const writtenAt = clock.now()
      await clock.sleep(10_000)
      kill(site)
      for (const key of await parentObjects()) if (!kept.includes(key)) await objects.delete!(key)
      // Earlier releases record no fork, without which the parent cannot start from the new shard's backups.
      for (const key of life.bucket.objects.keys()) if (key.endsWith('-fork')) life.bucket.objects.delete(key)
      await restore(life)
      const { droppedFrom } = life.primary
      if (count === 0) assert.equal(droppedFrom, Number.POSITIVE_INFINITY)
      else assert.ok(sentAt <= droppedFrom && droppedFrom <= writtenAt, `${droppedFrom} is not the time of the writes`)
    }))
}

test('a resumed restore can plan a new shard for a cut before its split', () =>
  withLife(async (life) => {
    const { primary: site, clock, bucket } = life
    const revision = site.cluster.leaderOf(0)!.running!.node.replica(0).store.publishedRevision
    bucket.refused = /^shard-001\/\w+\/manifests/
    await requestSplit(site.connect(), { parent: 0, first: 1 })
    await clock.sleep(8000)
    const repository = site.backupTarget(clock)
    const source = { repository, set: await pickSet(repository, site.id), moment: { revision } }
    assert.equal(await planStore(source, 1, []), undefined)
    assert.deepEqual((await planStore(source, 1, [1]))!.plan.files, (await planStore(source, 0, [0]))!.plan.files)
  }))

for (const read of ['sets/', '/manifests/', '/data/']) {
  test(`backups verify although those of a former leader are pruned before a read of ${read}`, () =>
    withLife(async (life) => {
      const site = life.primary
      const pruned = site.backupTarget(life.clock)
      const [former] = (await pickSet(pruned, site.id)).members
      site.switchOff(site.cluster.leaderOf(0)!)
      await life.clock.sleep(4000)
      await backUp(life)
      const { members } = await pickSet(pruned, site.id)
      const target = site.backupTarget(life.clock)
      const { objects } = target.top
      const get = objects.get.bind(objects)
      objects.get = async (key) => {
        if (key.includes(read) && key.includes(former.storeId)) {
          await removeSuperseded({ top: pruned.top, vault: pruned.at(former.directory) }, members, life.clock.now())
        }
        return get(key)
      }
      assert.deepEqual((await verifySet(target, await pickSet(target, site.id))).faults, [])
      assert.equal((await pickSet(pruned, site.id)).members.length, members.length - 1)
    }))
}

test('a split that outlasts the recovery of its parent copies none of the lost writes', () =>
  withLife(async (life) => {
    const { primary: site, clock } = life
    const survivor = site.cluster.leaderOf(0)!
    const [absent, other] = site.machines.filter((machine) => machine !== survivor)
    await backUp(life)
    life.bucket.refused = /^shard/
    const kept = life.clients.model.writes.length
    await life.clients.write(80)
    // The split waits for the absent node, while the others copy the writes that no backup has.
    await requestSplit(site.connect(), { parent: 0, first: 1 })
    site.switchOff(absent)
    await clock.sleep(1000)
    site.switchOff(other)
    await recoverCluster(site.connect(), { peers: [], acceptDataLoss: true, sources: new Map([[0, 'backup']]) })
    assert.ok(await life.until(() => site.cluster.leaderOf(1) !== undefined), 'the split ends')
    assert.equal(survivor.running!.node.replica(1).store.owner.count(0), kept)
  }))
