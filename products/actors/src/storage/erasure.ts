/**
 * Erases the keys of a large deleted actor in steps, so that its shard keeps serving. Spec: docs/formats/actors-v4.md
 *
 * Invariant: while an actor has an erasure timer, all of its keys belong to the deleted actor. A turn therefore finishes
 * the erasure before it reads or writes.
 */

import { Batch, type BatchTarget } from './batch.ts'
import { type ActorAddress, erasureTag, keyspaces } from './keys.ts'
import type { Records } from './records.ts'

const keysPerStep = 500

/** Deletes a few keys at once, and schedules the erasure of many. */
export function deleteKeys(batch: Batch, records: Records, address: ActorAddress): void {
  const isLarge = records.keys(keyspaces.keys, { ...address.range(), limit: keysPerStep }).length === keysPerStep
  if (!isLarge) batch.deleteAll('keys', address)
  else batch.setTimer(address.key(erasureTag), { dueAt: batch.now, delays: 0, isErasure: true })
}

/** Erases some keys if the actor has an erasure timer. Returns whether more remain. */
export function eraseSome(target: BatchTarget, address: ActorAddress): boolean {
  const timerKey = address.key(erasureTag)
  const timer = target.records.get('timers', timerKey)
  if (timer === undefined) return false
  // Continue after the last erased key, so that a backend with tombstones does not scan them again.
  const gte = address.key(timer.text && JSON.parse(timer.text))
  const keys = target.records.keys(keyspaces.keys, { gte, lt: address.range().lt, limit: keysPerStep })
  const last = keys.length === keysPerStep ? keys.at(-1)?.toString('utf8', address.prefix.length) : undefined
  const batch = new Batch(target)
  for (const key of keys) batch.delete('keys', key)
  batch.setTimer(timerKey, last === undefined ? undefined : timer.header, JSON.stringify(last))
  batch.write()
  return last !== undefined
}
