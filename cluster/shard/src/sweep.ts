/** Deletes the keys that a split has left on a shard that no longer owns their slots. */

import { type Change, copyKey, deleteChange, type Keyspace, type RecordView } from '@orbitkv/engine'
import { slotOf } from '@orbitkv/routing'
import type { Shard } from './service.ts'
import { attempts } from './steps.ts'

const keysPerStep = 1024

/**
 * The steps of `Service.sweep` for a keyspace of user keys. `deleteWith` returns the changes that go in the same batch as
 * a key's deletion, or undefined to leave the key to another service.
 */
export function* sweepKeys(
  shard: Shard,
  keyspace: Keyspace,
  deleteWith: (record: RecordView) => readonly Change[] | undefined,
): Generator<Promise<void> | undefined> {
  const { owner } = shard.store
  /** Returns the last key of the step, unless the keyspace has ended. */
  function sweepAfter(after: Uint8Array | undefined): Uint8Array | undefined {
    const changes: Change[] = []
    let seen = 0
    for (const record of owner.range(keyspace, { limit: keysPerStep, ...(after && { gt: after }) })) {
      const key = copyKey(record)
      const others = shard.owns(slotOf(key, 0, key.length)) ? undefined : deleteWith(record)
      if (others !== undefined) changes.push(deleteChange(keyspace, key), ...others)
      after = key
      seen++
    }
    if (changes.length > 0) owner.write(changes)
    return seen === keysPerStep ? after : undefined
  }
  let last: Uint8Array | undefined
  do {
    last = yield* attempts(() => sweepAfter(last))
    yield
  } while (last !== undefined)
}
