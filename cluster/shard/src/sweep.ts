/** Finds and deletes the keys that a split has left on a shard that no longer owns their slots. */

import {
  attempts,
  type Change,
  copyKey,
  deleteChange,
  type Keyspace,
  keyspaceTable,
  type RecordView,
  retryCold,
  type ScanStep,
} from '@orbitkv/engine'
import { slotOf } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import type { ShardOwner } from '@orbitkv/store'
import type { Shard } from './service.ts'

const keysPerStep = 1024

/**
 * The steps of `Service.sweep` for a keyspace of user keys. `deleteWith` returns the changes that go in the same batch as
 * a key's deletion, or undefined to leave the key to another service. A key without a slot stays.
 */
export function* sweepKeys(
  shard: Shard,
  keyspace: Keyspace,
  deleteWith: (record: RecordView, deletion: Change) => readonly Change[] | undefined,
  slotOfKey: (key: Uint8Array) => number | undefined = (key) => slotOf(key, 0, key.length),
): Generator<Promise<void> | undefined> {
  const { owner } = shard.store
  function sweep(step: ScanStep): ScanStep | undefined {
    const changes: Change[] = []
    const next = step((record) => {
      const key = copyKey(record)
      const slot = slotOfKey(key)
      if (slot === undefined || shard.owns(slot)) return
      const deletion = deleteChange(keyspace, key)
      const others = deleteWith(record, deletion)
      if (others !== undefined) changes.push(deletion, ...others)
    })
    if (changes.length > 0) owner.write(changes)
    return next
  }
  for (
    let next: ScanStep | undefined = owner.scanFiles?.(keyspace) ?? scanKeys(owner, keyspace);
    next !== undefined;
    yield
  ) {
    const step: ScanStep = next
    next = yield* attempts(() => sweep(step))
  }
}

/** Resolves to the slot of the first user key whose slot `isWanted`, if there is one. */
export async function findSlot(
  owner: ShardOwner,
  clock: Clock,
  isWanted: (slot: number) => boolean,
): Promise<number | undefined> {
  let found: number | undefined
  const visit = ({ bytes, keyStart, keyBytes }: RecordView): void => {
    const slot = slotOf(bytes, keyStart, keyStart + keyBytes)
    if (isWanted(slot)) found ??= slot
  }
  for (const keyspace of [
    keyspaceTable.store.data,
    ...(await retryCold(() => [...owner.keyspaces.all()])).map(({ id }) => id),
  ]) {
    for (let next: ScanStep | undefined = scanKeys(owner, keyspace); next && found === undefined; await clock.turn()) {
      const step: ScanStep = next
      next = await retryCold(() => step(visit))
    }
  }
  return found
}

function scanKeys(owner: ShardOwner, keyspace: Keyspace, after?: Uint8Array): ScanStep {
  return (visit) => {
    let last: Uint8Array | undefined
    let seen = 0
    for (const record of owner.range(keyspace, { limit: keysPerStep, ...(after && { gt: after }) })) {
      if (++seen === keysPerStep) last = copyKey(record)
      visit(record)
    }
    return last && scanKeys(owner, keyspace, last)
  }
}
