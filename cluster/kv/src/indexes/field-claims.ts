/**
 * Keeps an index of fields unique. A writer need not know the index, so the shard of its first key derives the claims.
 *
 * 1. A write that adds no unique value, or only those of local indexes, runs on its own shard. So does every write while there
 *    is only one shard.
 * 2. Any other claims all its values on every shard, as a client's write does for an index with a function.
 * 3. The claims follow the write's own conditions. A refusal is recorded as a failed condition, so a delayed copy fails too.
 */

import { equalBytes } from '@orbitkv/bytes'
import { toLatin1 } from '@orbitkv/bytes/portable'
import type { Shard } from '@orbitkv/shard'
import { fieldKeysOf, type ShardOwner, type StoreIndex, storeErrors } from '@orbitkv/store'
import type { Claim, Keyed, Mutation, WriteResult } from '../messages.ts'
import { findRecord } from '../reads.ts'
import { findIndex, indexesOf } from './entries.ts'
import { isUnclaimed, lastPerKey } from './updates.ts'

/** A lane's record has two bytes for the number of a failed condition. */
const conditionNumberMax = 0xfffe

function isUniqueOfFields({ record }: StoreIndex): boolean {
  return record.unique && record.fields !== undefined
}

export function hasUniqueFields(owner: ShardOwner, { keyspace }: Keyed): boolean {
  return keyspace !== undefined && indexesOf(owner, keyspace).some(isUniqueOfFields)
}

/** Whether another shard may hold a unique value of the key's record. */
export function hasGlobalUniqueFields(owner: ShardOwner, { keyspace }: Keyed): boolean {
  return keyspace !== undefined && indexesOf(owner, keyspace).some((one) => isUniqueOfFields(one) && !one.isLocal)
}

/** A text that changes with the unique indexes of fields that a write is subject to. */
export function uniqueFieldsOf(owner: ShardOwner, mutations: readonly Mutation[]): string {
  const names = new Set(mutations.flatMap(({ keyspace }) => keyspace?.name ?? []))
  return [...names]
    .flatMap((name) =>
      indexesOf(owner, { name })
        .filter(isUniqueOfFields)
        .map(({ record }) => record.id),
    )
    .join()
}

/**
 * A claim for each unique value of the records that a write leaves. Throws if two of them collide, or one cannot be indexed.
 * `names` has the values of the other writes of a batch, and gets these too.
 */
export function fieldClaimsOf(
  owner: ShardOwner,
  mutations: readonly Mutation[],
  // The values of one record are distinct.
  names: Set<string> | undefined = mutations.length > 1 ? new Set() : undefined,
): Claim[] {
  const claims: Claim[] = []
  if (!mutations.some((one) => hasUniqueFields(owner, one))) return claims
  for (const mutation of lastPerKey(mutations)) {
    const { keyspace, key, place } = mutation
    if (mutation.op !== 'put' || keyspace === undefined) continue
    for (const unique of indexesOf(owner, keyspace).filter(isUniqueOfFields)) {
      const { record } = unique
      const index = { name: record.name, version: record.version, isPartial: true }
      for (const claimed of fieldKeysOf(unique, key, mutation.value)) {
        const claim = { keyspace, index, claimed, claimant: key, ...(place && { place }) }
        if (names !== undefined && names.size === names.add(`${record.id} ${toLatin1(claimed)}`).size)
          throw notUnique(owner, claim)
        claims.push(claim)
      }
    }
  }
  return claims
}

/** Whether the claimant does not have the value yet. */
export function isAdded(owner: ShardOwner, { keyspace, index, claimed, claimant }: Claim): boolean {
  const record = findRecord(owner, { keyspace, key: claimant })
  if (record === undefined) return true
  const { bytes, valueStart, valueBytes } = record
  const held = findIndex(owner, keyspace, index).functions.storedKeysOf(claimant, bytes, valueStart, valueBytes)
  return !held.some((one) => equalBytes(one, claimed))
}

/** The result of a write with `conditionCount` conditions, if this shard has a holder of a value that it adds. */
export function refusalOf(
  shard: Shard,
  claims: readonly Claim[],
  mutations: readonly Mutation[],
  conditionCount: number,
): WriteResult | undefined {
  const taken = claims.findIndex((claim) => isAdded(shard.store.owner, claim) && !isUnclaimed(shard, claim, mutations))
  if (taken < 0) return undefined
  return { revision: 0, deleted: 0, failedCondition: Math.min(conditionCount + taken, conditionNumberMax) }
}

/** Throws `store.not_unique` if a write has failed after its own conditions. */
export function checkFieldClaims(
  owner: ShardOwner,
  mutations: readonly Mutation[],
  conditionCount: number,
  { failedCondition, isStale }: WriteResult,
): void {
  if (failedCondition < conditionCount || isStale) return
  const claims = fieldClaimsOf(owner, mutations)
  const claim = claims[failedCondition - conditionCount] ?? claims[0]
  if (claim !== undefined) throw notUnique(owner, claim)
  const keyspace = mutations.find((one) => one.keyspace)?.keyspace?.name
  throw storeErrors.not_unique({ keyspace, index: 'that has been dropped since', key: 'a key', other: 'another key' })
}

/** It does not name the other record, which the user may have no right to see. */
function notUnique(owner: ShardOwner, { keyspace, index, claimed, claimant }: Claim): Error {
  const found = findIndex(owner, keyspace, index)
  return found.notUnique(indexesOf(owner, keyspace), found.functions.formatKey(claimant), 'another key', claimed)
}

/** The sizes of the entries of fields that a mutation may write or delete. Throws if its value cannot be indexed. */
export function fieldEntrySizes(owner: ShardOwner, mutation: Mutation): number[] {
  const { keyspace, key } = mutation
  const indexes = keyspace === undefined ? [] : indexesOf(owner, keyspace).filter(({ record }) => record.fields)
  return indexes.flatMap((index) => {
    const record = findRecord(owner, mutation)
    const before = record ? index.functions.storedKeysOf(key, record.bytes, record.valueStart, record.valueBytes) : []
    const after = mutation.op === 'put' ? fieldKeysOf(index, key, mutation.value) : []
    return [...before, ...after].map((indexKey) => indexKey.length + key.length)
  })
}
