/** What has not committed may be replaced by the next leader, and so must stay out of the shard's archive. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { requestTransfer } from '@orbitkv/cluster'
import { putChange } from '@orbitkv/engine'
import { pickSet } from '@orbitkv/restore'
import { archiveDelayMs } from './oracle.ts'
import { withLife } from './with-life.ts'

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
