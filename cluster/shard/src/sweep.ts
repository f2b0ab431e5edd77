/** Deletes the keys that a split has left on a shard that no longer owns their slots. */

import { type Change, copyKey, deleteChange, type Keyspace, type RecordView } from '@orbitkv/engine'
import { slotOf } from '@orbitkv/routing'
import type { Shard } from './service.ts'

const keysPerStep = 1024

/**
 * The steps of `Service.sweep` for a keyspace of user keys. `deleteWith` returns the changes that go in the same batch as
 * a key's deletion, or undefined to leave the key to another service.
 */
export function* sweepKeys(
  shard: Shard,
  keyspace: Keyspace,
  deleteWith: (record: RecordView) => readonly Change[] | undefined,
): Generator<void> {
  const { owner } = shard.store
  for (let after: Uint8Array | undefined, seen = keysPerStep; seen === keysPerStep; yield) {
    const changes: Change[] = []
    seen = 0
    for (const record of owner.range(keyspace, { limit: keysPerStep, ...(after && { gt: after }) })) {
      const key = copyKey(record)
      const others = shard.owns(slotOf(key, 0, key.length)) ? undefined : deleteWith(record)
      if (others !== undefined) changes.push(deleteChange(keyspace, key), ...others)
      after = key
      seen++
    }
    if (changes.length > 0) owner.write(changes)
  }
}
