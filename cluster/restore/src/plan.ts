/** Chooses the backups from which the shards of a set are restored, and finds the slots that the restored shards own. */

import { type BackupRepository, backupErrors, type Moment, planShard, type RestorePlan } from '@orbitkv/backup'
import { hasCode } from '@orbitkv/base'
import { highestCut } from '@orbitkv/regions'
import { type SlotAssignment, SlotMap, serviceShardMin, slotCount } from '@orbitkv/routing'
import { readOwnership } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import type { BackupSet } from './catalog.ts'
import type { BackupTail } from './tail.ts'
import type { BackupTarget } from './target.ts'
import { assertNoLostNeeds, suspectEndOf, withoutAbandoned } from './unrecorded.ts'

/** What is restored. */
export interface RestoreSource {
  readonly repository: BackupTarget
  readonly set: BackupSet
  readonly moment: Moment
}

export interface PlannedStore {
  readonly shard: number
  readonly directory: string
  readonly vault: BackupRepository
  readonly plan: RestorePlan
}

/** The revision to which each shard is restored. Throws `backup.unrecorded_recovery`. */
export function cutOfTails(tails: readonly BackupTail[], where: string): Map<number, number> {
  const suspects = new Map(tails.map((tail) => [tail.shard, suspectEndOf(tail)]))
  for (const tail of tails) assertNoLostNeeds(tail, (shard) => suspects.get(shard), where)
  return highestCut(new Map(tails.map((tail) => [tail.shard, tail])))
}

/** The slots that a restored shard owns by its own records. */
export function claimsOf(shard: number, { owner }: Store, base: SlotMap): SlotAssignment[] {
  const owned = readOwnership(owner)
  if (owned === undefined) return base.rangesOf(shard)
  return [{ shard, first: owned.freeze?.child === shard ? owned.freeze.first : owned.first, last: owned.last }]
}

/**
 * Builds the slot map from the range that each restored shard owns. Until a split completes, the parent shard's range
 * still includes the new shard's, so the wider range wins.
 */
export function slotsOf(claims: readonly SlotAssignment[], where: string): SlotMap {
  const ranges: SlotAssignment[] = []
  let next = 0
  for (const claim of claims.toSorted((a, b) => a.first - b.first || b.last - a.last || a.shard - b.shard)) {
    if (claim.first !== next) continue
    ranges.push(claim)
    next = claim.last + 1
  }
  if (next < slotCount) throw backupErrors.shard_missing({ where, shard: `with slot ${next}` })
  return new SlotMap({ version: 1, ranges })
}

/**
 * Reconstructs the slot map from before any split, because the backup may hold a map that is newer than the restore
 * point. Each split incremented the version and gave the end of a range to the next shard id.
 */
export function slotMapOf({ members }: BackupSet): SlotMap | undefined {
  const recorded = members.find(({ slots }) => slots !== undefined)?.slots
  if (recorded === undefined) return undefined
  const shardCount = recorded.ranges.length - (recorded.version - 1)
  const originals = recorded.ranges.filter(({ shard }) => shard < shardCount)
  const ranges = originals.map((range, i) => ({ ...range, last: (originals[i + 1]?.first ?? slotCount) - 1 }))
  return new SlotMap({ version: 1, ranges })
}

/** Throws if a set lacks a shard or the record of one, or cannot be restored to this kind of point. */
export function checkSet(set: BackupSet, moment: Moment, where: string): void {
  const [lost] = set.unreadable.filter(({ key }) => !set.members.some(({ storeId }) => key.endsWith(storeId)))
  if (lost !== undefined) throw lost.error
  const shards = new Set(set.members.map(({ shard }) => shard))
  if (shards.size > 1 && moment !== undefined && 'revision' in moment) {
    throw backupErrors.needs_time({ where, directory: set.members.at(-1)!.directory })
  }
  const missing = (slotMapOf(set)?.shards ?? [0]).find((shard) => !shards.has(shard))
  if (missing !== undefined) throw backupErrors.shard_missing({ where, shard: missing })
}

/** Plans the restore of a shard of the set. Resolves to undefined if it is not `required` and has no such backup. */
export async function planStore(
  { repository, set, moment }: RestoreSource,
  shard: number,
  required: readonly number[],
): Promise<PlannedStore | undefined> {
  const members = set.members.filter((member) => member.shard === shard)
  const { directory } = members[0]
  const vault = repository.at(directory)
  const all = await Promise.all(members.map(({ storeId }) => vault.history(storeId)))
  const histories = await withoutAbandoned(vault, all, moment)
  const replicas = histories.map(({ manifests }) => manifests)
  const unreadable = histories.map((history) => history.unreadable)
  try {
    return { shard, directory, vault, plan: planShard(replicas, moment, vault.where, unreadable) }
  } catch (error) {
    // A shard that a later split created has no backup for this time, and can be skipped. If it is needed after all,
    // `slotsOf` fails because its slots have no owner.
    const isAbsent = hasCode(error, 'backup.none') || hasCode(error, 'backup.not_covered')
    if (!isAbsent || required.includes(shard) || shard >= serviceShardMin) throw error
    return undefined
  }
}
