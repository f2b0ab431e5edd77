/** Finds where a shard's backup last holds the keys of a slot that a split has given to another shard. */

import { readLog } from '@orbitkv/backup'
import type { ShardPoint } from '@orbitkv/cluster'
import { ownershipKeyspace } from '@orbitkv/shard'
import type { PlannedStore } from './path.ts'
import { slotsIn } from './shard-state.ts'

/** Searches a plan up to `revisionMax`. Resolves to undefined if none of its states is known to own the slot. */
export async function lastOwning(
  { shard, vault, plan }: PlannedStore,
  slot: number,
  revisionMax: number = Number.POSITIVE_INFINITY,
): Promise<ShardPoint | undefined> {
  const { oldest, shardState, contents } = plan.base
  // A shard only ever gives up the end of its range.
  const isRecorded = shardState !== undefined && (shardState.slots?.last ?? slot) >= slot
  if (shardState !== undefined && !isRecorded && shardState.revision <= oldest.revision) return undefined
  // If the manifest records no state or a later one, the first ownership record of the log tells what was owned before.
  let isKnown = isRecorded || contents.base.position === 0
  let last: ShardPoint = oldest
  for await (const batches of readLog(vault, plan)) {
    for (const { revision, time, records } of batches) {
      if (revision > revisionMax && isKnown) return last
      for (const record of records) {
        if (record.keyspace !== ownershipKeyspace) continue
        if (slotsIn(shard, record).last < slot) return isKnown && revision > oldest.revision ? last : undefined
        isKnown = true
      }
      if (last.revision < revision && revision <= revisionMax) last = { revision, time }
    }
  }
  return isKnown ? last : undefined
}
