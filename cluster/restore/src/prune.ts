/** Removes the backups of a set that no point within the retention period needs. */

import {
  type BackupRepository,
  type Manifest,
  type PruneOptions,
  type PruneReport,
  pruneBackups,
  removeSuperseded,
  type SetMember,
} from '@orbitkv/backup'
import { hasCode } from '@orbitkv/base'
import { serviceShardMin } from '@orbitkv/routing'
import type { BackupSet } from './catalog.ts'
import { cutAlone } from './cut.ts'
import { newestSlotsOf, type PlannedStore, planStore, slotMapOf } from './plan.ts'
import { PlannedShard } from './planned-shard.ts'
import type { BackupTarget } from './target.ts'

/** Resolves to a report for each store that remains. */
export async function pruneSet(
  repository: BackupTarget,
  set: BackupSet,
  options: Pick<PruneOptions, 'clock' | 'keepMs' | 'signal'>,
): Promise<Required<PruneReport>[]> {
  const reports: Required<PruneReport>[] = []
  const keepFromOf = await neededFrom(repository, set, options.clock.now() - options.keepMs)
  for (const [directory, members] of Map.groupBy(set.members, (member) => member.directory)) {
    const vault = repository.at(directory)
    const keepFrom = keepFromOf(vault)
    for (const { storeId } of await removeSuperseded({ top: repository.top, vault }, members, keepFrom)) {
      reports.push({
        backupsRetained: 0,
        piecesRetained: 0,
        ...(await pruneBackups({ ...options, keepFrom, vault, storeId })),
      })
    }
  }
  return reports
}

/**
 * The time from which each shard's backups are needed, by the plans for `keepFrom` and for the newest state. It is
 * earlier than `keepFrom` if a split or a recovery starts from them, or if another shard's backups hold the cut back.
 */
export async function neededFrom(
  repository: BackupTarget,
  set: BackupSet,
  keepFrom: number,
): Promise<(vault: BackupRepository) => number> {
  const plans = [
    ...(await plansBefore(repository, set, keepFrom)),
    ...(await plansOfBranches(repository, set, keepFrom)),
  ]
  const uses = plans.flatMap(({ vault, fork, plan: { base, parts = [] } }) => [
    { where: vault.where, time: fork?.time ?? base.finishedAt },
    ...parts.map(({ part }) => ({ where: part.vault.where, time: part.end.time })),
  ])
  return ({ where }) => uses.reduce((least, use) => (use.where === where ? Math.min(least, use.time) : least), keepFrom)
}

/** The plans that may need expired backups. A cut reads the logs, so it is made only if a shard's backups have stalled. */
async function plansBefore(repository: BackupTarget, set: BackupSet, keepFrom: number): Promise<PlannedStore[]> {
  const ofKeys = set.members.filter(({ shard }) => shard < serviceShardMin)
  const membersByShard = Map.groupBy(ofKeys, ({ shard }) => shard)
  // A new shard may have written nothing to the target, and its keys are then only in its parent's backups.
  for (const { shard } of newestSlotsOf(set)?.ranges ?? []) membersByShard.set(shard, membersByShard.get(shard) ?? [])
  const base = slotMapOf(set)
  if (base === undefined || membersByShard.size < 2) return []
  const young: number[] = []
  let hasStalled = false
  for (const [shard, members] of membersByShard) {
    const ends = (await Promise.all(members.map((member) => firstAndLast(repository, member)))).flat()
    if (!base.shards.includes(shard) && ends.every(({ finishedAt }) => finishedAt > keepFrom)) young.push(shard)
    const expired = ends.filter(({ startedAt }) => startedAt < keepFrom)
    // The archive of an abandoned history never catches up, however current the next one is.
    const wasRecovered = ends.some(({ histories = [] }) => histories.some(({ time }) => time > keepFrom))
    hasStalled ||= expired.length === ends.length || (expired.length > 0 && wasRecovered)
  }
  const plans: PlannedStore[] = []
  for (const moment of [{ time: keepFrom }, undefined]) {
    const ids = hasStalled ? [...membersByShard.keys()] : young
    const shards = ids.map((shard) => new PlannedShard({ repository, set, moment }, shard))
    for (const shard of shards) await shard.plan().catch(ignoreUnrestorable)
    // The stalled shard may catch up, so the plans from before the cut count too.
    plans.push(...shards.flatMap(({ planned }) => planned ?? []))
    if (hasStalled) await cutAlone(shards, base, repository.where).catch(ignoreUnrestorable)
    plans.push(...shards.flatMap(({ planned }) => planned ?? []))
  }
  return plans
}

/** A recovery may have gone back to a state that is older than the retention period. */
async function plansOfBranches(repository: BackupTarget, set: BackupSet, keepFrom: number): Promise<PlannedStore[]> {
  const plans: PlannedStore[] = []
  for (const { shard, directory, storeId } of set.members) {
    for (const { branch } of await repository.at(directory).parts(storeId)) {
      if (branch === undefined) continue
      for (const moment of [{ time: Math.max(keepFrom, branch.time) }, undefined]) {
        const planned = await planStore({ repository, set, moment }, shard, []).catch(ignoreUnrestorable)
        if (planned) plans.push(planned)
      }
    }
  }
  return plans
}

async function firstAndLast(repository: BackupTarget, { directory, storeId }: SetMember): Promise<readonly Manifest[]> {
  const vault = repository.at(directory)
  const keys = await vault.manifestKeys(storeId)
  return (await vault.history(storeId, keys.toSpliced(1, keys.length - 2))).manifests
}

/** A point that cannot be restored needs no backup. After any other error, such as an outage or damage, nothing may be pruned. */
function ignoreUnrestorable(error: unknown): void {
  const reasons = ['none', 'not_covered', 'shard_missing', 'inconsistent', 'unrecorded_recovery']
  if (!reasons.some((reason) => hasCode(error, `backup.${reason}`))) throw error
}
