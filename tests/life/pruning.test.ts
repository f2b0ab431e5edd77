/** Pruning beside a shard whose backups have stalled. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pickSet, pruneSet } from '@orbitkv/restore'
import { faults } from '@orbitkv/simulation'
import { backUp, verify } from './backups.ts'
import { recover } from './recover.ts'
import { rehearse } from './rehearsal.ts'
import { backupSettings } from './site.ts'
import { withLife } from './with-life.ts'
import { transactions } from './workloads/keys.ts'

test('a damaged manifest of a stalled shard costs the other shards no backup', () =>
  withLife(
    async (life) => {
      const { clock, bucket, primary: site } = life
      await backUp(life)
      bucket.refused = /^shard-001/
      for (let round = 0; round < 4; round++) {
        await life.clients.write(8)
        await clock.sleep(backupSettings.keep)
        await faults.compact(site.cluster, site.machines[0])
      }
      const target = site.backupTarget(clock)
      const set = await pickSet(target, site.id)
      const { directory, storeId } = set.members.find(({ shard }) => shard === 1)!
      const vault = target.at(directory)
      const key = (await vault.manifestKeys(storeId)).at(-1)!
      const intact = await vault.objects.get(key)
      const replace = (bytes: Uint8Array) => vault.objects.put(key, bytes)
      const prune = () => pruneSet(target, set, { clock, keepMs: backupSettings.keep })
      bucket.refused = new RegExp(`^shard-001(?!/${key})`)
      await replace(intact.slice(0, 20))
      await assert.rejects(prune, { code: 'backup.damaged' })
      await replace(intact)
      assert.equal((await verify(life)).points.length, 2, 'a restore point remains')
      bucket.refused = undefined
    },
    { nodes: 1, replicas: 1, shards: 2, backend: 'lsm_tree', workloads: [transactions] },
  ))

test('pruning after a recovery keeps the base for a time in the outage', () =>
  withLife(
    async (life) => {
      const { clock, bucket, clients, primary: site } = life
      const [healthy, lost] = site.shards.map((shard) => site.cluster.leaderOf(shard)!)
      await backUp(life)
      const saved = clients.model.writes.filter(({ state }) => state === 'kept')
      bucket.refused = /^shard-001/
      await clients.write(16)
      lost.wipe()
      site.switchOn(lost)
      bucket.refused = undefined
      await clock.sleep(backupSettings.keep)
      await faults.compact(site.cluster, healthy)
      await clock.sleep(3 * backupSettings.keep)
      const time = clock.now()
      await recover(life, site)
      await backUp(life)
      const target = site.backupTarget(clock)
      await pruneSet(target, await pickSet(target, site.id), { clock, keepMs: backupSettings.keep })
      for (const machine of site.machines) site.switchOff(machine)
      const { keys } = await rehearse(site, site.id, { time })
      for (const { id } of saved)
        assert.ok(
          keys.some((key) => key.endsWith(`}${id}`)),
          id,
        )
    },
    { nodes: 2, replicas: 1, shards: 2, backend: 'lsm_tree', workloads: [transactions] },
  ))
