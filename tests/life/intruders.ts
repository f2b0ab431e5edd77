/** Steps in which something other than the owner meets the backup target. Only lives whose target has an owner take them. */

import { day, hasCode, OrbitError, second } from '@orbitkv/base'
import { backUpAll, chainsMinOf, keepFromIn, pickSet, pruneSet } from '@orbitkv/restore'
import { snapshotDisk } from '@orbitkv/simulation'
import { backUp } from './backups.ts'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { command } from './operator.ts'
import { restoreBeside } from './restore.ts'
import { settle } from './settle.ts'
import { backupSettings, type Site } from './site.ts'

export const intrusions: Readonly<Record<string, (life: Life) => Promise<unknown>>> = {
  'rehearse a restore': rehearseRestore,
  'start a cluster without its volumes': (life) => settle(life).then(() => assertRefused(life, life.addSite())),
  'start a node with a wrong key': useWrongKey,
  'start a copy of the stopped cluster': startCopy,
  'prune under a wrong clock': pruneAhead,
  'cut an object short': cutObject,
}

/** The rehearsal has the configuration of the primary, which goes on meanwhile. */
async function rehearseRestore(life: Life): Promise<void> {
  await settle(life)
  const site = life.addSite({ isHeld: true })
  if (await restoreBeside(life, site)) await assertRefused(life, site)
}

async function untilRefused(life: Life, site: Site, code: string): Promise<void> {
  const isRefused = async (): Promise<boolean> => {
    try {
      await site
        .anyNode()
        .request((router) => backUpAll(router, site.serviceShards, { id: `trial ${life.clock.now()}`, kind: 'full' }))
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      return hasCode(error, code)
    }
    throw new Violation('wrong backup', `${site.name} has backed up to the target of ${life.primary.name}`)
  }
  if (!(await life.until(isRefused))) throw new Violation('no way back', `nothing says why ${site.name} has no backups`)
  await life.clock.sleep(backupSettings.archiveEvery + second)
}

/** The site's scheduled and requested backups must write nothing. It is switched off afterwards. */
async function assertRefused(life: Life, site: Site): Promise<void> {
  await untilRefused(life, site, 'backup.not_owner')
  for (const machine of site.cluster.machines) site.switchOff(machine)
  const written = [...life.bucket.objects.keys()].find((key) => key.includes(site.id))
  if (written !== undefined) throw new Violation('wrong backup', `${site.name} has written ${written}`)
  life.count('other clusters refused')
}

/** The machines and their coordinator are copied. The cluster goes on, and is stopped again while the copy runs as staging. */
async function startCopy(life: Life): Promise<void> {
  await settle(life, { isFinal: true })
  const { primary: site, clients, bucket } = life
  const { machines } = site
  const start = (): void => machines.forEach((machine) => void site.switchOn(machine))
  const stopAndCopy = async (): Promise<() => void> => {
    await clients.stop()
    await life.untilFaultEnds()
    for (const machine of machines) await machine.stop()
    const parts = [...machines.map(snapshotDisk), site.cluster.coordinator.snapshot()]
    return () => parts.forEach((putBack) => void putBack())
  }
  if (life.standby !== undefined) return
  const putCopy = await stopAndCopy()
  start()
  await settle(life, { isFinal: true })
  await backUp(life)
  await settle(life, { isFinal: true })
  // A fault may have called for another cluster or other machines, of which there are no copies.
  if (life.primary !== site || site.machines.map(({ name }) => name).join() !== machines.map(({ name }) => name).join())
    return
  const putOriginal = await stopAndCopy()
  await life.clock.sleep(second)
  const before = new Map(bucket.objects)
  putCopy()
  site.copyNumber = 1
  start()
  await untilRefused(life, site, 'backup.cluster_behind')
  for (const machine of machines) await machine.stop()
  const written = [...bucket.objects].find(([key, body]) => before.get(key) !== body)
  if (written !== undefined) throw new Violation('wrong backup', `the copy has written ${written[0]}`)
  life.count('copies refused')
  putOriginal()
  site.copyNumber = 0
  start()
  await settle(life)
  await backUp(life)
}

async function useWrongKey(life: Life): Promise<void> {
  await settle(life)
  const site = life.primary
  const machine = site.cluster.leaderOf(0) ?? site.anyNode()
  for (const withWrongKey of [machine, undefined]) {
    await machine.stop()
    site.withWrongKey = withWrongKey
    site.switchOn(machine)
    if (withWrongKey !== undefined) await life.clock.sleep(backupSettings.incrementalEvery)
  }
  for (const [key, body] of life.bucket.objects) {
    if (Buffer.from(body.subarray(0, 8)).toString() === 'ORBITENC')
      throw new Violation('wrong backup', `${key} was written with the wrong key`)
  }
  await settle(life)
}

/** `orbit backup prune` on a machine that is a year ahead. A later restore to a time shows whether too much has gone. */
async function pruneAhead(life: Life): Promise<void> {
  const { primary: site } = life
  const clock = Object.assign(Object.create(life.clock), { now: () => life.clock.now() + 365 * day })
  const target = site.backupTarget(life.clock)
  await command(life, site, 'backup prune, a year ahead', async () => {
    const [set, record] = [await pickSet(target, site.id), await target.ownership.read()]
    const options = { clock, keepMs: backupSettings.keep, chainsMin: chainsMinOf(record, backupSettings.keep) }
    await pruneSet(target, set, { ...options, keepFrom: await keepFromIn(target, set, options) })
  })
}

/** The next incremental backup must not build on the object. The operator then puts it back, for the earlier restore points. */
async function cutObject(life: Life): Promise<void> {
  await settle(life)
  await backUp(life, 'full')
  const { objects } = life.bucket
  const keysOf = (group: string): string[] =>
    [...objects.keys()].filter((key) => key.startsWith('shard-000/') && key.includes(group))
  const fulls = (): { key: string; storeId: string; sequence: number }[] =>
    keysOf('/manifests/')
      .map((key) => ({ key, ...JSON.parse(Buffer.from(objects.get(key)!).toString()) }))
      .filter(({ kind }) => kind === 'full')
  const before = fulls()
  const { storeId, sequence } = before.at(-1)!
  const key = keysOf(`${storeId}/data/${String(sequence).padStart(12, '0')}`)[0]
  const body = objects.get(key)!
  life.tell(`  ${key} is cut short`)
  objects.set(key, body.slice(0, 10))
  await backUp(life, 'incremental')
  if (objects.has(key)) objects.set(key, body)
  // A new leader may continue a chain of its own.
  const newest = keysOf('/manifests/').at(-1)!
  if (newest.includes(storeId) && fulls().every((one) => before.some((old) => old.key === one.key)))
    throw new Violation('wrong backup', `a backup builds on ${key}`)
}
