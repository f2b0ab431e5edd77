/**
 * Conditional writes on one shard. Checking and appending are synchronous, so nothing comes between them.
 *
 * Invariant: each write has a revision of its own. ETags and Redis WATCH detect changes by comparing revisions.
 */

import { hasCode } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import { type Change, copyValue, deleteChange, putChange } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import type { ShardOwner } from '@orbitkv/store'
import {
  type Condition,
  dataKeyspace,
  type KeyCondition,
  type Mutation,
  type RangeCondition,
  type Write,
  type WriteResult,
} from './messages.ts'
import { revisionOfShard } from './position.ts'
import { ownsKey } from './ranges.ts'
import { findRecord, refuseCollection } from './reads.ts'
import { receiptOf } from './receipt.ts'

const outOfSpace = ['engine.full', 'engine.store_full', 'engine.index_full', 'store.cache_full']

/** Returns the result and the changes to user keys; a repeated write makes none. */
export function applyWrite(shard: Shard, write: Write): { result: WriteResult; changes: readonly Change[] } {
  const { owner } = shard.store
  const { conditions, mutations } = write
  const receipt = receiptOf(write)
  const recorded = receipt?.find(owner)
  if (recorded !== undefined) return { result: recorded, changes: [] }

  const failedCondition = conditions.findIndex((condition) => !holds(shard, condition))
  const failed = conditions[failedCondition]
  const changes = failed === undefined ? toChanges(owner, mutations) : []
  const revision = failed === undefined ? owner.revision + Math.min(changes.length, 1) : revisionOf(owner, failed)
  const deleted = changes.filter(({ kind }) => kind === 'delete').length
  const result: WriteResult = { revision, deleted, failedCondition }
  try {
    // A refusal gets a receipt too: a delayed copy of the request must not succeed after the caller saw it fail.
    append(owner, receipt === undefined ? changes : [...changes, receipt.toChange(result, owner.now())])
  } catch (error) {
    // Deleting is the way out of a full store, so it must work without room for a receipt.
    if (deleted < changes.length || !outOfSpace.some((code) => hasCode(error, code))) throw error
    append(owner, changes)
  }
  return { result, changes }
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
    const record = findRecord(owner, mutation.key)
    // Replacing the header of a collection would orphan its elements.
    refuseCollection(record)
    if (mutation.op === 'put') {
      const { key, value, ttl, lease = 0 } = mutation
      changes.push(putChange(dataKeyspace, key, value, { expiresAt: ttl === undefined ? 0 : owner.now() + ttl, lease }))
    } else if (record !== undefined) changes.push(deleteChange(dataKeyspace, mutation.key))
  }
  return changes
}

function lastPerKey(mutations: readonly Mutation[]): Iterable<Mutation> {
  if (mutations.length < 2) return mutations
  return new Map(mutations.map((mutation) => [Buffer.from(mutation.key).toString('latin1'), mutation])).values()
}

export function revisionOf(owner: ShardOwner, condition: Condition): number {
  return 'key' in condition ? (findRecord(owner, condition.key)?.revision ?? 0) : 0
}

export function holds(shard: Shard, condition: Condition): boolean {
  if ('key' in condition) return keyMatches(shard.store.owner, condition)
  return countUnchanged(shard, condition) === condition.count
}

function keyMatches(owner: ShardOwner, { key, revisionIn, revisionNotIn, value }: KeyCondition): boolean {
  const record = findRecord(owner, key)
  const revision = record?.revision ?? 0
  if (revisionIn?.includes(revision) === false || revisionNotIn?.includes(revision) === true) return false
  if (value === undefined) return true
  return record?.tag === 0 && record.valueBytes === value.length && compareKeys(copyValue(record), value) === 0
}

/** The shard's keys in the range, or -1 if it is clear from this shard alone that the range has changed. */
export function countUnchanged(shard: Shard, condition: RangeCondition): number {
  const revisionMax =
    'snapshot' in condition
      ? (revisionOfShard(condition.snapshot, shard.router.slots, shard.id) ?? 0)
      : condition.revisionMax
  let found = 0
  for (const { bytes, keyStart, keyBytes, revision } of shard.store.owner.range(dataKeyspace, condition.range)) {
    if (!ownsKey(shard, bytes, keyStart, keyStart + keyBytes)) continue
    if (++found > condition.count || revision > revisionMax) return -1
  }
  return found
}
