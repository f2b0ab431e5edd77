/** Removes the backups of a set that no point within the retention period needs. */

import {
  newestReadable,
  type PruneOptions,
  type PruneReport,
  pruneBackups,
  removeSuperseded,
  retryMisses,
} from '@orbitkv/backup'
import { hasCode } from '@orbitkv/base'
import { serviceShardMin } from '@orbitkv/routing'
import type { BackupSet } from './catalog.ts'
import { cutAlone } from './cut.ts'
import { Lineage } from './lineage.ts'
import type { PlannedStore } from './path.ts'
import { findPath } from './plan.ts'
import { PlannedShard } from './planned-shard.ts'
import { slotMapOf } from './slots.ts'
import type { BackupTarget } from './target.ts'

export type SetPruneOptions = Pick<PruneOptions, 'clock' | 'keepMs' | 'keepFrom' | 'chainsMin' | 'signal'>

/** The retention period ends at the newest backup, so that a clock that is ahead, or backups that have stopped, expire nothing. */
export async function keepFromIn(
  target: BackupTarget,
  set: BackupSet,
  { clock, keepMs }: SetPruneOptions,
): Promise<number> {
  return Math.min(clock.now(), await newestTimeIn(target, set)) - keepMs
}

/** When the set's newest backup ended, or 0 if it has none. */
export async function newestTimeIn(target: BackupTarget, { members }: BackupSet): Promise<number> {
  let time = 0
  for (const { directory, storeId } of members)
    time = Math.max(time, (await newestReadable(target.at(directory), storeId))?.finishedAt ?? 0)
  return time
}

/** Resolves to a report for each store that remains. */
export async function pruneSet(
  repository: BackupTarget,
  set: BackupSet,
  options: SetPruneOptions,
): Promise<Required<PruneReport>[]> {
  const reports: Required<PruneReport>[] = []
  const needed = await neededFrom(repository, set, options.keepFrom ?? options.clock.now() - options.keepMs)
  for (const [directory, members] of Map.groupBy(set.members, (member) => member.directory)) {
    const vault = repository.at(directory)
    const keepFrom = needed[directory]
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
 * The time from which the backups in each directory are needed, by the paths to `keepFrom` and to the newest state. It is
 * earlier than `keepFrom` if a split or a recovery starts from them, or if another shard's backups hold the cut back.
 */
export async function neededFrom(
  target: BackupTarget,
  set: BackupSet,
  keepFrom: number,
): Promise<Record<string, number>> {
  const lineage = new Lineage(target, set)
  const paths = await pathsOfCuts(lineage, keepFrom)
  for (const shard of new Set(set.members.map(({ shard }) => shard)))
    paths.push(...(await pathsOfBranches(lineage, shard, keepFrom)))
  return Object.fromEntries(
    set.members.map(({ directory }) => [directory, usedFrom(paths, target.at(directory).where, keepFrom)]),
  )
}

/** The time of the oldest object that these paths use in a repository, or `keepFrom` if that is earlier. */
export function usedFrom(paths: readonly PlannedStore[], where: string, keepFrom: number): number {
  const uses = paths.flatMap(({ vault, fork, plan: { base, parts = [] } }) => [
    { where: vault.where, time: fork?.time ?? base.finishedAt },
    ...parts.map(({ part }) => ({ where: part.vault.where, time: part.end.time })),
  ])
  return uses.reduce((least, use) => (use.where === where ? Math.min(least, use.time) : least), keepFrom)
}

/** The paths that may need expired backups. A cut reads the logs, so it is made only if a shard's backups have stalled. */
async function pathsOfCuts(lineage: Lineage, keepFrom: number): Promise<PlannedStore[]> {
  const { target, set, slots } = lineage
  // A new shard may have written nothing to the target, and its keys are then only in its parent's backups.
  const named = new Set([...set.members, ...(slots?.ranges ?? [])].map(({ shard }) => shard))
  const all = [...named].filter((shard) => shard < serviceShardMin)
  const base = slotMapOf(set)
  if (base === undefined || all.length < 2) return []
  const young: number[] = []
  let hasStalled = false
  for (const shard of all) {
    const ends = await retryMisses(() =>
      lineage.listings(shard).flatMap((one) => one.select(one.keys.toSpliced(1, one.keys.length - 2)).manifests),
    )
    if (!base.shards.includes(shard) && ends.every(({ finishedAt }) => finishedAt > keepFrom)) young.push(shard)
    const expired = ends.filter(({ startedAt }) => startedAt < keepFrom)
    // The archive of an abandoned history never catches up, however current the next one is.
    const wasRecovered = ends.some(({ histories = [] }) => histories.some(({ time }) => time > keepFrom))
    hasStalled ||= expired.length === ends.length || (expired.length > 0 && wasRecovered)
  }
  const paths: PlannedStore[] = []
  for (const moment of [{ time: keepFrom }, undefined]) {
    const source = { repository: target, set, moment }
    const shards = (hasStalled ? all : young).map((shard) => new PlannedShard(source, shard, lineage))
    for (const shard of shards) await shard.plan().catch(ignoreUnrestorable)
    // The stalled shard may catch up, so the paths from before the cut count too.
    paths.push(...shards.flatMap(({ planned }) => planned ?? []))
    if (hasStalled) await cutAlone(shards, base, target.where).catch(ignoreUnrestorable)
    paths.push(...shards.flatMap(({ planned }) => planned ?? []))
  }
  return paths
}

/** A recovery may have gone back to a state that is older than the retention period. */
export async function pathsOfBranches(lineage: Lineage, shard: number, keepFrom: number): Promise<PlannedStore[]> {
  const paths: (PlannedStore | undefined)[] = []
  for (const { branch } of await retryMisses(() => lineage.listings(shard).flatMap(({ parts }) => parts))) {
    if (branch === undefined) continue
    for (const moment of [{ time: Math.max(keepFrom, branch.time) }, undefined])
      paths.push(await findPath(lineage, shard, moment))
  }
  return paths.filter((path) => path !== undefined)
}

/** A point that cannot be restored needs no backup. After any other error, such as an outage or damage, nothing may be pruned. */
function ignoreUnrestorable(error: unknown): void {
  const reasons = ['none', 'not_covered', 'shard_missing', 'inconsistent', 'unrecorded_recovery']
  if (!reasons.some((reason) => hasCode(error, `backup.${reason}`))) throw error
}
