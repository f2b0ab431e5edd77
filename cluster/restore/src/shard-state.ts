/** What a backup records of a shard, so that a plan need not open the store to learn what it owns and needs. */

import type { ShardState } from '@orbitkv/backup'
import { copyValue, type FilesHold, type RecordView, retryCold } from '@orbitkv/engine'
import { type SlotMap, type SlotRange, slotCount } from '@orbitkv/routing'
import { type Ownership, ownershipKeyspace } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { dependenciesOf } from '@orbitkv/transactions'

/** Holds a shard's files, with its state at the oldest revision in them that is still readable. */
export async function holdShard(
  shard: number,
  store: Store,
  map: SlotMap,
): Promise<FilesHold & { shardState: ShardState | undefined }> {
  const hold = await store.holdFiles()
  const read = (): ShardState | undefined => {
    const revision = Math.max(hold.oldest.revision, store.stats().oldestRevision)
    if (revision > hold.revision) return undefined
    if (revision === 0) return { revision, needs: [] }
    const needs = dependenciesOf(store, revision)
    const [slots] = Array.from(store.owner.range(ownershipKeyspace, { at: revision }), (one) => slotsIn(shard, one))
    // A shard that has given up slots needs the one that took them.
    const child = slots?.last + 1 < slotCount ? map.shardOfSlot(slots.last + 1) : shard
    if (child > shard && !needs.has(child)) needs.set(child, 1)
    return { revision, needs: [...needs], slots }
  }
  try {
    return Object.assign(hold, { shardState: await retryCold(read) })
  } catch (error) {
    await hold.release()
    throw error
  }
}

/** The slots that an ownership record gives to a shard. */
export function slotsIn(shard: number, record: RecordView): SlotRange {
  const { first, last, freeze }: Ownership = JSON.parse(Buffer.from(copyValue(record)).toString())
  return { first: freeze?.child === shard ? freeze.first : first, last }
}
