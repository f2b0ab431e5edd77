/** The slots that the shards of a backup set own, and the splits that its slot map shows. */

import { backupErrors } from '@orbitkv/backup'
import { type SlotAssignment, SlotMap, type SlotMapData, slotCount } from '@orbitkv/routing'
import { readOwnership } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import type { BackupSet } from './catalog.ts'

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

export function newestSlotsOf({ members }: BackupSet): SlotMapData | undefined {
  return members.flatMap(({ slots }) => slots ?? []).sort((a, b) => b.version - a.version)[0]
}

/** The shard from which one was split off: the nearest older one before it. Undefined for an original shard. */
export function parentOf(shard: number, { version, ranges }: SlotMapData): number | undefined {
  if (shard <= ranges.length - version) return undefined
  const index = ranges.findIndex((range) => range.shard === shard)
  return ranges.slice(0, Math.max(0, index)).findLast((range) => range.shard < shard)?.shard
}

/** A shard's parent, that one's parent, and so on. Each once owned `slot`, the shard's first. */
export function* ancestorsOf(
  shard: number,
  slots: SlotMapData | undefined,
): Iterable<{ ancestor: number; slot: number }> {
  const range = slots?.ranges.find((one) => one.shard === shard)
  if (slots === undefined || range === undefined) return
  for (let ancestor = parentOf(shard, slots); ancestor !== undefined; ancestor = parentOf(ancestor, slots))
    yield { ancestor, slot: range.first }
}

/** The shards that were split off one, the latest first. */
export function childrenOf(shard: number, slots: SlotMapData | undefined): SlotAssignment[] {
  return slots?.ranges.filter((range) => parentOf(range.shard, slots) === shard) ?? []
}
