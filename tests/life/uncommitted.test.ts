/** What has not committed may be replaced by the next leader, and so must stay out of the shard's archive. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { recoverCluster, requestTransfer } from '@orbitkv/cluster'
import { putChange } from '@orbitkv/engine'
import { pickSet } from '@orbitkv/restore'
import { archiveDelayMs } from './oracle.ts'
import { rehearse } from './rehearsal.ts'
import { kill, withLife } from './with-life.ts'

test('a leader that continues the archive leaves out a batch that only it has', () =>
  withLife(async (life) => {
    const { primary: site, clock } = life
    const next = site.machines.find((machine) => machine !== site.cluster.leaderOf(0))!
    site.slowShards = [0]
    const client = site.connect()
    await client.metadata.refresh()
    await requestTransfer(client, 0, next.name)
    await life.until(() => site.cluster.leaderOf(0) === next)
    await life.clients.write(8)

    for (const machine of site.machines) if (machine !== next) machine.syncDelayMs = Number.POSITIVE_INFINITY
    const { owner, log } = next.running!.node.replica(0).store
    owner.write([putChange(0, Buffer.from('key'), Buffer.from('never committed'))])
    await clock.sleep(archiveDelayMs)
    const target = site.backupTarget(clock)
    const members = (await pickSet(target, site.id)).members.filter(({ shard }) => shard === 0)
    const parts = await Promise.all(members.map(({ directory, storeId }) => target.at(directory).parts(storeId)))
    assert.ok(log.head > log.committed)
    assert.equal(Math.max(...parts.flat().map(({ end }) => end.position)), log.committed)
  }))

test('a recovery that commits such batches branches off before those that had replaced them in the archive', () =>
  withLife(async (life) => {
    const { primary: site, clock, bucket } = life
    const deposed = site.cluster.leaderOf(0)!
    const others = site.machines.filter((machine) => machine !== deposed)
    const write = async (leader: typeof deposed, key: string): Promise<void> => {
      leader.running!.node.replica(0).store.owner.write([putChange(0, Buffer.from(key), Buffer.from('value'))])
      await clock.sleep(30)
    }
    await clock.sleep(archiveDelayMs)
    for (const machine of others) site.switchOff(machine)
    const kept = ['kept 1', 'kept 2', 'kept 3', 'kept 4']
    for (const key of kept) await write(deposed, key)
    await clock.sleep(500)
    site.switchOff(deposed)

    for (const machine of others) site.switchOn(machine)
    assert.ok(await life.until(() => site.cluster.leaderOf(0) !== undefined))
    await write(site.cluster.leaderOf(0)!, 'abandoned')
    await clock.sleep(archiveDelayMs)
    for (const machine of others) site.switchOff(machine)

    // Only the branch then has the new history.
    bucket.refused = /manifests/
    site.switchOn(deposed)
    await clock.sleep(1000)
    await recoverCluster(site.connect(), { peers: [], acceptDataLoss: true })
    for (const machine of others) site.switchOn(machine)
    await clock.sleep(archiveDelayMs)
    site.switchOff(deposed)
    await clock.sleep(2 * archiveDelayMs)
    kill(site)
    assert.match([...bucket.objects.keys()].join(), /-branch-/)
    const { keys } = await rehearse(site, site.id, undefined)
    assert.deepEqual(
      keys.filter((key) => !key.startsWith('key:')),
      kept,
    )
  }))
