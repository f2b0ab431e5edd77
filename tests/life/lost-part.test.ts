/** A log part is lost before the first backup of a new shard or history. The later backup must not hide the gap. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { requestSplit } from '@orbitkv/cluster'
import { backUp } from './backups.ts'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { recover } from './recover.ts'
import { rehearse } from './rehearsal.ts'
import { withLife } from './with-life.ts'

async function split({ primary: site, clock }: Life): Promise<void> {
  await requestSplit(site.connect(), { parent: 0, first: 8192 })
  await clock.sleep(3 * second)
}

async function loseMajority(life: Life): Promise<void> {
  const { machines, cluster } = life.primary
  // The survivor has never led, so it has no backup of its own to continue.
  const survivor = machines.at(-1)
  for (const machine of machines) if (machine !== survivor) machine.wipe()
  cluster.heal()
  await life.clock.sleep(second)
  await recover(life, life.primary)
}

for (const [name, change, directory, code] of [
  ['a split', split, 'shard-001', 'backup.log_gap'],
  ['a recovery', loseMajority, 'shard-000', 'backup.not_covered'],
] as const) {
  test(`a restore fails if it needs a log part that was lost after ${name}`, () =>
    withLife(
      async (life) => {
        const { primary: site, clients, clock, bucket } = life
        const parts = () => [...bucket.objects.keys()].filter((key) => key.startsWith(directory) && /log-1/.test(key))
        const archiveWrites = () => clients.write(8).then(() => clock.sleep(archiveDelayMs))
        bucket.refused = new RegExp(`^${directory}/\\w+/(data|manifests)`)
        await change(life)
        await archiveWrites()
        const earlier = parts()
        await archiveWrites()
        const lost = parts().find((key) => !earlier.includes(key))!
        await archiveWrites()
        const time = clock.now()
        await archiveWrites()
        bucket.refused = undefined
        await backUp(life)
        for (const machine of site.machines) site.switchOff(machine)
        await rehearse(site, site.id, { time })
        assert.ok(bucket.objects.delete(lost))
        await assert.rejects(rehearse(site, site.id, { time }), { code })
      },
      { nodes: 3, replicas: 3, shards: 1, backend: 'lsm_tree' },
    ))
}
