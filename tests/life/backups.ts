/** The operator's steps with backups. */

import { backUpAll, pickSet, pruneSet, verifySet } from '@orbitkv/restore'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { command } from './operator.ts'
import { backupSettings, type Site } from './site.ts'

export async function backUp(life: Life, wanted?: 'full' | 'incremental'): Promise<void> {
  const { primary: site, clock, random } = life
  const kind = wanted ?? random.pick(['full', 'incremental'] as const)
  const run = async (): Promise<void> => {
    const lastAt = clock.now()
    const request = { id: String(random.uint32()), kind }
    await site.anyNode().request((router) => backUpAll(router, site.serviceShards, request))
    site.backups = { firstAt: site.backups?.firstAt ?? clock.now(), lastAt }
  }
  const adopt = async (): Promise<'again'> => {
    if (site.backups !== undefined) throw new Violation('wrong backup', `${site.name} has lost its target`)
    await command(life, site, 'backup adopt', () => site.backupTarget(clock).ownership.transfer(site.id))
    life.count('adoptions')
    return 'again'
  }
  await command(life, site, kind === 'full' ? 'backup --full' : 'backup', run, [[/orbit backup adopt/, adopt]])
}

/** The bucket loses nothing, so a backup that has just been made must verify, unless a split has added a shard since. */
export async function backUpAndVerify(life: Life): Promise<void> {
  const { version } = life.primary.slots
  await backUp(life)
  const [fault] = (await verify(life)).faults
  if (fault === undefined) return
  if (life.primary.slots.version > version) return backUpAndVerify(life)
  throw new Violation('wrong backup', `it does not verify: ${fault.object}: ${fault.problem}`)
}

export async function verify(life: Life, site: Site = life.primary): ReturnType<typeof verifySet> {
  const target = site.backupTarget(life.clock)
  const run = async () => verifySet(target, await pickSet(target, site.id), undefined, site.backups?.lastAt)
  return (await command(life, site, 'backup verify', run))!
}

export async function prune(life: Life): Promise<void> {
  const { primary: site, clock } = life
  const target = site.backupTarget(clock)
  const run = async () => pruneSet(target, await pickSet(target, site.id), { clock, keepMs: backupSettings.keep })
  await command(life, site, 'backup prune', run)
}
