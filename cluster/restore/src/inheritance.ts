/** Finds the keys of a new shard in the backups of its parent. Spec: docs/formats/backup-log-v1.md */

import { endOf } from '@orbitkv/backup'
import type { ShardPoint } from '@orbitkv/cluster'
import type { SlotMapData } from '@orbitkv/routing'
import { lastOwning } from './last-owning.ts'
import type { Lineage } from './lineage.ts'
import type { PlannedStore } from './path.ts'
import { findPath, findPathBefore } from './plan.ts'
import { ancestorsOf } from './slots.ts'

/** The last state in the backups of `shard` that has the slots of a shard which was later split off it. */
export interface Inheritance extends ShardPoint {
  readonly shard: number
}

/** Searches the backups of a shard's parent, or of that one's parent if it has none from before the split. */
export async function findInheritance(
  lineage: Lineage,
  heir: number,
  slots: SlotMapData | undefined = lineage.slots,
): Promise<Inheritance | undefined> {
  for (const { ancestor: shard, slot } of ancestorsOf(heir, slots)) {
    const newest = await findPath(lineage, shard, undefined)
    let last = await searchBack(lineage, newest, slot)
    const start = newest?.starts?.find(({ revision }) => revision === last?.revision)
    // A parent that was recovered after the split gave the slots up at once, and may have had less than its backups.
    if (start !== undefined && start.revision < endOf(newest!.plan).revision)
      last = await searchBack(lineage, await findPathBefore(lineage, shard, start.revision), slot)
    if (last !== undefined) return { shard, ...last }
  }
  return undefined
}

/** The last state that owns a slot, in a plan or in the backups before it. */
async function searchBack(
  lineage: Lineage,
  first: (PlannedStore & { readonly revision?: number }) | undefined,
  slot: number,
): Promise<ShardPoint | undefined> {
  for (let planned = first; planned !== undefined; ) {
    const last = await lastOwning(planned, slot, planned.revision ?? planned.fork?.revision)
    if (last !== undefined) return last
    planned = await findPathBefore(lineage, planned.shard, planned.plan.base.oldest.revision)
  }
  return undefined
}
