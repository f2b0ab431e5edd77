/**
 * Conditional writes on one shard. Checking and appending are synchronous, so nothing comes between them.
 *
 * Invariant: each write has a revision of its own. ETags and Redis WATCH detect changes by comparing revisions.
 */

import { hasCode } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import { type Change, copyValue, deleteChange, putChange } from '@orbitkv/engine'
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
import { findRecord, refuseCollection } from './reads.ts'
import { Receipt } from './receipt.ts'

const outOfSpace = ['engine.full', 'engine.store_full', 'engine.index_full', 'store.cache_full']

/** Returns the result and the changes to user keys; a repeated write makes none. */
export function applyWrite(owner: ShardOwner, write: Write): { result: WriteResult; changes: readonly Change[] } {
  const { conditions, mutations, idempotency } = write
  const receipt = idempotency !== undefined && mutations.length > 0 ? new Receipt(write, idempotency) : undefined
  const recorded = receipt?.find(owner)
  if (recorded !== undefined) return { result: recorded, changes: [] }

  const failedCondition = conditions.findIndex((condition) => !holds(owner, condition))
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

function append(owner: ShardOwner, changes: readonly Change[]): void {
  if (changes.length === 0) return
  owner.endBatch()
  owner.write(changes)
  owner.endBatch()
}

function toChanges(owner: ShardOwner, mutations: readonly Mutation[]): Change[] {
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

function revisionOf(owner: ShardOwner, condition: Condition): number {
  return 'key' in condition ? (findRecord(owner, condition.key)?.revision ?? 0) : 0
}

function holds(owner: ShardOwner, condition: Condition): boolean {
  return 'key' in condition ? keyMatches(owner, condition) : rangeMatches(owner, condition)
}

function keyMatches(owner: ShardOwner, { key, revisionIn, revisionNotIn, value }: KeyCondition): boolean {
  const record = findRecord(owner, key)
  const revision = record?.revision ?? 0
  if (revisionIn?.includes(revision) === false || revisionNotIn?.includes(revision) === true) return false
  if (value === undefined) return true
  return record?.tag === 0 && record.valueBytes === value.length && compareKeys(copyValue(record), value) === 0
}

function rangeMatches(owner: ShardOwner, { range, count, revisionMax }: RangeCondition): boolean {
  let found = 0
  for (const record of owner.range(dataKeyspace, range)) {
    if (++found > count || record.revision > revisionMax) return false
  }
  return found === count
}
