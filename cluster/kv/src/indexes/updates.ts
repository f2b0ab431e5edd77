/**
 * Checks the index entries that a client sends with a write, and the claims that keep a unique index unique.
 *
 * A client sends only index keys, and the store appends the record's own key to each. A user can therefore change no
 * entries but those of a record that it may write.
 */

import { shortText } from '@orbitkv/base/text'
import { equalBytes } from '@orbitkv/bytes'
import { toBase64, toLatin1 } from '@orbitkv/bytes/portable'
import { partitionBytesOf } from '@orbitkv/codecs'
import { engineErrors } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import {
  entriesWith,
  entryBytesMax,
  isSameIndex,
  keysWithout,
  type ShardOwner,
  type StoreIndex,
  storeErrors,
} from '@orbitkv/store'
import { kvErrors } from '../errors.ts'
import { checkCreatable } from '../keyspaces.ts'
import type { Claim, Keyed, Mutation, Write, WriteResult } from '../messages.ts'
import { findRecord } from '../reads.ts'
import { findIndex, indexesOf, outdated, validEntries } from './entries.ts'

/** For each write that has claims: the `place` of each of its keys, by `nameOf`. */
const writtenKeys = new WeakMap<readonly Mutation[], ReadonlyMap<string, number>>()

/** Throws unless the mutation can be applied, together with all its index entries. */
export function checkWritable(owner: ShardOwner, mutation: Mutation): void {
  const { keyspace, key, indexed } = mutation
  if (keyspace === undefined) return
  checkCreatable(owner, keyspace)
  for (const { record } of indexesOf(owner, keyspace)) {
    if (record.fields !== undefined) continue
    const details = { keyspace: keyspace.name, index: record.name }
    if (indexed === undefined) throw kvErrors.keyspace_indexed(details)
    if (!indexed.updates.some(({ name }) => name === record.name)) throw storeErrors.index_undeclared(details)
  }
  if (indexed === undefined) return
  for (const update of indexed.updates) {
    const index = findIndex(owner, keyspace, update)
    if (!isSameIndex(index.record, { ...update, global: index.record.global })) throw outdated(index)
    for (const indexKey of [...update.before, ...update.after]) {
      checkPartition(index, key, indexKey)
      const bytes = indexKey.length + 1 + key.length
      if (bytes > entryBytesMax) throw engineErrors.key_too_large({ bytes, max: entryBytesMax })
    }
  }
  if ((findRecord(owner, mutation)?.revision ?? 0) !== indexed.replaces) {
    throw kvErrors.stale_entries({ keyspace: keyspace.name, key: Buffer.from(key).toString('base64') })
  }
}

/** An index key starts with the partition of its record exactly if the index is local. */
export function checkPartition(index: StoreIndex, key: Uint8Array, indexKey: Uint8Array): void {
  const own = key.subarray(0, index.isLocal ? partitionBytesOf(key) : 0)
  if (!equalBytes(own, indexKey.subarray(0, partitionBytesOf(indexKey)))) throw outdated(index)
}

/** Adds the write's claims to its conditions. Throws `store.not_unique` if two of its own records collide. */
export function withClaims<Given extends Pick<Write, 'conditions' | 'mutations'>>(write: Given): Given {
  const claims = claimsOf(write.mutations)
  return claims.length === 0 ? write : { ...write, conditions: [...write.conditions, ...claims] }
}

/** Throws `store.not_unique` if the write has failed at one of its claims. */
export function checkClaims(
  { conditions }: Pick<Write, 'conditions'>,
  { failedCondition, isStale }: WriteResult,
): void {
  const failed = failedCondition < 0 || isStale ? undefined : conditions[failedCondition]
  if (failed !== undefined && 'claimed' in failed) throw notUnique(failed)
}

/** The claims of a write, one for each key that it adds to a unique index. Throws if two of its own records collide. */
function claimsOf(mutations: readonly Mutation[]): Claim[] {
  const claims: Claim[] = []
  const withEntries = mutations.filter((one) => one.indexed !== undefined)
  // The keys of one record are distinct.
  const holders = withEntries.length > 1 ? new Map<string, boolean>() : undefined
  for (const { op, keyspace, key, indexed, place } of lastPerKey(withEntries)) {
    if (op !== 'put' || keyspace === undefined) continue
    for (const { name, version, before, after } of indexed!.updates.filter(({ unique }) => unique)) {
      const added = new Set(indexed!.replaces === 0 ? after : keysWithout(after, before))
      for (const claimed of after) {
        const index = { name, version, isPartial: true }
        const claim = { keyspace, index, claimed, claimant: key, ...(place && { place }) }
        const isAdded = added.has(claimed)
        if (isAdded) claims.push(claim)
        if (holders === undefined) continue
        const id = JSON.stringify([keyspace.name, name, toLatin1(claimed)])
        if (holders.has(id) && (isAdded || holders.get(id))) throw notUnique(claim)
        holders.set(id, isAdded)
      }
    }
  }
  return claims
}

/** Whether a claim holds on this shard. `claimsOf` has compared the write's own records with each other. */
export function isUnclaimed(shard: Shard, claim: Claim, mutations: readonly Mutation[]): boolean {
  if (lacksIndex(shard, claim)) return true
  for (const { key } of validEntries(shard, { ...claim, range: entriesWith(claim.claimed) }, 2)) {
    const written = writtenKeys.get(mutations) ?? new Map(mutations.map((one) => [nameOf(one), one.place ?? 0]))
    writtenKeys.set(mutations, written)
    const freedAt = written.get(nameOf({ keyspace: claim.keyspace, key }))
    if (freedAt === undefined || freedAt > (claim.place ?? 0)) return false
  }
  return true
}

/**
 * Whether the claimed key has a holder at the time of the last committed batch. If that holder has expired since, a leader
 * with a slower clock would see it again, unless a later batch is logged first.
 */
export function isHeldInLog(shard: Shard, claim: Claim): boolean {
  if (lacksIndex(shard, claim)) return false
  const [holder] = validEntries(
    shard,
    { ...claim, range: entriesWith(claim.claimed) },
    1,
    shard.store.publishedRevision,
  )
  return holder !== undefined
}

/** The shards get and lose an index of fields one by one. The check that ends its build finds a duplicate from that time. */
function lacksIndex({ store }: Shard, { keyspace, index, isOwn }: Claim): boolean {
  return isOwn !== undefined && !indexesOf(store.owner, keyspace).some(({ record }) => record.name === index.name)
}

/** It does not name the other record, which the user may have no right to see. The client finds it by the claim. */
function notUnique({ keyspace, index, claimed, claimant }: Claim): Error {
  return storeErrors.not_unique({
    keyspace: keyspace.name,
    index: index.name,
    key: shortText(claimant),
    other: 'another key',
    claimed: toBase64(claimed),
    claimant: toBase64(claimant),
  })
}

export function lastPerKey(mutations: readonly Mutation[]): Iterable<Mutation> {
  // Comparing hashes is much cheaper than naming every key, and few writes repeat one.
  if (mutations.length < 2 || new Set(mutations.map(({ key }) => hashOf(key))).size === mutations.length)
    return mutations
  return new Map(mutations.map((mutation) => [nameOf(mutation), mutation])).values()
}

export function nameOf({ keyspace, key }: Keyed): string {
  return `${keyspace?.name.length ?? 0} ${keyspace?.name ?? ''}${toLatin1(key)}`
}

/** FNV-1a, cut to a small integer. */
export function hashOf(key: Uint8Array): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key[at]!, 0x01000193)
  return hash >> 1
}
