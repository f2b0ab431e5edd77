/**
 * The golden backups of a cluster whose archive has a fork and a branch. `ORBIT_WRITE_GOLDEN=branches` writes them, with
 * the keys that the clients could read before and after the recovery.
 */

import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { requestSplit } from '@orbitkv/cluster'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { recover } from './recover.ts'
import { rehearse } from './rehearsal.ts'
import { settle } from './settle.ts'
import { withLife } from './with-life.ts'

const folder = join(import.meta.dirname, '../../fixtures/backup-log-v1/branches')
const suffix = '.object'

if (process.env.ORBIT_WRITE_GOLDEN === 'branches') await withLife(write, { nodes: 3, replicas: 3 })

test('forks and branches of version 1 restore the history of each time', () =>
  withLife(
    async ({ primary: site, bucket }) => {
      site.switchOff(site.machines[0])
      bucket.objects.clear()
      for (const name of globSync(`**/*${suffix}`, { cwd: folder }))
        bucket.objects.set(
          name.slice(0, -suffix.length).replaceAll(sep, '/'),
          new Uint8Array(readFileSync(join(folder, name))),
        )
      for (const kind of [/-fork/, /-branch-/]) assert.match([...bucket.objects.keys()].join(), kind)
      const { set, states } = JSON.parse(readFileSync(`${folder}.json`, 'utf8'))
      for (const { time, ids } of states) {
        const { keys } = await rehearse(site, set, { time })
        assert.deepEqual(keys.map((key) => key.split('}')[1]).sort(), ids)
      }
    },
    { nodes: 1, replicas: 1 },
  ))

async function write(life: Life): Promise<void> {
  const { primary: site, clients, clock, bucket } = life
  const states: { time: number; ids: string[] }[] = []
  const record = async (): Promise<void> => {
    await clients.write(4)
    await clock.sleep(archiveDelayMs)
    const kept = clients.model.writes.filter(({ state }) => state === 'kept')
    states.push({ time: clock.now(), ids: kept.map(({ id }) => id).sort() })
  }
  // The new shard has nothing but log parts.
  bucket.refused = /^shard-001\/\w+\/(data|manifests)/
  await requestSplit(site.connect(), { parent: 0, first: 8192 })
  await clock.sleep(3 * second)
  const [survivor, ...others] = site.machines
  site.switchOff(survivor)
  await clock.sleep(5 * second)
  await record()
  for (const machine of others) machine.wipe()
  site.switchOn(survivor)
  site.cluster.heal()
  await clock.sleep(second)
  await recover(life, site)
  await settle(life)
  await record()
  for (const [key, bytes] of bucket.objects) {
    mkdirSync(dirname(join(folder, key)), { recursive: true })
    writeFileSync(join(folder, key + suffix), bytes)
  }
  writeFileSync(`${folder}.json`, `${JSON.stringify({ set: site.id, states })}\n`)
}
