/** Finds where a shard's backup last holds the keys of a slot that a split has given to another shard. */

import { readLog } from '@orbitkv/backup'
import type { ShardPoint } from '@orbitkv/cluster'
import { ownershipKeyspace } from '@orbitkv/shard'
import type { PlannedStore } from './plan.ts'
import { slotsIn } from './shard-state.ts'

/** Searches a plan up to `revisionMax`. Resolves to undefined if none of its states is known to own the slot. */
export async function lastOwning(
  { shard, vault, plan }: PlannedStore,
  slot: number,
  revisionMax: number = Number.POSITIVE_INFINITY,
): Promise<ShardPoint | undefined> {
  const { oldest, shardState, contents } = plan.base
  // A shard only ever gives up the end of its range.
  if ((shardState?.slots?.last ?? slot) < slot) return undefined
  // A backup of release 0.5.0 or earlier does not say whether compaction has removed a split from its log.
  let isKnown = shardState !== undefined || contents.base.position === 0
  let last: ShardPoint = oldest
  for await (const batches of readLog(vault, plan)) {
    for (const { revision, time, records } of batches) {
      if (revision > revisionMax) return isKnown ? last : undefined
      for (const record of records) {
        if (record.keyspace !== ownershipKeyspace) continue
        if (slotsIn(shard, record).last < slot) return isKnown && revision > oldest.revision ? last : undefined
        isKnown = true
      }
      if (revision > last.revision) last = { revision, time }
    }
  }
  return isKnown ? last : undefined
}
