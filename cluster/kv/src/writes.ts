/**
 * Conditional writes on one shard. Checking and appending are synchronous, so nothing comes between them.
 *
 * Invariant: each version of a key has a revision of its own. ETags and Redis WATCH detect changes by comparing revisions.
 */

import { hasCode } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import { type Change, copyValue, deleteChange, isAbandonedRevision, putChange } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import { claimedPuts, type ShardOwner, suppliedUpdates } from '@orbitkv/store'
import { validEntries } from './indexes/entries.ts'
import { fieldClaimsOf, hasUniqueFields, refusalOf } from './indexes/field-claims.ts'
import { checkWritable, isUnclaimed, lastPerKey } from './indexes/updates.ts'
import { keyspaceNumber, keyspaceToRead, keyspaceToWrite } from './keyspaces.ts'
import type { Condition, KeyCondition, Keyed, Mutation, RangeCondition, Write, WriteResult } from './messages.ts'
import { revisionOfShard } from './position.ts'
import { ownsKey } from './ranges.ts'
import { findRecord, refuseCollection } from './reads.ts'
import { type Receipt, receiptOf } from './receipt.ts'

const outOfSpace = ['engine.full', 'engine.store_full', 'engine.index_full', 'store.cache_full']

/** Returns the result and the changes to user keys; a repeated write makes none. */
export function applyWrite(shard: Shard, write: Write): { result: WriteResult; changes: readonly Change[] } {
  const { owner } = shard.store
  const receipt = receiptOf(write)
  const recorded = recall(owner, receipt)
  if (recorded !== undefined) return { result: recorded, changes: [] }
  const planned = planWrite(shard, write)
  // A refusal gets a receipt too: a delayed copy of the request must not succeed after the caller saw it fail.
  appendWithRecord(owner, planned.changes, receipt?.toChange(planned.result, owner.now()))
  return planned
}

/** Returns the result of an earlier attempt, and keeps it for as long as a copy of this one can run. */
export function recall(owner: ShardOwner, receipt: Receipt | undefined): WriteResult | undefined {
  const recorded = receipt?.find(owner)
  if (recorded !== undefined && receipt!.expiresEarly)
    appendWithRecord(owner, [], receipt!.toChange(recorded, owner.now()))
  return recorded
}

/** Checks a write. Its result holds if the caller appends the changes as the next batch. */
export function planWrite(
  shard: Shard,
  { conditions, mutations }: Pick<Write, 'conditions' | 'mutations'>,
): { result: WriteResult; changes: readonly Change[] } {
  const { owner } = shard.store
  const failedCondition = conditions.findIndex((condition) => !holds(shard, condition, mutations))
  const failed = failedCondition < 0 ? undefined : conditions[failedCondition]
  if (failed === undefined) for (const mutation of mutations) checkWritable(owner, mutation)
  const refusal = failed ? undefined : refusalOf(shard, fieldClaimsOf(owner, mutations), mutations, conditions.length)
  if (refusal !== undefined) return { result: refusal, changes: [] }
  const changes = failed === undefined ? toChanges(owner, mutations) : []
  const revision = failed === undefined ? owner.revision + Math.min(changes.length, 1) : revisionOf(owner, failed)
  const deleted = changes.filter(({ kind }) => kind === 'delete').length
  return { result: { revision, deleted, failedCondition }, changes }
}

/** Appends changes together with the record that makes them safe to repeat. */
export function appendWithRecord(owner: ShardOwner, changes: readonly Change[], record: Change | undefined): void {
  try {
    append(owner, record === undefined ? changes : [...changes, record])
  } catch (error) {
    // Beside a delete, the record may use the space that a full store reserves. A write that changes nothing must not use that up.
    if (changes.length > 0 || !outOfSpace.some((code) => hasCode(error, code))) throw error
  }
}

export function append(owner: ShardOwner, changes: readonly Change[]): void {
  if (changes.length === 0) return
  owner.endBatch()
  owner.write(changes)
  owner.endBatch()
}

export function toChanges(owner: ShardOwner, mutations: readonly Mutation[]): Change[] {
  const changes: Change[] = []
  for (const mutation of lastPerKey(mutations)) {
    const change = toChange(owner, mutation)
    if (change === undefined) continue
    if (mutation.indexed !== undefined) suppliedUpdates.set(change, mutation.indexed.updates)
    changes.push(change)
  }
  return changes
}

/** Undefined for the deletion of an absent key. The caller has checked that the keyspace is writable. */
export function toChange(owner: ShardOwner, mutation: Mutation): Change | undefined {
  const { key } = mutation
  const keyspace = (mutation.op === 'put' ? keyspaceToWrite : keyspaceNumber)(owner, mutation.keyspace)
  const record = owner.get(keyspace, key, 0, key.length)
  // Replacing the header of a collection would orphan its elements.
  refuseCollection(record)
  if (mutation.op === 'delete') return record && deleteChange(keyspace, key)
  const kept = mutation.keepExpiry === true ? record : undefined
  const { value, ttl, lease = kept?.lease ?? 0 } = mutation
  const expiresAt = ttl === undefined ? (kept?.expiresAt ?? 0) : owner.now() + ttl
  const change = putChange(keyspace, key, value, { expiresAt, lease })
  if (hasUniqueFields(owner, mutation)) claimedPuts.add(change)
  return change
}

export function revisionOf(owner: ShardOwner, condition: Keyed | Condition): number {
  return 'key' in condition ? (findRecord(owner, condition)?.revision ?? 0) : 0
}

export function holds(shard: Shard, condition: Condition, mutations: readonly Mutation[]): boolean {
  if ('claimed' in condition) return isUnclaimed(shard, condition, mutations)
  if ('key' in condition) return keyMatches(shard.store.owner, condition)
  return countUnchanged(shard, condition) === condition.count
}

function keyMatches(owner: ShardOwner, condition: KeyCondition): boolean {
  const { revisionIn, revisionNotIn, value } = condition
  const record = findRecord(owner, condition)
  const revision = record?.revision ?? 0
  if (revisionIn?.includes(revision) === false || revisionNotIn?.includes(revision) === true) return false
  if (value === undefined) return true
  return record?.tag === 0 && record.valueBytes === value.length && compareKeys(copyValue(record), value) === 0
}

/** Counts the shard's keys in the range. Returns -1 if this shard alone shows that the range has changed. */
export function countUnchanged(shard: Shard, condition: RangeCondition): number {
  const revisionMax =
    'snapshot' in condition
      ? (revisionOfShard(condition.snapshot, shard.router.slots, shard.id) ?? 0)
      : condition.revisionMax
  const { owner } = shard.store
  // The reader saw writes that have been undone, and the keys may now have older revisions than those.
  if (isAbandonedRevision(owner, revisionMax)) return -1
  let found = 0
  if (condition.index !== undefined) {
    for (const { record } of validEntries(shard, condition, condition.count + 1)) {
      if (++found > condition.count || record.revision > revisionMax) return -1
    }
    return found
  }
  for (const { bytes, keyStart, keyBytes, revision } of owner.range(
    keyspaceToRead(owner, condition.keyspace),
    condition.range,
  )) {
    if (!ownsKey(shard, bytes, keyStart, keyStart + keyBytes)) continue
    if (++found > condition.count || revision > revisionMax) return -1
  }
  return found
}
